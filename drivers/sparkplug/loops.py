"""The topics of a Sparkplug link, for the loop check. See `TopicLink`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import cast

from drivers.sparkplug.models import SparkplugDevice, SparkplugLink
from gateway.config.resolve.loops import CommandOutput, TopicInput, peer_name
from gateway.config.site import DeviceSpec
from gateway.kit.sparkplug.wire.topics import MessageType


def topic_inputs(link: SparkplugLink, devices: Iterable[DeviceSpec]) -> Iterator[TopicInput]:
    """Yield the data topic of each device."""
    peer = peer_name("mqtt", link.url.address)
    for device in devices:
        model = cast("SparkplugDevice", device.model)
        kind = MessageType.DDATA if model.device else MessageType.NDATA
        tags = [*device.tags, *(["*"] if model.match else [])]
        topic = model.address.topic(kind, model.device or "")
        yield TopicInput(peer=peer, filter=topic, device=device, tags=tags)


def command_outputs(link: SparkplugLink, devices: Iterable[DeviceSpec]) -> Iterator[CommandOutput]:
    """Yield the command topic of each writable tag."""
    peer = peer_name("mqtt", link.url.address)
    for device in devices:
        model = cast("SparkplugDevice", device.model)
        kind = MessageType.DCMD if model.device else MessageType.NCMD
        topic = model.address.topic(kind, model.device or "")
        for name, tag in device.tags.items():
            if tag.model.write is not None:
                yield CommandOutput(peer=peer, topic=topic, device=device, tag=name)
