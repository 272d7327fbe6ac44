"""Reports each frozen total once, although it can arrive as an event, after the freeze and in later polls."""

from __future__ import annotations

from collections import defaultdict, deque
from typing import Final, NamedTuple, TypeAlias

from gateway.core.contracts.resume import ResumePositions
from gateway.core.point import Value
from gateway.core.quality import Quality

Total: TypeAlias = tuple[Value, Quality]
_PERIODS_REMEMBERED: Final = 256  # an event that arrives more freezes after its total is reported again


class FreezeTime(NamedTuple):
    """The times with which a total was first reported."""

    received_ns: int
    source_ns: int | None
    time_quality: Quality


class FrozenTotals:
    """Pairs the read that follows each freeze with the event of that freeze, whichever arrives first.

    Equal totals of different periods are all reported, also if the outstation has events only for changes.
    """

    def __init__(self) -> None:
        self.positions: ResumePositions | None = None  # they have the last total of each point
        self.unsaved: dict[str, bytes] = {}
        # by column: totals that were reported from a read, and whose events may still arrive
        self._read: Final[defaultdict[int, deque[Total]]] = defaultdict(
            lambda: deque(maxlen=_PERIODS_REMEMBERED)
        )
        self._events: Final[dict[int, Total]] = {}  # by column: the last event reported since the last read
        self._reported: Final[dict[int, tuple[Total, FreezeTime]]] = {}  # by column: the newest total

    def is_last(self, key: str, value: Value) -> bool:
        """Remember a total, and return whether it equals the previous one, which may be an earlier run's."""
        if self.positions is None or value is None:
            return False
        position = repr(value).encode()
        is_equal = position == (self.unsaved.get(key) or self.positions.get(key))
        if not is_equal:
            self.unsaved[key] = position
        return is_equal

    def record_report(self, column: int, total: Total, time: FreezeTime) -> None:
        """Remember the time of a reported total, unless a later one was reported before it."""
        if (last := self._reported.get(column)) is not None and time.source_ns is not None:
            is_late = time.source_ns < (last[1].source_ns or last[1].received_ns)
            if is_late and last[0] != total:
                return
        self._reported[column] = total, time

    def forget(self, column: int) -> None:
        """Discard the time of the last reported total."""
        self._reported.pop(column, None)

    def time_of(self, column: int, total: Total) -> FreezeTime | None:
        """Return the time of a polled total if it is the last reported one."""
        last = self._reported.get(column)
        return last[1] if last is not None and last[0] == total else None

    def accept_event(self, column: int, total: Total) -> bool:
        """Record an event, and return whether its total is new."""
        read = self._read[column]
        while read:  # events arrive in order, so earlier totals have none
            if read.popleft() == total:
                return False
        self._events[column] = total
        return True

    def accept_read(self, column: int, total: Total) -> bool:
        """Record the read that follows a freeze, and return whether its total is new."""
        if self._events.pop(column, None) == total:
            return False
        self._read[column].append(total)
        return True

    def record_poll(self, column: int) -> None:
        """Record any other read. The events before it do not belong to the next freeze."""
        self._events.pop(column, None)
