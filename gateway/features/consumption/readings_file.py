"""Reads a table of readings that were taken by hand."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import dropwhile, islice
from typing import Final

from gateway.api.request import ApiError
from gateway.core.encoding.csv_reader import Row, clean_cell, read_table
from gateway.core.encoding.text_files import decode_file
from gateway.core.formatting import first_few
from gateway.features.consumption.model import NewEntry
from gateway.pipeline.plan.tables.workbook import is_workbook, read_sheets

# Limit (Status API): Rows of an imported table of readings.
# Beyond: 400.
ROWS_MAX: Final = 5000
_FILE: Final = "readings"
_REQUIRED: Final = frozenset({"meter", "day", "reading"})
_COLUMNS: Final = ("meter", "day", "time", "reading", "unit", "note")
_HEADING_ROWS_MAX: Final = 20  # above the titles of the columns
_TITLES: Final = {"date": "day", "tag": "meter"}
_GROUPED: Final = re.compile(r"[1-9][0-9]{0,2}[.,][0-9]{3}")  # either a decimal mark or a separator
_SPACED: Final = re.compile(r"(?<=[0-9])[\s'\u2019](?=[0-9]{3}(?![0-9]))")
_NUMBER: Final = re.compile(r"-?[0-9][0-9.,\s'\u2019]*")
_TIME: Final = re.compile(r"([0-9]{1,2}):([0-9]{2})(?::[0-9]{2})?(?:\s*([AP])M)?", re.IGNORECASE)


def read_readings(data: bytes) -> list[tuple[int, NewEntry]]:
    """Return each row that has a reading, with its number. Blocks. Raises `ApiError` and `ConfigError`."""
    if is_workbook(data):
        sheets = read_sheets(data, _FILE, None, rows_max=_HEADING_ROWS_MAX + ROWS_MAX + 2).sheets
        tables = {name: rows for name, rows in sheets if _has_header(iter(rows))}
        if len(tables) > 1:
            names = first_few([repr(name) for name in tables], 3)
            raise ApiError(400, f"found readings in the sheets {names}, expected all in one sheet")
        if others := [
            repr(name) for name, rows in sheets if tables and name not in tables and _has_numbers(rows)
        ]:
            expected = "all readings in one sheet: move them there, or delete the other sheets"
            raise ApiError(
                400, f"found numbers without a header in {first_few(others, 3)}, expected {expected}"
            )
        rows, separator = next(iter(tables.values()), []), ","
        rows = [
            Row(row.number, [clean_cell(cell).removeprefix("date ") for cell in row.cells]) for row in rows
        ]
    else:
        separator, lines = read_table(decode_file(data, _FILE).text, _FILE, _has_header)
        rows = list(islice(lines, _HEADING_ROWS_MAX + ROWS_MAX + 2))
    if not _has_header(iter(rows)):
        raise ApiError(400, "found no header in the first rows, expected the columns meter, day and reading")
    rows = list(dropwhile(lambda row: not _is_header(row), rows))
    if len(rows) > ROWS_MAX + 1:
        raise ApiError(400, f"found more than {ROWS_MAX} rows, expected at most that many")
    titles = _titles(rows[0])
    if wide := next((row for row in rows if any(row.cells[len(titles) :])), None):
        raise ApiError(
            400, f"row {wide.number}: found more cells than titles, expected a decimal comma in quotes"
        )
    _check_titles(titles, rows)
    records = {row.number: dict(zip(titles, row.cells, strict=False)) for row in rows[1:]}
    records = {number: cells for number, cells in records.items() if cells.get("reading")}
    marks = _marks([cells["reading"] for cells in records.values()], separator)
    return [(number, _entry(number, cells, *marks)) for number, cells in records.items()]


def _titles(row: Row) -> list[str]:
    return [_TITLES.get(title, title) for title in (cell.strip().casefold() for cell in row.cells)]


def _is_header(row: Row) -> bool:
    return {*_titles(row)} >= _REQUIRED


def _has_header(rows: Iterator[Row]) -> bool:
    return any(map(_is_header, islice(rows, _HEADING_ROWS_MAX + 1)))


def _has_numbers(rows: Sequence[Row]) -> bool:
    return any(_NUMBER.fullmatch(clean_cell(cell)) for row in rows for cell in row.cells)


def _check_titles(titles: Sequence[str], rows: Sequence[Row]) -> None:
    """Reject a column whose cells would be ignored: they may change the meaning of a reading."""
    for column in sorted({column for row in rows[1:] for column, cell in enumerate(row.cells) if cell}):
        if titles[column] not in _COLUMNS or titles.count(titles[column]) > 1:
            expected = f"each of {', '.join(_COLUMNS)} at most once: rename or delete the column"
            found = f"the title {rows[0].cells[column]!r:.100}"
            raise ApiError(400, f"column {column + 1}: found {found}, expected {expected}")


def _marks(numbers: Sequence[str], separator: str) -> tuple[str, str]:
    """Return the decimal mark, and the thousands separator if some number shows that the file has one.

    If no number shows the decimal mark, it is the usual one for the separator of the columns.
    """
    found = [re.findall("[.,]", text) for text in numbers if not _GROUPED.fullmatch(text)]
    groups = {marks[0] for marks in found if len(marks) > 1}
    if len(groups) == 1:
        return (",", ".") if "." in groups else (".", ",")
    decimals = {mark for marks in found for mark in marks}
    return decimals.pop() if len(decimals) == 1 else "," if separator == ";" else ".", ""


def _entry(number: int, cells: dict[str, str], mark: str, group: str) -> NewEntry:
    reading, grouped = (
        _SPACED.sub("", cells["reading"]),
        f"|[1-9][0-9]{{0,2}}([{group}][0-9]{{3}})+" * bool(group),
    )
    if not re.fullmatch(f"-?([0-9]+{grouped})([{mark}][0-9]+)?", reading):
        expected = f"a number such as 8412{mark}5, without a thousands separator"
        raise ApiError(400, f"row {number}: reading: found {reading!r:.100}, expected {expected}")
    day, _, time = cells.get("day", "").partition(" ")
    if parts := re.fullmatch(r"([0-9]{1,2})\.([0-9]{1,2})\.([0-9]{2})?([0-9]{2})", day):
        day = f"{parts[3] or 20}{parts[4]}-{parts[2]:0>2}-{parts[1]:0>2}"
    if parts := _TIME.fullmatch(time := cells.get("time") or time):
        hour = int(parts[1]) % 12 + 12 * (parts[3] in "Pp") if parts[3] else int(parts[1])
        time = f"{hour:02}:{parts[2]}"
    return NewEntry(
        kind="reading",
        tag=[cells.get("meter", "")],
        day=day,
        time=time or None,
        reading=float(reading.replace(group, "").replace(",", ".")),
        unit=cells.get("unit") or None,
    )
