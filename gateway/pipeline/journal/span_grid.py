"""The spans into which a query divides its time range."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from itertools import chain
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.core.history import Calendar

HOUR_NS: Final = 3600 * NS_PER_S  # the length of precomputed aggregates, which start on full hours of UTC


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

    def ends_from(self, first: int) -> Iterator[tuple[int, int]]:
        """Return the index and end of each span, starting with the index `first`."""
        if self.calendar is not None:
            return ((index, self.bounds(index)[1]) for index in range(first, self.count))
        ends = range(self.from_ns + (first + 1) * self.every_ns, self.to_ns, self.every_ns)
        return enumerate(chain(ends, (self.to_ns,)), first)

    def is_on_hours(self, low_ns: int, high_ns: int) -> bool:
        """Return whether every span boundary in (low_ns, high_ns] is a full hour."""
        if any(low_ns < edge_ns <= high_ns and edge_ns % HOUR_NS for edge_ns in (self.from_ns, self.to_ns)):
            return False
        if high_ns < self.from_ns or low_ns >= self.to_ns:
            return True
        if self.calendar is None and not (self.from_ns % HOUR_NS or self.every_ns % HOUR_NS):
            return True
        first, last = self.index(max(low_ns, self.from_ns)), self.index(min(high_ns, self.to_ns - 1))
        return not any(self.bounds(index)[0] % HOUR_NS for index in range(first + 1, last + 1))


@lru_cache(maxsize=64)
def _number_at(calendar: Calendar, time_ns: int) -> int:
    if calendar.is_rounded:
        time_ns += HOUR_NS - 1 - time_ns % HOUR_NS
    return calendar.every.number_at(time_ns, calendar.zone)


@lru_cache(maxsize=256)
def _start_ns(calendar: Calendar, number: int) -> int:
    start_ns = calendar.every.start_ns(number, calendar.zone)
    return start_ns - start_ns % HOUR_NS if calendar.is_rounded else start_ns
