"""The nodes of a simulated machine. Each tag has a variable at its configured address.

Folders are created along browse paths as needed. A tag addressed by NodeId goes into its device's folder.
Standard nodes, such as the server time, are left to the server.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from drivers.opcua.client.addressing.address import NodeAddress
from drivers.opcua.nodes.node import Node, NodeClass, Reference
from drivers.opcua.nodes.point_nodes import BASE_DATA_VARIABLE, FOLDER_TYPE
from drivers.opcua.nodes.served_points import ServedPoints
from drivers.opcua.nodes.server_object import STANDARD_URI
from drivers.opcua.nodes.standard import StandardNodes
from drivers.opcua.wire.standard_ids import HAS_TYPE_DEFINITION, OBJECTS, ORGANIZES
from drivers.opcua.wire.values import NodeId, QualifiedName

FOLDERS_URI: Final = "urn:edge-gateway:simulated:folders"
_HIERARCHICAL: Final = 33


class _SimulatedNode(msgspec.Struct):
    """A simulated node. `tag` is the `device/tag` that supplies its value, or empty for a folder."""

    name: str
    parent: NodeId
    tag: str = ""


class SimulatedNodes:
    """Implements `MachineNodes`. Add all nodes first, then call `set_points` to attach the points."""

    def __init__(self, addresses: Iterable[NodeAddress]) -> None:
        """Assign namespace indices for `addresses`, which must include every address that will be added."""
        self._standard: Final = StandardNodes({}, ())
        self._nodes: Final[dict[NodeId, _SimulatedNode]] = {}
        self._children: Final[dict[NodeId, dict[str, NodeId]]] = {}  # children of each node, by name
        self._points: ServedPoints
        all_addresses = [*addresses]
        numbers = {address.namespace for address in all_addresses if not address.path and address.uri is None}
        self._numbers: Final = {STANDARD_URI: 0}
        for uri in dict.fromkeys([*(address.uri for address in all_addresses if address.uri), FOLDERS_URI]):
            if uri not in self._numbers:
                used = {*self._numbers.values(), *numbers, 1}
                self._numbers[uri] = next(number for number in range(2, 1 << 17) if number not in used)
        uris = {number: uri for uri, number in self._numbers.items()}
        last = max(*uris, *numbers)
        self.more_namespaces: Final = [
            uris.get(number, f"urn:edge-gateway:simulated:{number}") for number in range(2, last + 1)
        ]

    # Construction

    def root(self, address: NodeAddress | None, device: str) -> NodeId:
        """Return the node from which a device's browse paths start, creating it if necessary."""
        if address is None:
            return OBJECTS
        if address.path:
            return self._ensure_path(OBJECTS, address.path)
        node = self._node_id(address)
        return node if node.namespace == 0 else self._add_node(node, OBJECTS, device)

    def add_variable(self, address: NodeAddress, root: NodeId, *, device: str, tag: str) -> bool:
        """Create the variable for a tag. Add tags addressed by path before those addressed by NodeId.

        Return False if the node is a standard node or already belongs to another tag.
        """
        if address.path:
            node = self._ensure_path(root, address.path)
        else:
            node = self._node_id(address)
            if node.namespace:
                folder = self._ensure_path(root, (device,)) if root == OBJECTS else root
                self._add_node(node, folder, tag)
        if node.namespace == 0 or self._nodes[node].tag:
            return False
        self._nodes[node].tag = f"{device}/{tag}"
        return True

    def set_points(self, points: ServedPoints) -> None:
        """Attach the points that supply the variables' values."""
        self._points = points

    def _node_id(self, address: NodeAddress) -> NodeId:
        number = address.namespace if address.uri is None else self._numbers[address.uri]
        return NodeId(number, address.identifier)

    def _ensure_path(self, node: NodeId, path: Iterable[str]) -> NodeId:
        for name in path:
            child = self._children_of(node).get(name)
            if child is None:
                folder = NodeId(self._numbers[FOLDERS_URI], self._path(node, name))
                child = self._add_node(folder, node, name)
            node = child
        return node

    def _path(self, parent: NodeId, name: str) -> str:
        """Return the path of a child of `parent`, starting from the nearest standard node."""
        placed = self._nodes.get(parent)
        above = f"{parent.identifier!s}:" if placed is None else self._path(placed.parent, placed.name)
        return f"{above}/{name}"

    def _add_node(self, node: NodeId, parent: NodeId, name: str) -> NodeId:
        """Add `node` below `parent` unless it exists.

        Its name is made unique in the folder so that paths are unambiguous.
        """
        if node not in self._nodes:
            names = self._children_of(parent)
            while name in names:
                name += "_"
            names[name] = node
            self._nodes[node] = _SimulatedNode(name, parent)
        return node

    def _children_of(self, node: NodeId) -> dict[str, NodeId]:
        children = self._children.get(node)
        if children is None:
            children = self._children[node] = {}
            for reference in self._standard.references(node.identifier) if node.namespace == 0 else ():
                target = self._standard.find(reference.target.identifier)
                is_child = reference.is_forward and self._standard.is_subtype(reference.type, _HIERARCHICAL)
                if is_child and target is not None:
                    children[target.name.name or ""] = reference.target
        return children

    # `MachineNodes` protocol

    def source_tag_name(self, node_id: NodeId) -> str | None:
        """Return the `device/tag` that supplies a node's value, or None."""
        placed = self._nodes.get(node_id)
        return None if placed is None else placed.tag or None

    def find(self, node_id: NodeId) -> Node | None:
        """Return the simulated node with this NodeId, or None."""
        placed = self._nodes.get(node_id)
        if placed is None:
            return None
        name = QualifiedName(node_id.namespace, placed.name)
        point = self._points.find(placed.tag) if placed.tag else None
        if point is None:
            return Node(
                node_id=node_id,
                node_class=NodeClass.OBJECT,
                name=name,
                display_name=placed.name,
                type_definition=FOLDER_TYPE,
            )
        return Node(
            node_id=node_id,
            node_class=NodeClass.VARIABLE,
            name=name,
            display_name=placed.name,
            description=point.point.description,
            type_definition=NodeId(0, BASE_DATA_VARIABLE),
            data_type=NodeId(0, int(point.type)),
            point=point,
            is_writable=point.is_writable,
        )

    def references(self, node_id: NodeId) -> Iterator[Reference]:
        """Yield the references of a simulated node, or those from a standard node to simulated nodes."""
        placed = self._nodes.get(node_id)
        if placed is not None:
            kind = NodeId(0, BASE_DATA_VARIABLE) if placed.tag else FOLDER_TYPE
            yield Reference(HAS_TYPE_DEFINITION, True, kind)
            yield Reference(ORGANIZES, False, placed.parent)
        for child in self._children.get(node_id, {}).values():
            if child in self._nodes:
                yield Reference(ORGANIZES, True, child)
