"""The plan of a Sparkplug link: one layout for each device, and the columns that each metric feeds."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import ClassVar, Self, cast

import msgspec

from drivers.sparkplug.models import SparkplugDevice, SparkplugLink, SparkplugTag, node_filter
from gateway.config.resolve.loops import CommandOutput, TopicInput, peer_name
from gateway.config.site import DeviceSpec, LinkSpec
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.point import Layout
from gateway.kit.sparkplug.wire.topics import MessageType


class DevicePlan(msgspec.Struct, frozen=True):
    """A configured device. `tags` is in the order of the layout, and `columns` is keyed by metric name."""

    spec: DeviceSpec
    model: SparkplugDevice
    layout: Layout
    tags: tuple[SparkplugTag, ...]
    columns: Mapping[str, Sequence[int]]


class LinkPlan(msgspec.Struct, frozen=True):
    """A link and its devices. Implements `ReportingLink`."""

    reports_current_values: ClassVar[bool] = True
    delivers_messages: ClassVar[bool] = True

    link: LinkSpec
    model: SparkplugLink
    devices: Mapping[str, DevicePlan]
    problems: Sequence[Problem]

    @property
    def layouts(self) -> Sequence[Layout]:
        """The layouts of the devices that have tags."""
        return [device.layout for device in self.devices.values() if device.tags]

    @property
    def filters(self) -> list[str]:
        """The topic filters of the edge nodes."""
        return sorted({node_filter(device.model.address) for device in self.devices.values()})

    def with_devices(self, devices: Sequence[DeviceSpec], unchanged: Collection[str]) -> Self:
        """Return a link for `devices` that keeps the plans of unchanged ones. Implements `AdaptingLink`."""
        plans = {
            spec.name: self.devices[spec.name] if spec.name in unchanged else plan_device(spec)
            for spec in devices
        }
        return msgspec.structs.replace(self, devices=plans)

    def reports(self) -> str:
        """Describe the link for `gateway plan`."""
        tags = format_count(sum(len(device.tags) for device in self.devices.values()), "tag")
        return f"{tags} of {format_count(len(self.filters), 'edge node')}, reported when they change"

    def topic_inputs(self) -> Iterable[TopicInput]:
        """Yield the data topic of each device. See `TopicLink`."""
        peer = peer_name("mqtt", self.model.url.address)
        for device in (plan.spec for plan in self.devices.values()):
            model = cast("SparkplugDevice", device.model)
            kind = MessageType.DDATA if model.device else MessageType.NDATA
            tags = [*device.tags, *(["*"] if model.match else [])]
            topic = model.address.topic(kind, model.device or "")
            yield TopicInput(peer=peer, filter=topic, device=device, tags=tags)

    def command_outputs(self) -> Iterable[CommandOutput]:
        """Yield the command topic of each writable tag. See `TopicLink`."""
        peer = peer_name("mqtt", self.model.url.address)
        for device in (plan.spec for plan in self.devices.values()):
            model = cast("SparkplugDevice", device.model)
            kind = MessageType.DCMD if model.device else MessageType.NCMD
            topic = model.address.topic(kind, model.device or "")
            for name, tag in device.tags.items():
                if tag.model.write is not None:
                    yield CommandOutput(peer=peer, topic=topic, device=device, tag=name)


def plan_device(spec: DeviceSpec) -> DevicePlan:
    """Compile one device."""
    assert isinstance(spec.model, SparkplugDevice)
    specs = list(spec.tags.values())
    tags = tuple(tag.model for tag in specs if isinstance(tag.model, SparkplugTag))
    columns: dict[str, list[int]] = {}
    for column, tag in enumerate(tags):
        columns.setdefault(tag.at, []).append(column)
    layout = Layout(
        device=spec.name, scan="", points=[tag.point for tag in specs], attributes=spec.attributes
    )
    return DevicePlan(spec, spec.model, layout, tags, columns)
