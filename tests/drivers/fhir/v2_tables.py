"""Compare HL7's published v2-to-FHIR maps with ours, to find which rows our shapes cover."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.outside_data import SHARED

PUBLISHED = SHARED / "medical" / "hl7" / "v2-to-fhir"
_PLACEHOLDER = re.compile(r"\{([^{}]*)\}")
_OF_PIECE = re.compile(r"(?:[A-Z][A-Z0-9]{1,2})?\.")


_FIRST = re.compile(r"[A-Z][A-Z0-9]{1,2}[.-]")


class Row(NamedTuple):
    """One row of a table that names an element."""

    table: str
    at: str  # PID-3, CX.4
    element: str
    is_fixed: bool  # the value is a constant
    data_type: str = ""  # names of its data type table and its code table
    codes: str = ""

    @property
    def path(self) -> tuple[str, ...]:
        """The steps of the element's path, without list indexes or anything after a reference."""
        steps = re.sub(r"\[[^\].]*\]?|=.*", "", self.element).partition("(")[0].strip().split(".")
        return tuple(part for part in steps if part and part != "Quantity")  # the type itself


def table(path: Path) -> list[list[str]]:
    """Return the rows of a CSV file without its two header rows."""
    return list(csv.reader(path.read_text("utf-8-sig").splitlines(keepends=True)))[2:]


def rows(folder: str, name: str) -> Iterator[Row]:
    """Yield the rows of a table such as `PID[Patient]`, ignoring any suffix of its file name."""
    (path,) = [file for file in (PUBLISHED / folder).glob("*.csv") if file.name.startswith(name)]
    for row in table(path):
        cells = [cell.strip() for cell in [*row, *[""] * 17][:17]]
        if cells[1] and cells[9]:
            yield Row(name, cells[1], cells[9], cells[16].startswith('"'), cells[14], cells[15])


def names(folder: str) -> dict[str, str]:
    """Return the table names in `folder`, keyed by normalised name: other tables write `CWE[Code]` for
    CWE[code].
    """
    table_names = [
        file.name.partition("_-_")[0].removesuffix(".csv") for file in (PUBLISHED / folder).glob("*.csv")
    ]
    return {_normalise_name(table_name): table_name for table_name in table_names}


def _normalise_name(name: str) -> str:
    return re.sub(r"[ /]", "", name).lower()


def referenced_tables(segments: Iterable[str]) -> tuple[set[str], set[str]]:
    """Return the data type and code tables that these segment tables refer to, directly or indirectly."""
    types, codes = names("datatypes"), names("codesystems")
    waiting = [("segments", segment) for segment in segments]
    type_tables: set[str] = set()
    found_codes: set[str] = set()
    while waiting:
        for row in rows(*waiting.pop()):
            found_codes |= {codes[key] for key in [_normalise_name(row.codes)] if key in codes}
            name = types.get(_normalise_name(row.data_type), "")
            if name and name not in type_tables:
                type_tables.add(name)
                waiting.append(("datatypes", name))
    return type_tables, found_codes


def tables_of(messages: str) -> set[str]:
    """Return the segment tables that these messages use."""
    tables = set()
    for path in (PUBLISHED / "messages").glob(f"{messages}.csv"):
        for row in table(path):
            tables |= {row[10].strip()} if len(row) > 10 else set()
    return tables - {""}


def writes(shapes: Mapping[str, Any], name: str) -> set[tuple[str, tuple[str, ...]]]:
    """Return (field, element) for everything that a shape writes, including through nested shapes."""
    return set(_writes(shapes, shapes[name], (), "", (name,)))


def _writes(
    shapes: Mapping[str, Any], body: Any, element: tuple[str, ...], position: str, within: tuple[str, ...]
) -> Iterator[tuple[str, tuple[str, ...]]]:
    if isinstance(body, str):
        for placeholder in _PLACEHOLDER.findall(body):
            yield from _reads(shapes, placeholder, element, position, within)
    elif isinstance(body, list):
        for item in body:
            yield from _writes(shapes, item, element, position, within)
    elif isinstance(body, dict):
        for key, item in body.items():
            if key == "$include" and isinstance(item, str) and item in shapes:
                yield from _writes(shapes, shapes[item], element, position, within)
            elif key in {"$when", "$with"}:
                for field in [item] if isinstance(item, str) else item:
                    yield from _reads(shapes, field, element, position, within)
            else:
                inner = element if key.startswith("$") else (*element, key.removeprefix("_"))
                yield from _writes(shapes, item, inner, position, within)


def _reads(
    shapes: Mapping[str, Any], text: str, element: tuple[str, ...], position: str, within: tuple[str, ...]
) -> Iterator[tuple[str, tuple[str, ...]]]:
    field, *steps = [part.strip() for part in text.split("|")]
    field = field.removesuffix("?")
    at = position if position and _OF_PIECE.match(field) else field
    if at not in {"", "."}:
        yield at, element
    if steps and steps[0] in shapes and steps[0] not in within:
        inner = position if field == "." else at if "-" in at else ""
        yield from _writes(shapes, shapes[steps[0]], element, inner, (*within, steps[0]))


def is_covered(row: Row, written: set[tuple[str, tuple[str, ...]]], position: str = "") -> bool:
    """Return whether the shape maps this field or component to this element.

    Elements inside data types belong to those types' tables, and a constant belongs to its enclosing element.
    `position` is the position of the data type in the shape, such as OBR-15.
    """
    path = row.path
    here_at = _FIRST.sub(f"{position}.", row.at) if position else row.at
    at = [element for field, element in written if re.match(rf"{re.escape(here_at)}(?![0-9])", field)]
    if here_at == f"{position}.1":  # a field without components
        at += [element for field, element in written if field == position]
    if path[:1] in {("$this",), ("$value",)} or (position and row.is_fixed):
        return bool(at)
    expected = path[:1] if row.is_fixed or path[0] in {"extension", "identifier"} else path[:2]
    return any(
        expected == steps[start : start + len(expected)] for steps in at for start in range(len(steps))
    )
