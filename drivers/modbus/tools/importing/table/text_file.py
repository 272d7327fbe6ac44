"""Read a CSV file as a sheet."""

from __future__ import annotations

# ruff: noqa: RUF001 - digits as they stand in tables
import re
from collections.abc import Iterator
from typing import Final

from drivers.modbus.tools.importing.draft_builder import DraftBuilder
from drivers.modbus.tools.importing.table.header import find_headers
from drivers.modbus.tools.importing.table.numbers import DecimalMark
from drivers.modbus.tools.importing.table.sheet import ROWS_MAX, Row, Sheet, decimal_mark
from gateway.config.parsing.reader import FILE_BYTES_MAX
from gateway.config.parsing.tree import FilePosition
from gateway.core.encoding.csv_reader import read_table
from gateway.core.encoding.text_files import decode_file
from gateway.core.errors import ConfigError

_RULE: Final = re.compile(r":?-*:?")  # the rule below the header of a Markdown table
_FULL_WIDTH: Final = str.maketrans("０１２３４５６７８９．", "0123456789.")


def read_text(data: bytes, file: str, builder: DraftBuilder, encoding: str | None) -> Sheet:
    """Read a CSV file as a sheet. Raises `ConfigError` if it is not text."""
    if len(data) > FILE_BYTES_MAX:
        raise ConfigError(f"{file}:1:1: found {len(data)} bytes, expected at most {FILE_BYTES_MAX}")
    text, encoding, guessed_line = decode_file(data, file, encoding)
    separator, rows = read_table(text, file, _score)
    if guessed_line:
        message = f"the file is not UTF-8 and is read as {encoding}: check the units and names"
        builder.remark(FilePosition(file, 1, 1), f"{message}. To override, use --encoding NAME")
    return _sheet(rows, file, DecimalMark.UNKNOWN if separator == ";" else DecimalMark.POINT)


def _score(sample: Iterator[Row]) -> tuple[int, int]:
    """Score a separator by the number of recognised titles or, without a header, by the longest row."""
    sheet = _sheet(sample, "", DecimalMark.UNKNOWN)
    recognised = max((len(header.columns) for header in find_headers(sheet)), default=0)
    return recognised, 0 if recognised else max((len(row.cells) for row in sheet.rows), default=0)


def _sheet(table: Iterator[Row], file: str, usual: DecimalMark) -> Sheet:
    rows: list[Row] = []
    for row in table:
        if row.number > ROWS_MAX:
            raise ConfigError(f"{file}:1:1: found more than {ROWS_MAX} rows, expected at most that many")
        if not all(map(_RULE.fullmatch, row.cells)):
            rows.append(Row(row.number, [cell.translate(_FULL_WIDTH).strip() for cell in row.cells]))
    return Sheet(file, rows, mark=decimal_mark(rows, usual))
