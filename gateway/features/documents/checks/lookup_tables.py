"""Reads the CSV tables of `lookup` steps, in the dialects that spreadsheet programs save.

Error messages name rows and columns but quote no cells, because a table may hold patient numbers.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final

from gateway.config.document_edits import Lookup
from gateway.config.parsing.scalars import choice
from gateway.core.encoding.csv_reader import SPREADSHEET_ERROR, Row, read_table
from gateway.core.encoding.text_files import decode_as, is_utf8_beyond_ascii, marked_encoding
from gateway.core.errors import FileContentError, FoundExpectedError
from gateway.pipeline.plan.tables.spreadsheet import plain_cell
from gateway.pipeline.plan.tables.workbook import is_workbook

# Limit (Documents): Rows below the header of a `lookup` table.
# Beyond: The configuration is rejected.
ROWS_MAX: Final = 1_000_000
_USUAL_TITLES: Final = frozenset({"old", "from", "key", "source", "local", "code", "input"})
_ROUNDED_NUMBER: Final = re.compile(r"\d[.,]\d+E\+\d\d")  # as a spreadsheet saves a long identifier


def read_lookup_table(data: bytes, lookup: Lookup, warn: Callable[[str, str], None]) -> dict[str, str]:
    """Return the table as old value → new value. `warn` is called with the found and expected texts.

    Raises `FoundExpectedError`.
    """
    name = lookup.table
    if is_workbook(data):
        raise FoundExpectedError(f"a workbook in {name}", "a CSV table: save it as CSV UTF-8")
    try:
        return _table(read_table(_decode(data, lookup), name, _regularity).rows, lookup, warn)
    except FileContentError as error:
        detail = error.detail  # an unknown encoding has no position
        found = f"{detail.found} in {detail.position}" if detail.position else detail.found
        raise FoundExpectedError(found, detail.expected) from None


def _decode(data: bytes, lookup: Lookup) -> str:
    name = lookup.table
    if marked := marked_encoding(data):
        return decode_as(data, name, marked)
    if b"\0" in data and lookup.encoding is None:
        raise FoundExpectedError(f"a zero byte in {name}", "a table saved as CSV UTF-8")
    if lookup.encoding is None:
        try:
            return decode_as(data, name, "utf-8")
        except FileContentError as error:
            raise FoundExpectedError(
                f"text that is not UTF-8 in {error.detail.position}",
                "a table saved as CSV UTF-8, or `encoding` with its code page, such as cp1252",
            ) from None
    if is_utf8_beyond_ascii(data) and decode_as(data, name, lookup.encoding) != data.decode():
        raise FoundExpectedError(f"UTF-8 text in {name}", f"{lookup.encoding} text, or no `encoding`")
    return decode_as(data, name, lookup.encoding)


def _regularity(sample: Iterator[Row]) -> tuple[bool, int]:
    """Return whether the header has several cells, and how many of the first rows have as many."""
    widths = [len(row.cells) for row in islice(sample, 100)] or [0]
    return widths[0] > 1, widths.count(widths[0])


def _table(rows: Iterator[Row], lookup: Lookup, warn: Callable[[str, str], None]) -> dict[str, str]:
    name = lookup.table
    titles = list(map(plain_cell, next(rows, Row(1, [])).cells))
    while titles and not titles[-1]:
        titles.pop()
    key_index, value_index = _columns(titles, lookup)
    if lookup.key is None and lookup.value is None:
        expected = "a header such as old,new, or `key` with the title of a column"
        if re.search(r"\d", "".join(titles)):
            warn(
                f"digits in the first row of {name}, which is read as the header and not looked up", expected
            )
        elif lookup.missing == "keep" and titles[0].casefold() not in _USUAL_TITLES:  # no error would show it
            warn(f"a first row in {name} that may be data, but is read as the header", expected)
    table: dict[str, str] = {}
    first_rows: dict[str, int] = {}
    for count, row in enumerate(rows, 1):
        where = f"row {row.number} of {name}"
        if count > ROWS_MAX:
            raise FoundExpectedError(f"more than {ROWS_MAX:,} rows in {name}", "at most that many")
        if len(row.cells) <= max(key_index, value_index) or any(row.cells[len(titles) :]):
            raise FoundExpectedError(
                f"{len(row.cells)} cells in {where}",
                f"{len(titles)} as in the header: put quotes around a cell that contains the separator",
            )
        key, value = plain_cell(row.cells[key_index]), plain_cell(row.cells[value_index])
        _check_cells(key, value, where)
        if table.setdefault(key, value) != value:
            raise FoundExpectedError(
                f"the key of row {first_rows[key]} again in {where} with another value",
                "one row for each key",
            )
        first_rows.setdefault(key, row.number)
    if not table:
        raise FoundExpectedError(f"no row below the header of {name}", "a row for each value")
    return table


def _check_cells(key: str, value: str, where: str) -> None:
    if not key:
        raise FoundExpectedError(f"an empty key in {where}", "a value: empty fields are not looked up")
    for cell in (key, value):
        if SPREADSHEET_ERROR.fullmatch(cell):
            raise FoundExpectedError(f"the spreadsheet error {cell} in {where}", "a value")
        if _ROUNDED_NUMBER.fullmatch(cell):
            raise FoundExpectedError(
                f"a number that a spreadsheet has rounded (as in 1.23E+15) in {where}",
                "all digits: format the column as text and enter them again",
            )


def _columns(titles: list[str], lookup: Lookup) -> tuple[int, int]:
    """Return the indexes of the key column and the value column."""
    if len(titles) < 2:
        raise FoundExpectedError(
            f"fewer than two columns in {lookup.table}", "a header such as old,new and a row for each value"
        )
    value = None if lookup.value is None else _column(titles, lookup.value, lookup)
    key = int(value == 0) if lookup.key is None else _column(titles, lookup.key, lookup)
    if value is None and len(titles) > 2:
        raise FoundExpectedError(
            f"{len(titles)} columns in {lookup.table}",
            "`value` with the title of the column that has the new values",
        )
    return key, 1 - key if value is None else value


def _column(titles: list[str], title: str, lookup: Lookup) -> int:
    indexes = [index for index, other in enumerate(titles) if other.casefold() == title.casefold()]
    if len(indexes) > 1:
        raise FoundExpectedError(f"the column '{title}' twice in {lookup.table}", "it once")
    if not indexes:
        raise FoundExpectedError(f"no column '{title}' in {lookup.table}", choice(title, titles))
    return indexes[0]
