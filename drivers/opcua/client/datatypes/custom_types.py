"""Decode and encode a server's custom structure types (Part 3, 8.48 to 8.51; Part 6, 5.2.6 to 5.2.8)."""

from __future__ import annotations

import itertools
import struct
from collections.abc import Callable, Mapping
from enum import IntEnum
from functools import cache
from typing import Any, Final, NamedTuple, TypeAlias

from drivers.opcua.matrices import flatten, nest
from drivers.opcua.wire.binary import (
    READERS,
    WRITERS,
    Out,
    check_depth,
    element_count,
    read_array,
    read_count,
    write_array,
)
from drivers.opcua.wire.structure_source import Field, find_definition
from drivers.opcua.wire.values import BuiltInType, ExtensionObject, NodeId
from gateway.core.point import Value

ToTagValue: TypeAlias = Callable[[BuiltInType, Any], Value]
"""A function that converts a decoded value of a built-in type to a tag value."""

Encodable: TypeAlias = Callable[[BuiltInType, Value], Any]
"""A function that converts a tag value to an encodable value of a built-in type. Raises ValueError."""

_UINT32: Final = struct.Struct("<I")
BUILT_IN: Final = {kind.name.replace("_", ""): kind for kind in BuiltInType}


class Shape(IntEnum):
    """How the fields of a structure are encoded (Part 3, 8.49)."""

    PLAIN = 0
    WITH_OPTIONAL_FIELDS = 1
    UNION = 2
    WITH_SUBTYPES = 3
    UNION_WITH_SUBTYPES = 4


class StructureType:
    """A structure type. `fields` is filled in after construction, because a type can contain itself."""

    def __init__(self, name: str, encoding: NodeId, shape: Shape = Shape.PLAIN, *, problem: str = "") -> None:
        """`problem` says why the server's description is unusable.

        Such a type can be neither read nor written.
        """
        self.problem: Final = problem
        self.name: Final = name
        self.encoding: Final = encoding  # the NodeId of the type's binary encoding
        self.shape: Final = shape
        self.fields: list[StructureField] = []

    @property
    def is_union(self) -> bool:
        """Whether the type is a union, which holds at most one of its fields."""
        return self.shape in {Shape.UNION, Shape.UNION_WITH_SUBTYPES}

    def with_encoding(self, encoding: NodeId) -> StructureType:
        """Return a copy of this type with a different encoding NodeId."""
        copy = StructureType(self.name, encoding, self.shape, problem=self.problem)
        copy.fields = self.fields
        return copy


class StructureField(NamedTuple):
    """A field of a structure type."""

    name: str
    kind: BuiltInType | StructureType
    rank: int = -1  # 1 or more: an array with that many dimensions
    is_optional: bool = False

    def __str__(self) -> str:
        """Return the field's name and type, such as `speed (double)`."""
        kind = self.kind.name if isinstance(self.kind, StructureType) else self.kind.name.lower()
        return f"{self.name} ({'array of ' if self.rank >= 0 else ''}{kind})"


# Reading


def read_structure(kind: StructureType, data: bytes, convert: ToTagValue) -> dict[str, Value]:
    """Decode a structure that fills all of `data`. Raises ValueError or another of `CODEC_ERRORS`."""
    decoded, at = _read(kind, data, 0, 0, convert)
    if at != len(data):
        raise ValueError(f"{kind.name} has {len(data)} bytes, expected {at}")
    return decoded


def _read(
    kind: StructureType, data: bytes, at: int, depth: int, convert: ToTagValue
) -> tuple[dict[str, Value], int]:
    check_depth(depth)
    if kind.problem:
        raise ValueError(kind.problem)
    fields = kind.fields
    if kind.is_union:
        (selector,) = _UINT32.unpack_from(data, at)
        at += 4
        fields = [fields[selector - 1]] if selector else []
    elif kind.shape is Shape.WITH_OPTIONAL_FIELDS:
        (mask,) = _UINT32.unpack_from(data, at)
        at += 4
        bit_positions = itertools.count()
        fields = [field for field in fields if not field.is_optional or mask >> next(bit_positions) & 1]
    decoded: dict[str, Value] = {}
    for field in fields:
        decoded[field.name], at = _read_field(field, data, at, depth + 1, convert)
    return decoded, at


def _read_field(
    field: StructureField, data: bytes, at: int, depth: int, convert: ToTagValue
) -> tuple[Value, int]:
    count = None
    if field.rank > 1:  # the dimensions come first, and there is no separate element count
        dimensions, at = read_array(BuiltInType.INT32, data, at, depth)
        count = element_count(dimensions, len(data))
        if count > len(data) - at:
            raise ValueError(
                f"{field.name}: an array with dimensions {dimensions[:8]} does not fit "
                f"in {len(data) - at} bytes"
            )
    elif field.rank >= 0:
        count, at = read_count(data, at)
    if count is None:
        return _read_one(field.kind, data, at, depth, convert)
    values: list[Value] = []
    for _ in range(count):
        value, at = _read_one(field.kind, data, at, depth, convert)
        values.append(value)
    return (nest(values, dimensions) if field.rank > 1 else values), at


def _read_one(
    kind: BuiltInType | StructureType, data: bytes, at: int, depth: int, convert: ToTagValue
) -> tuple[Value, int]:
    if isinstance(kind, StructureType):
        return _read(kind, data, at, depth, convert)
    value, at = READERS[kind](data, at, depth)
    return convert(kind, value), at


# Writing


def write_structure(kind: StructureType, value: Value, encodable: Encodable) -> ExtensionObject:
    """Encode a value as a structure. Raises ValueError, which describes the problem and the type's fields."""
    parts: list[bytes] = []
    _write(kind, value, parts.append, encodable)
    return ExtensionObject(kind.encoding, b"".join(parts))


def _write(kind: StructureType, value: Value, out: Out, encodable: Encodable) -> None:
    field_values = _field_values(kind, value)
    if kind.is_union:
        selector = next(
            (position for position, field in enumerate(kind.fields, 1) if field.name in field_values), 0
        )
        out(_UINT32.pack(selector))
    elif kind.shape is Shape.WITH_OPTIONAL_FIELDS:
        optional = [field.name in field_values for field in kind.fields if field.is_optional]
        out(_UINT32.pack(sum(is_present << bit for bit, is_present in enumerate(optional))))
    for field in kind.fields:
        if field.name in field_values:
            try:
                _write_field(field, field_values[field.name], out, encodable)
            except ValueError as error:
                raise ValueError(f"{field.name}: {error}") from None


def _field_values(kind: StructureType, value: Value) -> Mapping[str, Value]:
    """Return the value of each field. Raises ValueError if `value` does not match the type."""
    if kind.problem:
        raise ValueError(f"cannot write a structure of type {kind.name}: {kind.problem}")
    field_list = ", ".join(map(str, kind.fields)) or "no fields"
    if not isinstance(value, dict):
        raise ValueError(f"found {type(value).__name__}, expected an object: {kind.name} has {field_list}")
    if kind.encoding.namespace == 0:  # also accept the standard's spelling: UnitId for unit_id
        names = {field.name.replace("_", ""): field.name for field in kind.fields}
        renamed = {names.get(name.lower(), name): field_value for name, field_value in value.items()}
        if len(renamed) == len(value) and not value.keys() <= set(names.values()):
            value = renamed
    unknown = value.keys() - {field.name for field in kind.fields}
    if unknown:
        raise ValueError(f"unknown field {', '.join(sorted(unknown))}: {kind.name} has {field_list}")
    if kind.is_union:
        if len(value) > 1:
            raise ValueError(
                f"found {len(value)} fields, but the union {kind.name} takes only one of {field_list}"
            )
        return value
    missing = [
        field.name for field in kind.fields if field.name not in value and not _is_optional(kind, field)
    ]
    if missing:
        raise ValueError(f"missing field {', '.join(missing)}: {kind.name} has {field_list}")
    return value


def _is_optional(kind: StructureType, field: StructureField) -> bool:
    return field.is_optional and kind.shape is Shape.WITH_OPTIONAL_FIELDS


def _write_field(field: StructureField, value: Value, out: Out, encodable: Encodable) -> None:
    if field.rank < 0:
        _write_one(field.kind, value, out, encodable)
        return
    if not isinstance(value, list):
        raise ValueError(f"found {type(value).__name__}, expected an array")
    if field.rank > 1:
        value, dimensions = flatten(value, field.rank)
        write_array(BuiltInType.INT32, dimensions, out)
    else:
        out(_UINT32.pack(len(value)))
    for element in value:
        _write_one(field.kind, element, out, encodable)


def _write_one(kind: BuiltInType | StructureType, value: Value, out: Out, encodable: Encodable) -> None:
    if isinstance(kind, StructureType):
        _write(kind, value, out, encodable)
    else:
        WRITERS[kind](encodable(kind, value), out)


# Standard types


@cache
def standard_type(name: str) -> StructureType | None:
    """Return the standard structure type with this name, or None.

    Its field names match those of decoded values.
    """
    definition = find_definition(name)
    if definition is None:
        return None
    structure = StructureType(name, NodeId(0, definition.encoding_id))
    structure.fields += [
        StructureField(field.name, _standard_kind(field), 1 if field.is_array else -1)
        for field in definition.fields
    ]
    return structure


def _standard_kind(field: Field) -> BuiltInType | StructureType:
    if field.is_structure:
        structure = standard_type(field.type)
        assert structure is not None, field.type  # the table contains every standard structure
        return structure
    return BUILT_IN[field.type.upper()]
