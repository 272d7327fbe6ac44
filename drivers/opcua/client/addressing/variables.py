"""Browse all variables of a server or of one of its machines, level by level with many nodes per request."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple, Protocol

from drivers.opcua import structures
from drivers.opcua.client.addressing.node_source import NodeSource
from drivers.opcua.client.addressing.path_glob import PathGlob
from drivers.opcua.nodes.standard import StandardNodes
from drivers.opcua.wire.standard_ids import OBJECTS, SERVER
from drivers.opcua.wire.status_codes import BAD, StatusCode, name_of
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core.errors import LinkError

NODES_MAX: Final = 200_000
_CONDITION: Final = 2782
PROPERTY_TYPE: Final = NodeId(0, 68)
# properties that are useful for a tag
TAG_PROPERTIES: Final = frozenset({"EngineeringUnits", "EURange", "EnumStrings"})


class ManyNodes(Protocol):
    """Reads and browses many nodes, split into requests that the server accepts."""

    async def read(self, nodes: Sequence[NodeId], *, attribute: int = 13) -> list[DataValue]:
        """Read one attribute of several nodes. Attribute 13 is Value."""
        ...

    async def browse_many(self, nodes: Sequence[NodeId]) -> list[Any]:
        """Return a `BrowseResult` with the children of each node."""
        ...

    async def browse_next(self, point: bytes) -> Any:
        """Return the next `BrowseResult` for a continuation point."""
        ...


class Source(NodeSource, ManyNodes, Protocol):
    """Reads and browses a server, both single nodes and many at once."""


class Variable(NamedTuple):
    """A variable found by browsing. `names` is its browse path."""

    node: NodeId
    names: tuple[str, ...]
    properties: dict[str, NodeId]
    is_ambiguous: bool = False  # another node has the same path


class Branch(NamedTuple):
    """An object node found by browsing, with its type definition."""

    node: NodeId
    type: NodeId


class Browsed(NamedTuple):
    """The variables and objects below a node, excluding the Server object."""

    variables: list[Variable]
    objects: dict[tuple[str, ...], Branch]


async def browse_all(source: ManyNodes, glob: PathGlob, *, root: NodeId = OBJECTS) -> Browsed:
    """Return the variables that match `glob` and the objects visited.

    Paths start at `root`. Raises `GatewayError`.
    """
    standard = StandardNodes({})
    variables: dict[NodeId, Variable] = {}
    objects: dict[tuple[str, ...], Branch] = {}
    first_at: dict[tuple[str, ...], NodeId] = {}
    ambiguous: set[tuple[str, ...]] = set()
    seen, level = {root, SERVER}, {root: tuple[str, ...]()}
    while level and len(seen) < NODES_MAX:
        next_level = {}
        listed = await children(source, [*level], must_be_complete=True)
        for parent, references in zip(level, listed, strict=True):
            for reference in references:
                if _is_alarm(standard, reference.type_definition.node_id):
                    continue  # an alarm's fields are not process values
                node, names = reference.node_id.node_id, (*level[parent], reference.browse_name.name or "")
                if first_at.setdefault(names, node) != node:
                    ambiguous.add(names)
                is_variable = reference.node_class == structures.NodeClass.VARIABLE
                if is_variable and reference.type_definition.node_id == PROPERTY_TYPE:
                    if parent in variables and names[-1] in TAG_PROPERTIES:
                        variables[parent].properties[names[-1]] = node
                elif is_variable or reference.node_class == structures.NodeClass.OBJECT:
                    if is_variable and node not in variables and glob.matches(names):
                        variables[node] = Variable(node, names, {})
                        next_level[node] = names  # browse it to find its properties
                    if node not in seen:
                        seen.add(node)
                        if not is_variable:
                            objects[names] = Branch(node, reference.type_definition.node_id)
                        if glob.may_match_below(names):
                            next_level[node] = names
        level = next_level
    marked = [
        item._replace(is_ambiguous=True) if item.names in ambiguous else item for item in variables.values()
    ]
    return Browsed(marked, objects)


def _is_alarm(standard: StandardNodes, kind: NodeId) -> bool:
    """Return whether objects of this type are conditions (Part 9)."""
    number = kind.identifier
    return not kind.namespace and isinstance(number, int) and standard.is_subtype(number, _CONDITION)


async def children(
    source: ManyNodes, nodes: Sequence[NodeId], *, must_be_complete: bool = False
) -> list[list[Any]]:
    """Return all hierarchical references of each node, following continuation points.

    With `must_be_complete`, raises `LinkError` if the server rejects a continuation point.
    """
    references: list[list[Any]] = [[] for _ in nodes]
    waiting = [*range(len(nodes))]
    while waiting:
        to_retry = []
        results = await source.browse_many([nodes[index] for index in waiting])
        for index, result in zip(waiting, results, strict=True):
            if result.status_code == StatusCode.BadNoContinuationPoints:
                to_retry.append(index)  # the other nodes used up the server's continuation points
                continue
            references[index] += result.references
            while result.continuation_point and result.references and len(references[index]) < NODES_MAX:
                result = await source.browse_next(result.continuation_point)
                if must_be_complete and result.status_code & BAD:
                    raise LinkError(f"the server did not list all children: {name_of(result.status_code)}")
                references[index] += result.references
        if len(to_retry) == len(waiting):
            raise LinkError("cannot browse: the server has no continuation points left")
        waiting = to_retry
    return references
