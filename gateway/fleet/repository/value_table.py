"""Reads the per-gateway values from a CSV table, in the dialects that spreadsheet programs save."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Iterable
from itertools import chain, islice
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.parsing.bounded_read import read_bounded
from gateway.core.encoding import csv_reader
from gateway.core.encoding.text_files import decode_fixed
from gateway.core.errors import FileContentError
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import NAME_PATTERN

GATEWAY: Final = "gateway"  # the column with the gateway names
GATEWAYS_MAX: Final = 10_000
TABLE_BYTES_MAX: Final = 16_000_000
_TITLE_ROWS_MAX: Final = 20
_SKIPPED_SHOWN: Final = 20


class Row(msgspec.Struct, frozen=True):
    """The values of one gateway."""

    place: str  # FILE:LINE
    cells: dict[str, str]  # keyed by `column_name`
    has_decimal_comma: bool = False  # the table may use decimal commas, so 1.500 could mean 1500


class ValueTable(msgspec.Struct, frozen=True):
    """The rows of a value table by gateway name, and the warnings from reading it."""

    rows: dict[str, Row]
    notes: tuple[str, ...] = ()


def column_name(text: str) -> str:
    """Normalise a column name, so that `Meter address` and `meter_address` are the same column."""
    return re.sub(r"[\s_-]+", "_", unicodedata.normalize("NFC", text).strip().casefold())


def read_value_table(path: Path) -> ValueTable:
    """Read and validate a CSV value table. Raises `FleetError`.

    Error messages quote no values except gateway names, because other cells may be secrets.
    """
    try:
        text, notes = _decode(read_bounded(path, TABLE_BYTES_MAX), path)
    except OSError as error:
        raise FleetError(f"cannot read {path}: {error.strerror}") from error
    rows: dict[str, Row] = {}
    skipped: list[str] = []
    try:
        table = csv_reader.read_table(text, str(path), _widest_header)
        first_rows = list(islice(table.rows, _TITLE_ROWS_MAX))
        header_line, columns = _find_header(first_rows, path)
        for row in chain((row for row in first_rows if row.line > header_line), table.rows):
            position = f"{path}:{row.line}"
            if not row.cells[0].startswith("#"):
                _add(rows, Row(position, _by_column(row.cells, columns, position), table.separator != ","))
            elif _may_be_row(row.cells, columns):
                skipped.append(position)
    except FileContentError as error:
        raise FleetError(str(error)) from None
    comments = (_describe_skipped(skipped),) if skipped else ()
    if not rows:
        raise FleetError(
            "\n".join([f"{path}: found no row below the header, expected one for each gateway", *comments])
        )
    return ValueTable(rows, notes + comments)


def _may_be_row(cells: list[str], columns: list[str]) -> bool:
    """Return whether a line that starts with `#` could be a gateway's row rather than just a comment."""
    is_name = columns[0] == GATEWAY and re.match(NAME_PATTERN, cells[0].lstrip("# ")) is not None
    return is_name or any(cells[1:]) or csv_reader.SPREADSHEET_ERROR.fullmatch(cells[0]) is not None


def _describe_skipped(positions: list[str]) -> str:
    lines = ", ".join(position.rpartition(":")[2] for position in positions[1:_SKIPPED_SHOWN])
    more = f" and {len(positions) - _SKIPPED_SHOWN:,} more" if len(positions) > _SKIPPED_SHOWN else ""
    return (
        f"{positions[0]}: the row is skipped as a comment because its first cell starts with #"
        + (f" (also line {lines}{more})" if lines else "")
        + ". If that is a value, put another column first"
    )


def _decode(data: bytes, path: Path) -> tuple[str, tuple[str, ...]]:
    if data.startswith((b"PK\x03\x04", b"\xd0\xcf\x11\xe0")):
        raise FleetError(f"{path}: found a spreadsheet workbook, expected a CSV table: save it as CSV UTF-8")
    text, encoding, line = decode_fixed(data)
    if text != data.decode(encoding, "ignore") or (line and "\0" in text):
        raise FleetError(f"{path}: found bytes that are not text, expected a CSV table: save it as CSV UTF-8")
    warning = "the text is not UTF-8 and is read as Windows-1252. If that is wrong, save it as CSV UTF-8"
    return text, (f"{path}:{line}: {warning}",) if line else ()


def _header_width(row: csv_reader.Row) -> int:
    """Return the number of titles in a row, or 0 if it is no header."""
    return sum(map(bool, row.cells)) if GATEWAY in map(column_name, row.cells) else 0


def _widest_header(rows: Iterable[csv_reader.Row]) -> int:
    return max(map(_header_width, islice(rows, _TITLE_ROWS_MAX)), default=0)


def _find_header(rows: list[csv_reader.Row], path: Path) -> tuple[int, list[str]]:
    """Find the header and return its line number and columns. Title rows may precede it."""
    if not _widest_header(rows):
        raise FleetError(
            f"{path}:1: found no column `{GATEWAY}`, expected a header such as gateway,address,site"
        )
    header = max(rows, key=_header_width)
    columns = list(map(column_name, header.cells))
    if twice := next((column for column, count in Counter(columns).items() if column and count > 1), None):
        raise FleetError(f"{path}:{header.line}: found the column {twice!r} twice, expected it once")
    return header.line, columns


def _by_column(cells: list[str], columns: list[str], position: str) -> dict[str, str]:
    if any(cells[max(at for at, column in enumerate(columns) if column) + 1 :]):
        raise FleetError(
            f"{position}: found more cells than the header has columns. Put quotes around values that "
            "contain the separator"
        )
    values = {
        column: cell for column, cell in zip(columns, cells + [""] * len(columns), strict=False) if column
    }
    for column, cell in values.items():
        if csv_reader.SPREADSHEET_ERROR.fullmatch(cell):
            raise FleetError(
                f"{position}: found {cell} in the column {column}, expected a value: its formula failed"
            )
    return values


def _add(rows: dict[str, Row], row: Row) -> None:
    gateway = row.cells[GATEWAY]
    if column_name(gateway) == GATEWAY:  # a repeated header, where two tables were concatenated
        return
    if not re.match(NAME_PATTERN, gateway):
        raise FleetError(
            f"{row.place}: found {gateway[:80]!r} as the gateway, expected its name in the fleet"
        )
    if gateway in rows:
        raise FleetError(
            f"{row.place}: found {gateway} again, expected it once (first: {rows[gateway].place})"
        )
    if len(rows) >= GATEWAYS_MAX:
        raise FleetError(f"{row.place}: found too many gateways, expected at most {GATEWAYS_MAX:,}")
    rows[gateway] = row
