"""Compares the rows of a table with the tags of the devices that it names."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, Final

from gateway.config.editing.document import is_same
from gateway.config.editing.inherited import inherited_tag
from gateway.config.editing.operations import Operation
from gateway.config.editing.short_forms import Settings, long_form, merged, override_for, updated
from gateway.config.editing.style import format_inline
from gateway.config.imports.review import Review
from gateway.config.model import UID
from gateway.config.parsing.scalars import clip
from gateway.config.parsing.table_dialect import CellError, Cells
from gateway.config.secrets.secret_fields import fields_of
from gateway.config.tag import Tag
from gateway.config.tags.repeat import NUMBER
from gateway.config.tags.virtual import INHERITED_VIRTUAL_KEYS
from gateway.core.encoding.csv_reader import Row
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.columns import Columns
from gateway.pipeline.plan.tables.device_columns import DeviceColumns
from gateway.pipeline.plan.tables.joined_rows import JoinedRows, command_effect
from gateway.pipeline.plan.tables.site_tags import Tags, TagTables
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, RowError

_SHOWN_CHARACTERS: Final = 300  # of a value in the preview
_COMMAND_KEYS: Final = frozenset({"write", "scale", "expr", "convert", "unit"})  # and all keys of a driver


class TagRows:
    """An empty cell removes its key, except `uid`. A key without a column stays. Errors go to `columns`."""

    def __init__(
        self,
        tables: TagTables,
        columns: Columns,
        device_columns: DeviceColumns,
        review: Review,
        copied_from: str,
        new_devices: Collection[str],
    ) -> None:
        """`copied_from` is the device of the file, if its rows are imported into another."""
        self.operations: Final[list[Operation]] = []
        self.notes: Final[list[str]] = []
        self.missing: Final[list[str]] = []
        self.writable: Final[dict[str, bool]] = {}  # for each `device/tag` of the table, after the import
        self.command_rows: Final[dict[str, int]] = {}  # 0 unless the tag's command has its own row
        self.unchanged = 0
        self._tables, self._columns, self._device_columns = tables, columns, device_columns
        self._review, self._copied_from, self._new_devices = review, copied_from, new_devices
        self._defaults: Final[dict[tuple[str, str, str], tuple[Settings, Settings] | None]] = {}

    def compare(self, rows: Sequence[tuple[str, Row]], *, removes: bool) -> None:
        """Compare the rows, each with its `device/tag`. `removes` removes the tags that have no row."""
        by_device: dict[str, dict[str, list[Row]]] = {}
        for tag, row in rows:
            device, _, name = tag.partition("/")
            by_device.setdefault(device, {}).setdefault(name, []).append(row)
        for device, listed in by_device.items():
            tags, model = self._tables.tags(device), self._tables.tag_model(device)
            defaults, template = self._tables.defaults(device), self._tables.template(device)
            for name, own in listed.items():
                joined = JoinedRows(self._columns, model, own, tags.get(name, {}), defaults)
                self.command_rows[f"{device}/{name}"] = joined.command_row
                new = self._changed(device, model, own[0], joined.cells, tags.get(name, {}))
                self._compare(device, name, own[0], tags, new)
                self._review_commands(f"{device}/{name}", tags.get(name), new, defaults)
            for name in tags:
                if name not in listed and not inherited_tag(self._tables.workspace, template, name):
                    self.missing.append(f"{device}/{name}")
                    if removes:
                        self.operations.append(Operation("remove", ("devices", device, "tags", name)))

    def _error(self, row: Row, error: CellError) -> None:
        self._columns.reject(row.number, None, error)

    def _changed(self, device: str, model: type[Tag], row: Row, cells: Cells, current: Settings) -> Settings:
        """Return a tag with the values of its cells, with regard to the device's identities and defaults."""
        tag = current
        for key in sorted(cells, key=lambda key: key.count(".")):
            cell, old = cells[key], tag_cells.key_in(tag, key)
            if old is not None and tag_cells.is_unchanged(key, cell, old):
                continue
            try:
                value = cell and tag_cells.value_for(model, key, cell, uses_commas=self._columns.uses_commas)
                if key == "write" and cell.lower() in tag_cells.FLAGS:
                    value = (old or {}) if tag_cells.FLAGS[cell.lower()] else None
                else:
                    value = (
                        updated(old, value, keeps_keys=False, site=tuple(key.split("."))) if cell else None
                    )
                if cell == "null" and "." not in key:  # it hides an inherited value
                    tag = tag | {key: None}
                elif value is not None or old is not None:
                    tag = tag_cells.with_key(tag, key, value)
            except CellError as error:
                self._error(row, error)
        if tag.get(UID) != current.get(UID) and self._tables.takes_uid(device):
            is_copy = self._copied_from or device in self._new_devices  # which has its own identity
            tag = tag_cells.with_key(tag, UID, current.get(UID) if is_copy or UID not in tag else tag[UID])
        defaults = self._defaults_of_copy(device, row)
        return tag if defaults is None else with_defaults_of(*defaults, tag)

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
        if not cell and self._copied_from in self._tables.devices:
            return self._tables.defaults(self._copied_from)
        if not cell and self._copied_from:
            self.notes.append(
                f"The file lacks the defaults of {clip(self._copied_from)}, such as its word order: "
                "compare the first values."
            )
        if not cell or device in self._new_devices:
            return None
        if not self._device_columns.has("use"):
            use = str(self._tables.template(device) or "")
        try:
            own = tag_cells.value_of_cell("", cell) or {}
            inherited = self._tables.template_defaults(use.strip('"')) if use else {}
        except (CellError, ConfigError) as error:
            key, text = "defaults", str(error)
        else:
            if inherited is None:
                key, text = "use", f"found '{clip(use)}', expected a template or map of this gateway"
            elif not isinstance(own, dict):
                key, text = "defaults", f"found '{clip(cell)}', expected settings such as {{scan: slow}}"
            else:
                return dict(merged(inherited, own))
        self._columns.errors.append(RowError(row.number, f"{DEVICE}.{key}", text))
        return None

    def _compare(self, device: str, name: str, row: Row, tags: Tags, tag: Settings) -> None:
        current, path = tags.get(name), ("devices", device, "tags", name)
        if current is None:
            self._review.report("+", f"{device}/{name}")
            self.operations.append(Operation("add", path, tag))
        elif not (keys := _differences(current, tag)):
            self.unchanged += 1
        else:
            refusal = inherited_tag(self._tables.workspace, self._tables.template(device), name)
            if refusal and NUMBER in name:  # a device can override only the members of an array
                self._error(row, CellError(str(refusal), keys[0]))
                return
            changes = [
                f"{key} {_shown(current, key, 'not set')} → {_shown(tag, key, 'removed')}" for key in keys
            ]
            if refusal:
                tag = self._tables.override(device, name, tag)
                changes.append("overrides the template for this device")
            self._review.report("~", f"{device}/{name}: {'; '.join(changes)}")
            self.operations.append(Operation("set", path, tag, override=True))

    def _review_commands(self, name: str, old: Settings | None, new: Settings, defaults: Settings) -> None:
        """Ask for consent if commands get another effect, or the `expr` that may invert a device's value."""
        before, after = {} if old is None else merged(defaults, old), merged(defaults, new)
        self.writable[name] = after.get("write") is not None
        keys = [
            key for key in _differences(before, after) if key in _COMMAND_KEYS or key not in fields_of(Tag)
        ]
        effect = command_effect(tag_cells.key_in(after, "write.expr") or after.get("expr"))
        if self.writable[name] and before.get("write") is None:
            self._review.confirm_output(
                name, f"becomes writable, with write: {_shown(after, 'write', '')}{effect}"
            )
        elif self.writable[name] and keys:
            self._review.confirm_output(name, f"is written with another {', '.join(keys)}{effect}")
        elif "expr" in keys and "at" in before:
            self._review.confirm_output(name, f"gets another expr: {_shown(after, 'expr', 'none')}")


def _differences(old: Settings, new: Settings) -> list[str]:
    return [key for key in new | old if key not in old or key not in new or not is_same(old[key], new[key])]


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
