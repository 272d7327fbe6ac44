"""Read workbooks (xlsx, xlsm, xlsb, xls, ods) as sheets, in a memory-limited child process.

A few kilobytes can expand to gigabytes of cells. Sizes are checked first, and a file that passes but is still
too large kills only the child. The workbook library is imported only there.
"""

from __future__ import annotations

import io
import zipfile
from typing import Final

import msgspec

from gateway.aio.host.child_jobs import ChildJobError, run_job_blocking
from gateway.aio.host.children import python_command
from gateway.config.parsing.reader import FILE_BYTES_MAX
from gateway.core.encoding.csv_reader import Row
from gateway.core.errors import ConfigError

_ZIP: Final = b"PK\x03\x04"
_OLE: Final = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
# Limit (Configuration): Unpacked size of an imported workbook.
# Beyond: The file is rejected.
_UNPACKED_MAX: Final = 64 * 1024 * 1024
_SECONDS_MAX: Final = 60
_CHILD: Final = "gateway.pipeline.plan.tables.workbook_child"


class WorkbookResult(msgspec.Struct):
    """The child process's result: the rows of each sheet, or an error message."""

    sheets: list[tuple[str, list[Row]]] = []
    names: list[str] = []
    hidden: list[str] = []  # the names of the sheets that a spreadsheet does not show
    fault: str = ""


def is_workbook(data: bytes) -> bool:
    """Return whether the data is a workbook, judging by its signature rather than the file name."""
    return data.startswith((_ZIP, _OLE))


def read_sheets(data: bytes, file: str, sheet_name: str | None, *, rows_max: int) -> WorkbookResult:
    """Read all sheets, or only the named one. Raises `ConfigError` if the file is unreadable or too large."""
    start = f"{file}:1:1"
    if len(data) > FILE_BYTES_MAX:
        raise ConfigError(f"{start}: found {len(data)} bytes, expected at most {FILE_BYTES_MAX}")
    if data.startswith(_ZIP):
        _check_unpacked_size(data, start)
    result = _read_in_child(data, sheet_name, start, rows_max)
    if sheet_name is not None and sheet_name not in result.names:
        raise ConfigError(
            f"{start}: found no sheet '{sheet_name}', expected one of {', '.join(result.names)}"
        )
    if result.fault:
        raise ConfigError(f"{start}: {result.fault}")
    return result


def _check_unpacked_size(data: bytes, start: str) -> None:
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            size = sum(member.file_size for member in archive.infolist())
    except (zipfile.BadZipFile, ValueError, OSError) as error:
        raise ConfigError(f"{start}: found a damaged workbook: {error}") from None
    if size > _UNPACKED_MAX:
        raise ConfigError(
            f"{start}: found a workbook of {size} bytes when unpacked, expected at most {_UNPACKED_MAX}: "
            "delete the empty rows below the table, or save the sheet as CSV"
        )


def _read_in_child(data: bytes, sheet_name: str | None, start: str, rows_max: int) -> WorkbookResult:
    command = python_command("-m", _CHILD, sheet_name or "", str(rows_max))
    try:
        return run_job_blocking(
            command, [data], decode=msgspec.msgpack.Decoder(WorkbookResult).decode, timeout_s=_SECONDS_MAX
        )
    except ChildJobError:
        raise ConfigError(
            f"{start}: found a workbook that needs too much memory or time, expected at most {rows_max} "
            "rows: delete any cells far from the table, or save the sheet as CSV"
        ) from None
