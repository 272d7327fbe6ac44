"""Marks the values of a lost device as bad, after a grace period in which the link may recover."""

from __future__ import annotations

from typing import Final, Protocol

from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.ports import Sink

STORAGE_CHECK_NS: Final = 200_000_000  # interval for checking whether storage accepts values again


class Losable(Protocol):
    """A holder of a device's values, such as an `EventBatcher` or a wrapper around one."""

    def lost(self, *, received_ns: int, monotonic_ns: int) -> Batch:
        """Return a batch that marks every value as bad."""
        ...


class LostValues:
    """Reports the lost devices of one link, once per loss. Its owner calls `on_deadline` at `deadline_ns`."""

    def __init__(self, sink: Sink, clock: Clock) -> None:
        self._sink: Final = sink
        self._clock: Final = clock
        self._due: dict[Losable, int] = {}
        self._reported: set[Losable] = set()

    @property
    def deadline_ns(self) -> int | None:
        """The monotonic time at which the next loss is due to be reported, or None."""
        return min(self._due.values(), default=None)

    def expect(self, device: Losable, at_ns: int) -> None:
        """Schedule the device to be reported lost at `at_ns` unless it responds.

        An earlier deadline is kept.
        """
        if device not in self._reported:
            self._due[device] = min(at_ns, self._due.get(device, at_ns))

    def cancel_loss(self, device: Losable) -> None:
        """Record that the device has responded, and cancel its pending loss."""
        self._due.pop(device, None)
        self._reported.discard(device)

    def on_deadline(self, now_ns: int) -> bool:
        """Mark the values of overdue devices as bad. Return whether any were marked."""
        overdue = [device for device, at_ns in self._due.items() if at_ns <= now_ns]
        if overdue and self._sink.is_blocked():
            self._due.update(dict.fromkeys(overdue, now_ns + STORAGE_CHECK_NS))
            return False
        for device in overdue:
            del self._due[device]
            self._reported.add(device)
            self._sink.put(device.lost(received_ns=self._clock.wall_ns(), monotonic_ns=now_ns))
        return bool(overdue)
