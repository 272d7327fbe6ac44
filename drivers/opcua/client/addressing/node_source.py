"""The interface for reading and browsing a server's nodes, implemented by running links and by tools."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core import quality as q
from gateway.core.quality import Quality


class UnknownNodeError(Exception):
    """The node does not currently exist on the server."""

    quality: Quality = q.BAD | q.NO_SUCH_ADDRESS  # the quality to give the node's tag


class NodeSource(Protocol):
    """Reads and browses the nodes of a server."""

    async def read(self, nodes: Sequence[NodeId], *, attribute: int = 13) -> list[DataValue]:
        """Read one attribute of several nodes. Attribute 13 is Value."""
        ...

    async def browse(self, node: NodeId, *, reference: int, inverse: bool = False) -> list[Any]:
        """Return a node's references of one type as `ReferenceDescription`s. Raises UnknownNodeError."""
        ...


async def targets(source: NodeSource, node: NodeId, reference: int, *, inverse: bool = False) -> list[NodeId]:
    """Return the targets of a node's references of one type, or an empty list if the node is unknown."""
    try:
        references = await source.browse(node, reference=reference, inverse=inverse)
    except UnknownNodeError:
        return []
    return [description.node_id.node_id for description in references]
