"""A schedule of named requests to a device. It only tracks due times and sends nothing."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.clock import Clock


class _Period(msgspec.Struct, frozen=True):
    every_ns: int
    by_clock: bool


class Timetable:
    """The request schedule of one device. Times are monotonic, in ns."""

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._due: dict[str, int] = {}  # due time by request name
        self._periods: dict[str, _Period] = {}

    def __contains__(self, name: str) -> bool:
        return name in self._due

    def repeat(self, name: str, every_ns: int, now_ns: int, *, by_clock: bool = False) -> None:
        """Schedule `name` every `every_ns`, unless it already has a period.

        `by_clock` aligns it to the wall clock, such as each quarter of an hour, as energy metering requires.
        """
        if name not in self._periods:
            self._periods[name] = _Period(every_ns, by_clock)
            self._due[name] = self._next_by_clock(every_ns, now_ns) if by_clock else now_ns + every_ns

    def set(self, name: str, at_ns: int) -> None:
        """Schedule `name` at `at_ns`, replacing its previous due time."""
        self._due[name] = at_ns

    def set_by(self, name: str, at_ns: int) -> None:
        """Schedule `name` at `at_ns`, unless it is already due earlier."""
        self._due[name] = min(at_ns, self._due.get(name, at_ns))

    def clear(self) -> None:
        """Remove all due times and periods."""
        self._due.clear()
        self._periods.clear()

    def next_ns(self) -> int | None:
        """Return the earliest due time, or None."""
        return min(self._due.values(), default=None)

    def latest_ns(self) -> int | None:
        """Return until when the periodic requests can wait without losing their rate, or None."""
        return min(
            (self._due[name] + period.every_ns // 2 for name, period in self._periods.items()), default=None
        )

    def take(self, now_ns: int) -> list[str]:
        """Return the names that are due, and reschedule the periodic ones, keeping
        their phase if possible.
        """
        names = [name for name, due_ns in self._due.items() if due_ns <= now_ns]
        for name in names:
            due_ns, period = self._due.pop(name), self._periods.get(name)
            if period is None:
                continue
            every_ns = period.every_ns
            if period.by_clock:
                self._due[name] = self._next_by_clock(every_ns, now_ns)
            else:
                self._due[name] = max(due_ns + every_ns, now_ns + every_ns // 2)
        return names

    def _next_by_clock(self, every_ns: int, now_ns: int) -> int:
        return now_ns + every_ns - self._clock.wall_ns() % every_ns
