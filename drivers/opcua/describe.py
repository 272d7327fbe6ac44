"""Human-readable descriptions of OPC UA messages for `gateway frames`, including those on
encrypted channels.
"""

from __future__ import annotations

import datetime
from base64 import b64encode
from typing import Any, Final

from drivers.opcua import structures
from drivers.opcua.structures import Structure
from drivers.opcua.wire.status_codes import StatusCode, name_of
from drivers.opcua.wire.values import (
    BuiltInType,
    DataValue,
    ExpandedNodeId,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)
from gateway.core.errors import RemoteProtocolError
from gateway.core.formatting import truncate

ITEMS_MAX: Final = 8  # array items shown; the rest are only counted
TEXT_MAX: Final = 80
OCTETS_MAX: Final = 16
HIDDEN: Final = frozenset({"password", "authentication_token", "server_nonce", "client_nonce"})
SECRET: Final = ("ActivateSession", "CreateSession")  # messages whose raw bytes are never shown
ATTRIBUTES: Final = [
    "-",
    "NodeId",
    "NodeClass",
    "BrowseName",
    "DisplayName",
    "Description",
    "WriteMask",
    "UserWriteMask",
    "IsAbstract",
    "Symmetric",
    "InverseName",
    "ContainsNoLoops",
    "EventNotifier",
    "Value",
    "DataType",
    "ValueRank",
    "ArrayDimensions",
    "AccessLevel",
    "UserAccessLevel",
    "MinimumSamplingInterval",
    "Historizing",
    "Executable",
    "UserExecutable",
    "DataTypeDefinition",
]


def describe_message(direction: str, body: bytes, client: str, detail: str) -> tuple[str, str]:
    """Return the hex dump of a message without its header, and its description, for the frame log.

    `direction` is a `gateway.core.frames.FrameDirection` value.
    """
    if direction == "fault":
        return "", f"{client}: {detail}"
    try:
        message = structures.decode(body)
    except RemoteProtocolError as error:
        return body.hex(), f"{client}: {error}"
    name = type(message).__name__
    header: Any = getattr(message, "request_header", None) or getattr(message, "response_header", None)
    handle = "" if header is None else f" {header.request_handle}"
    digits = "" if name.startswith(SECRET) else _without_header(body, header)
    status = getattr(header, "service_result", 0)
    failed = f" {name_of(status)}" if status else ""
    return digits, f"{client}:{handle} {name}{failed}{_fields(message)}"


def _without_header(body: bytes, header: Structure | None) -> str:
    """Return the hex dump of a message without its header, which contains the session's secret token."""
    return body[0 if header is None else len(structures.encode(header)) :].hex()


def _fields(structure: Structure) -> str:
    """Format the fields of a structure that differ from their defaults, except for headers."""
    empty = type(structure)()
    fields = [
        f"{name}={format_value(getattr(structure, name), name)}"
        for name in structure.__struct_fields__
        if not name.endswith("_header") and getattr(structure, name) != getattr(empty, name)
    ]
    return f" {', '.join(fields)}" if fields else ""


def format_value(value: Any, name: str = "") -> str:
    """Format a value for display. `name` is the name of the field that holds it."""
    if name in HIDDEN:
        return "…"
    if name == "attribute_id" and 0 < value < len(ATTRIBUTES):
        return ATTRIBUTES[int(value)]
    if name in {"status_code", "service_result"} and isinstance(value, int):
        return name_of(value)
    if name.endswith("_time") and type(value) is int:
        return _time(value)
    if isinstance(value, Structure):
        return f"{{{_fields(value).strip()}}}"
    if isinstance(value, list):
        formatted = [format_value(item, name.removesuffix("s")) for item in value[:ITEMS_MAX]]
        more = len(value) - ITEMS_MAX
        return f"[{', '.join(formatted)}{f', and {more} more' if more > 0 else ''}]"
    return _format_scalar(value)


def _format_scalar(value: Any) -> str:
    match value:
        case NodeId(namespace, identifier):
            kind = {int: "i", str: "s", bytes: "b"}.get(type(identifier), "g")
            text = b64encode(identifier).decode() if isinstance(identifier, bytes) else str(identifier)
            return f"{f'ns={namespace};' if namespace else ''}{kind}={truncate(text, TEXT_MAX)}"
        case ExpandedNodeId(node_id):
            return _format_scalar(node_id)
        case QualifiedName(namespace, text):
            return truncate(f"{namespace}:{text}", TEXT_MAX)
        case LocalizedText(text):
            return _format_scalar(text)
        case Variant(kind, inner):
            return format_value(inner, "of_time" if kind == BuiltInType.DATE_TIME else "")
        case DataValue(inner, status, source_ns):
            parts = [] if inner is None else [format_value(inner)]
            parts += [name_of(status)] if status != StatusCode.Good else []
            parts += [] if source_ns is None else [_time(source_ns)]
            return " ".join(parts) or "nothing"
        case bytes():
            more = "…" if len(value) > OCTETS_MAX else ""
            return f"{value[:OCTETS_MAX].hex()}{more}"
        case str():
            return repr(truncate(value, TEXT_MAX))
        case float():
            return f"{value:g}"
    return str(value)


def _time(time_ns: int) -> str:
    try:
        return f"{datetime.datetime.fromtimestamp(time_ns / 1e9, datetime.UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
    except (ValueError, OverflowError):
        return f"{time_ns} ns"
