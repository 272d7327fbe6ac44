"""The columns `device.KEY` and `link.KEY` of a table, which create the devices and links that are missing.

They never change an existing one: rows are often copied from one device to another, with its address.
A cell that contradicts it is an error, because the row's tag would read or command another peer.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from gateway.config.editing.document import Path
from gateway.config.editing.operations import Operation
from gateway.config.editing.short_forms import Settings, merged
from gateway.config.editing.style import format_inline
from gateway.config.imports.addresses import valid_model
from gateway.config.kinds import DriverModels
from gateway.config.model import UID, Model
from gateway.config.models import Device
from gateway.config.parsing.scalars import clip
from gateway.config.parsing.table_dialect import CellError, OctetOrder, OctetOrderError
from gateway.config.parsing.tree import to_python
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

    def __init__(
        self, tables: TagTables, sheet: TagSheet, errors: list[RowError], octets: OctetOrder
    ) -> None:
        """Errors are appended to `errors`."""
        self.columns: Final[dict[int, _Column]] = {}
        self._tables: Final = tables
        self._errors: Final = errors
        self._new: Final[dict[tuple[str, str], _Entry]] = {}
        self._octets: Final = octets
        self._has_tags: Final = TAG in sheet.header.cells
        self._checked: Final[set[tuple[str, _Column, str]]] = set()  # cells of existing devices and links
        self.needs_octets = False
        self.unknown: Final[dict[int, str]] = {}  # ignored columns, such as `remarks`
        header = sheet.header
        known_keys = set() if TAG in header.cells else _known_keys(tables, sheet)
        places: dict[tuple[str, tuple[str, ...]], int] = {}
        for at, title in enumerate(header.cells):
            owner, *keys = title.split(".")
            if not keys or owner not in {DEVICE, _LINK}:
                if title in {DEVICE, ""} or TAG in header.cells:
                    continue
                if title.startswith("#") or not _resembles_key(
                    owner, known_keys, has_unit="unit" in header.cells
                ):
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
                        self._read(device, row, column, cell, uses_commas=uses_commas)
        return [
            Operation("add", path, self._settings(path, entry, uses_commas=uses_commas))
            for path, entry in self._new.items()
        ]

    def notes(self) -> list[str]:
        """Return a note for each unknown column of a list of devices."""
        return [
            f"The column '{clip(title)}' is ignored, because devices have no such key."
            for title in self.unknown.values()
            if not title.startswith("#")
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

    def _read(self, device: str, row: Row, column: _Column, cell: str, *, uses_commas: bool) -> None:
        devices, is_device, text = self._tables.settings("devices"), column.section == "devices", ""
        name = device if is_device else self.cell(row, _LINK) or str(devices.get(device, {}).get(_LINK, ""))
        if name in self._tables.settings(column.section):
            is_for_tags = self._has_tags and is_device and column.keys in {("defaults",), ("use",)}
            if is_for_tags and self.cell(row, "defaults"):  # the tags get the differences as their own
                return
            if (name, column, cell) not in self._checked:
                self._checked.add((name, column, cell))
                self._compare(name, row.number, column, cell, uses_commas=uses_commas)
        elif not name:
            text = "found a setting of a link, expected its name too, in the column device.link"
        elif device not in devices:  # otherwise the link's name contradicts the device
            entry = self._new.setdefault((column.section, name), _Entry(row.number, {}))
            first, number = entry.cells.setdefault(column, (cell, row.number))
            if first != cell:
                text = f"found '{clip(cell)}' for {clip(name)}, expected '{clip(first)}' as in row {number}"
        if text:
            self._errors.append(RowError(row.number, column.title, text))

    def _compare(self, name: str, row: int, column: _Column, cell: str, *, uses_commas: bool) -> None:
        """Add an error unless a cell means what an existing device or link has, perhaps as a default."""
        path, first = (column.section, name), column.keys[0]
        settings = own = self._tables.settings(column.section)[name]  # whose secrets are hidden
        if (inherited := self._tables.workspace.inherited_at(settings.get("use"), (first,))) is not None:
            settings = merged({first: to_python(inherited)}, settings)
        if _has_value(settings, column.keys, cell):
            return
        error_count = len(self._errors)
        stated = self._settings(path, _Entry(row, {column: (cell, row)}), uses_commas=uses_commas)
        model = self._model(*path)
        old, new = valid_model(model, settings), valid_model(model, merged(settings, stated))
        if len(self._errors) == error_count and (old is None or new is None or dict(old) != dict(new)):
            kind, value = column.section.removesuffix("s"), tag_cells.key_in(own, ".".join(column.keys))
            expected = "the same" if value is None else clip(format_inline(value))
            remedy = f"correct the cell, change the {kind} first, or name a new {kind}"
            text = f"found '{clip(cell)}', expected {expected} as in the existing {kind} {name}: {remedy}"
            self._errors.append(RowError(row, column.title, text))

    def _text_at(self, path: Path) -> str:
        """Return a setting of a new device or link, or else of the configuration."""
        section, name, *keys = map(str, path)
        if (entry := self._new.get((section, name))) is None:
            return self._tables.workspace.text_at(path)
        return next((cell for column, (cell, _) in entry.cells.items() if column.keys == tuple(keys)), "")

    def _driver(self, section: str, name: str) -> DriverModels | None:
        kinds = self._tables.workspace.kinds
        if section == "devices":
            return kinds.drivers.get(driver_of(self._text_at, kinds, name))
        return kinds.drivers.get(self._text_at((section, name, "driver")))

    def _model(self, section: str, name: str) -> type[Model]:
        """Return the model of a device or link, which depends on its driver."""
        models = self._driver(section, name)
        return Device if models is None else models.device if section == "devices" else models.link

    def _settings(self, path: tuple[str, str], entry: _Entry, *, uses_commas: bool) -> Settings:
        settings: Settings = {}
        model, driver = self._model(*path), self._driver(*path)
        for column, (cell, row) in entry.cells.items():
            key = ".".join(column.keys)
            try:
                read = (
                    driver.tag.table_dialect.read({key: cell}, self._octets)
                    if driver and "." not in key
                    else {}
                )
                value = tag_cells.value_for(model, key, read.get(key, cell), uses_commas=uses_commas)
            except CellError as error:
                self.needs_octets |= isinstance(error, OctetOrderError)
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
