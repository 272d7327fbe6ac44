"""Generate OPC UA messages to corrupt."""

from __future__ import annotations

import random
from functools import cache
from typing import Any

from drivers.opcua import structures
from drivers.opcua.structures import Structure
from drivers.opcua.wire.structure_source import find_definition, names_by_encoding
from drivers.opcua.wire.values import (
    NULL_VARIANT,
    BuiltInType,
    DataValue,
    ExpandedNodeId,
    Guid,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)

LIKELY: dict[str, Any] = {  # plausible values, so that requests pass initial validation
    "attribute_id": 13,
    "browse_direction": 0,
    "data_encoding": QualifiedName(0, None),
    "filter": None,
    "index_range": None,
    "method_id": NodeId(1, "press-1/Write()"),
    "monitoring_mode": 2,
    "object_id": NodeId(1, "press-1"),
    "reference_type_id": NodeId(0, 33),
    "timestamps_to_return": 2,
}
ALARM = "press-1/temp:high"
WITHOUT_SESSION = ("GetEndpoints", "FindServers", "CreateSession", "ActivateSession", "CloseSession")
EXTENSIONS = (
    "DataChangeFilter",
    "EventFilter",
    "AggregateFilter",
    "ReadRawModifiedDetails",
    "ReadProcessedDetails",
    "ReadAtTimeDetails",
    "ReadEventDetails",
    "SimpleAttributeOperand",
    "AttributeOperand",
    "LiteralOperand",
    "ElementOperand",
)
SESSION_REQUESTS = [
    name
    for name in names_by_encoding().values()
    if hasattr(getattr(structures, name)(), "request_header") and not name.startswith(WITHOUT_SESSION)
]


def random_structure(name: str, dice: random.Random, depth: int = 0) -> Structure:
    """Return a structure with random values in its fields."""
    definition = find_definition(name)
    assert definition is not None
    fields = {}
    for field in definition.fields:
        if field.type == "ViewDescription" or (field.type == "ByteString" and dice.random() < 0.8):
            continue  # there are no views, and random continuation points are always invalid
        if field.name in LIKELY and dice.random() < 0.7:
            fields[field.name] = LIKELY[field.name]
            continue
        if field.is_structure:
            value: Any = random_structure(field.type, dice, depth + 1)
        else:
            value = dice.choice(values_of(field.type, min(depth, 3)))
        fields[field.name] = [value] * dice.choice((1, 1, 2, 3)) if field.is_array else value
    structure = getattr(structures, name)(**fields)
    assert isinstance(structure, Structure)
    return structure


@cache
def values_of(kind: str, depth: int) -> list[Any]:
    """Return plausible values of a type that pass initial validation."""
    names = (
        "press-1/temp", "press-1/sp", "press-1", "press-1/Write()", "press-1/ReadDiagnostics()", "/",
        ALARM, f"{ALARM}/ShelvingState", f"{ALARM}/AckedState/Id",
    )  # fmt: skip
    # Objects, events, the server, aggregates, the type of alarms and its methods.
    numbers = (0, 85, 2041, 2253, 2256, 2342, 2346, 2782, 2947, 2949, 3875, 9029, 9111, 9113, 12912)
    nodes = [*(NodeId(1, name) for name in names), *(NodeId(0, number) for number in numbers)]
    variants = [
        Variant(BuiltInType.DOUBLE, 1.5),
        Variant(BuiltInType.INT32, [1, 2]),
        NULL_VARIANT,
    ]
    extensions: list[Any] = [None]
    if depth < 3:
        dice = random.Random(depth)
        extensions += [random_structure(name, dice, 3) for name in EXTENSIONS]
    return {
        "Boolean": [True, False],
        "Double": [0.0, 100.0, -1.0, float("nan"), 1e300],
        "Float": [0.0, 1.5],
        "String": [None, "", "0:1", "opc.tcp://x:1/", "äöü" * 20],
        "DateTime": [None, 1_800_000_000_000_000_000],
        "Guid": [Guid(int=7)],
        "ByteString": [None, b"", b"\1\2"],
        "NodeId": nodes,
        "ExpandedNodeId": [ExpandedNodeId(node) for node in nodes],
        "QualifiedName": [QualifiedName(0, None), QualifiedName(0, "Server"), QualifiedName(1, "press-1")],
        "LocalizedText": [LocalizedText(None), LocalizedText("x", "en")],
        "ExtensionObject": extensions,
        "DataValue": [DataValue(None), DataValue(variants[0], 0, 5)],
        "Variant": variants,
        "DiagnosticInfo": [None],
    }.get(kind, [0, 1, 2, 3, 12, 13, 100])


@cache
def messages() -> tuple[bytes, ...]:
    """Return encoded samples of every request and response type."""
    dice = random.Random(4840)
    names = [name for name in names_by_encoding().values() if name.endswith(("Request", "Response"))]
    return tuple(structures.encode(random_structure(name, dice)) for name in names for _ in range(3))
