"""Numeric NodeIds in the configuration, which a new program can give to other variables."""

from __future__ import annotations

from typing import Final

from drivers.opcua.client.addressing.address import NodeAddress
from drivers.opcua.client.link import OpcUaDevice, OpcUaTag
from drivers.opcua.nodes.server_object import STANDARD_URI
from gateway.config.site import DeviceSpec
from gateway.core.formatting import first_few

_NAMED_MAX: Final = 3  # further tags are only counted


def followed_address(tag: OpcUaTag) -> NodeAddress:
    """Return the one address that identifies a tag's node: its path, unless its NodeId is a string."""
    return tag.at if isinstance(tag.at.identifier, str) else tag.discovered_at or tag.at


def numeric_node_warning(device: DeviceSpec) -> str:
    """Return a warning that names a device's numeric NodeIds without a path, or "" if it has none."""
    assert isinstance(device.model, OpcUaDevice)
    root = device.model.root
    names = ["root"] if root is not None and _can_be_renumbered(root) else []
    names += [
        name
        for name, tag in device.tags.items()
        if isinstance(tag.model, OpcUaTag)
        and tag.model.discovered_at is None
        and name not in device.found  # the next discovery stores its path
        and _can_be_renumbered(tag.model.at)
    ]
    if not names:
        return ""
    return (
        f"devices.{device.name}: found a numeric NodeId without a path in {first_few(names, _NAMED_MAX)}, "
        "expected a path, because a download can renumber nodes: repeat the import with --into, "
        "or replace the NodeId with the path"
    )


def _can_be_renumbered(address: NodeAddress) -> bool:
    is_standard = address.namespace == 0 if address.uri is None else address.uri == STANDARD_URI
    return not address.path and isinstance(address.identifier, int) and not is_standard
