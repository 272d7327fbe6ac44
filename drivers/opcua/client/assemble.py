"""Build an OPC UA client from the configuration of a link and its devices."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec

from drivers.opcua.client.addressing.followed_outputs import method_output, variable_output
from drivers.opcua.client.finding.contradictions import contradiction_warnings, contradictions
from drivers.opcua.client.finding.numeric_nodes import numeric_node_warning
from drivers.opcua.client.findings import Findings
from drivers.opcua.client.link import OpcUaDevice, OpcUaLink, OpcUaTag
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
from gateway.core.alarms import link_source
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.kit.device_health import DeviceHealth
from gateway.kit.event_batcher import EventBatcher
from gateway.kit.link_keys import limits_of
from gateway.pipeline.flow.reporting.deadbands import deadband_of

if TYPE_CHECKING:  # the driver module imports asyncua, which may not be installed
    from drivers.opcua.client.driver import OpcUaClient


class LinkParts(msgspec.Struct, frozen=True):
    """The compiled configuration of a client link: all parts that can be built without I/O."""

    link: LinkSpec
    devices: tuple[tuple[DeviceSpec, Layout], ...]
    periods_ns: dict[str, int]  # by scan class
    problems: tuple[Problem, ...] = ()
    findings: Findings = msgspec.field(default_factory=Findings)  # filled in by the running driver
    deadband_tags: tuple[str, ...] = ()
    unfiltered: frozenset[str] = frozenset()  # tags whose deadband the server must not apply

    def with_unfiltered(self, tags: frozenset[str]) -> LinkParts:
        """Return a link that receives every change of these tags. Implements `SourceFilteringLink`."""
        if tags == self.unfiltered:
            return self
        return msgspec.structs.replace(self, unfiltered=tags, findings=Findings())

    @property
    def layouts(self) -> tuple[Layout, ...]:
        """The layout of each device."""
        return tuple(layout for _, layout in self.devices)

    @property
    def fault_devices(self) -> tuple[str, ...]:
        """The alarm sources of this link, used to report that its client certificate expires."""
        model = self.link.model
        return (link_source(self.link.name),) if getattr(model, "security", "none") != "none" else ()

    @property
    def reports_current_values(self) -> bool:
        """Always true: the last notification is the server's current value, regardless of its timestamp."""
        return True

    @property
    def replays_events(self) -> bool:
        """Always true: a subscription that is resumed delivers what the server has queued."""
        return True

    @property
    def warnings(self) -> tuple[str, ...]:
        """Warnings about missing and contradicting paths. Implements `LinkWithWarnings`."""
        devices = [device for device, _ in self.devices]
        return (*filter(None, map(numeric_node_warning, devices)), *contradiction_warnings(devices))

    def resolved_outputs(self, tag: str) -> tuple[str, ...]:
        """Return the variable or method that a tag's commands reach. Implements `OutputResolvingLink`."""
        item = self.findings.writable.get(tag)
        if item is None or item.node is None:
            return ()
        if item.method is not None:
            return (method_output(method=item.method.node, owner=item.method.owner, call=str(item.call)),)
        return (variable_output(item.node),)

    def related_tags(self, tag: str) -> tuple[str, ...]:
        """Return the members and structures of a tag. Implements `MemberResolvingLink`."""
        return self.findings.members.related(tag)

    def related_value(self, tag: str, *, written: str, value: Value) -> Value | msgspec.UnsetType:
        """Return a tag's part of a written value. Implements `MemberResolvingLink`."""
        return self.findings.members.value_after(tag, written=written, value=value)

    def follow_outputs(self, outputs: Collection[tuple[str, str]]) -> None:
        """Keep resolving the paths among these outputs. Implements `OutputFollowingLink`."""
        self.findings.followed.follow(outputs)

    def followed_output(self, station: str, output: str) -> str:
        """Return the variable or method that a path last led to. Implements `OutputFollowingLink`."""
        return self.findings.followed.resolved(station, output)

    def reports(self) -> str:
        """Return a one-line, human-readable summary of the points that the link receives."""
        points, count = sum(map(len, self.layouts)), len(self.devices)
        devices = format_count(count, "device")
        return f"{points} tags of {devices}, reported by the server through subscriptions"

    def make_driver(self, *, sink: Sink, clock: Clock) -> OpcUaClient:
        """Create the client. Implements `CompiledLink.make_driver`."""
        from drivers.opcua.client.driver import OpcUaClient
        from drivers.opcua.client.finding.tag_finder import TagFinder
        from drivers.opcua.client.items import Device, Item

        model = self.link.model
        assert isinstance(model, OpcUaLink)
        stations, items, models, read_back_ns, max_concurrent = [], [], [], {}, {}
        doubts = contradictions(device for device, _ in self.devices)
        for device, layout in self.devices:
            assert isinstance(device.model, OpcUaDevice)
            models.append((device.name, device.model))
            lasting = [
                layout.index[name]
                for name, tag in device.tags.items()
                if isinstance(tag.model, OpcUaTag) and (tag.model.events or tag.model.call is not None)
            ]
            batcher = EventBatcher(
                layout, limits=limits_of(device, layout), lasting=lasting, starts_with_state=True
            )
            station = Device(DeviceHealth(device.name), batcher)
            stations.append(station)
            max_concurrent[device.name] = device.model.commands_at_once
            for column, point in enumerate(layout.points):
                tag = device.tags[point.tag].model
                assert isinstance(tag, OpcUaTag)
                period_ns = self.periods_ns[tag.scan]
                band = 0.0 if tag.has_expression else deadband_of(layout, column)
                item = Item(
                    station,
                    point,
                    column,
                    kind=tag.value_type(),
                    address=tag.at,
                    path=tag.discovered_at,
                    root=device.model.root,
                    period_ns=period_ns,
                    sampling_ns=period_ns if tag.sampling_ns is None else tag.sampling_ns,
                    deadband=0.0 if tag.is_calculated else band,
                    local_deadband=band,
                    needs_all_changes=bool(band) and (tag.is_calculated or point.name in self.unfiltered),
                    call=tag.call,
                    events=tag.events,
                    pulse=None if tag.write is None else tag.write.pulse_settings(),
                    doubt=doubts.get(point.name, ""),
                )
                items.append(item)
                if tag.write is not None and tag.write.verify == "readback":
                    read_back_ns[item] = tag.write.within_ns
        self.findings.writable = {item.point.name: item for item in items if item.point.writable}
        return OpcUaClient(
            self.link.name,
            model,
            stations,
            items,
            read_back_ns=read_back_ns,
            at_once=max_concurrent,
            findings=self.findings,
            finder=TagFinder(self.link.name, models),
            sink=sink,
            clock=clock,
        )


def compile_link(link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> LinkParts:
    """Compile a client link, with one layout per device."""
    # a broken installation fails again in `make_driver`, which affects only this link
    with suppress(ImportError):
        import asyncua  # noqa: F401 - takes 0.5 s, so import it on the configuration thread

    layouts = []
    deadband_tags: list[str] = []
    for device in devices:
        points = [tag.point for tag in device.tags.values()]
        layout = Layout(device=device.name, scan="", points=points, attributes=device.attributes)
        layouts.append((device, layout))
        deadband_tags += [point.name for point in points if point.deadband or point.deadband_percent]
    periods_ns = {name: scan.every_ns for name, scan in scans.items()}
    return LinkParts(link, tuple(layouts), periods_ns, deadband_tags=tuple(deadband_tags))
