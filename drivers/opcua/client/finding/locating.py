"""Find the nodes of many tags. A path takes precedence, because a new program can renumber the nodes."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Any

from drivers.opcua.client.addressing.address import Location
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.addressing.nodes import NodeFinder, Route
from drivers.opcua.client.addressing.variables import ManyNodes, children
from drivers.opcua.wire.standard_ids import OBJECTS
from drivers.opcua.wire.values import NodeId


async def locate(
    source: ManyNodes, finder: NodeFinder, locations: Collection[Location]
) -> dict[Location, Route | UnknownNodeError]:
    """Return the current node of each location, or the reason why it cannot be identified."""
    discovered = await _follow_discovered(source, finder, locations)
    routes: dict[Location, Route | UnknownNodeError] = {}
    for location in locations:
        try:
            if location.discovered_at is None:
                routes[location] = await finder.route(location.address, location.root)
            else:
                routes[location] = await _choose(finder, location, discovered[location])
        except UnknownNodeError as error:
            routes[location] = error
    return routes


async def _choose(finder: NodeFinder, location: Location, matches: dict[NodeId, Route]) -> Route:
    """Return the only match of a discovered path, or else the stored NodeId if it can be trusted."""
    if len(matches) == 1:
        return next(iter(matches.values()))
    with suppress(UnknownNodeError):  # its namespace is gone too
        stored = await finder.route(location.address, location.root)
        if isinstance(stored.node.identifier, str):
            return matches.get(stored.node, stored)
        if stored.node in matches:  # the number may now belong to another of the matches
            return matches[stored.node]._replace(is_ambiguous=True)
    raise UnknownNodeError(f"no single node has the path {location.discovered_at}")


async def _follow_discovered(
    source: ManyNodes, finder: NodeFinder, locations: Iterable[Location]
) -> dict[Location, dict[NodeId, Route]]:
    """Return the nodes that each `discovered_at` leads to. All folders of one level are browsed together."""
    paths = {location: location.discovered_at.path for location in locations if location.discovered_at}
    roots = {location.root: dict[NodeId, Route]() for location in paths}
    for root, starts in roots.items():
        with suppress(UnknownNodeError):  # then its paths lead nowhere
            start = Route.at(OBJECTS) if root is None else await finder.route(root)
            starts[start.node] = start
    reached = {location: roots[location.root] for location in paths}
    for depth in range(max(map(len, paths.values()), default=0)):
        names = {location: path[depth] for location, path in paths.items() if depth < len(path)}
        parents = list(dict.fromkeys(node for location in names for node in reached[location]))
        below: dict[tuple[NodeId, str], list[Any]] = {}
        for parent, references in zip(parents, await children(source, parents), strict=True):
            for reference in references:
                below.setdefault((parent, reference.browse_name.name), []).append(reference)
        for location, name in names.items():
            reached[location] = {
                reference.node_id.node_id: route.to_child(reference.browse_name, reference.node_id.node_id)
                for parent, route in reached[location].items()
                for reference in below.get((parent, name), ())
            }
    return reached
