"""Reports the tags of disabled devices as bad."""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import Final

from gateway.core.batch import Batch, Cause, Kind
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.quality import DISABLED
from gateway.pipeline.flow.hub import Hub


class DisabledValues:
    """Publishes one batch for each layout of a disabled device, so that no receiver keeps a good value."""

    def __init__(self, hub: Hub, clock: Clock) -> None:
        self._hub: Final = hub
        self._clock: Final = clock
        self._layouts: frozenset[Layout] = frozenset()
        self._pending: dict[Layout, bool] = {}  # whether it is scanned

    def collect(self, layouts: Sequence[Layout], scans: Container[str]) -> None:
        """Set the layouts of the disabled devices. `scans` has the names of the scan classes."""
        published = self._layouts.difference(self._pending)
        self._pending = {
            layout: layout.scan in scans for layout in layouts if len(layout) and layout not in published
        }
        self._layouts = frozenset(layouts)

    def publish(self) -> None:
        """Publish the pending layouts, unless the storage is full."""
        while self._pending and not self._hub.is_blocked():
            layout, is_scanned = self._pending.popitem()
            self._hub.put(
                Batch(
                    layout=layout,
                    values=(None,) * len(layout),
                    quality=DISABLED,
                    kind=Kind.SCAN if is_scanned else Kind.EVENT,
                    cause=Cause.CYCLIC if is_scanned else Cause.EVENT,
                    received_ns=self._clock.wall_ns(),
                    monotonic_ns=self._clock.monotonic_ns(),
                )
            )
