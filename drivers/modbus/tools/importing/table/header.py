"""Find the header rows of a sheet and determine the meaning of each column."""
# ruff: noqa: RUF001 - letters and signs as they stand in tables

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Final

import msgspec

from drivers.modbus.tools.importing.table import nibe
from drivers.modbus.tools.importing.table.addresses import is_address
from drivers.modbus.tools.importing.table.column_titles import (
    FILLERS,
    IGNORED,
    MEANINGS,
    normalize_title,
    tokenize_title,
)
from drivers.modbus.tools.importing.table.numbers import is_empty
from drivers.modbus.tools.importing.table.sheet import Row, Sheet
from drivers.modbus.tools.importing.table.tables import parse_table
from drivers.modbus.tools.importing.table.types import parse_type

_BRACKETS: Final = re.compile(r"[(\[{（【].*?[)\]}）】]")
_SAMPLE: Final = 200  # rows sampled to determine a column's contents
_HEADER_ROWS: Final = 3  # maximum number of rows in a header
_COUNT: Final = re.compile(
    r"(?:number|no|count|quantity|anzahl|nombre|numero) .*\b(?:regist\w*|words?|bytes?|octets|mots)\b"
)
_TITLE_WORDS: Final = 6  # a longer title is treated as a sentence
_FROM_THE_END: Final = frozenset({"address", "name", "type", "unit", "access", "table"})
_SHOWN_MAX: Final = 12  # columns listed in the error message


class Column(msgspec.Struct):
    """A column: its index, its original title, and its meaning."""

    at: int
    title: str
    meaning: str


class Header(msgspec.Struct):
    """The columns of one table and its data rows."""

    row: Row
    columns: list[Column]
    rows: list[Row]
    width: int = 0  # number of cells in the header
    unknown: list[str] = []
    above: list[str] = []  # texts between the previous table and this one

    def all(self, meaning: str) -> list[Column]:
        """Return the columns that have this meaning, in order."""
        return [column for column in self.columns if column.meaning == meaning]


@lru_cache(maxsize=4096)
def classify_title(title: str) -> str | None:
    """Return the meaning of a column title, or None if it is not recognised."""
    if meaning := MEANINGS.get(normalize_title(title)):
        return meaning
    bare = _BRACKETS.sub(" ", title)
    if meaning := MEANINGS.get(normalize_title(bare)):
        return meaning
    parts = [part for part in re.split(r"[/\n|,;:]", bare) if normalize_title(part)]
    meanings = [MEANINGS.get(normalize_title(part)) for part in parts]
    if len(parts) > 1 and meanings[0] is not None:  # "Scale / unit", "Name\nBezeichnung"
        return meanings[0]
    tokens = tokenize_title(bare)
    if _COUNT.match(" ".join(tokens)):
        return "quantity"
    significant = [token for token in tokens if token not in FILLERS]
    for words in (significant, [word for word in tokens if word not in FILLERS or word == "register"]):
        if words and (meaning := MEANINGS.get("".join(words))):
            return meaning
    return None


def _meaning_of_suffix(title: str, assigned: Sequence[str | None]) -> str | None:
    """Return the meaning of a title's last words, as in "SMA Modbus data type", unless another column already
    has it.
    """
    tokens = tokenize_title(_BRACKETS.sub(" ", title))
    for start in range(1, min(len(tokens), _TITLE_WORDS)):
        meaning = MEANINGS.get("".join(tokens[start:]))
        # "Range of signal"
        if meaning == "name" and ("description" in assigned or tokens[start - 1] == "of"):
            return None
        if meaning in _FROM_THE_END and (meaning not in assigned or meaning == "type"):
            return meaning
    return None


def find_headers(sheet: Sheet) -> list[Header]:
    """Return the tables of a sheet. Each starts with a header that has a name and an address column."""
    headers: list[Header] = []
    rows, start, position = sheet.rows, 0, 0
    while position < len(rows):
        match = _header_at(rows, position)
        if match is None:
            position += 1
            continue
        header, height = match
        if headers:
            headers[-1].rows = rows[start:position]
        above = rows[start:position] if not headers else rows[max(start, position - 2) : position]
        header.above = [cell for row in above for cell in row.cells if cell]
        headers.append(header)
        position = start = position + height
    if headers:
        headers[-1].rows = rows[start:]
    for header in headers:
        _resolve_by_contents(header)
    return [column for column in headers if column.all("name") and column.all("address")]


def _header_at(rows: Sequence[Row], position: int) -> tuple[Header, int] | None:
    """Return the header that starts at a row and its height (up to three rows), or None.

    Rows above a row that is a complete header by itself are titles and group labels, not part of the header.
    """
    for height in range(1, _HEADER_ROWS + 1):
        group = rows[position : position + height]
        if len(group) < height or any(_is_data(row) for row in group):
            return None
        if height > 1 and _is_header(_join_header_rows(group[-1:])):
            return None
        header = _join_header_rows(group)
        if not header.columns:
            return None
        if not _is_header(header):
            continue
        while (
            position + height < len(rows)
            and height < _HEADER_ROWS
            and _is_subtitle_row(rows[position + height])
        ):
            height += 1
        return _join_header_rows(rows[position : position + height]), height
    return None


def _is_header(header: Header) -> bool:
    meanings = {column.meaning for column in header.columns}
    return "address" in meanings and bool(meanings & {"name", "description", "quantity"})


def _is_data(row: Row) -> bool:
    """Return whether a row contains numbers that occur only in data, such as an address or a factor."""
    return any(re.fullmatch(r"(?:0x|[a-z]{2}:)?\d[\d.,a-fA-F]*", cell) for cell in row.cells)


def _is_subtitle_row(row: Row) -> bool:
    """Return whether a row only qualifies the titles above it, as "(dec)" or "[V]" do."""
    texts = [cell for cell in row.cells if cell]
    return bool(texts) and all(
        set(tokenize_title(text)) <= FILLERS or _BRACKETS.fullmatch(text) for text in texts
    )


def _join_header_rows(group: Sequence[Row]) -> Header:
    width = max(len(row.cells) for row in group)
    titles = [
        " ".join(dict.fromkeys(row.cells[at] for row in group if at < len(row.cells) and row.cells[at]))
        for at in range(width)
    ]
    columns, unknown = [], []
    meanings = [classify_title(title) for title in titles]
    for at, title in enumerate(titles):
        if meanings[at] is None and normalize_title(title) not in IGNORED:
            meanings[at] = _meaning_of_suffix(title, meanings)
        meaning = meanings[at]
        if meaning == "offset" and "address" not in meanings and "scale" not in meanings:
            meaning = "address"  # here, the offset of a register in its table
        if meaning is not None:
            columns.append(Column(at, title, meaning))
        elif title and normalize_title(title) not in IGNORED:
            unknown.append(title)
    return Header(group[0], columns, [], width, unknown)


def _resolve_by_contents(header: Header) -> None:
    """Resolve ambiguous column titles by examining the cells below them."""
    cells = {
        column.at: [
            row.cells[column.at]
            for row in header.rows[:_SAMPLE]
            if column.at < len(row.cells) and not is_empty(row.cells[column.at])
        ]
        for column in header.columns
    }
    fits: dict[str, Callable[[str], object]] = {
        "table": parse_table,
        "type": parse_type,
        "address": is_address,
    }

    def holds(column: Column, meaning: str) -> bool:
        listed = cells[column.at]
        return sum(bool(fits[meaning](cell)) for cell in listed) * 2 >= len(listed)

    unreadable: list[Column] = []
    for column in header.columns:
        if column.meaning not in fits or not cells[column.at] or holds(column, column.meaning):
            continue
        if nibe.is_type_column(column.title):  # its numbers are types, not function codes
            continue
        others = [
            candidate
            for candidate in ("type", "table")
            if candidate != column.meaning and column.meaning != "address"
        ]
        assigned = {
            other_column.meaning
            for other_column in header.columns
            if other_column is not column and cells[other_column.at]
        }
        other = next(
            (
                candidate
                for candidate in others
                if candidate not in assigned or not _any_fits(header, candidate, holds)
            ),
            None,
        )
        if other is not None and holds(column, other):
            column.meaning = other
        elif (column.meaning != "type" and len(header.all(column.meaning)) > 1) or column.meaning == "table":
            column.meaning = "text"
            unreadable.append(column)
    _resolve_remaining(header, cells, holds)
    header.unknown = [*header.unknown, *(column.title for column in unreadable if column.meaning == "text")]


def _resolve_remaining(
    header: Header, cells: Mapping[int, list[str]], holds: Callable[[Column, str], bool]
) -> None:
    """Resolve the scaling and quantity columns, and find the name column if no title identifies it."""
    for column in header.all("scaling"):
        if cells[column.at] and not any(
            normalize_title(cell) in {"linear", "none", "squareroot"} for cell in cells[column.at]
        ):
            column.meaning = "scale"
    for column in header.all("quantity"):  # in ABB's lists, "Quantity" is the measured quantity
        if cells[column.at] and not any(cell[:1].isdigit() for cell in cells[column.at]):
            if not header.all("type") and holds(column, "type"):  # "Size": s16
                column.meaning = "type"
            else:
                column.meaning = "text" if header.all("name") else "name"
    if not header.all("name"):
        for column in header.columns:
            if column.meaning in {"description", "text"} and cells[column.at]:
                column.meaning = "name"
                break


def _any_fits(header: Header, meaning: str, holds: Callable[[Column, str], bool]) -> bool:
    return any(holds(column, meaning) for column in header.all(meaning))


def no_header_message(sheets: Iterable[Sheet]) -> str:
    """Return an error message for a file without a table.

    It lists the columns found and the accepted ones.
    """
    nearest: list[str] = []
    location = ""
    for sheet in sheets:
        for row in sheet.rows[:_SAMPLE]:
            titles = [cell for cell in row.cells if cell]
            recognised = [title for title in titles if classify_title(title)]
            rank = (len(recognised), len(titles) if not _is_data(row) else 0)
            best = (sum(classify_title(title) is not None for title in nearest), len(nearest))
            if len(titles) > 1 and rank > best:
                nearest, location = (
                    titles,
                    f"row {row.number}" + (f" of '{sheet.name}'" if sheet.name else ""),
                )
    listed = ", ".join(f"'{title[:40]}'" for title in nearest[:_SHOWN_MAX])
    hint = f"; the closest match is {location} with the columns {listed}" if nearest else ""
    return (
        f"found no header{hint}. Expected a row with at least a name column (Name, Tag, Variable, Signal, "
        "Parameter, Description …) and an address column (Address, Register …), and optionally Type, Table, "
        "Unit, Scale, R/W …: docs/reference/register-lists.md lists all accepted titles"
    )
