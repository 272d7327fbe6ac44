"""The operations that make a configuration match an imported table."""

from __future__ import annotations

from typing import Any, Final

from gateway.config.editing.document import EditError, Path, is_same
from gateway.config.editing.inherited import inherited_tag
from gateway.config.editing.operations import Operation
from gateway.config.editing.short_forms import Settings, long_form, merged, override_for, updated
from gateway.config.editing.style import format_inline
from gateway.config.model import UID
from gateway.config.parsing.scalars import clip, did_you_mean
from gateway.config.tags.repeat import NUMBER
from gateway.config.tags.virtual import INHERITED_VIRTUAL_KEYS, VIRTUAL_KEYS
from gateway.core.encoding.csv_reader import Row
from gateway.core.errors import ConfigError
from gateway.core.formatting import first_few
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.device_columns import DeviceColumns
from gateway.pipeline.plan.tables.marked_cells import NO_RESULT
from gateway.pipeline.plan.tables.site_tags import FIRST_COLUMNS, Tags, TagTables
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, TAG, RowError, TagSheet, cell_at

_HINTS_MAX: Final = 20
_SHOWN_CHARACTERS: Final = 300  # of a value in the preview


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
        self.created: Final[dict[str, dict[str, Settings]]] = {"devices": {}, "links": {}}
        self._tables = tables  # with the new devices, once they are known
        self._header: Final = sheet.header
        self._rows: Final[dict[tuple[str, str], int]] = {}
        self._tags: Final[dict[str, Tags]] = {}
        self._devices: Final = set(tables.devices)
        self._unknown: Final[set[str]] = set()  # devices that have been reported
        self._copied_from = ""  # the device of the file, if its rows are imported into another
        self._defaults: Final[dict[tuple[str, str, str], tuple[Settings, Settings] | None]] = {}
        self._device_columns: Final = DeviceColumns(tables, sheet, self.errors)
        self._check_header(device)
        rows = self._rows_by_device(sheet.rows, device)
        if not self.errors and not self._copied_from:
            self._create_devices(rows)
        self._columns: Final = self._read_header(sheet.header)
        numbers = [at for key, at in self._columns.items() if not tag_cells.is_text_key(key)]
        self._uses_commas: Final = _uses_commas(rows, numbers)
        if not self.errors:
            for name, row in rows:
                self._read_row(name, row, sheet.header)
            self._find_missing(removes=removes)

    def locate(self, path: Path, text: str) -> RowError:
        """Return an error at the row and column of a field path."""
        _, device, _, tag, key = (*map(str, path), "", "", "", "", "")[:5]
        row = self._rows.get((device, tag), 0) if path[:1] == ("devices",) else 0
        return RowError(row, key or TAG, text) if row else self._device_columns.locate(path, text)

    def _check_header(self, device: str) -> None:
        header = self._header
        if DEVICE not in header.cells and not device:
            self.errors.append(RowError(header.number, "", "found no column 'device', expected one"))
        if TAG not in header.cells and device:
            text = "found a list of devices, expected tags: import it on the Devices page"
            self.errors.append(RowError(header.number, "", text))

    def _create_devices(self, rows: list[tuple[str, Row]]) -> None:
        columns = self._device_columns
        operations = columns.operations(rows, uses_commas=_uses_commas(rows, list(columns.columns)))
        self.notes.extend(columns.notes())
        if operations and not self.errors:
            try:
                self._tables = self._tables.after(operations)  # which have their maps and drivers
            except EditError as error:
                self.errors.append(columns.locate(error.path, str(error)))
            self.operations.extend(operations)
            for operation in operations:
                section, name = map(str, operation.path)
                self.created[section][name] = operation.value
            self._devices.update(self.created["devices"])
            self._note_shared_addresses()

    def _note_shared_addresses(self) -> None:
        """Point out copied rows whose address was not changed. Sharing one is valid, but rarely meant."""
        owners: dict[str, str] = {}
        new, shared = self.created["devices"], []
        for name in sorted(self._tables.devices, key=lambda device: device in new):
            address = self._tables.address(name)
            if address and owners.setdefault(address, name) != name and name in new:
                shared.append(f"{name} (as {owners[address]})")
        if shared:
            self.notes.append(
                f"Check these new devices, which have the address of another: {first_few(shared, 10)}."
            )

    def _read_header(self, header: Row) -> dict[str, int]:
        columns: dict[str, int] = {}
        for at, title in enumerate(header.cells):
            if title in columns:
                self.errors.append(
                    RowError(header.number, title, "found this column twice, expected it once")
                )
            elif at in self._device_columns.columns:
                continue
            elif at in self._device_columns.unknown:
                self.notes.append(f"The column '{clip(title)}' is ignored, because devices have no such key.")
            elif title in {DEVICE, TAG} or self._tables.is_key(title):
                columns[title] = at
            elif title:
                hint = did_you_mean(title, [*FIRST_COLUMNS, *VIRTUAL_KEYS]) or "."
                self.notes.append(
                    f"The column '{clip(title)}' is ignored, because tags have no such key{hint}"
                )
        return columns

    def _rows_by_device(self, rows: list[Row], device: str) -> list[tuple[str, Row]]:
        at = self._header.cells.index(DEVICE) if DEVICE in self._header.cells else None
        named = [(device if at is None else cell_at(row, at) or device, row) for row in rows]
        names = {name for name, _ in named}
        if not device or names <= {device}:
            return named
        if len(names) == 1:
            self._copied_from = source = names.pop()
            self.notes.append(f"The tags of {clip(source)} in the file are imported into {device}.")
            return [(device, row) for row in rows]
        selected = [(name, row) for name, row in named if name == device]
        self.notes.append(f"Rows of other devices are ignored: {len(named) - len(selected)}.")
        return selected

    def _read_row(self, device: str, row: Row, header: Row) -> None:
        name = cell_at(row, self._columns[TAG]) if TAG in self._columns else ""
        needed = [*self._columns.values(), *(() if TAG in self._columns else self._device_columns.columns)]
        if missing := next((header.cells[at] for at in needed if at >= len(row.cells)), ""):
            text = (
                f"found {len(row.cells)} cells, expected {max(needed) + 1}: "
                "add the missing values, or a separator for each empty cell"
            )
            self.errors.append(RowError(row.number, missing, text))
        elif NO_RESULT in {device, name}:
            self.errors.append(
                RowError(row.number, TAG if name == NO_RESULT else DEVICE, tag_cells.UNCALCULATED)
            )
        elif device not in self._devices:
            self._report_unknown(device, row)
        elif any(cell and not cell_at(header, at) for at, cell in enumerate(row.cells)):
            text = "found a cell without a column title: put quotes around values that contain the separator"
            self.errors.append(RowError(row.number, "", text))
        elif not name:
            has_tag = any(cell_at(row, at) for key, at in self._columns.items() if key != DEVICE)
            if has_tag or not self._device_columns.columns:
                self.errors.append(RowError(row.number, TAG, "the name of the tag is missing"))
        elif (first := self._rows.setdefault((device, name), row.number)) != row.number:
            self.errors.append(RowError(row.number, TAG, f"found {clip(name)} again (first: row {first})"))
        else:
            if device not in self._tags:
                self._tags[device] = self._tables.tags(device)
            self._compare(device, name, row)

    def _report_unknown(self, device: str, row: Row) -> None:
        if not device:
            self.errors.append(RowError(row.number, DEVICE, "the device is missing"))
        elif device not in self._unknown:
            self._unknown.add(device)  # searching is slow, and a file may name thousands of devices
            hint = did_you_mean(device, self._devices) if len(self._unknown) <= _HINTS_MAX else ""
            expected = "an existing device, or a new one with columns such as device.link and device.unit"
            self.errors.append(
                RowError(row.number, DEVICE, f"found '{clip(device)}', expected {expected}{hint}")
            )

    def _defaults_of_copy(self, device: str, row: Row) -> tuple[Settings, Settings] | None:
        """Return the defaults under which a row was written and those of its device, if it is a copy."""
        key = (device, self._device_columns.cell(row, "defaults"), self._device_columns.cell(row, "use"))
        if key not in self._defaults:
            source, target = self._defaults_in_file(row, *key), self._tables.defaults(device)
            self._defaults[key] = None
            if source is not None and (source != target or self._copied_from):
                self._defaults[key] = source, target
            if source is not None and source != target:
                keys = ", ".join(
                    str(name) for name in source | target if source.get(name) != target.get(name)
                )
                self.notes.append(
                    f"The defaults of {device} differ from those of the file in: {keys}. "
                    "The imported tags get the file's settings as their own."
                )
        return self._defaults[key]

    def _defaults_in_file(self, row: Row, device: str, cell: str, use: str) -> Settings | None:
        """Return the defaults that a row's cells `device.defaults` and `device.use` state, or None."""
        if not cell and self._copied_from in self._devices:
            return self._tables.defaults(self._copied_from)
        if not cell and self._copied_from:
            self.notes.append(
                f"The file lacks the defaults of {clip(self._copied_from)}, such as its word order: "
                "compare the first values."
            )
        if not cell or device in self.created["devices"]:
            return None
        if "device.use" not in self._header.cells:
            use = str(self._tables.template(device) or "")
        try:
            own = tag_cells.value_of_cell("", cell) or {}
            inherited = self._tables.template_defaults(use.strip('"')) if use else {}
        except (tag_cells.CellError, ConfigError) as error:
            key, text = "defaults", str(error)
        else:
            if inherited is None:
                key, text = "use", f"found '{clip(use)}', expected a template or map of this gateway"
            elif not isinstance(own, dict):
                key, text = "defaults", f"found '{clip(cell)}', expected settings such as {{scan: slow}}"
            else:
                return dict(merged(inherited, own))
        self.errors.append(RowError(row.number, f"{DEVICE}.{key}", text))
        return None

    def _changes(self, device: str, row: Row, current: Settings) -> tuple[Settings, list[str]]:
        """Like `_differences`, with regard to the identities and defaults of the device."""
        values, emptied = self._differences(row, current)
        if UID in {*values, *emptied} and self._tables.takes_uid(device):
            emptied = [key for key in emptied if key != UID]
            if self._copied_from or device in self.created["devices"]:  # a copy has its own identity
                values.pop(UID, None)
        if defaults := self._defaults_of_copy(device, row):
            tag = {key: value for key, value in (current | values).items() if key not in emptied}
            tag = with_defaults_of(*defaults, tag)
            values = {
                key: tag[key] for key in tag if key not in current or not is_same(tag[key], current[key])
            }
            emptied = [key for key in current if key not in tag]
        return values, emptied

    def _compare(self, device: str, name: str, row: Row) -> None:
        current, path = self._tags[device].get(name), ("devices", device, "tags", name)
        values, emptied = self._changes(device, row, current or {})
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
            cell = cell_at(row, at)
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


def _uses_commas(rows: list[tuple[str, Row]], columns: list[int]) -> bool:
    cells = {cell_at(row, at) for _, row in rows for at in columns}
    return any(map(tag_cells.has_decimal_comma, cells))


def _shown(tag: dict[str, Any], key: str, if_missing: str) -> str:
    return clip(format_inline(tag[key]), _SHOWN_CHARACTERS) if key in tag else if_missing


def with_defaults_of(source: Settings, target: Settings, tag: Settings) -> Settings:
    """Return what a tag must write under the defaults `target` to mean what it does under `source`."""
    if "expr" in tag and "at" not in tag:
        source, target = (
            {key: value for key, value in defaults.items() if key in INHERITED_VIRTUAL_KEYS}
            for defaults in (source, target)
        )
    settings = {
        # an edit would combine a short form with the rest of the inherited long form
        key: (isinstance(target.get(key), dict) and long_form((key,), value)) or value
        for key, value in merged(source, tag).items()
    }
    written: Settings = override_for(target, tag, settings)
    return {key: written[key] for key in (*tag, *written) if key in written}
