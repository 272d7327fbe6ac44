"""Finds the writable tags that are members of other writable tags, if their addresses do not show it."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from msgspec import UnsetType

from drivers.opcua.client.addressing.address import NodeAddress
from drivers.opcua.client.addressing.members import SCALAR, member_outputs, member_value
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.wire.standard_ids import HAS_PROPERTY, HIERARCHICAL
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from gateway.core.outputs import OutputIndex, part_of
from gateway.core.point import Value, ValueType

if TYPE_CHECKING:
    from drivers.opcua.client.connection.session import ServerSession
    from drivers.opcua.client.items import Item

# Limit (OPC UA): Nodes below the writable structures and arrays of a link that are searched for other tags.
# Beyond: A warning is logged. Deeper members share limits and inhibits only if their addresses show it.
NODES_MAX: Final = 20_000
_PROPERTY: Final = NodeId(0, HAS_PROPERTY)
_log = logging.getLogger("gateway.link")


class FoundMembers:
    """The writable tags of a link that contain each other, according to the last session."""

    def __init__(self) -> None:
        self._outputs: dict[str, list[str]] = {}  # by device/tag, as in `member_outputs`
        self._related: dict[str, tuple[str, ...]] = {}

    def related(self, tag: str) -> tuple[str, ...]:
        """Return the tags that are members of `device/tag`, and those of which it is one."""
        return self._related.get(tag, ())

    def value_after(self, tag: str, *, written: str, value: Value) -> Value | UnsetType:
        """Return the part of a value for the tag `written` that belongs to a related tag."""
        return member_value(self._outputs[tag], self._outputs[written], value)

    async def update(self, session: ServerSession, nodes: dict[Item, NodeId], *, link: str) -> None:
        """Browse the structures among these writable variables. Raises the session's errors."""
        wholes = [node for item, node in nodes.items() if item.kind is ValueType.STRUCTURE]
        if not wholes or len(nodes) == 1 or all(item.location.has_path for item in nodes):
            self._outputs, self._related = {}, {}
            return
        try:
            self._relate(nodes, await _descendants(session, wholes, link))
        except BaseException:
            if not self._related:
                self._relate(nodes, {})  # string NodeIds can still continue each other
            raise

    def _relate(self, nodes: dict[Item, NodeId], places: dict[NodeId, list[tuple[str, ...]]]) -> None:
        outputs, index = dict[str, list[str]](), OutputIndex()
        for item, node in nodes.items():
            has_members = item.kind is ValueType.STRUCTURE
            address = NodeAddress("", namespace=node.namespace, identifier=node.identifier)
            own = outputs[item.point.name] = [
                part_of(*steps, *(() if has_members else (SCALAR,))) for steps in places.get(node, ())
            ] + member_outputs([address], None, has_members=has_members)
            for output in own:
                index.add(output, item.point.name)
        node_of = {item.point.name: node for item, node in nodes.items()}
        self._outputs, self._related = outputs, {}
        for name, own in outputs.items():
            others = {other for output in own for other in index.overlapping(output)}
            if related := sorted(other for other in others if node_of[other] != node_of[name]):
                self._related[name] = tuple(related)


async def _descendants(
    session: ServerSession, wholes: Iterable[NodeId], link: str
) -> dict[NodeId, list[tuple[str, ...]]]:
    """Return the places of these nodes and of all below them: a structure's NodeId and the names from it."""
    level: list[tuple[NodeId, NodeId, tuple[str, ...]]]  # a structure, a node in it, and that node's place
    level = [(whole, whole, (f"node {whole!r}",)) for whole in dict.fromkeys(wholes)]
    seen = {(whole, node) for whole, node, _ in level}
    places: dict[NodeId, list[tuple[str, ...]]] = {}
    while level:
        for _, node, steps in level:
            places.setdefault(node, []).append(steps)
        if len(seen) > NODES_MAX:
            _log.warning(
                "writable structures have too many members to find all tags among them",
                extra={"link": link, "expected": "a path for every writable tag"},
            )
            break
        children = await _children(session, [node for _, node, _ in level])
        parents, level = level, []
        for (whole, _, steps), references in zip(parents, children, strict=True):
            for reference in references:
                child = reference.node_id.node_id
                if reference.reference_type_id != _PROPERTY and (whole, child) not in seen:
                    seen.add((whole, child))
                    level.append((whole, child, (*steps, reference.browse_name.name or "")))
    return places


async def _children(session: ServerSession, nodes: Sequence[NodeId]) -> list[Sequence[Any]]:
    results = await session.browse_many(nodes)
    for result in results:
        if result.continuation_point:
            await session.release(result.continuation_point)
    children: list[Sequence[Any]] = []
    for node, result in zip(nodes, results, strict=True):
        references = result.references
        if result.continuation_point or result.status_code == StatusCode.BadNoContinuationPoints:
            with suppress(UnknownNodeError):
                references = await session.browse(node, reference=HIERARCHICAL)
        children.append(references)
    return children
