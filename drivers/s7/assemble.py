"""From the configuration of one link and its devices to its driver."""

from __future__ import annotations

from drivers.s7.link_plan import LinkPlan
from gateway.core.clock import Clock
from gateway.core.driver import LinkDriver
from gateway.core.ports import Sink


class LinkParts(LinkPlan):
    """Implements `CompiledLink`."""

    def make_driver(self, *, sink: Sink, clock: Clock) -> LinkDriver:
        """As `CompiledLink.make_driver`."""
        from drivers.s7.driver import S7Driver

        return S7Driver(self, sink=sink, clock=clock)
