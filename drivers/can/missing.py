"""Notices messages that no longer come: their values are stale, then bad.

```python
watched = missing.watch("engine", readings, columns, cycle_ns=message.cycle_ns)
watched.heard = True  # with each frame
```
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from drivers.can.protocol import NEVER_NS, Readings
from gateway.core import quality as q

STEP_NS: Final = 250_000_000  # shortest time between two looks, whatever the cycle
STEPS_TO_STALE: Final = 2  # a step is 1.5 cycles, so this is after three of them
STEPS_TO_BAD: Final = 6


class WatchedMessage:
    """One message of one device."""

    __slots__ = (
        "columns",
        "due_ns",
        "heard",
        "is_expected",
        "readings",
        "silent_steps",
        "step_ns",
        "was_heard",
    )

    def __init__(self, readings: Readings, columns: Collection[int], cycle_ns: int) -> None:
        self.readings: Final = readings
        self.columns: Final = columns
        self.step_ns: Final = max(cycle_ns * 3 // 2, STEP_NS) if cycle_ns else NEVER_NS
        self.heard = False  # set it with each frame
        self.was_heard = False  # since the last step
        self.is_expected = True  # False while the device may be silent about it
        self.silent_steps = 0
        self.due_ns = NEVER_NS


class _Device:
    """All messages of one device."""

    __slots__ = ("heard_ns", "is_silent", "messages")

    def __init__(self) -> None:
        self.messages: Final[list[WatchedMessage]] = []
        self.heard_ns = 0
        self.is_silent = False

    def silent_at_ns(self) -> int:
        """When it counts as gone, if nothing comes: as long after as its most frequent message is bad."""
        steps = [one.step_ns for one in self.messages if one.is_expected]
        return self.heard_ns + STEPS_TO_BAD * min(steps, default=NEVER_NS)


class MissingMessages:
    """All messages of one protocol that have a cycle. `state` as in `ProtocolHost`."""

    def __init__(self, state: Callable[[str, str], None]) -> None:
        self._state: Final = state
        self._devices: Final[dict[str, _Device]] = {}
        self._next_ns = NEVER_NS

    def watch(
        self, device: str, readings: Readings, columns: Collection[int], *, cycle_ns: int
    ) -> WatchedMessage:
        """A further message. `cycle_ns` 0: it may stay away for any time."""
        watched = WatchedMessage(readings, columns, cycle_ns)
        self._devices.setdefault(device, _Device()).messages.append(watched)
        return watched

    def opened(self, now_ns: int) -> None:
        """The bus works: everything is expected from now on."""
        for device in self._devices.values():
            device.heard_ns, device.is_silent = now_ns, False
            for one in device.messages:
                one.heard = one.was_heard = False
                one.silent_steps, one.due_ns = 0, now_ns + one.step_ns
        self._plan()

    def lost(self) -> None:
        """The bus is down: nobody is expected."""
        self._next_ns = NEVER_NS

    def deadline_ns(self) -> int | None:
        """When to look again."""
        return None if self._next_ns >= NEVER_NS else self._next_ns

    def on_deadline(self, now_ns: int) -> None:
        """Look at what is due."""
        if now_ns < self._next_ns:
            return
        for name, device in self._devices.items():
            for one in device.messages:
                if one.heard:
                    one.heard, one.was_heard = False, True
                    device.heard_ns = now_ns
                if now_ns >= one.due_ns:
                    one.due_ns = now_ns + one.step_ns
                    _step(one)
            is_silent = now_ns >= device.silent_at_ns()
            if is_silent is not device.is_silent:
                device.is_silent = is_silent
                self._state(name, "none of its messages come any more" if is_silent else "")
        self._plan()

    def _plan(self) -> None:
        due = [one.due_ns for device in self._devices.values() for one in device.messages]
        self._next_ns = min(due, default=NEVER_NS)


def _step(one: WatchedMessage) -> None:
    if one.was_heard or not one.is_expected:
        one.was_heard, one.silent_steps = False, 0
        return
    one.silent_steps += 1
    if one.silent_steps == STEPS_TO_STALE:
        one.readings.mark(one.columns, q.UNCERTAIN | q.STALE)
    elif one.silent_steps == STEPS_TO_BAD:
        one.readings.mark(one.columns, q.BAD | q.STALE)
