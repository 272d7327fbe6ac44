"""The child process that reads a workbook from standard input and writes an `WorkbookResult` to standard
output.
"""

from __future__ import annotations

import io
import resource
import sys
from bisect import bisect_left
from collections.abc import Sequence
from datetime import date, datetime, time, timedelta
from typing import Any, Final

import msgspec
from python_calamine import (
    CalamineError,
    CalamineWorkbook,
    MergedCellsNotSupported,
    PasswordError,
    SheetTypeEnum,
    SheetVisibleEnum,
)

from gateway.core.encoding.csv_reader import Row
from gateway.pipeline.plan.tables.marked_cells import NO_RESULT, marked_cells
from gateway.pipeline.plan.tables.workbook import WorkbookResult

_MEMORY_MAX: Final = 1024 * 1024 * 1024
_COLUMNS_MAX: Final = 512
_Ranges = Sequence[tuple[tuple[int, int], tuple[int, int]]]


def main() -> None:
    """Read one workbook."""
    resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_MAX, _MEMORY_MAX))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    try:
        result = read(sys.stdin.buffer.read(), sys.argv[1] or None, int(sys.argv[2]))
    except PasswordError:
        result = WorkbookResult(fault="found a password-protected workbook, expected one without a password")
    except CalamineError as error:
        result = WorkbookResult(fault=f"found an unreadable workbook: {error}")
    sys.stdout.buffer.write(msgspec.msgpack.encode(result))


def read(data: bytes, sheet_name: str | None, rows_max: int) -> WorkbookResult:
    """Read all worksheets, or only the named one."""
    book = CalamineWorkbook.from_filelike(io.BytesIO(data))
    names = [metadata.name for metadata in book.sheets_metadata if metadata.typ is SheetTypeEnum.WorkSheet]
    hidden = [sheet.name for sheet in book.sheets_metadata if sheet.visible != SheetVisibleEnum.Visible]
    result = WorkbookResult(names=names, hidden=hidden)
    marked = marked_cells(data)
    for name in names:
        if sheet_name not in {None, name}:
            continue
        try:
            sheet = book.get_sheet_by_name(name, load_merged_cells=True)
            merged = sheet.merged_cell_ranges or []
        except MergedCellsNotSupported:  # ODS
            sheet, merged = book.get_sheet_by_name(name, load_merged_cells=False), []
        rows = _rows(sheet, marked.get(name, {}), merged, rows_max)
        if len(rows) > rows_max:
            result.fault = f"found more than {rows_max} rows in sheet '{name}', expected at most that many"
            return result
        result.sheets.append((name, rows))
    return result


def _rows(sheet: Any, marked: dict[tuple[int, int], str], merged: _Ranges, rows_max: int) -> list[Row]:
    """Return the non-empty rows, starting at the first column in use.

    A merged cell's value is repeated in all its rows and columns.
    """
    omitted = sheet.start[1] if sheet.start else 0  # by `iter_rows`; marks and ranges count from column A
    margin = min([omitted, *(column for _, column in marked)])
    padding = [""] * min(omitted - margin, _COLUMNS_MAX)
    rows: list[Row] = []
    for number, values in enumerate(sheet.iter_rows(), 1):
        cells = [_text(value) for value in (padding + values)[:_COLUMNS_MAX]]
        if any(cells):
            rows.append(Row(number, cells))
            if len(rows) > rows_max:
                return rows
    cells_by_row = {row.number: row.cells for row in rows}
    for (number, sheet_column), mark in marked.items():
        column = sheet_column - margin
        if mark == NO_RESULT and column < _COLUMNS_MAX:  # the library may have omitted its row or column
            cells = cells_by_row.setdefault(number, [""] * (len(rows[0].cells) if rows else 0))
            cells += [""] * (column + 1 - len(cells))
        row_cells = cells_by_row.get(number, [])
        if column < len(row_cells):
            is_percentage = mark == "%" and _is_number(row_cells[column])
            row_cells[column] = f"{100 * float(row_cells[column]):.12g}%" if is_percentage else mark
    rows = [Row(number, cells) for number, cells in sorted(cells_by_row.items())]
    _spread(rows, merged, margin)
    return rows


def _spread(rows: Sequence[Row], ranges: _Ranges, margin: int) -> None:
    """Copy the text of each merged range into all its cells. The ranges use zero-based rows and columns."""
    numbers = [row.number for row in rows]
    for (top, first), (bottom, last) in ranges:
        left, right = first - margin, last - margin
        inside = rows[bisect_left(numbers, top + 1) : bisect_left(numbers, bottom + 2)]
        if not inside or inside[0].number != top + 1 or not 0 <= left < len(inside[0].cells):
            continue
        text = inside[0].cells[left]
        for row in inside:
            for at in range(left, min(right + 1, len(row.cells))):
                row.cells[at] = text


def _text(value: object) -> str:
    """Format a cell as a spreadsheet shows it: 40001, not 40001.0.

    A date gets a prefix, so that it is not mistaken for a number.
    """
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return f"{value:.15g}"
    if isinstance(value, datetime | date | time | timedelta):
        return f"date {value}"
    return " ".join(str(value).split(" ")).strip()


def _is_number(text: str) -> bool:
    try:
        float(text)
    except ValueError:
        return False
    return True


if __name__ == "__main__":
    main()
