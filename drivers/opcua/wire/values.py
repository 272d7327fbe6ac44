"""The OPC UA built-in types that have no Python equivalent (Part 6, 5.1 and 5.2.2).

Times are in ns since 1970, as everywhere in the gateway. On the wire they are 100 ns ticks since 1601.
"""

from __future__ import annotations

import uuid
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, NamedTuple, TypeAlias

Guid: TypeAlias = uuid.UUID
Identifier: TypeAlias = int | str | Guid | bytes


class BuiltInType(IntEnum):
    """The built-in type ids, which identify the type of a `Variant`'s value (Part 6, table 1)."""

    NULL = 0
    BOOLEAN = 1
    SBYTE = 2
    BYTE = 3
    INT16 = 4
    UINT16 = 5
    INT32 = 6
    UINT32 = 7
    INT64 = 8
    UINT64 = 9
    FLOAT = 10
    DOUBLE = 11
    STRING = 12
    DATE_TIME = 13
    GUID = 14
    BYTE_STRING = 15
    XML_ELEMENT = 16
    NODE_ID = 17
    EXPANDED_NODE_ID = 18
    STATUS_CODE = 19
    QUALIFIED_NAME = 20
    LOCALIZED_TEXT = 21
    EXTENSION_OBJECT = 22
    DATA_VALUE = 23
    VARIANT = 24
    DIAGNOSTIC_INFO = 25


class NodeId(NamedTuple):
    """The identifier of a node within one server."""

    namespace: int
    identifier: Identifier


class ExpandedNodeId(NamedTuple):
    """A NodeId with an optional namespace URI and an optional index of another server."""

    node_id: NodeId
    namespace_uri: str | None = None
    server: int = 0


class QualifiedName(NamedTuple):
    """A name within a namespace."""

    namespace: int
    name: str | None


class LocalizedText(NamedTuple):
    """Human-readable text with an optional locale."""

    text: str | None
    locale: str | None = None


class Variant(NamedTuple):
    """A value with its type.

    An array is a flat list; `dimensions` gives the shape of a multi-dimensional array.
    """

    type: BuiltInType
    value: Any
    dimensions: tuple[int, ...] | None = None

    @property
    def is_array(self) -> bool:
        """Whether the value is an array. Named tuples such as NodeId do not count."""
        return isinstance(self.value, list) or type(self.value) is tuple


class DataValue(NamedTuple):
    """A value with its status code (0 is Good) and timestamps."""

    value: Variant | None
    status: int = 0
    source_time_ns: int | None = None
    server_time_ns: int | None = None

    @property
    def content(self) -> Any:
        """The value inside the variant, or None if there is no variant."""
        return None if self.value is None else self.value.value


class ExtensionObject(NamedTuple):
    """An undecoded structure with its encoding id. `structures.decode_extension` decodes it.

    To send a structure, use it directly wherever an ExtensionObject is expected.
    """

    type_id: NodeId
    body: bytes | None
    is_xml: bool = False


class DiagnosticInfo(NamedTuple):
    """Details of an error. The numeric fields are indices into the response header's string table."""

    symbolic_id: int | None = None
    namespace_uri: int | None = None
    locale: int | None = None
    localized_text: int | None = None
    additional_info: str | None = None
    inner_status_code: int | None = None
    inner_diagnostic_info: DiagnosticInfo | None = None


class EncodedArray(Sequence[Any]):
    """A pre-encoded array that can be sent in place of any array of structures or DataValues."""

    __slots__ = ("_size", "data")

    def __init__(self, size: int, data: bytes) -> None:
        self._size = size
        self.data = data

    def __len__(self) -> int:
        return self._size

    def __getitem__(self, index: Any) -> Any:
        raise TypeError("a pre-encoded array can only be sent, not indexed")


NULL_NODE_ID = NodeId(0, 0)
NULL_VARIANT = Variant(BuiltInType.NULL, None)
