"""The paths of a webhook, for the loop check. See `TopicLink`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import cast

from drivers.http.models import HttpDevice, HttpLink
from gateway.config.resolve.loops import TopicInput, peer_name
from gateway.config.site import DeviceSpec


def topic_inputs(link: HttpLink, devices: Iterable[tuple[DeviceSpec, str]]) -> Iterator[TopicInput]:
    """Yield the input of each device, given with its path. A link that polls has none."""
    if link.listen is not None:
        peer = peer_name("http", link.listen)
        for device, path in devices:
            model = cast("HttpDevice", device.model)
            where = {} if model.records else model.where  # its paths may start at a part of a message
            yield TopicInput(peer=peer, filter=path, device=device, tags=tuple(device.tags), where=where)
