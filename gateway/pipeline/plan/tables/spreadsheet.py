"""Writes CSV files and Excel workbooks in which text is never interpreted as a formula."""

from __future__ import annotations

import csv
from collections.abc import Iterable, Sequence
from io import BytesIO
from typing import Final, TypeAlias

import msgspec

Cell: TypeAlias = str | int | float | None
_FORMULA_SIGNS: Final = ("=", "+", "-", "@", "\t", "\r", "\n")
WIDTH_MAX: Final = 60  # maximum column width in characters


def text_cell(text: str) -> str:
    """Prefix CSV text with an apostrophe if a spreadsheet would interpret it as a formula."""
    return f"'{text}" if text.startswith(_FORMULA_SIGNS) else text


def plain_cell(cell: str) -> str:
    """Remove the apostrophe that `text_cell` adds."""
    return cell[1:].strip() if cell.startswith("'") and cell.startswith(_FORMULA_SIGNS, 1) else cell


def csv_table(heads: Sequence[str], rows: Iterable[Sequence[Cell]]) -> bytes:
    """Return a table as UTF-8 encoded CSV."""
    lines = _Lines()
    writer = csv.writer(lines, lineterminator="\n")
    for row in (heads, *rows):
        writer.writerow([text_cell(cell) if isinstance(cell, str) else cell for cell in row])
    return "".join(lines.written).encode()


def workbook(title: str, heads: Sequence[str], rows: Sequence[Sequence[Cell]]) -> bytes:
    """Return an Excel workbook of one sheet with a frozen header row and column filters."""
    from xlsxwriter import Workbook  # lazy import: only needed for workbooks

    file = BytesIO()
    book = Workbook(file, {"in_memory": True, "strings_to_formulas": False, "strings_to_urls": False})
    sheet = book.add_worksheet(title)
    bold = book.add_format({"bold": True, "bottom": 1})
    for column, head in enumerate(heads):
        sheet.write_string(0, column, head, bold)
        texts = [head, *("" if row[column] is None else str(row[column]) for row in rows)]
        sheet.set_column(column, column, min(max(map(len, texts)) + 2, WIDTH_MAX))
    for line, row in enumerate(rows, start=1):
        for column, cell in enumerate(row):
            if isinstance(cell, str):
                sheet.write_string(line, column, cell)
            elif cell is not None:
                sheet.write_number(line, column, cell)
    sheet.freeze_panes(1, 1)
    sheet.autofilter(0, 0, len(rows), len(heads) - 1)
    book.close()
    return file.getvalue()


class _Lines:
    """A file-like object that collects the output of `csv.writer`."""

    def __init__(self) -> None:
        self.written: list[str] = []

    def write(self, text: str) -> int:
        self.written.append(text)
        return len(text)


def csv_cell(value: object) -> object:
    """Convert a value for CSV: lists, mappings and booleans as JSON, and text escaped by `text_cell`."""
    if isinstance(value, list | dict):
        value = msgspec.json.encode(value).decode()
    if isinstance(value, bool):
        return str(value).lower()
    return text_cell(value) if isinstance(value, str) else value
