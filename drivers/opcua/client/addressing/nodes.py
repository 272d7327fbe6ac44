"""Resolve addresses to NodeIds per session, because namespace indices and paths can change in a server
update.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.opcua.client.addressing.address import NodeAddress
from drivers.opcua.client.addressing.node_source import NodeSource, UnknownNodeError
from drivers.opcua.wire.standard_ids import HIERARCHICAL, OBJECTS
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import NodeId, QualifiedName
from gateway.core.errors import LinkError

NAMESPACES: Final = NodeId(0, 2255)


class Route(NamedTuple):
    """A node, and the browse names that led to it from `start`. There are none if its NodeId was given."""

    start: NodeId
    names: tuple[QualifiedName, ...]
    parent: NodeId
    node: NodeId
    is_ambiguous: bool = False  # the path has other targets too, and a numeric NodeId has chosen this one

    @classmethod
    def at(cls, node: NodeId) -> Route:
        """Return the route that begins and ends at a node."""
        return cls(node, (), node, node)

    def to_child(self, name: QualifiedName, child: NodeId) -> Route:
        """Return this route with one more step."""
        return Route(self.start, (*self.names, name), self.node, child)


class NodeFinder:
    """Resolves node addresses and caches browse results. A new one is created for each round of lookups."""

    def __init__(self, source: NodeSource, namespaces: Sequence[str | None]) -> None:
        self._source: Final = source
        self.namespaces: Final = [*namespaces]
        self._children: dict[NodeId, dict[str, dict[NodeId, QualifiedName]]] = {}

    @classmethod
    async def open(cls, source: NodeSource) -> NodeFinder:
        """Create a finder with the server's current namespace array."""
        (data,) = await source.read([NAMESPACES])
        if data.value is None or not data.value.is_array:
            raise LinkError(f"cannot read the server's namespace array: {name_of(data.status)}")
        return cls(source, data.value.value)

    async def find(self, address: NodeAddress, root: NodeAddress | None = None) -> NodeId:
        """Return the NodeId for an address. A browse path starts at `root`. Raises UnknownNodeError."""
        return (await self.route(address, root)).node

    async def route(self, address: NodeAddress, root: NodeAddress | None = None) -> Route:
        """Like `find`, but also return how the node was reached."""
        if address.path:
            return await self._resolve_path(address.path, root)
        namespace = address.namespace if address.uri is None else self.namespace(address.uri)
        return Route.at(NodeId(namespace, address.identifier))

    def namespace(self, uri: str) -> int:
        """Return the index of a namespace URI in this session. Raises UnknownNodeError."""
        if uri not in self.namespaces:
            raise UnknownNodeError(f"the server has no namespace {uri}")
        return self.namespaces.index(uri)

    async def _resolve_path(self, path: Sequence[str], root: NodeAddress | None) -> Route:
        route = Route.at(OBJECTS) if root is None else await self.route(root)
        for name in path:
            if route.node not in self._children:
                names: dict[str, dict[NodeId, QualifiedName]] = {}
                for reference in await self._source.browse(route.node, reference=HIERARCHICAL):
                    browse_name = reference.browse_name
                    names.setdefault(browse_name.name or "", {})[reference.node_id.node_id] = browse_name
                self._children[route.node] = names
            matches = self._children[route.node].get(name, {})
            if len(matches) != 1:
                count = f"{len(matches)} nodes are" if matches else "no node is"
                raise UnknownNodeError(f"{count} named {name} at this point in the path, expected one")
            ((child, browse_name),) = matches.items()
            route = route.to_child(browse_name, child)
        return route
