"""What one tag of a simulated device has shown over time, to compare with what arrives at the broker."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from gateway.core.point import Value

SHOWN_MAX: Final = 100_000  # values of a tag that wait for their messages: a day of the plant
SCAN_MS: Final = 15_000  # a scan has the time of its first answer; five more may each take almost 3 s
LATE_MAX: Final = 100  # values that a device may still deliver as events after a newer one
_FLOAT32_ERROR: Final = 2**-23


class _Shown(NamedTuple):
    since_ms: int
    value: Value


class Readings:
    """Times are ms of the wall clock, as in messages."""

    def __init__(self, *, age_ms: int) -> None:
        """`age_ms`: how far the time of a message may be from the time when the device had its value."""
        self.resolution = 0.0
        self._age_ms: Final = age_ms
        self._shown: Final[deque[_Shown]] = deque(maxlen=SHOWN_MAX)
        self._events_ms: Final[deque[int]] = deque(maxlen=SHOWN_MAX)  # that have not arrived yet
        self._is_following = False  # the last message was an event, so no later one may be left out

    def show(self, value: Value, *, at_ms: int, is_event: bool) -> bool:
        """The device has this value now. Returns whether that is a change."""
        if self._shown and self._shown[-1].value == value:
            return False
        self._shown.append(_Shown(at_ms, value))
        if is_event:
            self._events_ms.append(at_ms)
        return True

    def around(self, at_ms: int) -> Iterator[Any]:
        """The values that a message with this time can have."""
        before = None
        for shown in self._shown:
            if shown.since_ms > at_ms + self._age_ms + SCAN_MS:
                break
            if before is not None and shown.since_ms >= at_ms - self._age_ms:
                yield before.value
            before = shown
        if before is not None:
            yield before.value

    def had(self, value: object, at_ms: int) -> bool:
        """Whether the device had this value at that time, or close to it."""
        return any(self._is_same(shown, value) for shown in self.around(at_ms))

    def arrive(self, at_ms: int) -> int:
        """A good value with this time has arrived. Returns how many events before it were left out."""
        while len(self._shown) > LATE_MAX and self._shown[LATE_MAX].since_ms < at_ms - self._age_ms:
            self._shown.popleft()
        skipped, events = 0, self._events_ms
        while events and events[0] < at_ms:
            events.popleft()
            skipped += 1
        was_following, self._is_following = self._is_following, bool(events) and events[0] == at_ms
        if self._is_following:
            events.popleft()
        return skipped if was_following and self._is_following else 0

    def interrupt(self) -> None:
        """The gateway cannot read the device, or was stopped. A simulator keeps no events meanwhile."""
        self._is_following = False

    def _is_same(self, shown: Value, value: object) -> bool:
        if isinstance(shown, float) and isinstance(value, int | float):
            return abs(shown - value) <= self.resolution / 2 + abs(shown) * _FLOAT32_ERROR
        return shown == value
