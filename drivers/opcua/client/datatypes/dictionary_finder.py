"""Look up the description of a structure in a server's type dictionaries (Part 3, 5.8.4 in version 1.03)."""

from __future__ import annotations

import asyncio
from typing import Final

from drivers.opcua.client.addressing.node_source import NodeSource, targets
from drivers.opcua.client.datatypes.custom_types import StructureType
from drivers.opcua.client.datatypes.type_dictionary import (
    Dictionary,
    TypeName,
    UndefinedTypeError,
    build_structure,
    parse_dictionary,
)
from drivers.opcua.wire.standard_ids import HAS_COMPONENT, HIERARCHICAL
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import NodeId

_HAS_DESCRIPTION: Final = 39
_BINARY_TYPE_SYSTEM: Final = NodeId(0, 93)


class DictionaryFinder:
    """The type dictionaries of one session. Each is read once, on first use."""

    def __init__(self, source: NodeSource) -> None:
        self._source: Final = source
        self._parsed: Final[dict[NodeId, Dictionary | str]] = {}  # a string is the reason why it is unusable

    async def structure(self, encoding: NodeId) -> StructureType | None:
        """Return the structure with this encoding, or None if no dictionary describes it.

        If the description cannot be used, the result's `problem` gives the reason.
        """
        description = next(iter(await targets(self._source, encoding, _HAS_DESCRIPTION)), None)
        if description is None:
            return None
        (data,) = await self._source.read([description])
        name = data.content
        owner = await self._owner(description)
        if not isinstance(name, str) or owner is None:
            return None
        try:
            return (await self._build(owner, name)).with_encoding(encoding)
        except ValueError as error:
            return StructureType(name, encoding, problem=str(error))

    async def _build(self, owner: NodeId, name: str) -> StructureType:
        dictionary = await self._load(owner)
        if isinstance(dictionary, str):
            raise ValueError(dictionary)
        type_name = TypeName(dictionary.namespace, name)
        try:
            return build_structure(type_name, [dictionary])
        except UndefinedTypeError:  # it imports types from another dictionary
            others = [await self._load(node) for node in await self._dictionaries()]
            usable = [other for other in others if isinstance(other, Dictionary)]
            return build_structure(type_name, [dictionary, *usable])

    async def _owner(self, description: NodeId) -> NodeId | None:
        """Return the dictionary that contains a description. Inverse references are optional."""
        for node in await targets(self._source, description, HAS_COMPONENT, inverse=True):
            return node
        for node in await self._dictionaries():
            if description in await targets(self._source, node, HAS_COMPONENT):
                return node
        return None

    async def _dictionaries(self) -> list[NodeId]:
        """Return all dictionaries except the standard one."""
        nodes = await targets(self._source, _BINARY_TYPE_SYSTEM, HIERARCHICAL)
        return [node for node in nodes if node.namespace]

    async def _load(self, node: NodeId) -> Dictionary | str:
        if node not in self._parsed:
            (data,) = await self._source.read([node])
            document = data.content
            if not isinstance(document, bytes):
                return f"cannot read the server's type dictionary: {name_of(data.status)}"
            try:
                # it may be megabytes in size
                self._parsed[node] = await asyncio.to_thread(parse_dictionary, document)
            except ValueError as error:
                self._parsed[node] = str(error)
        return self._parsed[node]
