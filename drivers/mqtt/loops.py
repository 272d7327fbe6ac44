"""The topics of an MQTT link, for the loop check. See `TopicLink`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import cast

from drivers.mqtt.models import MqttDevice, MqttLink
from gateway.config.resolve.loops import CommandOutput, TopicInput, peer_name
from gateway.config.site import DeviceSpec, LinkSpec


def topic_inputs(
    link: LinkSpec,
    device: DeviceSpec,
    topics: Iterable[tuple[str, Sequence[str]]],
    where: Mapping[str, object],
) -> Iterator[TopicInput]:
    """Yield the inputs of a device or a pattern, given its topics and the tags that each one sets."""
    model, peer = cast("MqttDevice", device.model), _peer(link)
    discovers = f"{model.name_prefix(device.name)}*" if model.is_pattern() else ""
    excluded = (
        [prefix if prefix.endswith("#") else f"{prefix}/#" for prefix in model.exclude] if discovers else []
    )
    for topic, tags in topics:
        yield TopicInput(
            peer=peer,
            filter=topic,
            device=device,
            tags=tags,
            excluded=excluded,
            discovers=discovers,
            where=where,
        )


def command_outputs(
    link: LinkSpec, commands: Iterable[tuple[DeviceSpec, str, str]]
) -> Iterator[CommandOutput]:
    """Yield the output of each writable tag, given as its device, its name and its command topic."""
    peer = _peer(link)
    for device, tag, topic in commands:
        yield CommandOutput(peer=peer, topic=topic, device=device, tag=tag)


def _peer(link: LinkSpec) -> str:
    return peer_name("mqtt", cast("MqttLink", link.model).url.address)
