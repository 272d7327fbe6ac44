"""Detect messages that stop arriving: their values become stale, then bad.

```python
watched = missing.watch("engine", readings, columns, Timing(cycle_ns=message.cycle_ns))
watched.data = data  # with each frame
```
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

import msgspec

from drivers.can.page_interval import PageInterval
from drivers.can.protocol import NEVER_NS, Readings
from gateway.core import quality as q
from gateway.kit.cycle_estimate import TICK_NS, CycleEstimate

LEARNED_STEP_NS: Final = 1_500_000_000  # minimum step for a cycle that is only learned or assumed
STEPS_TO_STALE: Final = 2  # a step is 1.5 cycles, so values become stale after three cycles
STEPS_TO_BAD: Final = 6
UNKNOWN_CYCLE_NS: Final = 4_000_000_000
"""The cycle to assume for a message that is known to be periodic but whose rate is unknown."""


class Timing(msgspec.Struct, frozen=True, kw_only=True):
    """When a message is expected. By default, its cycle is learned from the traffic if it has one."""

    cycle_ns: int = 0  # specified by a tag, a database or the standard
    assumed_ns: int = 0  # without `cycle_ns`: used until a cycle is learned
    is_optional: bool = False  # with `cycle_ns`: expected only after it has first arrived
    is_on_change: bool = False  # may pause indefinitely, however regular it appears
    is_page: bool = False  # a multiplexed page: `cycle_ns` applies only until its interval is measured


def _make_estimator(timing: Timing) -> CycleEstimate | PageInterval | None:
    if timing.is_page:
        return PageInterval(timing.cycle_ns)
    return None if timing.cycle_ns or timing.is_on_change else CycleEstimate(timing.assumed_ns)


class _Overwritten(bytes):
    """Data that arrived before the gateway last sent the same message."""


class WatchedMessage:
    """The arrival state of one message from one device."""

    __slots__ = (
        "columns",
        "data",
        "due_ns",
        "estimate",
        "has_arrived",
        "is_expected",
        "is_required",
        "pages",
        "readings",
        "sent_columns",
        "silent_steps",
        "step_ns",
        "was_received",
    )

    def __init__(self, readings: Readings, columns: Collection[int], timing: Timing) -> None:
        self.readings: Final = readings
        self.columns: Final = columns
        self.data: bytes | None = None  # the caller sets this for each frame
        self.sent_columns: Final[set[int]] = set()  # columns that hold a value sent since the last frame
        self.is_required: Final = bool(timing.cycle_ns) and not timing.is_optional
        self.pages: Sequence[WatchedMessage] = ()  # its pages are missing whenever this message is
        self.estimate: Final = _make_estimator(timing)
        self.step_ns = max(timing.cycle_ns * 3 // 2, TICK_NS) if timing.cycle_ns else NEVER_NS
        self.is_expected = self.is_required  # False while the device is not required to send it
        self.has_arrived = False  # since the bus was opened
        self.was_received = False  # since the last step
        self.silent_steps = 0
        self.due_ns = NEVER_NS

    @property
    def is_periodic(self) -> bool:
        """Whether the message has a specified or learned cycle."""
        return self.step_ns < NEVER_NS

    @property
    def is_overdue(self) -> bool:
        """Whether the message has stopped arriving, so that its values are stale or bad."""
        return self.silent_steps >= STEPS_TO_STALE and self.data is None

    def suspend(self) -> None:
        """Stop expecting the message until it arrives again."""
        self.data, self.is_expected, self.silent_steps = None, False, 0
        if self.estimate is not None:
            self.estimate.interrupt()

    def shows_sent(self, column: int) -> bool:
        """Return whether a column still holds the value that the gateway sent."""
        return column in self.sent_columns and (self.data is None or isinstance(self.data, _Overwritten))

    def sent(self, columns: Collection[int]) -> None:
        """Record that these columns hold values that the gateway sent, until the message arrives again."""
        if self.data is not None and not isinstance(self.data, _Overwritten):
            self.sent_columns.clear()
            self.data = _Overwritten(self.data)
        self.sent_columns.update(columns)

    def mark(self, quality: q.Quality) -> None:
        """Set the quality of the values that came from the device."""
        self.readings.mark([column for column in self.columns if column not in self.sent_columns], quality)
        for page in self.pages:
            page.mark(quality)

    def record(self, data: bytes, tick: int, now_ns: int) -> None:
        """Record that the message has arrived."""
        self.data = None
        self.was_received = self.has_arrived = self.is_expected = True
        if not isinstance(data, _Overwritten):
            self.sent_columns.clear()
        estimate = self.estimate
        if estimate is not None:
            estimate.observe(tick, data, is_late=self.silent_steps >= STEPS_TO_STALE)
            step_ns = max(estimate.cycle_ns * 3 // 2, LEARNED_STEP_NS) if estimate.cycle_ns else NEVER_NS
            if step_ns != self.step_ns:
                self.step_ns, self.due_ns = step_ns, now_ns + step_ns
        self.silent_steps = 0

    def step(self, now_ns: int) -> None:
        """Advance one step, and mark the values stale or bad after too many steps without the message."""
        self.due_ns = now_ns + self.step_ns
        if self.was_received or self.data is not None or not self.is_expected:
            self.was_received, self.silent_steps = False, 0
            return
        self.silent_steps += 1
        if self.silent_steps == STEPS_TO_STALE:
            self.mark(q.UNCERTAIN | q.STALE)
        elif self.silent_steps == STEPS_TO_BAD:
            self.mark(q.BAD | q.STALE)


class _Device:
    """All messages of one device."""

    __slots__ = ("has_sent", "is_silent", "messages", "silent_at_ns")

    def __init__(self) -> None:
        self.messages: Final[list[WatchedMessage]] = []
        self.silent_at_ns = NEVER_NS
        self.is_silent = False
        self.has_sent = False  # since the bus was opened

    def restart_timeout(self, now_ns: int) -> None:
        """Set the time at which the device counts as offline if nothing more arrives.

        That is when its most frequent required message becomes bad, or else all of its periodic ones. A
        message that has stopped while others continue is ignored.
        """
        live = [
            message
            for message in self.messages
            if message.is_expected and message.is_periodic and message.silent_steps < STEPS_TO_STALE
        ]
        required = [message.step_ns for message in live if message.is_required]
        step_ns = min(required) if required else max([message.step_ns for message in live], default=NEVER_NS)
        self.silent_at_ns = now_ns + STEPS_TO_BAD * step_ns


class MissingMessages:
    """Watches all messages of one protocol. See `ProtocolHost` for the `state` callback."""

    def __init__(
        self, state: Callable[[str, str], None], on_first_heard: Callable[[str], None] | None = None
    ) -> None:
        self._on_first_heard: Final = on_first_heard
        self._state: Final = state
        self._devices: Final[dict[str, _Device]] = {}
        self._tick = 0
        self._tick_ns = self._next_ns = NEVER_NS

    def watch(
        self, device: str, readings: Readings, columns: Collection[int], timing: Timing
    ) -> WatchedMessage:
        """Start watching a message, and return its state."""
        watched = WatchedMessage(readings, columns, timing)
        self._devices.setdefault(device, _Device()).messages.append(watched)
        return watched

    def outdate_events(self, device: str) -> None:
        """Mark a device's non-periodic messages as stale, because an offline device cannot
        report a change.
        """
        for message in self._devices[device].messages:
            if message.has_arrived and not message.is_periodic:
                message.mark(q.UNCERTAIN | q.STALE)

    def suspend(self, device: str) -> None:
        """Stop expecting each message of a device until it arrives again."""
        for message in self._devices[device].messages:
            message.suspend()

    def on_open(self, now_ns: int) -> None:
        """Start watching after the bus has opened."""
        for device in self._devices.values():
            for message in device.messages:
                was_expected = message.is_expected
                message.suspend()
                message.is_expected = was_expected and message.is_required
                message.was_received = message.has_arrived = False
                message.silent_steps, message.due_ns = 0, now_ns + message.step_ns
            device.is_silent = device.has_sent = False
            device.restart_timeout(now_ns)
        self._tick_ns = self._next_ns = now_ns + TICK_NS if self._devices else NEVER_NS

    def lost(self) -> None:
        """Stop watching because the bus is down."""
        self._next_ns = NEVER_NS

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` must next be called, or None."""
        return None if self._next_ns >= NEVER_NS else self._next_ns

    def on_deadline(self, now_ns: int) -> None:
        """Record what has arrived, and mark what is overdue."""
        if now_ns < self._next_ns:
            return
        is_tick = now_ns >= self._tick_ns
        next_ns = now_ns + TICK_NS if is_tick else self._tick_ns
        self._tick_ns = next_ns
        for name, device in self._devices.items():
            has_sent = False
            for message in device.messages:
                if message.data is not None and (is_tick or message.estimate is None):
                    message.record(message.data, self._tick, now_ns)
                    has_sent = True
                if now_ns >= message.due_ns:
                    message.step(now_ns)
                if message.due_ns < next_ns:
                    next_ns = message.due_ns
            if has_sent:
                device.restart_timeout(now_ns)
                if not device.has_sent and self._on_first_heard is not None:
                    self._on_first_heard(name)
                device.has_sent = True
            is_silent = now_ns >= device.silent_at_ns
            if is_silent is not device.is_silent:
                device.is_silent = is_silent
                self._state(name, "all of its messages have stopped arriving" if is_silent else "")
        self._tick += int(is_tick)
        self._next_ns = next_ns
