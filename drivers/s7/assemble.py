"""Compiles the configuration of an S7 link and its devices into a plan from which the driver is created."""

from __future__ import annotations

from drivers.s7.link_plan import LinkPlan
from gateway.core.clock import Clock
from gateway.core.driver import LinkDriver
from gateway.core.ports import Sink


class LinkParts(LinkPlan):
    """A compiled S7 link. Implements `CompiledLink`."""

    def make_driver(self, *, sink: Sink, clock: Clock) -> LinkDriver:
        """Create the driver for this link."""
        from drivers.s7.driver import S7Driver

        return S7Driver(self, sink=sink, clock=clock)
