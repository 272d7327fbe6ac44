"""Information learned from a server, for `gateway explain` and inhibits, which have no connection."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from drivers.opcua.client.addressing.followed_outputs import FollowedOutputs
from drivers.opcua.client.datatypes.custom_types import StructureType
from drivers.opcua.client.writes.found_members import FoundMembers
from drivers.opcua.wire.values import NodeId

if TYPE_CHECKING:
    from drivers.opcua.client.items import Item


class Findings(msgspec.Struct):
    """The structure types and polled tags found in the current session. Each session fills it in again."""

    types: dict[NodeId, StructureType | str] = {}  # see `values.Types`
    polled: dict[str, str] = {}  # device/tag → why it is polled instead of subscribed
    writable: dict[str, Item] = {}  # device/tag → its state, with the node that it resolves to
    followed: FollowedOutputs = msgspec.field(default_factory=FollowedOutputs)
    members: FoundMembers = msgspec.field(default_factory=FoundMembers)
