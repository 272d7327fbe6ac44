"""Workbooks (xlsx, xlsm, xlsb, xls, ods) → sheets, read by a child process with a limit to its memory.

A few kilobytes can hold gigabytes of cells. Sizes are looked at first; what passes that and still is too much
ends the child, not us. The library for workbooks is imported there only.
"""

from __future__ import annotations

import io
import subprocess
import zipfile
from typing import Final

import msgspec

from drivers.modbus.tools.importing.table.numbers import DecimalMark
from drivers.modbus.tools.importing.table.sheet import ROWS_MAX, Row, Sheet, decimal_mark
from gateway.aio.children import python_command
from gateway.config.reader import FILE_BYTES_MAX
from gateway.core.errors import ConfigError

_ZIP: Final = b"PK\x03\x04"
_OLE: Final = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
# Limit (Configuration): Unpacked size of an imported workbook.
# Beyond: The file is refused.
# Value: {} bytes
_UNPACKED_MAX: Final = 64 * 1024 * 1024
_SECONDS_MAX: Final = 60
_CHILD: Final = "drivers.modbus.tools.importing.table.workbook_child"


class Answer(msgspec.Struct):
    """What the child says: sheets as rows, or why there are none."""

    sheets: list[tuple[str, list[Row]]] = []
    names: list[str] = []
    fault: str = ""


def is_workbook(data: bytes) -> bool:
    """Whether a file is a workbook, whatever its name is."""
    return data.startswith((_ZIP, _OLE))


def read_workbook(data: bytes, file: str, wanted: str | None) -> list[Sheet]:
    """All sheets, or the one that is wanted. Raises `ConfigError` for what cannot be read or is too large."""
    start = f"{file}:1:1"
    if len(data) > FILE_BYTES_MAX:
        raise ConfigError(f"{start}: found {len(data)} bytes, expected at most {FILE_BYTES_MAX}")
    if data.startswith(_ZIP):
        _measure(data, start)
    answer = _ask(data, wanted, start)
    if wanted is not None and wanted not in answer.names:
        raise ConfigError(f"{start}: found no sheet '{wanted}', expected one of {', '.join(answer.names)}")
    if answer.fault:
        raise ConfigError(f"{start}: {answer.fault}")
    several = len(answer.names) > 1
    return [
        Sheet(
            f"{file} ({name})" if several else file,
            rows,
            name=name,
            is_workbook=True,
            mark=decimal_mark(rows, DecimalMark.UNKNOWN),
        )
        for name, rows in answer.sheets
    ]


def _measure(data: bytes, start: str) -> None:
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            size = sum(one.file_size for one in archive.infolist())
    except (zipfile.BadZipFile, ValueError, OSError) as error:
        raise ConfigError(f"{start}: found a damaged workbook: {error}") from None
    if size > _UNPACKED_MAX:
        raise ConfigError(
            f"{start}: found a workbook of {size} bytes when unpacked, expected at most {_UNPACKED_MAX}: "
            "delete the empty rows below its table, or save the sheet as CSV"
        )


def _ask(data: bytes, wanted: str | None, start: str) -> Answer:
    command = python_command("-m", _CHILD, wanted or "")
    try:
        done = subprocess.run(command, input=data, capture_output=True, check=False, timeout=_SECONDS_MAX)  # noqa: S603 - our own module
    except subprocess.TimeoutExpired:
        done = None
    if done is None or done.returncode:
        raise ConfigError(
            f"{start}: found a workbook that takes too much memory or time, expected at most {ROWS_MAX} "
            "rows: delete what is far away from its table, or save the sheet as CSV"
        )
    return msgspec.msgpack.decode(done.stdout, type=Answer)
