"""Resolve addresses to NodeIds per session, because namespace indices and paths can change in a server
update.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.opcua.client.address import NodeAddress
from drivers.opcua.client.node_source import NodeSource, UnknownNodeError
from drivers.opcua.wire.standard_ids import HIERARCHICAL, OBJECTS
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import NodeId
from gateway.core.errors import LinkError

NAMESPACES: Final = NodeId(0, 2255)


class NodeFinder:
    """Resolves node addresses and caches browse results. A new one is created for each round of lookups."""

    def __init__(self, source: NodeSource, namespaces: Sequence[str | None]) -> None:
        self._source: Final = source
        self.namespaces: Final = [*namespaces]
        self._children: dict[NodeId, dict[str, list[NodeId]]] = {}

    @classmethod
    async def open(cls, source: NodeSource) -> NodeFinder:
        """Create a finder with the server's current namespace array."""
        (data,) = await source.read([NAMESPACES])
        if data.value is None or not data.value.is_array:
            raise LinkError(f"cannot read the server's namespace array: {name_of(data.status)}")
        return cls(source, data.value.value)

    async def find(self, address: NodeAddress, root: NodeAddress | None = None) -> NodeId:
        """Return the NodeId for an address. A browse path starts at `root`. Raises UnknownNodeError."""
        if address.path:
            return await self._resolve_path(address.path, root)
        namespace = address.namespace if address.uri is None else self.namespace(address.uri)
        return NodeId(namespace, address.identifier)

    async def find_parent(self, address: NodeAddress, root: NodeAddress | None) -> NodeId:
        """Return the parent of the node that a browse path leads to. Raises UnknownNodeError."""
        return await self._resolve_path(address.path[:-1], root)

    def namespace(self, uri: str) -> int:
        """Return the index of a namespace URI in this session. Raises UnknownNodeError."""
        if uri not in self.namespaces:
            raise UnknownNodeError(f"the server has no namespace {uri}")
        return self.namespaces.index(uri)

    async def _resolve_path(self, path: Sequence[str], root: NodeAddress | None) -> NodeId:
        node = OBJECTS if root is None else await self.find(root)
        for name in path:
            if node not in self._children:
                names: dict[str, list[NodeId]] = {}
                for reference in await self._source.browse(node, reference=HIERARCHICAL):
                    if reference.node_id.node_id not in names.setdefault(
                        reference.browse_name.name or "", []
                    ):
                        names[reference.browse_name.name or ""].append(reference.node_id.node_id)
                self._children[node] = names
            matches = self._children[node].get(name, [])
            if len(matches) != 1:
                count = f"{len(matches)} nodes are" if matches else "no node is"
                raise UnknownNodeError(f"{count} named {name} at this point in the path, expected one")
            (node,) = matches
        return node
