"""Classes for OPC UA structures. Each is compiled from `wire/structure_table.py` on first use."""

from __future__ import annotations

import struct
import threading
from enum import IntEnum, IntFlag
from functools import cache, partial
from typing import Any, ClassVar, Final

import msgspec

from drivers.opcua.wire import binary
from drivers.opcua.wire.binary import CODEC_ERRORS, Out, Read, Write, check_depth
from drivers.opcua.wire.structure_source import (
    Definition,
    Field,
    find_definition,
    find_members,
    generate_source,
    names_by_encoding,
)
from drivers.opcua.wire.values import ExtensionObject, NodeId
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

_BINARY_BODY: Final = 1  # encoding byte of an extension object with a binary body (Part 6, 5.2.2.15)
# large messages are decoded in threads, and each class must be created only once
_COMPILING: Final = threading.RLock()


class Structure(msgspec.Struct, gc=False):
    """Base class of the standard's structures.

    Field names are in snake_case and default to zero, null or empty.
    """

    ENCODING: ClassVar[NodeId]  # the NodeId of the structure's binary encoding
    write: ClassVar[Write]

    def write_extension(self, out: Out) -> None:
        """Encode the structure as an extension object, which includes its type and length."""
        parts: list[bytes] = []
        type(self).write(self, parts.append)
        binary.write_node_id(self.ENCODING, out)
        out(b"\1")
        binary.write_byte_string(b"".join(parts), out)


def encode(message: Structure) -> bytes:
    """Encode a message as the NodeId of its encoding followed by its fields. Raises LocalProtocolError."""
    parts: list[bytes] = []
    try:
        binary.write_node_id(message.ENCODING, parts.append)
        type(message).write(message, parts.append)
        return b"".join(parts)
    except CODEC_ERRORS as error:
        raise LocalProtocolError(f"{type(message).__name__} cannot be encoded: {error}") from error


def decode(data: bytes) -> Structure:
    """Decode a message.

    Raises RemoteProtocolError if it is malformed, of an unknown type or has trailing bytes.
    """
    try:
        type_id, at = binary.read_node_id(data, 0, 0)
        read = _reader(type_id)
        if read is None:
            raise RemoteProtocolError(f"unknown message type {type_id}")
        message, at = read(data, at, 0)
    except CODEC_ERRORS as error:
        raise RemoteProtocolError(f"cannot decode message: {error}") from error
    if at != len(data):
        raise RemoteProtocolError(f"{type(message).__name__} has {len(data)} bytes, expected {at}")
    return message


def decode_start(data: bytes) -> tuple[str, int]:
    """Return the type name and request handle of a request that cannot be decoded.

    The name is empty if unknown.
    """
    try:
        type_id, at = binary.read_node_id(data, 0, 0)
        name = _name_of(type_id)
        header, _ = _compile("RequestHeader")[1](data, at, 0)
    except CODEC_ERRORS:
        return "", 0
    return name or "", header.request_handle


def decode_extension(value: ExtensionObject) -> Structure | ExtensionObject:
    """Return the structure in an extension object, such as one from a Variant, or `value` if its type is
    unknown.
    """
    try:
        return _decode_body(value, 0)
    except CODEC_ERRORS as error:
        raise RemoteProtocolError(f"cannot decode extension object: {error}") from error


def find_type(name: str) -> type[Any] | None:
    """Return the class of the standard structure or enumeration with this name, or None."""
    return _compile(name)[0] if find_definition(name) else _enumeration(name)


@cache
def _enumeration(name: str) -> type[Any] | None:
    definition = find_members(name)
    if definition is None:
        return None
    is_flags, members = definition
    base: Any = IntFlag if is_flags else IntEnum
    enum_class: type[Any] = base(name, members)
    return enum_class


@cache
def _compile(name: str) -> tuple[type[Structure], Read[Any], Write]:
    with _COMPILING:
        return _compile_once(name)


@cache
def _compile_once(name: str) -> tuple[type[Structure], Read[Any], Write]:
    definition = find_definition(name)
    assert definition is not None, name
    kind = _define_class(definition)
    names: dict[str, Any] = {name: kind, "pack": struct.pack, "unpack": struct.unpack_from}
    names |= {
        function_name: value
        for function_name, value in vars(binary).items()
        if function_name.startswith(("read_", "write_"))
    }
    names |= {"ticks": binary.ticks, "time_of": binary.ticks_to_ns}
    names |= {"read_extension": _read_extension, "write_extension": binary.write_extension_object}
    for field in definition.fields:
        if field.is_structure:
            _, names[f"read_{field.type}"], names[f"write_{field.type}"] = _compile(field.type)
    exec(generate_source(definition), names)  # noqa: S102 - generated from the standard's table, without user input
    kind.write = names[f"write_{name}"]
    return kind, names[f"read_{name}"], names[f"write_{name}"]


def _define_class(definition: Definition) -> type[Structure]:
    return msgspec.defstruct(  # type: ignore[return-value] # derives from Structure through `bases`
        definition.name,
        [(field.name, Any, _default(field)) for field in definition.fields],
        bases=(Structure,),
        module="drivers.opcua.structures",
        namespace={"ENCODING": NodeId(0, definition.encoding_id)},
        gc=False,
    )


def _default(field: Field) -> Any:
    if field.is_array:
        return msgspec.field(default_factory=list)
    if field.is_structure:
        return msgspec.field(default_factory=partial(_make, field.type))
    return msgspec.field(default=field.default)


def _make(name: str) -> Structure:
    return _compile(name)[0]()


def _reader(type_id: NodeId) -> Read[Structure] | None:
    name = _name_of(type_id)
    return None if name is None else _compile(name)[1]


def _name_of(type_id: NodeId) -> str | None:
    number = type_id.identifier
    return names_by_encoding().get(number) if isinstance(number, int) and not type_id.namespace else None


def _read_extension(data: bytes, at: int, depth: int) -> tuple[Structure | ExtensionObject | None, int]:
    value, end = binary.read_extension_object(data, at, depth)
    if value is None:
        return None, end
    if value.body is None and data[binary.read_node_id(data, at, depth)[1]] == _BINARY_BODY:
        # Siemens panels and CNCs write -1 instead of the length. The body follows, and its type determines
        # where it ends.
        read = _reader(value.type_id)
        if read is not None:
            check_depth(depth + 1)
            return read(data, end, depth + 1)
    return _decode_body(value, depth + 1), end


def _decode_body(value: ExtensionObject, depth: int) -> Structure | ExtensionObject:
    read = _reader(value.type_id)
    if read is None or value.body is None or value.is_xml:
        return value
    check_depth(depth)
    structure, at = read(value.body, 0, depth)
    if at != len(value.body):
        raise ValueError(f"{type(structure).__name__} has {len(value.body)} bytes, expected {at}")
    return structure
