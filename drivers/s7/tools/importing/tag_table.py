"""Reads the PLC tag tables of TIA Portal (xlsx, SDF, XML, CSV) and the symbol tables of STEP 7 (SDF, ASC)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Final, NamedTuple
from xml.parsers import expat

from gateway.config.parsing.tree import FilePosition
from gateway.core.encoding.csv_reader import Row, clean_cell, read_table
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables.workbook import read_sheets

# Limit (S7): Rows of an imported tag table, and tags from one imported file.
# Beyond: The file is rejected.
TAGS_MAX: Final = 100_000
_TITLES: Final = {
    "name": ("name", "symbol", "tagname", "variable"),
    "address": ("logicaladdress", "logischeadresse", "address", "adresse", "operand"),
    "type": ("datatype", "datentyp", "type", "typ"),
    "comment": ("comment", "kommentar"),
    "connection": ("connection", "verbindung"),
}
_FIELDS: Final = {title: field for field, titles in _TITLES.items() for title in titles}
_QUOTED_BLOCK: Final = re.compile(r'(?<![\w" ])"(\w[\w -]*)"(?=\.\w)')  # the cell `"DB".x` is `DB.x`
_ADDRESS: Final = re.compile(r"%?[A-Z]{1,3} *[0-9]+(?:\.\w+)*(?::P)?", re.IGNORECASE)
_FIRST_ROWS: Final = 50  # searched for the header
_EXPECTED: Final = (
    "a PLC tag table with the columns Name, Data Type and Logical Address, or the source of a data block"
)


class TableTag(NamedTuple):
    """One row of a tag table."""

    place: FilePosition
    name: str
    address: str
    type: str
    comment: str


def read_workbook(data: bytes, file: str, sheet_name: str | None) -> list[TableTag]:
    """Read the sheets that are tag tables. Raises `ConfigError` if there is none."""
    result = read_sheets(data, file, sheet_name, rows_max=TAGS_MAX)
    tables = [(name, rows, columns) for name, rows in result.sheets if (columns := _columns(rows))]
    if not tables:
        raise ConfigError(f"{file}:1:1: found no sheet with tags, expected {_EXPECTED}")
    return [
        tag
        for name, rows, columns in tables
        for tag in _tags(rows, columns, f"{file} ({name})" if len(tables) > 1 else file)
    ]


def read_text(text: str, file: str) -> list[TableTag]:
    """Read a table in any of the text formats. Raises `ConfigError` if it has none of them."""
    if text.lstrip().startswith("<"):
        return _read_xml(text, file)
    if re.match(r"126,[^\n]{24}[A-Z]", text):  # ASC has columns of fixed width
        return [
            TableTag(
                FilePosition(file, number, 1), *map(clean_cell, (row[4:28], row[28:40], row[40:50], row[50:]))
            )
            for number, row in enumerate(text.split("\n"), 1)
            if clean_cell(row)
        ]
    text = _QUOTED_BLOCK.sub(r"\1", "\n".join(map(_escape_quotes, text.split("\n"))))
    rows = read_table(text, file, lambda sample: bool(_columns(list(islice(sample, _FIRST_ROWS))))).rows
    first_rows = list(islice(rows, _FIRST_ROWS))
    if columns := _columns(first_rows):
        return list(_tags(chain(first_rows, rows), columns, file))
    raise ConfigError(f"{file}:1:1: found no tags, expected {_EXPECTED}")


def _escape_quotes(line: str) -> str:
    """Make a line of SDF valid CSV. TIA Portal quotes every field, but does not double the quotes in it."""
    fields = line.rstrip()[1:-1].split('","')
    is_sdf = len(fields) > 3 and line.startswith('"') and line.rstrip().endswith('"')
    if not is_sdf or not _ADDRESS.fullmatch(fields[1]):
        return line
    escaped = (field.replace('"', '""') if '"' in field.replace('""', "") else field for field in fields)
    return '"' + '","'.join(escaped) + '"'


def _header(row: Row) -> dict[str, int] | None:
    titles = [re.sub(r"\[[^\[]*\]|[\W_]", "", cell.casefold()) for cell in row.cells]
    columns = {
        _FIELDS[title]: index for index, title in reversed(list(enumerate(titles))) if title in _FIELDS
    }
    return columns if columns.keys() >= {"name", "address", "type"} else None


def _columns(rows: Sequence[Row]) -> dict[str, int] | None:
    """Return the column of each field, and as `start` the first row of tags. SDF has no header."""
    for row in rows[:_FIRST_ROWS]:
        if columns := _header(row):
            return {**columns, "start": row.number}
    for row in rows[:_FIRST_ROWS]:
        cells = [clean_cell(cell) for cell in row.cells]
        if len(cells) >= 3 and _ADDRESS.fullmatch(cells[1]):
            is_tia = len(cells) > 6 and cells[3].casefold() in {"true", "false", "wahr", "falsch"}
            return {"name": 0, "address": 1, "type": 2, "comment": 6 if is_tia else 3, "start": 0}
    return None


def _tags(rows: Iterable[Row], columns: dict[str, int], file: str) -> Iterator[TableTag]:
    if "connection" in columns:
        raise ConfigError(
            f"{file}:1:1: found a table of HMI tags, which can belong to several controllers, expected PLC "
            "tags: export the controller's tag table, or generate the source of its data blocks"
        )
    indexes = [columns.get(field, -1) for field in ("name", "address", "type", "comment")]
    for row in rows:
        cells = [clean_cell(row.cells[index]) if 0 <= index < len(row.cells) else "" for index in indexes]
        is_header = cells[0].casefold() in _TITLES["name"] and _header(row) is not None
        if row.number >= columns["start"] and any(cells) and not is_header:
            yield TableTag(FilePosition(file, row.line, 1), *cells)


def _read_xml(text: str, file: str) -> list[TableTag]:
    parser = expat.ParserCreate()
    tags: list[TableTag] = []
    characters: list[str] = []

    def start(element: str, attributes: dict[str, str]) -> None:
        characters.clear()
        if element == "Tag":
            place = FilePosition(file, parser.CurrentLineNumber, parser.CurrentColumnNumber + 1)
            tags.append(TableTag(place, "", *(attributes.get(key, "") for key in ("addr", "type", "remark"))))

    def end(element: str) -> None:
        if element == "Tag":
            tags[-1] = tags[-1]._replace(name=clean_cell("".join(characters)))

    def reject_doctype(*_: object) -> None:
        raise ConfigError(f"{file}:{parser.CurrentLineNumber}:1: found a DOCTYPE, expected a plain tag table")

    parser.StartElementHandler, parser.EndElementHandler = start, end
    parser.CharacterDataHandler, parser.StartDoctypeDeclHandler = characters.append, reject_doctype
    try:
        parser.Parse(text.lstrip(), True)
    except expat.ExpatError as error:
        position = FilePosition(file, error.lineno, error.offset + 1)
        raise ConfigError(f"{position}: found invalid XML: {expat.ErrorString(error.code)}") from None
    if not tags:
        raise ConfigError(f"{file}:1:1: found XML without <Tag> elements, expected {_EXPECTED}")
    return tags
