"""Generate `drivers/opcua/structures.pyi`: the types that the driver names, and those of their fields."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from drivers.opcua.wire.structure_source import Field, find_definition, find_members

STUB: Final = Path(__file__).parents[2] / "drivers/opcua/structures.pyi"

NUMBERS: Final = ("SByte", "Byte", "Int16", "UInt16", "Int32", "UInt32", "Int64", "UInt64", "StatusCode")

# The annotation for a field of a built-in type, where it differs from the type's name.
ANNOTATIONS: Final = {
    "Boolean": "bool",
    "Float": "float",
    "Double": "float",
    "String": "str | None",
    "DateTime": "int | None",
    "ByteString": "bytes | None",
    "ExtensionObject": "Structure | ExtensionObject | None",
    "DiagnosticInfo": "DiagnosticInfo | None",
} | dict.fromkeys(NUMBERS, "int")

HEADER: Final = """\
# Made of the OPC Foundation's Opc.Ua.Types.bsd: do not edit.
# `python -m script.generators.opcua_stubs` makes it again.
#
# Copyright (c) 2005-2024 The OPC Foundation, Inc., MIT licence: OPC-FOUNDATION-LICENSE.txt.

# The imports cover the fields of all types.
# ruff: noqa: F401

from collections.abc import Sequence
from enum import IntEnum, IntFlag

from drivers.opcua.structure_types import Structure as Structure
from drivers.opcua.structure_types import decode as decode
from drivers.opcua.structure_types import decode_extension as decode_extension
from drivers.opcua.structure_types import decode_start as decode_start
from drivers.opcua.structure_types import encode as encode
from drivers.opcua.wire.values import (
    DataValue,
    DiagnosticInfo,
    ExpandedNodeId,
    ExtensionObject,
    Guid,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)
"""


def fields_of(name: str) -> tuple[Field, ...]:
    definition = find_definition(name)
    return () if definition is None else definition.fields


def used_types() -> set[str]:
    """Return each name that the driver writes as `structures.NAME`, and the structures in their fields."""
    source = "".join(path.read_text() for path in STUB.parent.rglob("*.py"))
    used, latest = set[str](), set(re.findall(r"\bstructures\.(\w+)", source))
    while latest:
        used |= latest
        latest = {field.type for name in latest for field in fields_of(name) if field.is_structure} - used
    return used


def declaration(name: str) -> Iterator[str]:
    """Yield the lines of a type's class, or none if the table has no such type."""
    if (enumeration := find_members(name)) is not None:
        is_option_set, members = enumeration
        yield f"\nclass {name}({'IntFlag' if is_option_set else 'IntEnum'}):\n"
        yield from (f"    {member} = {number}\n" for member, number in members.items())
    elif (definition := find_definition(name)) is not None:
        yield f"\nclass {name}(Structure):{'' if definition.fields else ' ...'}\n"
        for field in definition.fields:
            annotation = ANNOTATIONS.get(field.type, field.type)
            yield f"    {field.name}: {f'Sequence[{annotation}]' if field.is_array else annotation} = ...\n"


def render() -> str:
    """Return the source of the stub."""
    return HEADER + "".join(line for name in sorted(used_types()) for line in declaration(name))


if __name__ == "__main__":
    STUB.write_text(render())
