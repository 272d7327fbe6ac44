"""The outputs that tags and inhibited paths resolve to, in the form that `gateway.core.outputs` compares."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from drivers.opcua.client.addressing.address import Location, NodeAddress, parse_address
from drivers.opcua.client.addressing.nodes import Route
from drivers.opcua.wire.values import NodeId
from gateway.core.outputs import ANY, part_of

_PATH: Final = re.compile(r"(?P<path>/.+?)(?: call (?P<call>values|\(.*\)))?", re.DOTALL)


def variable_output(node: NodeId) -> str:
    """Return the output of a variable, as in `OpcUaTag.field_output`."""
    namespace, _, identifier = _text(node).partition(";")
    return part_of(identifier, ANY, namespace)


def method_output(*, method: NodeId, owner: NodeId, call: str) -> str:
    """Return the output of a method that is called with certain arguments."""
    return f"{_text(method)} of {_text(owner)} call {call}"


def _text(node: NodeId) -> str:
    return NodeAddress("", namespace=node.namespace, identifier=node.identifier).canonical()


class _Path(NamedTuple):
    location: Location
    call: str | None


class FollowedOutputs:
    """The paths that have an inhibit or block. Sessions resolve them, whether or not a tag has them."""

    def __init__(self) -> None:
        self._paths: dict[tuple[str, str], _Path] = {}  # by root and stored output
        self._routes: dict[Location, Route] = {}  # where each path last led

    @property
    def locations(self) -> list[Location]:
        """The paths to resolve."""
        return list(dict.fromkeys(path.location for path in self._paths.values()))

    def follow(self, outputs: Iterable[tuple[str, str]]) -> None:
        """Replace the stored outputs, each given with its device's root. Those without a path are ignored."""
        self._paths = {key: path for key in outputs if (path := _parse(*key)) is not None}
        self._routes = {at: self._routes[at] for at in self.locations if at in self._routes}

    def record(self, location: Location, route: Route) -> None:
        """Record where a path leads now."""
        self._routes[location] = route

    def resolved(self, root: str, output: str) -> str:
        """Return what a stored output last resolved to, or "" if it has not been resolved."""
        path = self._paths.get((root, output))
        route = None if path is None else self._routes.get(path.location)
        if path is None or route is None:
            return ""
        if path.call is None:
            return variable_output(route.node)
        return method_output(method=route.node, owner=route.parent, call=path.call)


def _parse(root: str, output: str) -> _Path | None:
    """Return the path in a text from `OpcUaDevice.field_outputs`, or None if it has none."""
    match = _PATH.fullmatch(output[len(root) :]) if output.startswith(root) else None
    if match is None:
        return None
    try:
        address, start = parse_address(match["path"]), parse_address(root) if root else None
    except ValueError:  # stored for a link of another protocol that had this name
        return None
    return _Path(Location(address, start, is_method=match["call"] is not None), match["call"])
