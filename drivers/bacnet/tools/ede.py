"""Reads EDE files (Engineering Data Exchange, layouts 2.x of the BACnet Interest Group Europe).

An export is a table of objects, and optionally tables of state texts and units: either files next to it, or
further sheets of a workbook. Columns are found by their headings, because tools differ in their order.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from drivers.bacnet.address import INSTANCE_MAX, parse_address
from drivers.bacnet.catalog import BINARY_TYPES, ObjectInfo
from drivers.bacnet.tools.draft import DraftBuilder
from drivers.bacnet.units import UNIT_SYMBOLS
from drivers.bacnet.wire.names import ObjectType
from gateway.config.draft import Draft
from gateway.config.parsing.bounded_read import TABLE_BYTES_MAX, read_bounded
from gateway.config.parsing.scalars import clip
from gateway.config.parsing.tree import FilePosition
from gateway.core.encoding.csv_reader import Row, clean_cell, read_table
from gateway.core.encoding.text_files import decode_file
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables.workbook import is_workbook, read_sheets

# Limit (BACnet): Rows of an imported EDE table.
# Beyond: The file is rejected.
ROWS_MAX: Final = 200_000
_OBJECT_TYPE_MAX: Final = 1023
_HEADINGS: Final = {
    "device": ("deviceobjinstance", "deviceobjectinstance", "deviceinstance"),
    "type": ("objecttype",),
    "instance": ("objectinstance",),
    "name": ("objectname", "keyname"),
    "description": ("description",),
    "settable": ("settable", "commandable"),
    "states": ("statetextreference",),
    "inline_states": ("statetext",),
    "unit": ("unitcode", "unit", "units"),
}
_REQUIRED: Final = frozenset({"device", "type", "instance"})
_YES: Final = frozenset({"y", "yes", "j", "ja", "true", "1", "x"})
_INTEGER: Final = re.compile(r"\+?(\d{1,10})(?:[.,]0{1,2})?")  # 1.000 may be a thousand
_REFERENCE: Final = re.compile(r"\+?\w+(?:[.,]0{1,2})?")


class _Table(msgspec.Struct, frozen=True):
    file: str
    rows: list[Row]


def read_ede(
    data: bytes,
    file: str,
    *,
    state_texts: str | None = None,
    units: str | None = None,
    encoding: str | None = None,
) -> Draft:
    """Convert an EDE file to a draft. `state_texts` and `units` name files that are not next to it.

    Raises `ConfigError` if a file is unreadable or has no table of objects.
    """
    builder = DraftBuilder(Path(file).name, link={})
    tables = _read_tables(data, file, encoding, builder)
    object_tables = [table for table in tables if any(_columns(row.cells) for row in table.rows)]
    if not object_tables:
        raise ConfigError(
            f"{file}:1:1: found no EDE heading, expected a row with the columns 'device obj.-instance', "
            "'object-type' and 'object-instance'"
        )
    others = [table for table in tables if table not in object_tables]

    def companion(word: str, named: str | None) -> dict[str, list[str]]:
        found = [table for table in others if word in _letters(table.file.removeprefix(file))]
        if path := (Path(named) if named else None if found else _find_sibling(Path(file), word)):
            found = _read_tables(_read_file(path), str(path), encoding, builder)
        return _by_reference(found, builder)

    reader = _ObjectReader(builder, states=companion("state", state_texts), units=companion("unit", units))
    for table in object_tables:
        reader.read(table)
    return builder.finish()


def _read_file(path: Path) -> bytes:
    try:
        return read_bounded(path, TABLE_BYTES_MAX)
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror or error}") from error


def _letters(text: str) -> str:
    return re.sub(r"[^a-z0-9]", "", text.lower())


def _find_sibling(path: Path, word: str) -> Path | None:
    """Find `NAME_StateTexts.csv` or `NAME_Units.csv` next to `NAME_EDE.csv` or `NAME.csv`."""
    stem = _letters(path.stem)
    endings = ("statetexts", "statetext") if word == "state" else ("units", "unit", "unittexts")
    names = {start + ending for start in (stem, stem.removesuffix("ede")) for ending in endings}
    folded = re.sub(r"(?i)[\W_]*ede$", "", path.stem).casefold()  # `_letters` drops non-Latin names
    try:
        files = sorted(path.parent.iterdir())
    except OSError:  # unresolved references are reported later
        return None
    return next(
        (
            other
            for other in files
            if other.suffix.lower() == path.suffix.lower()
            and other.stem.casefold().startswith(folded)
            and _letters(other.stem) in names
        ),
        None,
    )


def _read_tables(data: bytes, file: str, encoding: str | None, builder: DraftBuilder) -> list[_Table]:
    if is_workbook(data):
        sheets = read_sheets(data, file, None, rows_max=ROWS_MAX).sheets
        return [
            _Table(f"{file}[{name}]", [_normalised(row, map(clean_cell, row.cells)) for row in rows])
            for name, rows in sheets
        ]
    text, encoding, guessed_line = decode_file(data, file, encoding)
    if guessed_line:
        builder.remark(
            FilePosition(file, 1, 1),
            f"the file is not UTF-8 and is read as {encoding}: check the names, or use --encoding NAME",
        )
    rows: list[Row] = []
    for row in read_table(text, file, _score).rows:
        if len(rows) == ROWS_MAX:
            raise ConfigError(f"{file}:{row.line}:1: found more than {ROWS_MAX} rows; split the file")
        rows.append(_normalised(row, row.cells))
    return [_Table(file, rows)]


def _score(sample: Iterator[Row]) -> tuple[bool, int]:
    """Return whether there is a heading, and how many rows start with a reference, as state texts do."""
    rows = [row.cells for row in sample if len(row.cells) > 1]
    return any(map(_columns, rows)), sum(bool(_REFERENCE.fullmatch(cells[0])) for cells in rows)


def _normalised(row: Row, cells: Iterable[str]) -> Row:
    return Row(row.line, [" ".join(unicodedata.normalize("NFC", cell).split()) for cell in cells])


def _columns(cells: list[str]) -> dict[str, int] | None:
    """Return the position of each known column, or None if the row is not the heading."""
    if not any("instance" in cell.lower() for cell in cells):
        return None
    headings = list(map(_letters, cells))
    columns = {
        key: headings.index(spelling)
        for key, spellings in _HEADINGS.items()
        for spelling in reversed(spellings)
        if spelling in headings
    }
    return columns if columns.keys() >= _REQUIRED else None


def _integer(text: str) -> int | None:
    return int(match[1]) if (match := _INTEGER.fullmatch(text)) else None


def _object_type(text: str) -> int | None:
    """Parse the number of an object type, or a name such as `Analog Input` or `AI`."""
    if not text[:1].isalpha():
        return _integer(text)
    try:
        return parse_address(f"{text}:0").object_type
    except ValueError:
        return None


def _reference(text: str) -> str:
    number = _integer(text)
    return text if number is None else str(number)


def _by_reference(tables: list[_Table], builder: DraftBuilder) -> dict[str, list[str]]:
    """Return the texts of each row by its first cell. A reference with conflicting rows has no texts."""
    entries: dict[str, list[str]] = {}
    for table in tables:
        for row in table.rows:
            reference, *texts = row.cells
            while texts and not texts[-1]:
                texts.pop()
            if (
                reference
                and reference[0] != "#"
                and entries.setdefault(_reference(reference), texts) != texts
            ):
                entries[_reference(reference)] = []
                builder.remark(
                    FilePosition(table.file, row.number, 1),
                    f"reference {clip(reference)} is defined twice with different texts, and is ignored",
                )
    return entries


class _ObjectReader:
    """Adds the rows of object tables to a draft."""

    def __init__(
        self, builder: DraftBuilder, *, states: dict[str, list[str]], units: dict[str, list[str]]
    ) -> None:
        self._builder: Final = builder
        self._states: Final = states
        self._units: Final = units

    def read(self, table: _Table) -> None:
        columns = None
        for row in table.rows:
            if heading := _columns(row.cells):
                columns = heading
            elif columns:
                cells = {key: row.cells[at] for key, at in columns.items() if at < len(row.cells)}
                place = FilePosition(table.file, row.number, 1)
                if not row.cells[0].startswith("#"):
                    self._add(dict.fromkeys(_HEADINGS, "") | cells, place)
                elif _integer(cells.get("instance", "")) is not None:
                    self._builder.remark(place, "the row is skipped: it starts with #, which marks a comment")

    def _add(self, cells: dict[str, str], position: FilePosition) -> None:
        device, instance = _integer(cells["device"]), _integer(cells["instance"])
        object_type = _object_type(cells["type"])
        for number, key, column, high in (
            (device, "device", "device obj.-instance", INSTANCE_MAX),
            (object_type, "type", "object-type", _OBJECT_TYPE_MAX),
            (instance, "instance", "object-instance", INSTANCE_MAX),
        ):
            if number is None or number > high:
                found = repr(clip(cells[key])) if cells[key] else "nothing"
                self._builder.remark(
                    position,
                    f"the row is skipped: found {found} in {column}, expected a number from 0 to {high}",
                )
                return
        assert device is not None and object_type is not None and instance is not None  # noqa: PT018
        info = ObjectInfo(object_type, instance, name=cells["name"], description=cells["description"])
        if object_type == ObjectType.DEVICE:
            if instance == device:
                self._builder.describe_device(device, info)
            else:
                self._builder.remark(
                    position,
                    f"the row is skipped: found the Device object {instance} in device {device}, "
                    "expected the same instance in both columns",
                )
            return
        if info.datatype:
            is_input = info.type_name.endswith("-input")  # settable only while out of service
            info.is_commandable = cells["settable"].lower() in _YES and not is_input
            info.unit = self._unit(cells["unit"], position)
            info.states = self._state_texts(cells, object_type, position)
        self._builder.add(device, info, position)

    def _unit(self, cell: str, position: FilePosition) -> str:
        code = _integer(cell)
        if code is None:  # some tools write the symbol
            return "" if _letters(cell) == "nounits" else cell.strip("-")
        if code in UNIT_SYMBOLS:
            return UNIT_SYMBOLS[code]
        if texts := self._units.get(str(code)):
            return texts[0]
        self._builder.remark_once(position, f"unit code {code} is unknown: set `unit`, or use --units FILE")
        return ""

    def _state_texts(self, cells: dict[str, str], object_type: int, position: FilePosition) -> list[str]:
        if inline := cells["inline_states"]:
            # Siemens writes [Off|On], but also replaces the spaces within a text by bars.
            texts = inline.strip("[]").split("|")
            if object_type in BINARY_TYPES and len(texts) == 2:
                return texts
            self._builder.remark_once(
                position,
                "state texts such as [a|b|c] are not imported, because the bars may also stand for spaces: "
                "use `gateway import bacnet` to read them from the device",
            )
        elif reference := _reference(cells["states"]):
            if reference in self._states:
                return self._states[reference]
            self._builder.remark_once(
                position,
                f"state text reference {clip(reference)} is not in the table of state texts"
                if self._states
                else "found no table of state texts, so states have no names: use --state-texts FILE",
            )
        return []
