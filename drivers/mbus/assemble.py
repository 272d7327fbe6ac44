"""Compiles an M-Bus link and its meters."""

from __future__ import annotations

from drivers.mbus.link_plan import LinkPlan
from gateway.kit import driver as kit


class CompiledBus(LinkPlan):
    """A compiled M-Bus link. Implements `CompiledLink`."""

    def make_driver(self, *, sink: kit.Sink, clock: kit.Clock) -> kit.LinkDriver:
        """Create the driver for this link."""
        from drivers.mbus.driver import MbusDriver

        return MbusDriver(self, sink=sink, clock=clock)
