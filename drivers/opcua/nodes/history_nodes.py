"""The `HA Configuration` nodes of a historised tag (Part 11, 5.2.2), which describe how to interpret its
history.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from drivers.opcua.nodes.node import Node, NodeClass, Reference
from drivers.opcua.wire.standard_ids import HAS_COMPONENT, HAS_PROPERTY, HAS_TYPE_DEFINITION
from drivers.opcua.wire.values import BuiltInType, NodeId, QualifiedName, Variant

CONFIGURATION: Final = "HA Configuration"
HAS_HISTORICAL_CONFIGURATION: Final = 56
_AGGREGATES: Final = f"{CONFIGURATION}/AggregateConfiguration"
_PROPERTY_TYPE: Final = 68


class _Part(NamedTuple):
    reference: int  # type of the reference from its parent
    type_definition: int
    value: Variant | None = None  # None for an object node


def _property(kind: BuiltInType, value: int) -> _Part:
    return _Part(HAS_PROPERTY, _PROPERTY_TYPE, Variant(kind, value))


_PARTS: Final = {
    CONFIGURATION: _Part(HAS_HISTORICAL_CONFIGURATION, 2318),  # HistoricalDataConfigurationType
    f"{CONFIGURATION}/Stepped": _property(BuiltInType.BOOLEAN, value=True),
    _AGGREGATES: _Part(HAS_COMPONENT, 11187),  # AggregateConfigurationType
    f"{_AGGREGATES}/TreatUncertainAsBad": _property(BuiltInType.BOOLEAN, value=True),
    f"{_AGGREGATES}/PercentDataBad": _property(BuiltInType.BYTE, 100),
    f"{_AGGREGATES}/PercentDataGood": _property(BuiltInType.BYTE, 100),
    f"{_AGGREGATES}/UseSlopedExtrapolation": _property(BuiltInType.BOOLEAN, value=False),
}
"""The `HA Configuration` nodes, by path relative to the tag."""


def history_node(tag: NodeId, path: str) -> Node | None:
    """Return the node at a path below a tag; None if there is none."""
    part = _PARTS.get(path)
    if part is None:
        return None
    name = path.rpartition("/")[2]
    return Node(
        node_id=_below(tag, path),
        node_class=NodeClass.OBJECT if part.value is None else NodeClass.VARIABLE,
        name=QualifiedName(0, name),
        display_name=name,
        type_definition=NodeId(0, part.type_definition),
        data_type=NodeId(0, 0 if part.value is None else int(part.value.type)),
        value=part.value,
    )


def history_references(tag: NodeId, path: str) -> Iterator[Reference]:
    """Yield the references of the node at `path`.

    For an empty path, yield the reference from the tag to `HA Configuration`.
    """
    if path:
        part, parent = _PARTS[path], path.rpartition("/")[0]
        yield Reference(part.reference, False, _below(tag, parent) if parent else tag)
        yield Reference(HAS_TYPE_DEFINITION, True, NodeId(0, part.type_definition))
    for child, part in _PARTS.items():
        if child.rpartition("/")[0] == path:
            yield Reference(part.reference, True, _below(tag, child))


def is_history_path(path: str) -> bool:
    """Return whether a path below a tag identifies an `HA Configuration` node."""
    return path in _PARTS


def _below(tag: NodeId, path: str) -> NodeId:
    return NodeId(tag.namespace, f"{tag.identifier!s}/{path}")
