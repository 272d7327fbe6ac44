"""Generation of Python source for a structure's read and write functions, from the structure table on first
use.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import groupby
from struct import calcsize
from typing import Final, NamedTuple

from drivers.opcua.wire.binary import CODES
from drivers.opcua.wire.structure_table import TABLE
from drivers.opcua.wire.values import (
    NULL_NODE_ID,
    NULL_VARIANT,
    DataValue,
    ExpandedNodeId,
    Guid,
    LocalizedText,
    QualifiedName,
)

_NUMBERS: Final = {
    "Boolean": 1,
    "SByte": 2,
    "Byte": 3,
    "Int16": 4,
    "UInt16": 5,
    "Int32": 6,
    "UInt32": 7,
    "Int64": 8,
    "UInt64": 9,
    "Float": 10,
    "Double": 11,
    "DateTime": 13,
    "StatusCode": 19,
}
_NAMES: Final = {
    "String": "string",
    "Guid": "guid",
    "ByteString": "byte_string",
    "NodeId": "node_id",
    "ExpandedNodeId": "expanded_node_id",
    "QualifiedName": "qualified_name",
    "LocalizedText": "localized_text",
    "DataValue": "data_value",
    "Variant": "variant",
    "DiagnosticInfo": "diagnostic_info",
    "ExtensionObject": "extension",  # decoded if its type is known
}
_DEFAULTS: Final[dict[str, object]] = {
    "Boolean": False,
    "Float": 0.0,
    "Double": 0.0,
    "DateTime": None,
    "Guid": Guid(int=0),
    "NodeId": NULL_NODE_ID,
    "ExpandedNodeId": ExpandedNodeId(NULL_NODE_ID),
    "QualifiedName": QualifiedName(0, None),
    "LocalizedText": LocalizedText(None),
    "DataValue": DataValue(None),
    "Variant": NULL_VARIANT,
}


class Field(NamedTuple):
    """One field of a structure."""

    name: str
    type: str
    is_array: bool

    @property
    def is_structure(self) -> bool:
        """Whether the field's type is another structure from the table."""
        return self.type not in _NUMBERS and self.type not in _NAMES

    @property
    def code(self) -> str | None:
        """The field's `struct` format code, or None if it does not have a fixed size."""
        return None if self.is_array or self.type not in _NUMBERS else CODES[_NUMBERS[self.type]]

    @property
    def default(self) -> object:
        """The field's default value."""
        return _DEFAULTS.get(self.type, 0 if self.type in _NUMBERS else None)


class Definition(NamedTuple):
    """The name, encoding id and fields of a structure in the table."""

    name: str
    encoding_id: int
    fields: tuple[Field, ...]


@cache
def _lines() -> dict[str, str]:
    """Return the lines of the table, by type name."""
    return {line.split(" ", 2)[1]: line for line in TABLE.replace("\n  ", " ").strip().split("\n")}


@cache
def names_by_encoding() -> dict[int, str]:
    """Return the structure names, by the numeric NodeId of their binary encoding in namespace 0."""
    return {int(line.split(" ", 1)[0]): name for name, line in _lines().items() if line[0].isdigit()}


def find_definition(name: str) -> Definition | None:
    """Return the definition of the structure with this standard name, or None."""
    line = _lines().get(name, "")
    if not line[:1].isdigit():
        return None
    number, _, *fields = line.split()
    parts = (field.partition(":") for field in fields)
    return Definition(
        name, int(number), tuple(Field(field, kind.lstrip("*"), kind[0] == "*") for field, _, kind in parts)
    )


def find_members(name: str) -> tuple[bool, dict[str, int]] | None:
    """Return whether the named enumeration is an option set, and its members.

    Return None if there is no such enumeration.
    """
    line = _lines().get(name, " ")
    if line[0] not in "=|":
        return None
    pairs = (member.partition("=") for member in line.split()[2:])
    return line[0] == "|", {member: int(number) for member, _, number in pairs}


def generate_source(definition: Definition) -> str:
    """Return the source of `read_NAME` and `write_NAME`.

    The code calls the functions of `binary` and those generated for nested structures.
    """
    name = definition.name
    arguments = ", ".join(f"f_{field.name}" for field in definition.fields)
    return "\n".join(
        (
            f"def read_{name}(data, at, depth):",
            *(f"    {line}" for line in _reader_lines(definition.fields)),
            f"    return {name}({arguments}), at",
            f"def write_{name}(value, out):",
            f"    if value is None: value = {name}()",
            *(f"    {line}" for line in _writer_lines(definition.fields)),
            "",
        )
    )


def _runs(fields: tuple[Field, ...]) -> Iterator[tuple[str, list[Field]]]:
    """Group adjacent fixed-size fields so that one `struct` call handles them.

    Yield the format and fields of each group.
    """
    for is_fixed, run in groupby(fields, lambda field: field.code is not None):
        if is_fixed:
            together = list(run)
            yield "<" + "".join(field.code or "" for field in together), together
        else:
            yield from (("", [field]) for field in run)


def _reader_lines(fields: tuple[Field, ...]) -> Iterator[str]:
    for code, run in _runs(fields):
        if code:
            yield f"{', '.join(f'f_{field.name}' for field in run)}, = unpack({code!r}, data, at)"
            yield f"at += {calcsize(code)}"
            yield from (f"f_{f.name} = time_of(f_{f.name})" for f in run if f.type == "DateTime")
            continue
        (field,) = run
        read = f"read_{_NAMES.get(field.type, field.type)}"
        if not field.is_array:
            yield f"f_{field.name}, at = {read}(data, at, depth)"
        elif field.type in _NUMBERS:
            yield f"f_{field.name}, at = read_array({_NUMBERS[field.type]}, data, at, depth)"
        else:
            yield "count, at = read_count(data, at)"
            yield f"f_{field.name}, at = read_each({read}, count, data, at, depth)"


def _writer_lines(fields: tuple[Field, ...]) -> Iterator[str]:
    for code, run in _runs(fields):
        if code:
            values = (f"ticks(value.{f.name})" if f.type == "DateTime" else f"value.{f.name}" for f in run)
            yield f"out(pack({code!r}, {', '.join(values)}))"
            continue
        (field,) = run
        write = f"write_{_NAMES.get(field.type, field.type)}"
        if not field.is_array:
            yield f"{write}(value.{field.name}, out)"
        elif field.type in _NUMBERS:
            yield f"write_array({_NUMBERS[field.type]}, value.{field.name}, out)"
        else:
            yield f"write_each({write}, value.{field.name}, out)"
    if not fields:
        yield "pass"
