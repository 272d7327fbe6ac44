"""Find the variables of discovered tags by their paths, because a new program can renumber its nodes."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from drivers.opcua.client.items import Item
from drivers.opcua.client.node_source import UnknownNodeError
from drivers.opcua.client.nodes import NodeFinder
from drivers.opcua.client.variables import ManyNodes, children
from drivers.opcua.wire.standard_ids import OBJECTS
from drivers.opcua.wire.values import NodeId


async def find_discovered(
    source: ManyNodes, finder: NodeFinder, items: Iterable[Item]
) -> dict[Item, NodeId | None]:
    """Return the current node of each tag that has a path, or None if its variable cannot be identified."""
    paths = {item: item.path.path for item in items if item.path is not None}
    nodes: dict[Item, NodeId | None] = {}
    for item, matches in (await _follow(source, finder, paths)).items():
        nodes[item] = matches[0] if len(matches) == 1 else None
        if len(matches) != 1:
            with suppress(UnknownNodeError):  # its namespace is gone too
                stored = await finder.find(item.address, item.root)
                if stored in matches or isinstance(stored.identifier, str):
                    nodes[item] = stored
    return nodes


async def _follow(
    source: ManyNodes, finder: NodeFinder, paths: dict[Item, tuple[str, ...]]
) -> dict[Item, list[NodeId]]:
    """Return the nodes that each path leads to. All folders of one level are browsed together."""
    roots = {item.root: list[NodeId]() for item in paths}
    for root, found in roots.items():
        with suppress(UnknownNodeError):  # then its paths lead nowhere
            found.append(OBJECTS if root is None else await finder.find(root))
    reached = {item: roots[item.root] for item in paths}
    for depth in range(max(map(len, paths.values()), default=0)):
        names = {item: path[depth] for item, path in paths.items() if depth < len(path)}
        parents = list(dict.fromkeys(node for item in names for node in reached[item]))
        below: dict[tuple[NodeId, str], list[NodeId]] = {}
        for parent, references in zip(parents, await children(source, parents), strict=True):
            for reference in references:
                below.setdefault((parent, reference.browse_name.name), []).append(reference.node_id.node_id)
        for item, name in names.items():
            nodes = (node for parent in reached[item] for node in below.get((parent, name), ()))
            reached[item] = list(dict.fromkeys(nodes))
    return reached
