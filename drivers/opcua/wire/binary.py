"""Binary encoding of the OPC UA built-in types (Part 6, 5.2.2).

`read_…(data, at, depth)` returns the value and the offset of the next one. `write_…(value, out)` passes the
encoded bytes to `out`. `depth` is the nesting level. Invalid data raises one of the exceptions in
`CODEC_ERRORS`,
which the code that reads or writes a whole message converts to `RemoteProtocolError` or `LocalProtocolError`.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias, TypeVar

from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import (
    NULL_VARIANT,
    BuiltInType,
    DataValue,
    DiagnosticInfo,
    EncodedArray,
    ExpandedNodeId,
    ExtensionObject,
    Guid,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)

T = TypeVar("T")
Read: TypeAlias = Callable[[bytes, int, int], tuple[T, int]]
Out: TypeAlias = Callable[[bytes], object]
Write: TypeAlias = Callable[[Any, Out], object]

CODEC_ERRORS: Final = (
    struct.error,
    ValueError,
    IndexError,
    TypeError,
    AttributeError,
    OverflowError,
    RecursionError,
)
# Limit (OPC UA): Nesting depth of a value.
# Beyond: The message is rejected as undecodable.
DEPTH_MAX: Final = 100  # nesting depth that every decoder must support (Part 6, 5.2.2.12 and 5.2.2.16)

EPOCH_TICKS: Final = 116_444_736_000_000_000  # 100 ns ticks from 1601 to 1970
TICKS_MAX: Final = (1 << 63) - 1

# The `struct` format code of each fixed-size built-in type: Boolean to Double, DateTime, StatusCode.
CODES: Final = dict(zip(range(1, 12), "?bBhHiIqQfd", strict=True)) | {13: "q", 19: "I"}
_STRUCTS: Final = {code: struct.Struct(f"<{code}") for code in "?bBhHiIqQfd"}
_SCALARS: Final = {kind: struct.Struct(f"<B{code}") for kind, code in CODES.items() if kind != 13}
_VALUES: Final = {kind: _STRUCTS[CODES[kind]].unpack_from for kind in _SCALARS}
_SIZES: Final = {kind: _STRUCTS[CODES[kind]].size for kind in _SCALARS}
_KINDS: Final = tuple(BuiltInType)
_read_int32: Final = _STRUCTS["i"].unpack_from
_read_uint16: Final = _STRUCTS["H"].unpack_from
_read_uint32: Final = _STRUCTS["I"].unpack_from
_read_int64: Final = _STRUCTS["q"].unpack_from
_int32: Final = _STRUCTS["i"].pack
_uint16: Final = _STRUCTS["H"].pack
_uint32: Final = _STRUCTS["I"].pack
_int64: Final = _STRUCTS["q"].pack

_read_name_start: Final = struct.Struct("<Hi").unpack_from
_new: Final = tuple.__new__  # creates a named tuple without the overhead of its constructor

_NULL_LENGTH: Final = _int32(-1)
_NULL_TEXT: Final = LocalizedText(None)
_NULL_NAME: Final = QualifiedName(0, None)
_NULL_NAME_OCTETS: Final = b"\0\0\xff\xff\xff\xff"
_NO_VALUE: Final = DataValue(None)
_STANDARD_IDS: Final = tuple(NodeId(0, number) for number in range(256))


class DimensionsError(ValueError):
    """An array's dimensions do not match its length.

    `depth` is the Variant's nesting level and `end` its end offset.
    """

    def __init__(self, message: str, *, end: int, depth: int) -> None:
        super().__init__(message)
        self.end: Final = end
        self.depth: Final = depth


def check_depth(depth: int) -> None:
    """Raise ValueError if values are nested too deeply."""
    if depth > DEPTH_MAX:
        raise ValueError(f"values nested more than {DEPTH_MAX} levels deep")


# Times


def ticks(time_ns: int | None) -> int:
    """Convert ns since 1970 to 100 ns ticks since 1601, clamped to the valid range. None becomes 0."""
    if time_ns is None:
        return 0
    return min(max(time_ns // 100 + EPOCH_TICKS, 0), TICKS_MAX)


def ticks_to_ns(count: int) -> int | None:
    """Convert 100 ns ticks since 1601 to ns since 1970. Return None for a count of 0 or less."""
    return (count - EPOCH_TICKS) * 100 if count > 0 else None


def read_date_time(data: bytes, at: int, depth: int) -> tuple[int | None, int]:  # noqa: ARG001 - reader API
    return ticks_to_ns(_read_int64(data, at)[0]), at + 8


def write_date_time(value: int | None, out: Out) -> None:
    out(_int64(ticks(value)))


# Strings


def read_byte_string(data: bytes, at: int, depth: int) -> tuple[bytes | None, int]:  # noqa: ARG001
    size = _read_int32(data, at)[0]
    at += 4
    if size < 0:
        return None, at
    end = at + size
    if end > len(data):
        raise ValueError(f"declared length is {size} bytes, but only {len(data) - at} remain")
    return data[at:end], end


def write_byte_string(value: bytes | None, out: Out) -> None:
    if value is None:
        out(_NULL_LENGTH)
    else:
        out(_int32(len(value)))
        out(value)


def read_string(data: bytes, at: int, depth: int) -> tuple[str | None, int]:  # noqa: ARG001
    size = _read_int32(data, at)[0]
    at += 4
    if size < 0:
        return None, at
    end = at + size
    if end > len(data):
        raise ValueError(f"declared length is {size} bytes, but only {len(data) - at} remain")
    return data[at:end].decode(errors="replace"), end


def write_string(value: str | None, out: Out) -> None:
    if value is None:
        out(_NULL_LENGTH)
    else:
        octets = value.encode(errors="replace")
        out(_int32(len(octets)))
        out(octets)


def read_guid(data: bytes, at: int, depth: int) -> tuple[Guid, int]:  # noqa: ARG001
    return Guid(bytes_le=data[at : at + 16]), at + 16


def write_guid(value: Guid, out: Out) -> None:
    out(value.bytes_le)


# Names


def read_node_id(data: bytes, at: int, depth: int) -> tuple[NodeId, int]:
    if data[at] == 3:  # fast path for string identifiers, which dominate large requests
        namespace, size = _read_name_start(data, at + 1)
        at += 7
        end = at + max(size, 0)
        if end > len(data):
            raise ValueError(f"declared length is {size} bytes, but only {len(data) - at} remain")
        return _new(NodeId, (namespace, data[at:end].decode(errors="replace"))), end
    return _read_node_id(data[at], data, at, depth)


def _read_node_id(kind: int, data: bytes, at: int, depth: int) -> tuple[NodeId, int]:
    if kind == 0:
        return _STANDARD_IDS[data[at + 1]], at + 2
    if kind == 1:
        return NodeId(data[at + 1], _read_uint16(data, at + 2)[0]), at + 4
    namespace = _read_uint16(data, at + 1)[0]
    if kind == 2:
        return NodeId(namespace, _read_uint32(data, at + 3)[0]), at + 7
    if kind == 3:
        text, at = read_string(data, at + 3, depth)
        return NodeId(namespace, text or ""), at
    if kind == 4:
        guid, at = read_guid(data, at + 3, depth)
        return NodeId(namespace, guid), at
    if kind == 5:
        octets, at = read_byte_string(data, at + 3, depth)
        return NodeId(namespace, octets or b""), at
    raise ValueError(f"unknown NodeId encoding {kind:#x}")


def write_node_id(value: NodeId, out: Out) -> None:
    out(encoded_node_id(value))


def encoded_node_id(value: NodeId, flags: int = 0) -> bytes:
    """Encode a NodeId in its shortest form."""
    namespace, identifier = value
    if isinstance(identifier, int):
        if identifier < 256 and namespace == 0:
            return bytes((flags, identifier))
        if identifier < 65536 and namespace < 256:
            return bytes((1 | flags, namespace)) + _uint16(identifier)
        return bytes((2 | flags,)) + _uint16(namespace) + _uint32(identifier)
    if isinstance(identifier, str):
        octets = identifier.encode(errors="replace")
        return bytes((3 | flags,)) + _uint16(namespace) + _int32(len(octets)) + octets
    if isinstance(identifier, bytes):
        return bytes((5 | flags,)) + _uint16(namespace) + _int32(len(identifier)) + identifier
    return bytes((4 | flags,)) + _uint16(namespace) + identifier.bytes_le


def read_expanded_node_id(data: bytes, at: int, depth: int) -> tuple[ExpandedNodeId, int]:
    flags = data[at]
    node_id, at = _read_node_id(flags & 0x3F, data, at, depth)
    uri, server = None, 0
    if flags & 0x80:
        uri, at = read_string(data, at, depth)
    if flags & 0x40:
        server, at = _read_uint32(data, at)[0], at + 4
    return ExpandedNodeId(node_id, uri, server), at


def write_expanded_node_id(value: ExpandedNodeId | NodeId, out: Out) -> None:
    """Write an ExpandedNodeId. A plain NodeId is also accepted."""
    if isinstance(value, NodeId):
        return write_node_id(value, out)
    node_id, uri, server = value
    out(encoded_node_id(node_id, (0x80 if uri is not None else 0) | (0x40 if server else 0)))
    if uri is not None:
        write_string(uri, out)
    if server:
        out(_uint32(server))
    return None


def read_qualified_name(data: bytes, at: int, depth: int) -> tuple[QualifiedName, int]:
    if data[at : at + 6] == _NULL_NAME_OCTETS:
        return _NULL_NAME, at + 6
    namespace = _read_uint16(data, at)[0]
    name, at = read_string(data, at + 2, depth)
    return QualifiedName(namespace, name), at


def write_qualified_name(value: QualifiedName, out: Out) -> None:
    out(_uint16(value.namespace))
    write_string(value.name, out)


def read_localized_text(data: bytes, at: int, depth: int) -> tuple[LocalizedText, int]:
    flags = data[at]
    at += 1
    if not flags & 3:
        return _NULL_TEXT, at
    locale = text = None
    if flags & 1:
        locale, at = read_string(data, at, depth)
    if flags & 2:
        text, at = read_string(data, at, depth)
    return LocalizedText(text, locale), at


def write_localized_text(value: LocalizedText, out: Out) -> None:
    text, locale = value
    out(bytes(((locale is not None) | (text is not None) << 1,)))
    if locale is not None:
        write_string(locale, out)
    if text is not None:
        write_string(text, out)


# Nested values


def read_extension_object(data: bytes, at: int, depth: int) -> tuple[ExtensionObject | None, int]:
    """Read an ExtensionObject without decoding its body. A null object is returned as None."""
    type_id, at = read_node_id(data, at, depth)
    encoding = data[at]
    at += 1
    if encoding > 2:
        raise ValueError(f"unknown ExtensionObject encoding {encoding}")
    body = None
    if encoding:
        body, at = read_byte_string(data, at, depth)
    elif type_id == (0, 0):
        return None, at
    return ExtensionObject(type_id, body, encoding == 2), at


def write_extension_object(value: Any, out: Out) -> None:
    """Write an ExtensionObject, or a structure as an ExtensionObject."""
    if value is None:
        out(b"\0\0\0")
    elif isinstance(value, ExtensionObject):
        write_node_id(value.type_id, out)
        out(b"\0" if value.body is None else b"\2" if value.is_xml else b"\1")
        if value.body is not None:
            write_byte_string(value.body, out)
    else:
        value.write_extension(out)


def read_diagnostic_info(data: bytes, at: int, depth: int) -> tuple[DiagnosticInfo | None, int]:
    flags = data[at]
    at += 1
    if not flags:
        return None, at
    check_depth(depth)
    symbolic_id = namespace_uri = locale = localized_text = None
    if flags & 1:
        symbolic_id, at = _read_int32(data, at)[0], at + 4
    if flags & 2:
        namespace_uri, at = _read_int32(data, at)[0], at + 4
    if flags & 8:
        locale, at = _read_int32(data, at)[0], at + 4
    if flags & 4:
        localized_text, at = _read_int32(data, at)[0], at + 4
    info = status = inner = None
    if flags & 16:
        info, at = read_string(data, at, depth)
    if flags & 32:
        status, at = _read_uint32(data, at)[0], at + 4
    if flags & 64:
        inner, at = read_diagnostic_info(data, at, depth + 1)
    return DiagnosticInfo(symbolic_id, namespace_uri, locale, localized_text, info, status, inner), at


def write_diagnostic_info(value: DiagnosticInfo | None, out: Out) -> None:
    if value is None:
        out(b"\0")
        return
    flags = (1, 2, 8, 4, 16, 32, 64)
    out(bytes((sum(flag for flag, part in zip(flags, value, strict=True) if part is not None),)))
    for number in value[:4]:
        if number is not None:
            out(_int32(number))
    if value.additional_info is not None:
        write_string(value.additional_info, out)
    if value.inner_status_code is not None:
        out(_uint32(value.inner_status_code))
    if value.inner_diagnostic_info is not None:
        write_diagnostic_info(value.inner_diagnostic_info, out)


def read_data_value(data: bytes, at: int, depth: int) -> tuple[DataValue, int]:
    flags = data[at]
    at += 1
    if not flags:
        return _NO_VALUE, at
    value = source_time = server_time = None
    status = 0
    if flags & 1:
        try:
            value, at = read_variant(data, at, depth + 1)
        except DimensionsError as error:  # the other values of the message can still be read
            if error.depth != depth + 1:
                raise
            status, at = StatusCode.BadDecodingError, error.end
    if flags & 2:
        status, at = status or _read_uint32(data, at)[0], at + 4
    if flags & 4:
        source_time, at = ticks_to_ns(_read_int64(data, at)[0]), at + 8
    if flags & 16:  # skip the picoseconds: rarely set, and finer than the gateway needs
        at += 2
    if flags & 8:
        server_time, at = ticks_to_ns(_read_int64(data, at)[0]), at + 8
    if flags & 32:
        at += 2
    if at > len(data):
        raise ValueError("DataValue extends beyond the end of the message")
    return _new(DataValue, (value, status, source_time, server_time)), at


def write_data_value(data_value: DataValue, out: Out) -> None:
    value, status, source_time, server_time = data_value
    flags = (value is not None) | (status != 0) << 1
    out(bytes((flags | (source_time is not None) << 2 | (server_time is not None) << 3,)))
    if value is not None:
        write_variant(value, out)
    if status:
        out(_uint32(status))
    if source_time is not None:
        out(_int64(ticks(source_time)))
    if server_time is not None:
        out(_int64(ticks(server_time)))


def read_variant(data: bytes, at: int, depth: int) -> tuple[Variant, int]:
    flags = data[at]
    at += 1
    if not flags:
        return NULL_VARIANT, at
    if flags in _SCALARS:
        return _new(Variant, (_KINDS[flags], *_VALUES[flags](data, at), None)), at + _SIZES[flags]
    check_depth(depth)
    kind = _array_element_type(flags & 0x3F)
    if not flags & 0x80:
        if kind is BuiltInType.VARIANT:
            raise ValueError("Variant directly contains a Variant")  # only arrays of Variants are allowed
        if flags & 0x40:
            raise ValueError("Variant has dimensions but is not an array")
        value, at = READERS[kind](data, at, depth + 1)
        return Variant(kind, value), at
    values, at = read_array(kind, data, at, depth + 1)
    if not flags & 0x40:
        return Variant(kind, values), at
    dimensions, at = read_array(BuiltInType.INT32, data, at, depth)
    if not dimensions:  # the flag is set, but the list of dimensions is empty
        return Variant(kind, values), at
    if element_count(dimensions, len(values)) != len(values):
        raise DimensionsError(
            f"array of {len(values)} values does not match its dimensions {dimensions[:8]}",
            end=at,
            depth=depth,
        )
    return Variant(kind, values, tuple(dimensions)), at


def element_count(dimensions: Sequence[int], limit: int) -> int:
    """Return the number of elements of an array with these dimensions, or some number above `limit`."""
    if not dimensions or min(dimensions) <= 0:
        return 0
    count = 1
    for dimension in dimensions:
        count *= dimension
        if count > limit:
            break
    return count


def _array_element_type(number: int) -> BuiltInType:
    if 26 <= number <= 31:
        # type ids reserved for later versions are read as ByteString (5.2.2.16)
        return BuiltInType.BYTE_STRING
    if number == BuiltInType.NULL:
        raise ValueError("array of type Null")
    return BuiltInType(number)


def write_variant(value: Variant | None, out: Out) -> None:
    if value is None or value[0] == BuiltInType.NULL:
        out(b"\0")
        return
    kind, content, dimensions = value
    if value.is_array:
        out(bytes((kind | (0x80 if dimensions is None else 0xC0),)))
        write_array(kind, content, out)
        if dimensions is not None:
            write_array(BuiltInType.INT32, dimensions, out)
    elif kind in _SCALARS:
        out(_SCALARS[kind].pack(kind, content))
    else:
        out(bytes((kind,)))
        WRITERS[kind](content, out)


# Arrays


def read_count(data: bytes, at: int) -> tuple[int, int]:
    """Read an array length; a null array has length 0.

    Raises ValueError if it exceeds the number of remaining bytes.
    """
    count = _read_int32(data, at)[0]
    at += 4
    if count > len(data) - at:
        raise ValueError(f"array of {count} elements, but only {len(data) - at} bytes remain")
    return max(count, 0), at


def read_array(kind: int, data: bytes, at: int, depth: int) -> tuple[list[Any], int]:
    """Read an array of a built-in type."""
    count, at = read_count(data, at)
    code = CODES.get(kind)
    if code is None:
        return read_each(READERS[kind], count, data, at, depth)
    values = list(struct.unpack_from(f"<{count}{code}", data, at))
    at += count * _STRUCTS[code].size
    return (list(map(ticks_to_ns, values)) if kind == BuiltInType.DATE_TIME else values), at


def read_each(read: Read[T], count: int, data: bytes, at: int, depth: int) -> tuple[list[T], int]:
    """Read `count` consecutive values with `read`."""
    values = []
    for _ in range(count):
        value, at = read(data, at, depth)
        values.append(value)
    return values, at


def write_array(kind: int, values: Sequence[Any] | None, out: Out) -> None:
    """Write an array of a built-in type."""
    if values is None:
        out(_NULL_LENGTH)
        return
    code = CODES.get(kind)
    if code is None:
        write_each(WRITERS[kind], values, out)
    else:
        numbers = map(ticks, values) if kind == BuiltInType.DATE_TIME else values
        out(struct.pack(f"<i{len(values)}{code}", len(values), *numbers))


def write_each(write: Write, values: Sequence[Any] | None, out: Out) -> None:
    """Write the array length, followed by each element using `write`."""
    if values is None:
        out(_NULL_LENGTH)
    elif isinstance(values, EncodedArray):
        out(_int32(len(values)))
        out(values.data)
    else:
        out(_int32(len(values)))
        for value in values:
            write(value, out)


def _make_reader(code: str) -> Read[Any]:
    packer = _STRUCTS[code]
    size, unpack = packer.size, packer.unpack_from
    return lambda data, at, _depth: (unpack(data, at)[0], at + size)


def _make_writer(code: str) -> Write:
    pack = _STRUCTS[code].pack
    return lambda value, out: out(pack(value))


# The readers and writers, by built-in type id.
READERS: Final[dict[int, Read[Any]]] = {kind: _make_reader(code) for kind, code in CODES.items()} | {
    12: read_string,
    13: read_date_time,
    14: read_guid,
    15: read_byte_string,
    16: read_string,
    17: read_node_id,
    18: read_expanded_node_id,
    20: read_qualified_name,
    21: read_localized_text,
    22: read_extension_object,
    23: read_data_value,
    24: read_variant,
    25: read_diagnostic_info,
}
WRITERS: Final[dict[int, Write]] = {kind: _make_writer(code) for kind, code in CODES.items()} | {
    12: write_string,
    13: write_date_time,
    14: write_guid,
    15: write_byte_string,
    16: write_string,
    17: write_node_id,
    18: write_expanded_node_id,
    20: write_qualified_name,
    21: write_localized_text,
    22: write_extension_object,
    23: write_data_value,
    24: write_variant,
    25: write_diagnostic_info,
}
