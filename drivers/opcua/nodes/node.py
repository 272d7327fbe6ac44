"""Address space nodes and their attributes (Part 3, 5). Nodes are created on demand."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import Any, Final, NamedTuple

import msgspec

from drivers.opcua import structures
from drivers.opcua.nodes.served_points import ServedPoint
from drivers.opcua.wire.values import (
    NULL_NODE_ID,
    BuiltInType,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)

NodeClass = structures.NodeClass
SCALAR: Final = -1
ARRAY: Final = 1


class AttributeId(IntEnum):
    """The identifiers of node attributes (Part 6, A.1)."""

    NODE_ID = 1
    NODE_CLASS = 2
    BROWSE_NAME = 3
    DISPLAY_NAME = 4
    DESCRIPTION = 5
    WRITE_MASK = 6
    USER_WRITE_MASK = 7
    IS_ABSTRACT = 8
    SYMMETRIC = 9
    INVERSE_NAME = 10
    CONTAINS_NO_LOOPS = 11
    EVENT_NOTIFIER = 12
    VALUE = 13
    DATA_TYPE = 14
    VALUE_RANK = 15
    ARRAY_DIMENSIONS = 16
    ACCESS_LEVEL = 17
    USER_ACCESS_LEVEL = 18
    MINIMUM_SAMPLING_INTERVAL = 19
    HISTORIZING = 20
    EXECUTABLE = 21
    USER_EXECUTABLE = 22
    DATA_TYPE_DEFINITION = 23
    ROLE_PERMISSIONS = 24
    USER_ROLE_PERMISSIONS = 25
    ACCESS_RESTRICTIONS = 26
    ACCESS_LEVEL_EX = 27


class Reference(NamedTuple):
    """A reference from one node to another. `type` is the numeric identifier of a standard reference type."""

    type: int
    is_forward: bool
    target: NodeId


class Node(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The attributes of a node, without its references."""

    node_id: NodeId
    node_class: int
    name: QualifiedName
    display_name: str
    description: str = ""
    type_definition: NodeId = NULL_NODE_ID
    is_abstract: bool = False
    is_symmetric: bool = False
    inverse_name: str = ""
    event_notifier: int = 0
    data_type: NodeId = NULL_NODE_ID
    value_rank: int = SCALAR
    value: Variant | None = None  # value of a variable that is not backed by a point; None if it has no value
    point: ServedPoint | None = None  # the point that supplies a variable's value
    # True if the variable holds the label of the point's value, not the value itself
    shows_text: bool = False
    is_readable: bool = True
    is_writable: bool = False  # writable by users who have write permission
    has_history: bool = False
    is_executable: bool = False  # for a method: callable by users who have permission
    sampling_interval_ms: float = 0.0  # minimum sampling interval; 0 if the value can change at any time
    definition: Any = None  # DataTypeDefinition of a data type node


def text_variant(text: str | None) -> Variant:
    """Return a text as a LocalizedText variant."""
    return Variant(BuiltInType.LOCALIZED_TEXT, LocalizedText(text))


def _access(node: Node, *, may_write: bool) -> int:
    return (
        int(node.is_readable) | (2 if node.is_writable and may_write else 0) | (4 if node.has_history else 0)
    )


def _dimensions(node: Node) -> Variant | None:
    return None if node.value_rank < ARRAY else Variant(BuiltInType.UINT32, [0] * node.value_rank)


_ALL: Final[dict[int, Callable[[Node, bool], Variant | None]]] = {
    AttributeId.NODE_ID: lambda node, _: Variant(BuiltInType.NODE_ID, node.node_id),
    AttributeId.NODE_CLASS: lambda node, _: Variant(BuiltInType.INT32, int(node.node_class)),
    AttributeId.BROWSE_NAME: lambda node, _: Variant(BuiltInType.QUALIFIED_NAME, node.name),
    AttributeId.DISPLAY_NAME: lambda node, _: text_variant(node.display_name),
    AttributeId.DESCRIPTION: lambda node, _: text_variant(node.description) if node.description else None,
    AttributeId.WRITE_MASK: lambda *_: Variant(BuiltInType.UINT32, 0),
    AttributeId.USER_WRITE_MASK: lambda *_: Variant(BuiltInType.UINT32, 0),
}
_ABSTRACT: Final[dict[int, Callable[[Node, bool], Variant | None]]] = {
    AttributeId.IS_ABSTRACT: lambda node, _: Variant(BuiltInType.BOOLEAN, node.is_abstract)
}
_TYPED: Final[dict[int, Callable[[Node, bool], Variant | None]]] = {
    AttributeId.DATA_TYPE: lambda node, _: Variant(BuiltInType.NODE_ID, node.data_type),
    AttributeId.VALUE_RANK: lambda node, _: Variant(BuiltInType.INT32, node.value_rank),
    AttributeId.ARRAY_DIMENSIONS: lambda node, _: _dimensions(node),
}
_NOTIFIER: Final[dict[int, Callable[[Node, bool], Variant | None]]] = {
    AttributeId.EVENT_NOTIFIER: lambda node, _: Variant(BuiltInType.BYTE, node.event_notifier)
}
_GETTERS_BY_CLASS: Final[dict[int, dict[int, Callable[[Node, bool], Variant | None]]]] = {
    NodeClass.OBJECT: _ALL | _NOTIFIER,
    NodeClass.VARIABLE: _ALL
    | _TYPED
    | {
        AttributeId.ACCESS_LEVEL: lambda node, _: Variant(BuiltInType.BYTE, _access(node, may_write=True)),
        AttributeId.USER_ACCESS_LEVEL: lambda node, may: Variant(
            BuiltInType.BYTE, _access(node, may_write=may)
        ),
        AttributeId.MINIMUM_SAMPLING_INTERVAL: lambda node, _: Variant(
            BuiltInType.DOUBLE, node.sampling_interval_ms
        ),
        AttributeId.HISTORIZING: lambda node, _: Variant(BuiltInType.BOOLEAN, node.has_history),
        AttributeId.ACCESS_LEVEL_EX: lambda node, _: Variant(
            BuiltInType.UINT32, _access(node, may_write=True)
        ),
    },
    NodeClass.METHOD: _ALL
    | {
        AttributeId.EXECUTABLE: lambda node, _: Variant(BuiltInType.BOOLEAN, node.is_executable),
        AttributeId.USER_EXECUTABLE: lambda node, may: Variant(
            BuiltInType.BOOLEAN, node.is_executable and may
        ),
    },
    NodeClass.OBJECT_TYPE: _ALL | _ABSTRACT,
    NodeClass.VARIABLE_TYPE: _ALL | _ABSTRACT | _TYPED,
    NodeClass.REFERENCE_TYPE: _ALL
    | _ABSTRACT
    | {
        AttributeId.SYMMETRIC: lambda node, _: Variant(BuiltInType.BOOLEAN, node.is_symmetric),
        AttributeId.INVERSE_NAME: lambda node, _: (
            text_variant(node.inverse_name) if node.inverse_name else None
        ),
    },
    NodeClass.DATA_TYPE: _ALL
    | _ABSTRACT
    | {
        AttributeId.DATA_TYPE_DEFINITION: lambda node, _: (
            None if node.definition is None else Variant(BuiltInType.EXTENSION_OBJECT, node.definition)
        )
    },
    NodeClass.VIEW: _ALL
    | _NOTIFIER
    | {AttributeId.CONTAINS_NO_LOOPS: lambda *_: Variant(BuiltInType.BOOLEAN, True)},
}


def attribute(node: Node, attribute_id: int, *, may_write: bool) -> Variant | None:
    """Return any attribute except Value, or None if the node does not have it.

    `may_write` is whether the requesting user is permitted to write variables at all.
    """
    getter = _GETTERS_BY_CLASS[node.node_class].get(attribute_id)
    return None if getter is None else getter(node, may_write)
