"""The columns `device.KEY` and `link.KEY` of a table, which create the devices and links that are missing.

They never change an existing one: rows are often copied from one device to another, with its address.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from gateway.config.editing.document import Path
from gateway.config.editing.operations import Operation
from gateway.config.editing.short_forms import Settings, merged
from gateway.config.model import UID, Model
from gateway.config.models import Device
from gateway.config.parsing.scalars import clip
from gateway.config.parsing.table_dialect import CellError
from gateway.config.resolve.identities import driver_of
from gateway.core.encoding.csv_reader import Row
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.site_tags import TagTables
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, TAG, RowError, TagSheet, cell_at

_LINK: Final = "link"
_NAMES: Final = frozenset({(_LINK,), ("use",)})  # always text
_SIMILARITY_MIN: Final = 0.75  # of a misspelt key: `unti` has it, and `notes` compared with `host` does not
_SETTING_WORDS: Final = frozenset(
    {"map", "scan", "baud", "slave", "slaveid", "ip", "addr", "address", "port", "unit", "host", "disabled"}
)


class _Column(NamedTuple):
    title: str
    section: str
    keys: tuple[str, ...]


class _Entry(NamedTuple):
    row: int  # the first that names it
    cells: dict[_Column, tuple[str, int]]  # each text, and its first row


class DeviceColumns:
    """Reads the settings of devices and links. In a table without tags, the prefix `device.` is optional."""

    def __init__(self, tables: TagTables, sheet: TagSheet, errors: list[RowError]) -> None:
        """Errors are appended to `errors`."""
        self.columns: Final[dict[int, _Column]] = {}
        self._tables: Final = tables
        self._errors: Final = errors
        self._new: Final[dict[tuple[str, str], _Entry]] = {}
        self._ignored: Final[dict[str, dict[str, None]]] = {}  # the columns that differ, by existing device
        self.unknown: Final[dict[int, str]] = {}  # ignored columns, such as `remarks`
        header = sheet.header
        known_keys = set() if TAG in header.cells else _known_keys(tables, sheet)
        places: dict[tuple[str, tuple[str, ...]], int] = {}
        for at, title in enumerate(header.cells):
            owner, *keys = title.split(".")
            if not keys or owner not in {DEVICE, _LINK}:
                if title in {DEVICE, ""} or TAG in header.cells:
                    continue
                if not _resembles_key(owner, known_keys, has_unit="unit" in header.cells):
                    self.unknown[at] = title
                    continue
                owner, keys = DEVICE, title.split(".")
            if keys[0] in {UID, "tags"}:
                text = f"found the key {keys[0]}, expected a setting that a new {owner} can copy"
                errors.append(RowError(header.number, title, text))
            column = self.columns[at] = _Column(title, f"{owner}s", tuple(keys))
            if places.setdefault(column[1:], at) != at:
                errors.append(RowError(header.number, title, "found this column twice, expected it once"))

    def has(self, key: str) -> bool:
        """Return whether the table has a column for a key of its devices."""
        return any(column[1:] == ("devices", (key,)) for column in self.columns.values())

    def cell(self, row: Row, key: str) -> str:
        """Return a row's cell for a key of its device, or an empty string."""
        places = (at for at, column in self.columns.items() if column[1:] == ("devices", (key,)))
        return cell_at(row, next(places, len(row.cells)))

    def operations(self, rows: Iterable[tuple[str, Row]], *, uses_commas: bool) -> list[Operation]:
        """Return the operations that add the missing devices and links of rows, each with its device."""
        seen: set[tuple[str, ...]] = set()
        for device, row in rows:
            if device and (cells := (device, *(cell_at(row, at) for at in self.columns))) not in seen:
                seen.add(cells)
                for column, cell in zip(self.columns.values(), cells[1:], strict=True):
                    if cell:
                        self._read(device, row, column, cell)
        return [
            Operation("add", path, self._settings(entry, self._model(*path), uses_commas=uses_commas))
            for path, entry in self._new.items()
        ]

    def notes(self) -> list[str]:
        """Return a note for each unknown column, and each existing device with other settings in the file."""
        return [
            f"The column '{clip(title)}' is ignored, because devices have no such key."
            for title in self.unknown.values()
        ] + [
            f"The device {name} exists and keeps its settings. The file differs in: {', '.join(titles)}."
            for name, titles in self._ignored.items()
        ]

    def locate(self, path: Path, text: str) -> RowError:
        """Return an error at the cell of a field path, or without a row if the table does not set it."""
        section, name, *keys = (*map(str, path), "", "")
        if (entry := self._new.get((section, name))) is None:
            return RowError(0, "", text)
        for column, (_, row) in entry.cells.items():
            if column.keys == tuple(keys[: len(column.keys)]):
                return RowError(row, column.title, text)
        return RowError(entry.row, section.removesuffix("s"), text)

    def _read(self, device: str, row: Row, column: _Column, cell: str) -> None:
        name, text = device if column.section == "devices" else self.cell(row, _LINK), ""
        existing = self._tables.settings(column.section).get(name)
        if device in self._tables.settings("devices"):
            if not _has_value(existing, column.keys, cell):
                self._ignored.setdefault(device, {})[column.title] = None
        elif not name:
            text = "found a setting of a link, expected its name too, in the column device.link"
        elif existing is None:
            entry = self._new.setdefault((column.section, name), _Entry(row.number, {}))
            first, number = entry.cells.setdefault(column, (cell, row.number))
            if first != cell:
                text = f"found '{clip(cell)}' for {clip(name)}, expected '{clip(first)}' as in row {number}"
        elif not _has_value(existing, column.keys, cell):  # the new device would read another peer
            text = f"found '{clip(cell)}', expected the setting of the existing link {name}, or a new link"
        if text:
            self._errors.append(RowError(row.number, column.title, text))

    def _text_at(self, path: Path) -> str:
        """Return a setting of a new device or link, or else of the configuration."""
        section, name, *keys = map(str, path)
        if (entry := self._new.get((section, name))) is None:
            return self._tables.workspace.text_at(path)
        return next((cell for column, (cell, _) in entry.cells.items() if column.keys == tuple(keys)), "")

    def _model(self, section: str, name: str) -> type[Model]:
        """Return the model of a new device or link, which depends on its driver."""
        kinds, is_device = self._tables.workspace.kinds, section == "devices"
        driver = (
            driver_of(self._text_at, kinds, name) if is_device else self._text_at((section, name, "driver"))
        )
        models = kinds.drivers.get(driver)
        return Device if models is None else models.device if is_device else models.link

    def _settings(self, entry: _Entry, model: type[Model], *, uses_commas: bool) -> Settings:
        settings: Settings = {}
        for column, (cell, row) in entry.cells.items():
            try:
                value = tag_cells.value_for(model, ".".join(column.keys), cell, uses_commas=uses_commas)
            except CellError as error:
                self._errors.append(RowError(row, column.title, str(error)))
                continue
            if (column.keys in _NAMES or column.keys[:-1] == ("attributes",)) and not isinstance(value, str):
                value = cell
            for key in reversed(column.keys):
                value = {key: value}
            if value != {"defaults": {}}:
                settings = merged(settings, value)
        return settings


def _known_keys(tables: TagTables, sheet: TagSheet) -> set[str]:
    """Return the keys of devices and links, for the drivers that the site or the table uses."""
    workspace = tables.workspace
    drivers = {workspace.text_at(("links", name, "driver")) for name in tables.settings("links")}
    if "link.driver" in sheet.header.cells:
        at = sheet.header.cells.index("link.driver")
        drivers.update(cell_at(row, at) for row in sheet.rows)
    return {
        field.alias or name
        for models in map(workspace.kinds.drivers.get, {*drivers, workspace.kinds.implicit_driver})
        if models is not None
        for model in (models.device, models.link)
        for name, field in model.model_fields.items()
    }


def _resembles_key(title: str, keys: set[str], *, has_unit: bool) -> bool:
    """Return whether a title may mean a setting. Ignoring that could select the wrong device."""
    words = re.findall("[a-z]+", title)
    if not _SETTING_WORDS.isdisjoint(words) or ("id" in words and not has_unit):
        return True
    return bool(difflib.get_close_matches(title, {*keys, DEVICE, UID, "tags", "use"}, 1, _SIMILARITY_MIN))


def _has_value(settings: Any, keys: tuple[str, ...], cell: str) -> bool:
    for key in keys:
        settings = settings.get(key, {}) if isinstance(settings, dict) else {}
    if isinstance(settings, int) and re.fullmatch(f"0*{settings}([.,]00?)?", cell):
        return True
    return cell == settings or tag_cells.is_unchanged("", cell, settings)
