"""Generate `wire/structure_table.py` from the OPC Foundation's schema.

git clone https://github.com/OPCFoundation/UA-Nodeset
python -m script.opcua.type_tables UA-Nodeset/Schema
"""

from __future__ import annotations

import csv
import keyword
import re
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from xml.etree import ElementTree

OPC: Final = "{http://opcfoundation.org/BinarySchema/}"
HERE: Final = Path(__file__).parents[2] / "drivers" / "opcua"
BUILT_IN: Final = {"CharArray": "String"}

CREDIT: Final = """\
Made of the OPC Foundation's Opc.Ua.Types.bsd and NodeIds.csv: do not edit.
`python -m script.opcua.type_tables` makes it again.

Copyright (c) 2005-2024 The OPC Foundation, Inc., MIT licence: OPC-FOUNDATION-LICENSE.txt.
"""


def snake_case(name: str) -> str:
    """Convert a name to snake case: `NodesToRead` → `nodes_to_read`, `ServerURI` → `server_uri`."""
    converted = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name).lower()
    return f"{converted}_" if keyword.iskeyword(converted) else converted


class Schema:
    """The structures and enumerations of the OPC UA type dictionary."""

    def __init__(self, folder: Path) -> None:
        root = ElementTree.parse(folder / "Opc.Ua.Types.bsd").getroot()  # noqa: S314 - trusted input
        with (folder / "NodeIds.csv").open(newline="") as file:
            self._ids: Final = {row[0]: row[1] for row in csv.reader(file)}
        self.enumerations: Final = {
            kind.get("Name", ""): kind for kind in root.iter(f"{OPC}EnumeratedType") if len(kind)
        }
        self.structures: Final = {
            kind.get("Name", ""): kind
            for kind in root.iter(f"{OPC}StructuredType")
            if f"{kind.get('Name')}_Encoding_DefaultBinary" in self._ids
        }

    def binary_encoding_id(self, structure: str) -> str:
        return self._ids[f"{structure}_Encoding_DefaultBinary"]

    def fields(self, structure: str) -> Iterator[tuple[str, str, bool]]:
        """Yield the name, type and array flag of each field of a structure."""
        fields = self.structures[structure].findall(f"{OPC}Field")
        lengths = {field.get("LengthField") for field in fields}
        for field in fields:
            if field.get("Name") not in lengths:
                kind = field.get("TypeName", "").partition(":")[2]
                name = snake_case(field.get("Name", ""))
                yield name, BUILT_IN.get(kind, kind), field.get("LengthField") is not None

    def underlying_type(self, enumeration: str) -> str:
        """Return the built-in type in which an enumeration is encoded (Part 6, 5.2.4; Part 3, 8.40)."""
        kind = self.enumerations[enumeration]
        unsigned = {"8": "Byte", "16": "UInt16", "32": "UInt32", "64": "UInt64"}
        return unsigned[kind.get("LengthInBits", "")] if kind.get("IsOptionSet") else "Int32"

    def values(self, enumeration: str) -> Iterator[tuple[str, str]]:
        for value in self.enumerations[enumeration]:
            if value.tag == f"{OPC}EnumeratedValue":
                yield snake_case(value.get("Name", "")).upper().rstrip("_"), value.get("Value", "")


def structure_table(schema: Schema) -> str:
    """Return the source of `structure_table.py`: one line per type, with its encoding id, name and fields."""
    lines = []
    for name in schema.structures:
        parts = [f"{schema.binary_encoding_id(name)} {name}"]
        for field, kind, is_array in schema.fields(name):
            kind = schema.underlying_type(kind) if kind in schema.enumerations else kind
            parts.append(f"{field}:{'*' if is_array else ''}{kind}")
        lines.append(" ".join(parts))
    names = [
        " ".join([f"{'|' if kind.get('IsOptionSet') else '='} {name}", *map("=".join, schema.values(name))])
        for name, kind in schema.enumerations.items()
    ]
    text = "\n".join(
        textwrap.fill(line, 108, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)
        for line in lines + names
    )
    return f'''"""The structures and enumerations of OPC UA. `structure_source` reads them.

{CREDIT}"""

from typing import Final

TABLE: Final = """
{text}
"""
'''


def main() -> None:
    schema = Schema(Path(sys.argv[1]))
    (HERE / "wire" / "structure_table.py").write_text(structure_table(schema))


if __name__ == "__main__":
    main()
