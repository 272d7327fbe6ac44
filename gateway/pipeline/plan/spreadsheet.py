"""Tables for spreadsheets: CSV and Excel workbooks in which every text stays a text."""

from __future__ import annotations

import csv
from collections.abc import Iterable, Sequence
from io import BytesIO
from typing import Final, TypeAlias

import msgspec

Cell: TypeAlias = str | int | float | None
_FORMULA_SIGNS: Final = ("=", "+", "-", "@", "\t", "\r", "\n")
WIDTH_MAX: Final = 60  # characters of a column


def text_cell(text: str) -> str:
    """A text of CSV that no spreadsheet runs: behind an apostrophe where it would be taken for a formula."""
    return f"'{text}" if text.startswith(_FORMULA_SIGNS) else text


def csv_table(heads: Sequence[str], rows: Iterable[Sequence[Cell]]) -> bytes:
    """In UTF-8."""
    lines = _Lines()
    writer = csv.writer(lines, lineterminator="\n")
    for row in (heads, *rows):
        writer.writerow([text_cell(cell) if isinstance(cell, str) else cell for cell in row])
    return "".join(lines.written).encode()


def workbook(title: str, heads: Sequence[str], rows: Sequence[Sequence[Cell]]) -> bytes:
    """One sheet whose head stays in sight and filters its columns."""
    from xlsxwriter import Workbook  # only who writes one pays for it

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
    """What `csv` writes to."""

    def __init__(self) -> None:
        self.written: list[str] = []

    def write(self, text: str) -> int:
        self.written.append(text)
        return len(text)


def csv_cell(value: object) -> object:
    """A value for a CSV file: lists, mappings and booleans as in JSON, and text as `text_cell` gives it."""
    if isinstance(value, list | dict):
        value = msgspec.json.encode(value).decode()
    if isinstance(value, bool):
        return str(value).lower()
    return text_cell(value) if isinstance(value, str) else value
