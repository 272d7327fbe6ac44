"""Reads a table of readings that were taken by hand."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from gateway.api.request import ApiError
from gateway.core.encoding.csv_reader import Row, clean_cell, read_table
from gateway.core.encoding.text_files import decode_file
from gateway.features.consumption.model import NewEntry
from gateway.pipeline.plan.tables.workbook import is_workbook, read_sheets

# Limit (Status API): Rows of an imported table of readings.
# Beyond: 400.
ROWS_MAX: Final = 5000
_FILE: Final = "readings"
_REQUIRED: Final = frozenset({"meter", "day", "reading"})
_TITLES: Final = {"date": "day", "tag": "meter"}
_GROUPED: Final = re.compile(r"[1-9][0-9]{0,2}[.,][0-9]{3}")


def read_readings(data: bytes) -> list[tuple[int, NewEntry]]:
    """Return each row that has a reading, with its number. Blocks. Raises `ApiError` and `ConfigError`."""
    if is_workbook(data):
        sheets = read_sheets(data, _FILE, None, rows_max=ROWS_MAX + 2).sheets
        rows, separator = next((rows for _, rows in sheets if _has_header(iter(rows))), []), ","
        rows = [
            Row(row.number, [clean_cell(cell).removeprefix("date ") for cell in row.cells]) for row in rows
        ]
    else:
        separator, lines = read_table(decode_file(data, _FILE).text, _FILE, _has_header)
        rows = list(islice(lines, ROWS_MAX + 2))
    if not _has_header(iter(rows)):
        raise ApiError(400, "found no header in the first row, expected the columns meter, day and reading")
    if len(rows) > ROWS_MAX + 1:
        raise ApiError(400, f"found more than {ROWS_MAX} rows, expected at most that many")
    titles = _titles(rows[0])
    if wide := next((row for row in rows if any(row.cells[len(titles) :])), None):
        raise ApiError(
            400, f"row {wide.number}: found more cells than titles, expected a decimal comma in quotes"
        )
    records = {row.number: dict(zip(titles, row.cells, strict=False)) for row in rows[1:]}
    records = {number: cells for number, cells in records.items() if cells.get("reading")}
    mark = _decimal_mark([cells["reading"] for cells in records.values()], separator)
    return [(number, _entry(number, cells, mark)) for number, cells in records.items()]


def _titles(row: Row) -> list[str]:
    return [_TITLES.get(title, title) for title in (cell.strip().casefold() for cell in row.cells)]


def _has_header(rows: Iterator[Row]) -> bool:
    return any({*_titles(row)} >= _REQUIRED for row in islice(rows, 1))


def _decimal_mark(numbers: Sequence[str], separator: str) -> str:
    """Return the mark that some number shows to be decimal, or else the usual one for the separator."""
    marks = {mark for text in numbers if not _GROUPED.fullmatch(text) for mark in ".," if mark in text}
    return marks.pop() if len(marks) == 1 else "," if separator == ";" else "."


def _entry(number: int, cells: dict[str, str], mark: str) -> NewEntry:
    if not re.fullmatch(f"-?[0-9]+([{mark}][0-9]+)?", reading := cells["reading"]):
        expected = f"a number such as 8412{mark}5, without a thousands separator"
        raise ApiError(400, f"row {number}: reading: found {reading!r:.100}, expected {expected}")
    day, _, time = cells.get("day", "").partition(" ")
    if parts := re.fullmatch(r"([0-9]{1,2})\.([0-9]{1,2})\.([0-9]{4})", day):
        day = f"{parts[3]}-{parts[2]:0>2}-{parts[1]:0>2}"
    time = re.sub(r"^([0-9]{1,2}:[0-9]{2}):[0-9]{2}$", r"\1", cells.get("time") or time)
    return NewEntry(
        kind="reading",
        tag=[cells.get("meter", "")],
        day=day,
        time=time.zfill(5) if time else None,
        reading=float(reading.replace(",", ".")),
        unit=cells.get("unit") or None,
    )
