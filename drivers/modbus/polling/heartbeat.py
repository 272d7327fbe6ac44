"""A device's own heartbeat: a counter that the gateway watches."""

from __future__ import annotations

import logging
from typing import Final

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Value

_log = logging.getLogger("drivers.modbus")

FROZEN: Final = q.UNCERTAIN | q.STALE


class WatchdogCounter:
    """Watches a device's counter. If it stops changing, the device's values are reported as stale."""

    def __init__(self, *, device: str, tag: str, within_ns: int) -> None:
        self.is_frozen = False
        self._device: Final = device
        self._tag: Final = tag
        self._within_ns: Final = within_ns
        self._value: Value = None
        self._changed_ns = -1  # monotonic time of the last change; -1 if not read yet

    def check(self, layout: Layout, values: tuple[Value, ...], now_ns: int) -> bool:
        """Check the counter after a scan. Return whether it has just frozen or resumed."""
        column = layout.index.get(self._tag)
        if column is None:
            return False
        was_frozen = self.is_frozen
        value = values[column]
        if value is not None and (value != self._value or self._changed_ns < 0):
            has_changed = value != self._value
            self._value, self._changed_ns = value, now_ns
            if self.is_frozen and has_changed:
                self.is_frozen = False
                _log.info("device counter is changing again", extra=self._names)
        elif not self.is_frozen and self._changed_ns >= 0 and now_ns - self._changed_ns >= self._within_ns:
            self.is_frozen = True
            _log.warning(
                "device responds but its counter has stopped; its values are stale",
                extra={**self._names, "within_s": self._within_ns / 1e9, "value": self._value},
            )
        return self.is_frozen is not was_frozen

    def lost(self) -> None:
        """Reset the timer because the device is unresponsive. Timing restarts when it responds again."""
        self._changed_ns = -1

    @property
    def reason(self) -> str:
        """A user-facing description of the frozen counter; empty while it is changing."""
        if not self.is_frozen:
            return ""
        return (
            f"{self._device}/{self._tag} has been stuck at {self._value!r} for at "
            f"least {self._within_ns / 1e9:g} s"
        )

    @property
    def _names(self) -> dict[str, object]:
        return {"device": self._device, "tag": self._tag}


def stale(batch: Batch) -> Batch:
    """Return a copy of the batch with every quality degraded to at least uncertain/stale."""
    quality = batch.quality
    worse = (
        tuple([q.worst(point_quality, FROZEN) for point_quality in quality])
        if isinstance(quality, tuple)
        else q.worst(quality, FROZEN)
    )
    return msgspec.structs.replace(batch, quality=worse)
