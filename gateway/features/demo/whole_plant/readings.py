"""The value history of one simulated tag, for comparison with the messages from the broker."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from gateway.core.point import Value

HISTORY_MAX: Final = 100_000  # values kept per tag until their messages arrive; about a day of the plant
SCAN_MS: Final = 15_000  # a scan is stamped at its first response; five more may each take almost 3 s
LATE_MAX: Final = 100  # older values that a device may still deliver as events after a newer one
_FLOAT32_ERROR: Final = 2**-23


class _Sample(NamedTuple):
    since_ms: int
    value: Value


class Readings:
    """The value history of one tag. Times are wall-clock milliseconds, as in the messages."""

    def __init__(self, *, age_ms: int) -> None:
        """`age_ms` is the allowed difference between a message's timestamp and the time when the device had
        the value.
        """
        self.resolution = 0.0
        self._age_ms: Final = age_ms
        self._history: Final[deque[_Sample]] = deque(maxlen=HISTORY_MAX)
        # times of events that have not arrived yet
        self._events_ms: Final[deque[int]] = deque(maxlen=HISTORY_MAX)
        self._is_in_event_sequence = False  # the last message was an event, so no later event may be skipped

    def show(self, value: Value, *, at_ms: int, is_event: bool) -> bool:
        """Record the device's current value and return whether it changed."""
        if self._history and self._history[-1].value == value:
            return False
        self._history.append(_Sample(at_ms, value))
        if is_event:
            self._events_ms.append(at_ms)
        return True

    def around(self, at_ms: int) -> Iterator[Any]:
        """Yield the values that a message with this timestamp may have."""
        before = None
        for sample in self._history:
            if sample.since_ms > at_ms + self._age_ms + SCAN_MS:
                break
            if before is not None and sample.since_ms >= at_ms - self._age_ms:
                yield before.value
            before = sample
        if before is not None:
            yield before.value

    def had(self, value: object, at_ms: int) -> bool:
        """Return whether the device had this value at or near the given time."""
        return any(self._is_same(expected, value) for expected in self.around(at_ms))

    def arrive(self, at_ms: int) -> int:
        """Record the arrival of a good value with this timestamp, and return how many earlier events were
        skipped.
        """
        while len(self._history) > LATE_MAX and self._history[LATE_MAX].since_ms < at_ms - self._age_ms:
            self._history.popleft()
        skipped, events = 0, self._events_ms
        while events and events[0] < at_ms:
            events.popleft()
            skipped += 1
        was_following, self._is_in_event_sequence = (
            self._is_in_event_sequence,
            bool(events) and events[0] == at_ms,
        )
        if self._is_in_event_sequence:
            events.popleft()
        return skipped if was_following and self._is_in_event_sequence else 0

    def interrupt(self) -> None:
        """Record that the gateway was stopped or cannot read the device.

        Simulators buffer no events in that time.
        """
        self._is_in_event_sequence = False

    def _is_same(self, expected: Value, value: object) -> bool:
        if isinstance(expected, float) and isinstance(value, int | float):
            return abs(expected - value) <= self.resolution / 2 + abs(expected) * _FLOAT32_ERROR
        return expected == value
