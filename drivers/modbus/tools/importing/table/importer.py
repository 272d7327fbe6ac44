"""Import tag tables from CSV files and workbooks: vendors' register lists, spreadsheets and exports of other
servers.

Many column titles are recognised (`column_titles.py`), including those of Kepware's tag export. Based on
kepware.com/Products/feature-csvimportexport.htm, toolboxopc.com/html/csvimportexport.html, and the register
lists published by vendors of inverters, meters and drives.
"""

from __future__ import annotations

import msgspec

from drivers.modbus.tools.importing.draft_builder import DraftBuilder
from drivers.modbus.tools.importing.table.header import find_headers, no_header_message
from drivers.modbus.tools.importing.table.numbers import DecimalMark
from drivers.modbus.tools.importing.table.options import Options
from drivers.modbus.tools.importing.table.reader import TableReader
from drivers.modbus.tools.importing.table.sheet import ROWS_MAX, Sheet, decimal_mark
from drivers.modbus.tools.importing.table.text_file import read_text
from drivers.modbus.tools.importing.table.types import parse_type
from gateway.config.draft import Draft
from gateway.config.parsing.tree import FilePosition
from gateway.core.encoding.csv_reader import Row, clean_cell
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables.workbook import is_workbook, read_sheets

__all__ = ["is_workbook", "read_workbook"]


def read(data: bytes, file: str, **raw_options: str) -> Draft:
    """Import all tables in a file as a draft. The keyword arguments are `Options` as text.

    Raises `ConfigError` if no table has a name and an address column.
    """
    options = msgspec.convert(raw_options, Options)
    if options.default_type is not None and parse_type(options.default_type) is None:
        raise ConfigError(
            f"found --default-type {options.default_type}, expected a type such as uint16 or float32"
        )
    builder = DraftBuilder("the table", file)
    if is_workbook(data):
        sheets = read_workbook(data, file, options.sheet)
    elif options.sheet is not None:
        raise ConfigError(f"{file}:1:1: found text, expected a workbook, because a sheet was specified")
    else:
        sheets = [read_text(data, file, builder, options.encoding)]
    tables = [(sheet, find_headers(sheet)) for sheet in sheets]
    if not any(headers for _, headers in tables):
        raise ConfigError(f"{file}:1:1: {no_header_message(sheets)}")
    for sheet, headers in tables:
        if not headers:
            builder.remark(
                FilePosition(sheet.file, 1, 1),
                "no header row with name and address columns: the sheet is skipped",
            )
        for header in headers:
            TableReader(sheet, header, builder, options).convert()
    return builder.close()


def read_workbook(data: bytes, file: str, sheet_name: str | None) -> list[Sheet]:
    """Read all sheets, or only the named one. Raises `ConfigError` if the file is unreadable or too large."""
    result = read_sheets(data, file, sheet_name, rows_max=ROWS_MAX)
    several = len(result.names) > 1
    return [
        Sheet(
            f"{file} ({name})" if several else file,
            [Row(row.number, list(map(clean_cell, row.cells))) for row in rows],
            name=name,
            is_workbook=True,
            mark=decimal_mark(rows, DecimalMark.UNKNOWN),
        )
        for name, rows in result.sheets
    ]
