"""Information learned from a server, kept for `gateway explain`, which has no connection of its own."""

from __future__ import annotations

import msgspec

from drivers.opcua.client.datatypes.custom_types import StructureType
from drivers.opcua.wire.values import NodeId


class Findings(msgspec.Struct):
    """The structure types and polled tags found in the current session. Each session fills it in again."""

    types: dict[NodeId, StructureType | str] = {}  # see `values.Types`
    polled: dict[str, str] = {}  # device/tag → why it is polled instead of subscribed
