"""Reads a table of tags from a CSV file or a workbook: finds its header, and cleans its cells."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import ClassVar, Final

import msgspec

from gateway.core.encoding.csv_reader import Row, clean_cell, read_table
from gateway.core.encoding.text_files import decode_file
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables.spreadsheet import plain_cell
from gateway.pipeline.plan.tables.workbook import is_workbook, read_sheets

DEVICE: Final = "device"
TAG: Final = "tag"
# Limit (Console): Rows below the header of an imported table of tags.
# Beyond: The file is rejected.
ROWS_MAX: Final = 100_000
# Limit (Console): Columns with a title in an imported table of tags or devices.
# Beyond: The file is rejected.
TITLES_MAX: Final = 1000
_TITLE_ROWS_MAX: Final = 20
_TAG_ALIASES: Final = {"name": TAG, "tag_name": TAG, "address": "at"}
_DEVICE_ALIASES: Final = {"name": DEVICE, "device_name": DEVICE, "unit_id": "unit", "template": "use"}
_EXAMPLE: Final = "tag,scada address, or device,tag,at,type,unit, or device,link,unit,use"


class RowError(msgspec.Struct, frozen=True):
    """An error in an imported table. `row` is 0 and `column` is empty where they do not apply."""

    openapi_name: ClassVar[str] = "TagRowError"

    row: int
    column: str
    text: str


class TagSheet(msgspec.Struct, frozen=True):
    """The columns of a table, the rows below its header, and notes on how it was read."""

    header: Row  # normalised titles
    rows: list[Row]
    notes: list[str]
    is_native: bool  # it has the titles of an export, unlike a vendor's register list


def read_tag_sheet(
    data: bytes, file: str, encoding: str | None = None, *, sheet: str | None = None
) -> TagSheet:
    """Read a CSV file or a workbook. Blocks. Raises `ConfigError`."""
    notes: list[str] = []
    if is_workbook(data):
        book = read_sheets(data, file, sheet, rows_max=ROWS_MAX + _TITLE_ROWS_MAX)
        sheets = sorted(book.sheets, key=lambda table: table[0] in book.hidden)
        tables = [(name, rows) for name, rows in sheets if _header_index(rows) is not None]
        if len(tables) > 1:
            notes.append(f"Only the sheet {tables[0][0]} is read, not {', '.join(n for n, _ in tables[1:])}.")
        rows = [Row(row.number, list(map(clean_cell, row.cells))) for row in tables[0][1]] if tables else []
    else:
        text, encoding, guessed_line = decode_file(data, file, encoding)
        if guessed_line:
            notes.append(f"The file is not UTF-8 and is read as {encoding}: check units and descriptions.")
        rows = list(islice(read_table(text, file, _header_width).rows, ROWS_MAX + _TITLE_ROWS_MAX + 1))
    index = _header_index(rows)
    if index is None:
        raise ConfigError(f"{file}: found no header with the column 'tag', expected one such as {_EXAMPLE}")
    header = Row(rows[index].number, _titles(rows[index]))
    if sum(map(bool, header.cells)) > TITLES_MAX:
        raise ConfigError(
            f"{file}: found more than {TITLES_MAX} columns with a title, expected at most that many"
        )
    body = [Row(row.number, list(map(plain_cell, row.cells))) for row in rows[index + 1 :]]
    first_title = rows[index].cells[0].casefold()
    # joined tables repeat their header
    body = [row for row in body if any(row.cells) and not _is_header_again(row, header, first_title)]
    if len(body) > ROWS_MAX:
        raise ConfigError(f"{file}: found more than {ROWS_MAX} rows, expected at most that many")
    written = {cell.casefold() for cell in rows[index].cells}
    is_native = TAG not in header.cells or (
        "address" not in written and not written.isdisjoint({TAG, DEVICE})
    )
    return TagSheet(header, body, notes, is_native)


def names_tags(sheet: TagSheet, *, is_certain: bool = False) -> bool:
    """Return whether a table has names such as `device/tag`: any, or most if it could be another table."""
    titles = sheet.header.cells
    names = [cell_at(row, titles.index(TAG)) for row in sheet.rows] if TAG in titles else []
    if is_certain or DEVICE in titles:
        return 2 * sum(bool(re.fullmatch(r"[\w.-]+/[\w.-]+", name)) for name in names) > len(names)
    return any("/" in name for name in names)


def cell_at(row: Row, at: int) -> str:
    """Return a cell, which is empty beyond the end of its row."""
    return row.cells[at] if at < len(row.cells) else ""


def normalise_title(cell: str) -> str:
    """Normalise a title, except for the name of an attribute, which topics and filters match exactly."""
    keys, *attribute = re.split(r"(?i)(?<=\battributes\.)", clean_cell(cell), maxsplit=1)
    return re.sub(r"\s+", "_", re.sub(r"[\s-]+", "_", keys.casefold()) + "".join(attribute))


def _titles(row: Row) -> list[str]:
    titles = [normalise_title(cell) for cell in row.cells]
    distinct = set(titles)
    aliases = _DEVICE_ALIASES if _lists_devices(distinct) else _TAG_ALIASES
    return [title if aliases.get(title, title) in distinct else aliases[title] for title in titles]


def _lists_devices(titles: set[str]) -> bool:
    """Return whether each row is a device. `name` is a tag beside another device name or an address."""
    if titles & {TAG, "tag_name", "at", "type"}:
        return False
    if "name" in titles:
        return bool(titles & {"link", "host"}) and not titles & {DEVICE, "device_name", "address"}
    return True


def _is_header(titles: list[str]) -> bool:
    """Return whether titles are those of a table of tags, or of a list of devices."""
    keys = {title.removeprefix(f"{DEVICE}.") for title in titles}
    return TAG in titles or (DEVICE in titles and not keys.isdisjoint({"link", "host", "use"}))


def _is_header_again(row: Row, header: Row, first_title: str) -> bool:
    return row.cells[0].casefold() == first_title and _titles(row) == header.cells


def _header_index(rows: Sequence[Row]) -> int | None:
    """Return the index of the header, which title rows may precede."""
    headers = [index for index, row in enumerate(rows[:_TITLE_ROWS_MAX]) if _is_header(_titles(row))]
    return next(
        (index for index in headers if sum(map(bool, rows[index].cells)) > 1), next(iter(headers), None)
    )


def _header_width(sample: Iterator[Row]) -> int:
    rows = list(islice(sample, _TITLE_ROWS_MAX))
    index = _header_index(rows)
    return 0 if index is None else len(rows[index].cells)
