"""From the configuration of one link and its devices to a client that reads them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec

from drivers.opcua.client.findings import Findings
from drivers.opcua.client.link import OpcUaDevice, OpcUaLink, OpcUaTag
from gateway.client.device_health import DeviceHealth
from gateway.client.event_batcher import EventBatcher
from gateway.client.link_keys import limits_of
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
from gateway.core.alarms import link_source
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.figures import counted
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.pipeline.flow.report import deadband_of

if TYPE_CHECKING:  # it imports asyncua, which may be missing
    from drivers.opcua.client.driver import OpcUaClient


class LinkParts(msgspec.Struct, frozen=True):
    """Everything of one link that needs no I/O."""

    link: LinkSpec
    devices: tuple[tuple[DeviceSpec, Layout], ...]
    periods_ns: dict[str, int]  # by scan class
    problems: tuple[Problem, ...] = ()
    findings: Findings = msgspec.field(default_factory=Findings)  # while the server is read

    @property
    def layouts(self) -> tuple[Layout, ...]:
        """One for each device."""
        return tuple(layout for _, layout in self.devices)

    @property
    def fault_devices(self) -> tuple[str, ...]:
        """As `FaultReportingLink.fault_devices`: the certificate that it shows to the server may end."""
        model = self.link.model
        return (link_source(self.link.name),) if getattr(model, "security", "none") != "none" else ()

    @property
    def reports_current_values(self) -> bool:
        """As `CurrentValueLink`: the last notification is the server's value, whatever its time."""
        return True

    def reports(self) -> str:
        """What comes over the link, for people who plan."""
        points, count = sum(map(len, self.layouts)), len(self.devices)
        devices = counted(count, "device")
        return f"{points} points of {devices}, which the server reports by itself"

    def make_driver(self, *, sink: Sink, clock: Clock) -> OpcUaClient:
        """As `CompiledLink.make_driver`."""
        from drivers.opcua.client.driver import OpcUaClient
        from drivers.opcua.client.items import Device, Item
        from drivers.opcua.client.tag_finder import TagFinder

        model = self.link.model
        assert isinstance(model, OpcUaLink)
        stations, items, models, read_back_ns, at_once = [], [], [], {}, {}
        for device, layout in self.devices:
            assert isinstance(device.model, OpcUaDevice)
            models.append((device.name, device.model))
            deadbands = [deadband_of(layout, column) for column in range(len(layout))]
            lasting = [
                layout.index[name]
                for name, tag in device.tags.items()
                if isinstance(tag.model, OpcUaTag) and (tag.model.events or tag.model.call is not None)
            ]
            batcher = EventBatcher(
                layout, limits=limits_of(device, layout), deadbands=deadbands, lasting=lasting
            )
            station = Device(DeviceHealth(device.name), batcher)
            stations.append(station)
            at_once[device.name] = device.model.commands_at_once
            for column, point in enumerate(layout.points):
                tag = device.tags[point.tag].model
                assert isinstance(tag, OpcUaTag)
                period_ns = self.periods_ns[tag.scan]
                item = Item(
                    station,
                    point,
                    column,
                    kind=tag.value_type(),
                    address=tag.at,
                    root=device.model.root,
                    period_ns=period_ns,
                    sampling_ns=period_ns if tag.sampling_ns is None else tag.sampling_ns,
                    deadband=0.0 if tag.is_calculated else deadbands[column],
                    call=tag.call,
                    events=tag.events,
                )
                items.append(item)
                if tag.write is not None and tag.write.verify == "readback":
                    read_back_ns[item] = tag.write.within_ns
        return OpcUaClient(
            self.link.name,
            model,
            stations,
            items,
            read_back_ns=read_back_ns,
            at_once=at_once,
            findings=self.findings,
            finder=TagFinder(self.link.name, models),
            sink=sink,
            clock=clock,
        )


def compile_link(link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> LinkParts:
    """One layout for each device."""
    with suppress(
        ImportError
    ):  # a broken one shows again where the driver is made, and costs this link alone
        import asyncua  # noqa: F401 - now, on the thread that reads a configuration: it takes half a second

    layouts = []
    for device in devices:
        points = [tag.point for tag in device.tags.values()]
        layout = Layout(device=device.name, scan="", points=points, attributes=device.attributes)
        layouts.append((device, layout))
    return LinkParts(link, tuple(layouts), {name: one.every_ns for name, one in scans.items()})
