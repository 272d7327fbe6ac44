"""Converts the global labels or device comments that GX Works2 and GX Works3 export as CSV to a draft."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import PurePath
from typing import Final

from drivers.slmp.variable import BOOL, DataType, Variable, parse_type
from drivers.slmp.wire.devices import TIMER_OR_COUNTER, Series, parse_address
from gateway.kit import driver as kit
from gateway.kit.driver import ConfigError, FilePosition, Remark, Row

# Limit (Mitsubishi): Rows of an imported list of labels or comments.
# Beyond: The file is rejected.
ROWS_MAX: Final = 100_000
_FIRST_ROWS: Final = 50  # searched for the header
_NAME_MAX: Final = 120  # characters
_TITLES: Final = {  # of the English, Japanese and Chinese editions, with only their letters and digits
    "name": re.compile("labelname|ラベル名|标签名"),
    "type": re.compile("datatype|データ型|数据类型"),
    "at": re.compile(
        "assigndevicelabel|device(name)?|割付けデバイスラベル|デバイス名?|分配软元件标签|软元件名?"
    ),
    "comment": re.compile(r"(comment|コメント|注释)\d?|(japanese|english|chinese|korean|german|italian).*"),
}
_TIMER_TYPES: Final = frozenset({"TIMER", "RETENTIVETIMER", "COUNTER"})
_EXPECTED: Final = (
    "global labels with the columns Label Name, Data Type and Assign (Device/Label) or Device, or device "
    "comments with Device Name and Comment"
)


def read(
    data: bytes,
    file: str,
    *,
    host: str | None = None,
    series: Series | None = None,
    encoding: str | None = None,
) -> kit.Draft:
    """Import a list as a map, or as a device if `host` is given. Raises `ConfigError`."""
    if host is not None and series is None:
        raise ConfigError("found --host without --series, expected q, l, iq-r or iq-f: X and Y depend on it")
    if host is not None and not re.search(r":[0-9]+$", host):
        raise ConfigError(f"--host: found {host!r}, expected HOST:PORT with the port of the SLMP connection")
    draft = kit.Draft(f"GX Works export {PurePath(file).name}")
    device = kit.DraftDevice(_valid_name(PurePath(file).stem), {} if host is None else {"link": "plc"})
    names: set[str] = set()
    for line, cells in _entries(_rows(data, file, encoding, draft), file):
        try:
            tag = _tag(cells, series or "q")
            if tag.name.casefold() in names:
                raise ValueError(f"found the name {tag.name} twice, expected it once")
        except ValueError as error:
            text = f"{cells.get('name') or cells['at']!r:.60} is skipped: {error}"
            draft.remarks.append(Remark(FilePosition(file, line, 1), text))
        else:
            names.add(tag.name.casefold())
            device.tags[tag.name] = tag
    if device.tags and host is None:
        draft.templates[device.name] = device
    elif device.tags:
        draft.links["plc"] = {"driver": "slmp", "host": host, "series": series}
        draft.devices[device.name] = device
    return draft


def _rows(data: bytes, file: str, encoding: str | None, draft: kit.Draft) -> Iterable[Row]:
    if kit.is_workbook(data):
        sheets = kit.read_sheets(data, file, None, rows_max=ROWS_MAX).sheets
        return [row for _, rows in sheets if _has_header(iter(rows)) for row in rows]
    text, encoding, guessed_line = kit.decode_file(data, file, encoding)
    if guessed_line:
        remark = f"the file is not Unicode and is read as {encoding}: check its texts, or use --encoding NAME"
        draft.remarks.append(Remark(FilePosition(file, guessed_line, 1), remark))
    return kit.read_table(text.rstrip("\x1a"), file, _has_header).rows


def _has_header(rows: Iterator[Row]) -> bool:
    return any(map(_columns, islice(rows, _FIRST_ROWS)))


def _columns(row: Row) -> dict[str, list[int]] | None:
    """Return the columns of each field, if the row is a header."""
    titles = [re.sub(r"[\W_]", "", unicodedata.normalize("NFKC", cell[:60]).casefold()) for cell in row.cells]
    if not any(map(_TITLES["at"].fullmatch, titles)):
        return None
    columns = {
        field: indexes
        for field, pattern in _TITLES.items()
        if (indexes := [index for index, title in enumerate(titles) if pattern.fullmatch(title)])
    }
    return columns if columns.keys() >= {"name", "type"} or columns.keys() == {"at", "comment"} else None


def _entries(rows: Iterable[Row], file: str) -> Iterator[tuple[int, dict[str, str]]]:
    """Yield the line and the fields of each row below a header. The first comment of a row counts."""
    columns = None
    for count, row in enumerate(rows, 1):
        if count > ROWS_MAX:
            raise ConfigError(
                f"{file}:{row.line}:1: found more than {ROWS_MAX} rows, expected at most that many"
            )
        if header := _columns(row):
            columns = header
        elif columns is not None:
            cells = {
                field: next(filter(None, (row.cells[at] for at in indexes if at < len(row.cells))), "")
                for field, indexes in columns.items()
            }
            if any(cells.values()):
                yield row.line, cells
    if columns is None:
        raise ConfigError(f"{file}:1:1: found no header, expected {_EXPECTED}")


def _tag(cells: dict[str, str], series: Series) -> kit.DraftTag:
    """Convert a row. Raises `ValueError` with the reason to skip it."""
    text, type_name = unicodedata.normalize("NFKC", cells["at"]).upper(), cells.get("type")
    if not text:
        raise ValueError("it has no device: assign one in GX Works, because SLMP reads by address")
    if (timer := TIMER_OR_COUNTER.fullmatch(text)) and (type_name or "TIMER").upper() in _TIMER_TYPES:
        text, type_name = f"{timer[1]}N{timer[2]}", "WORD"
    found = text
    try:
        at = parse_address(text)
        at.point(series)
        found = f"{type_name or 'no type'} at {at}"
        if type_name is not None:
            data_type = parse_type(unicodedata.normalize("NFKC", type_name))
        else:  # a comment
            data_type = BOOL if at.device.point_bits == 1 or at.bit is not None else DataType("INT")
        if expected := Variable(at, data_type).conflict():
            raise ValueError(expected)
    except ValueError as error:
        raise ValueError(f"found {found:.80}, expected {error}") from None
    keys = {"at": str(at)} | ({} if data_type == BOOL else {"type": str(data_type)})
    name = _valid_name(cells.get("name") or str(at))
    guessed = ("type",) if type_name is None and data_type != BOOL else ()
    return kit.DraftTag(name, keys | {"description": cells.get("comment", "")}, guessed=guessed)


def _valid_name(text: str) -> str:
    name = re.sub(r"[^\w.-]+", "_", unicodedata.normalize("NFC", text)).lstrip("_.-")
    return name[:_NAME_MAX] or "unnamed"
