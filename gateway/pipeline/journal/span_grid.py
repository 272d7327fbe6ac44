"""The spans into which a query divides its time range."""

from __future__ import annotations

from functools import lru_cache

import msgspec

from gateway.core.history import Calendar


class Spans(msgspec.Struct, frozen=True):
    """[from_ns, to_ns) in steps of `every_ns`, or cut at the boundaries of `calendar`."""

    from_ns: int
    to_ns: int
    every_ns: int
    calendar: Calendar | None = None

    @property
    def count(self) -> int:
        """The number of spans."""
        return self.index(self.to_ns - 1) + 1

    def index(self, time_ns: int) -> int:
        """Return the index of the span that contains a time."""
        if self.calendar is None:
            return (time_ns - self.from_ns) // self.every_ns
        return _number_at(self.calendar, time_ns) - _number_at(self.calendar, self.from_ns)

    def bounds(self, index: int) -> tuple[int, int]:
        """Return the start and end of a span. The first and the last may be cut short."""
        if self.calendar is None:
            start_ns = self.from_ns + index * self.every_ns
            return start_ns, min(start_ns + self.every_ns, self.to_ns)
        number = _number_at(self.calendar, self.from_ns) + index
        start_ns, end_ns = _start_ns(self.calendar, number), _start_ns(self.calendar, number + 1)
        return max(start_ns, self.from_ns), min(end_ns, self.to_ns)


@lru_cache(maxsize=64)
def _number_at(calendar: Calendar, time_ns: int) -> int:
    return calendar.every.number_at(time_ns, calendar.zone)


@lru_cache(maxsize=256)
def _start_ns(calendar: Calendar, number: int) -> int:
    return calendar.every.start_ns(number, calendar.zone)
