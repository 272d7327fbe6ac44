"""A sheet of cells as text, whether it came from a CSV file or a workbook."""

from __future__ import annotations

import re
from typing import Final

import msgspec

from drivers.modbus.tools.importing.table.numbers import DecimalMark
from gateway.config.tree import FilePosition

ROWS_MAX: Final = 100_000
_COMMA: Final = re.compile(r"[-+]?(?:0,\d+|\d+,\d{1,2})")
_POINT: Final = re.compile(r"[-+]?(?:0\.\d+|\d+\.\d{1,2})")


class Row(msgspec.Struct):
    """One row with something in it; `number` as a spreadsheet shows it, from 1."""

    number: int
    cells: list[str]


class Sheet(msgspec.Struct):
    """Rows of one table. `file` names it in remarks, with the sheet's name where there are several."""

    file: str
    rows: list[Row]
    name: str = ""
    is_workbook: bool = False
    mark: DecimalMark = DecimalMark.POINT

    def place(self, row: Row) -> FilePosition:
        """Where a row stands."""
        return FilePosition(self.file, row.number, 1)


def decimal_mark(rows: list[Row], otherwise: DecimalMark) -> DecimalMark:
    """What separates decimals, by the numbers that leave no doubt; `otherwise` where there is none."""
    commas = points = 0
    for row in rows:
        for cell in row.cells:
            commas += _COMMA.fullmatch(cell) is not None
            points += _POINT.fullmatch(cell) is not None
    if bool(commas) is bool(points):
        return otherwise
    return DecimalMark.COMMA if commas else DecimalMark.POINT
