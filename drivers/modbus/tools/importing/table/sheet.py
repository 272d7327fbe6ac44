"""A sheet of text cells, read from a CSV file or a workbook."""

from __future__ import annotations

import re
from typing import Final

import msgspec

from drivers.modbus.tools.importing.table.numbers import DecimalMark
from gateway.config.parsing.tree import FilePosition
from gateway.core.encoding.csv_reader import Row

__all__ = ["ROWS_MAX", "Row", "Sheet", "decimal_mark"]

ROWS_MAX: Final = 100_000
_COMMA: Final = re.compile(r"[-+]?(?:0,\d+|\d+,\d{1,2})")
_POINT: Final = re.compile(r"[-+]?(?:0\.\d+|\d+\.\d{1,2})")


class Sheet(msgspec.Struct):
    """The rows of one sheet.

    `file` identifies it in remarks, and includes the sheet name if there are several sheets.
    """

    file: str
    rows: list[Row]
    name: str = ""
    is_workbook: bool = False
    mark: DecimalMark = DecimalMark.POINT

    def row_position(self, row: Row) -> FilePosition:
        """Return the file position of a row."""
        return FilePosition(self.file, row.number, 1)


def decimal_mark(rows: list[Row], otherwise: DecimalMark) -> DecimalMark:
    """Detect the decimal separator from the unambiguous numbers.

    Return `otherwise` if they are inconclusive.
    """
    commas = points = 0
    for row in rows:
        for cell in row.cells:
            commas += _COMMA.fullmatch(cell) is not None
            points += _POINT.fullmatch(cell) is not None
    if bool(commas) is bool(points):
        return otherwise
    return DecimalMark.COMMA if commas else DecimalMark.POINT
