"""Compiles a BACnet link and its devices into a plan from which the driver is created."""

from __future__ import annotations

from collections.abc import Iterable

from drivers.bacnet.link_plan import LinkPlan
from gateway.core.clock import Clock
from gateway.core.driver import LinkDriver
from gateway.core.health.line_load import LineDemand
from gateway.core.ports import Sink


class LinkParts(LinkPlan):
    """A compiled BACnet link. Implements `CompiledLink`."""

    def line_demands(self) -> Iterable[LineDemand]:
        """Return the periodic requests of the devices. Implements `SharedLineLink`."""
        from drivers.bacnet.line_estimate import line_demands

        return line_demands(self.devices.values(), self.periods_ns)

    def make_driver(self, *, sink: Sink, clock: Clock) -> LinkDriver:
        """Create the driver for this link."""
        from drivers.bacnet.driver import BacnetDriver

        return BacnetDriver(self, sink=sink, clock=clock)
