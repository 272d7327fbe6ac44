"""The tags of a configuration as a table, and the operations that make them match an imported table."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, ClassVar, Final

import msgspec

from gateway.config.editing.document import Path, is_same
from gateway.config.editing.entries import Entries, tag_nodes
from gateway.config.editing.inherited import inherited_tag, template_tags
from gateway.config.editing.operations import Operation
from gateway.config.editing.short_forms import override_for, updated
from gateway.config.editing.style import format_inline
from gateway.config.editing.workspace import Workspace
from gateway.config.identities import device_takes_uid
from gateway.config.model import UID
from gateway.config.repeat import NUMBER
from gateway.config.scalars import clip, did_you_mean
from gateway.config.tree import Mapping, Scalar, merge_nodes, to_python
from gateway.config.virtual import VIRTUAL_KEYS
from gateway.pipeline.plan.spreadsheet import Cell
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.marked_cells import NO_RESULT
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, TAG, TagSheet
from gateway.pipeline.plan.tables.workbook import Row

_FIRST_COLUMNS: Final = ("at", "type", "unit", "description")
_HINTS_MAX: Final = 20
_SHOWN_CHARACTERS: Final = 300  # of a value in the preview
Tags = dict[str, dict[str, Any]]


class RowError(msgspec.Struct, frozen=True):
    """An error in an imported table. `row` is 0 and `column` is empty where they do not apply."""

    openapi_name: ClassVar[str] = "TagRowError"

    row: int
    column: str
    text: str


class TagTables:
    """The tags of a workspace's devices, including those from templates. Every method blocks."""

    def __init__(self, workspace: Workspace, entries: Entries) -> None:
        self.workspace: Final = workspace
        self._entries: Final = entries
        section = workspace.node_at(("devices",))
        self.devices: Final = [str(name) for name in section.items] if isinstance(section, Mapping) else []

    def template(self, device: str) -> object:
        """Return the value of a device's `use`."""
        use = self.workspace.node_at(("devices", device, "use"))
        return use.value if isinstance(use, Scalar) else None

    def tags(self, device: str) -> Tags:
        """Return a device's tags as they are written, without defaults and with inline secrets hidden."""
        nodes = dict(tag_nodes(template_tags(self.workspace, self.template(device))))
        for name, node in tag_nodes(self.workspace.node_at(("devices", device, "tags"))):
            base = nodes.get(name)
            nodes[name] = (
                merge_nodes(base, node) if isinstance(base, Mapping) and isinstance(node, Mapping) else node
            )
        tags = {str(name): to_python(node) for name, node in nodes.items() if isinstance(node, Mapping)}
        with_urls = {name: tag for name, tag in tags.items() if "://" in repr(tag)}
        if with_urls:
            tags |= self._entries.values.hide(("devices", device, "tags"), with_urls)
        return tags

    def override(self, device: str, name: str, wanted: dict[str, Any]) -> Any:
        """Return what a device must write so that a tag of its template has the wanted settings."""
        path = ("devices", device, "tags", name)
        nodes = map(self.workspace.node_at, (("templates", str(self.template(device)), *path[2:]), path))
        base, own = (None if node is None else to_python(node) for node in nodes)
        if "://" in repr((base, own)):
            base, own = (self._entries.values.hide(path, value) for value in (base, own))
        return override_for(base, own, wanted)

    def takes_uid(self, device: str) -> bool:
        """Return whether `uid` is the identity of a device's tags."""
        return device_takes_uid(self.workspace.text_at, self.workspace.kinds, device, "tag")

    def is_key(self, key: str) -> bool:
        """Return whether a tag of one of the site's drivers can have a key."""
        shape = self._entries.values.shape_at(("devices", "", "tags", "", key))
        return shape is not None or key in {*VIRTUAL_KEYS, "repeat"}

    def table(self, devices: Iterable[str]) -> tuple[list[str], list[list[Cell]]]:
        """Return the column titles and one row for each tag."""
        tags = [(device, name, tag) for device in devices for name, tag in self.tags(device).items()]
        keys = list(dict.fromkeys([*_FIRST_COLUMNS, *(key for _, _, tag in tags for key in tag)]))
        rows: list[list[Cell]] = [
            [device, name, *(tag_cells.cell_of(key, tag[key]) if key in tag else None for key in keys)]
            for device, name, tag in tags
        ]
        return [DEVICE, TAG, *map(str, keys)], rows


class TagImport:
    """Compares a table with the tags of the devices that it names.

    An empty cell removes its key, except `uid`. A key without a column stays as it is.
    """

    def __init__(
        self, tables: TagTables, sheet: TagSheet, *, device: str = "", removes: bool = False
    ) -> None:
        """With `device`, only that device is changed. `removes` removes the tags that have no row."""
        self.operations: Final[list[Operation]] = []
        self.errors: Final[list[RowError]] = []
        self.notes: Final = list(sheet.notes)
        self.added: Final[list[str]] = []
        self.changed: Final[dict[str, list[str]]] = {}  # a description of each change, by device/tag
        self.missing: Final[list[str]] = []
        self.unchanged = 0
        self._tables: Final = tables
        self._rows: Final[dict[tuple[str, str], int]] = {}
        self._tags: Final[dict[str, Tags]] = {}
        self._devices: Final = set(tables.devices)
        self._hints: Final[dict[str, str]] = {}  # for unknown devices
        self._columns: Final = self._read_header(sheet.header)
        numbers = [at for key, at in self._columns.items() if not tag_cells.is_text_key(key)]
        self._uses_commas: Final = any(
            tag_cells.has_decimal_comma(_cell(row, at)) for row in sheet.rows for at in numbers
        )
        if DEVICE not in self._columns and not device:
            self.errors.append(RowError(sheet.header.number, "", "found no column 'device', expected one"))
        if not self.errors:
            for name, row in self._rows_by_device(sheet.rows, device):
                self._read_row(name, row, sheet.header)
            self._find_missing(removes=removes)

    def locate(self, path: Path, text: str) -> RowError:
        """Return an error at the row and column of a field path."""
        _, device, _, tag, key = (*map(str, path), "", "", "", "", "")[:5]
        row = self._rows.get((device, tag), 0) if path[:1] == ("devices",) else 0
        return RowError(row, (key or TAG) if row else "", text)

    def _read_header(self, header: Row) -> dict[str, int]:
        columns: dict[str, int] = {}
        for at, title in enumerate(header.cells):
            if title in columns:
                self.errors.append(
                    RowError(header.number, title, "found this column twice, expected it once")
                )
            elif title in {DEVICE, TAG} or self._tables.is_key(title):
                columns[title] = at
            elif title:
                hint = did_you_mean(title, [*_FIRST_COLUMNS, *VIRTUAL_KEYS]) or "."
                self.notes.append(
                    f"The column '{clip(title)}' is ignored, because tags have no such key{hint}"
                )
        return columns

    def _rows_by_device(self, rows: list[Row], device: str) -> list[tuple[str, Row]]:
        at = self._columns.get(DEVICE)
        named = [(device if at is None else _cell(row, at) or device, row) for row in rows]
        names = {name for name, _ in named}
        if not device or names <= {device}:
            return named
        if len(names) == 1:
            self.notes.append(f"The tags of {clip(names.pop())} in the file are imported into {device}.")
            if self._tables.takes_uid(device):  # a copy has its own identity
                self._columns.pop(UID, None)
            return [(device, row) for row in rows]
        selected = [(name, row) for name, row in named if name == device]
        self.notes.append(f"Rows of other devices are ignored: {len(named) - len(selected)}.")
        return selected

    def _read_row(self, device: str, row: Row, header: Row) -> None:
        name = _cell(row, self._columns[TAG])
        if missing := next((key for key, at in self._columns.items() if at >= len(row.cells)), ""):
            text = (
                f"found {len(row.cells)} cells, expected {max(self._columns.values()) + 1}: "
                "add the missing values, or a separator for each empty cell"
            )
            self.errors.append(RowError(row.number, missing, text))
        elif NO_RESULT in {device, name}:
            self.errors.append(
                RowError(row.number, TAG if name == NO_RESULT else DEVICE, tag_cells.UNCALCULATED)
            )
        elif device not in self._devices:
            if device not in self._hints:  # searching is slow, and a file may name thousands of devices
                self._hints[device] = (
                    did_you_mean(device, self._devices) if len(self._hints) < _HINTS_MAX else ""
                )
            text = f"found '{clip(device)}', expected an existing device{self._hints[device]}"
            self.errors.append(RowError(row.number, DEVICE, text if device else "the device is missing"))
        elif not name:
            self.errors.append(RowError(row.number, TAG, "the name of the tag is missing"))
        elif (first := self._rows.setdefault((device, name), row.number)) != row.number:
            self.errors.append(RowError(row.number, TAG, f"found {clip(name)} again (first: row {first})"))
        elif any(cell and not _cell(header, at) for at, cell in enumerate(row.cells)):
            text = "found a cell without a column title: put quotes around values that contain the separator"
            self.errors.append(RowError(row.number, "", text))
        else:
            if device not in self._tags:
                self._tags[device] = self._tables.tags(device)
            self._compare(device, name, row)

    def _compare(self, device: str, name: str, row: Row) -> None:
        current, path = self._tags[device].get(name), ("devices", device, "tags", name)
        values, emptied = self._differences(row, current or {})
        if UID in emptied and self._tables.takes_uid(device):
            emptied.remove(UID)
        if current is None:
            self.added.append(f"{device}/{name}")
            self.operations.append(Operation("add", path, values))
        elif not values and not emptied:
            self.unchanged += 1
        else:
            refusal = inherited_tag(self._tables.workspace, self._tables.template(device), name)
            if refusal and NUMBER in name:  # a device can override only the members of an array
                self.errors.append(RowError(row.number, [*values, *emptied][0], str(refusal)))
                return
            changes = [
                f"{key} {_shown(current, key, 'not set')} → {_shown(values, key, 'removed')}"
                for key in (*values, *emptied)
            ]
            tag = {key: value for key, value in (current | values).items() if key not in emptied}
            if refusal:
                tag = self._tables.override(device, name, tag)
                changes.append("overrides the template for this device")
            self.changed[f"{device}/{name}"] = changes
            self.operations.append(Operation("set", path, tag, override=True))

    def _differences(self, row: Row, current: dict[str, Any]) -> tuple[dict[str, Any], list[str]]:
        """Return the keys that get another value, and those that are removed."""
        values, emptied = {}, []
        for key, at in self._columns.items():
            cell = _cell(row, at)
            if key in {DEVICE, TAG} or (key in current and tag_cells.is_unchanged(key, cell, current[key])):
                continue
            if not cell:
                emptied += [key] if key in current else []
                continue
            try:
                value = tag_cells.value_of_cell(key, cell, uses_commas=self._uses_commas)
            except tag_cells.CellError as error:
                self.errors.append(RowError(row.number, key, str(error)))
                continue
            value = updated(current.get(key), value, keeps_keys=False, site=(key,))
            if key not in current or not is_same(value, current[key]):
                values[key] = value
        return values, emptied

    def _find_missing(self, *, removes: bool) -> None:
        for device, tags in self._tags.items():
            template = self._tables.template(device)
            for name in tags:
                if (device, name) not in self._rows and not inherited_tag(
                    self._tables.workspace, template, name
                ):
                    self.missing.append(f"{device}/{name}")
                    if removes:
                        self.operations.append(Operation("remove", ("devices", device, "tags", name)))


def _shown(tag: dict[str, Any], key: str, if_missing: str) -> str:
    return clip(format_inline(tag[key]), _SHOWN_CHARACTERS) if key in tag else if_missing


def _cell(row: Row, at: int) -> str:
    return row.cells[at] if at < len(row.cells) else ""
