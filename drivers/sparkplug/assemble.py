"""Compiles a Sparkplug link and its devices into the plan from which the driver is created."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from drivers.sparkplug.link_plan import LinkPlan, plan_device
from drivers.sparkplug.models import SparkplugLink
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
from gateway.core.clock import Clock
from gateway.core.ports import Sink
from gateway.kit.mqtt.link import link_problems

if TYPE_CHECKING:
    from drivers.sparkplug.driver import SparkplugDriver


class LinkParts(LinkPlan, frozen=True):
    """A compiled Sparkplug link. Implements `CompiledLink`."""

    def make_driver(self, *, sink: Sink, clock: Clock) -> SparkplugDriver:
        """Create the driver for this link."""
        from drivers.sparkplug.driver import SparkplugDriver

        return SparkplugDriver(self, sink=sink, clock=clock)


def compile_link(link: LinkSpec, devices: Sequence[DeviceSpec], _scans: Mapping[str, ScanClass]) -> LinkParts:
    """Compile a link. Scan classes do not apply, because edge nodes decide when they send."""
    assert isinstance(link.model, SparkplugLink)
    return LinkParts(
        link, link.model, {device.name: plan_device(device) for device in devices}, link_problems(link)
    )
