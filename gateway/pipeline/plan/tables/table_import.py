"""Imports a table of devices, tags and served points, or any part of these."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from gateway.config.editing.document import EditError, Path
from gateway.config.editing.exposed_points import PointEdit, expose_operations
from gateway.config.editing.operations import Operation
from gateway.config.editing.short_forms import Settings
from gateway.config.imports.review import Review
from gateway.config.parsing.scalars import clip, did_you_mean
from gateway.config.parsing.table_dialect import OctetOrder
from gateway.config.site import Site
from gateway.core.encoding.csv_reader import Row
from gateway.core.formatting import first_few
from gateway.core.point import INTERNAL_PREFIX
from gateway.pipeline.plan.planners import Planners
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.columns import NO_VALUE, Columns
from gateway.pipeline.plan.tables.device_columns import DeviceColumns
from gateway.pipeline.plan.tables.marked_cells import NO_RESULT
from gateway.pipeline.plan.tables.point_rows import PointRows
from gateway.pipeline.plan.tables.signal_list import HEADINGS, tag_cells_of
from gateway.pipeline.plan.tables.site_tags import TagTables
from gateway.pipeline.plan.tables.tag_rows import TagRows
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, TAG, RowError, TagSheet, cell_at, names_tags

_HINTS_MAX: Final = 20  # each one compares a name with all others


class TableImport:
    """Compares a table with a configuration, and reports to `review`.

    A table with the column `device` defines tags. One with names such as `pump/speed` only refers to them.
    """

    def __init__(
        self,
        tables: TagTables,
        sheet: TagSheet,
        review: Review,
        site: Callable[[], Site],
        *,
        device: str = "",
        removes: bool = False,
        octets: OctetOrder = "",
    ) -> None:
        """With `device`, only that device is changed. `removes` removes the tags that have no row.

        `site()` is called only for served points, so that an invalid draft can get its tags.
        """
        self.errors: Final[list[RowError]] = []
        self.notes: Final = list(sheet.notes)
        self.created: Final[dict[str, dict[str, Settings]]] = {"devices": {}, "links": {}}
        self.missing: list[str] = []  # the tags of the table's devices that have no row
        self.tag_count = self.unchanged = self.omitted = 0  # `omitted`: points of its servers without a row
        self._workspace, self._tables, self._header = tables.workspace, tables, sheet.header
        self._operations: Final[list[Operation]] = []
        self._edits: Final[list[tuple[int, PointEdit]]] = []
        self._rows: Final[dict[str, int]] = {}  # the first row of each `device/tag`
        self._command_rows: Final[dict[str, int]] = {}
        self._copied_from = ""  # the device of the file, if its rows are imported into another
        self._site: Site | None = None
        self._device_columns: Final = DeviceColumns(tables, sheet, self.errors, octets)
        is_list = names_tags(sheet)
        rows = [("", row) for row in sheet.rows] if is_list else self._create_devices(sheet.rows, device)
        sources = None if is_list else {self._tables.tag_model(name).table_dialect for name in dict(rows)}
        taken = {*self._device_columns.columns, *self._device_columns.unknown}
        if is_list:
            self._site = site()
            exported = Planners(self._site).columns()  # which features add to `gateway points`
            taken.update(at for at, title in enumerate(sheet.header.cells) if title in exported)
        self._columns: Final = Columns(sheet, self._tables, sources=sources, taken=taken, octets=octets)
        columns = self._columns
        if not self.errors and not columns.errors:
            self._site = self._site or (site() if columns.of_servers else None)
            named = self._named_rows(rows, is_list=is_list)
            writable = (
                self._check_tags(named) if is_list else self._compare_tags(named, review, removes=removes)
            )
            named = [(tag, row) for tag, row in named if tag in writable]
            for server in columns.of_servers:
                assert self._site is not None
                points = PointRows(self._workspace, self._site, server, columns, review)
                points.compare(named, writable)
                self._edits.extend(points.edits)
                self.unchanged += points.unchanged
                self.omitted += points.omitted
        elif self.errors and not is_list and not dict(rows).keys() <= {"", *self._tables.devices}:
            columns.errors.clear()  # the titles depend on the driver of a device that could not be created
        self.errors.extend(columns.errors)
        self.needs_octets: Final = columns.needs_octets or self._device_columns.needs_octets

    @property
    def point_count(self) -> int:
        """The number of served points that are added or changed."""
        return len(self._edits)

    @property
    def change_count(self) -> int:
        """The number of links, devices, tags and points that are added, changed or removed."""
        return len(self._operations) + len(self._edits)

    def operations(self) -> list[Operation]:
        """Return the operations, once. It may also edit the workspace. Raises `EditError`."""
        edits = [edit for _, edit in self._edits]
        served = expose_operations(self._workspace, self._site, edits) if self._site and edits else []
        return [*self._operations, *served]

    def add_errors(self, faults: Iterable[tuple[Path, str, str]]) -> None:
        """Add the errors of the result at their rows. Each has a field path, a text, and a located text."""
        edited = {edit.tag: row for row, edit in reversed(self._edits)}
        for path, text, located in faults:
            section, name, _, tag, key = (*map(str, path), "", "", "", "", "")[:5]
            if section == "expose":
                error = RowError(edited.get(tag, self._rows.get(tag, 0)), "", text)
            elif section == "devices" and f"{name}/{tag}" in self._rows:
                row = self._command_rows.get(f"{name}/{tag}") if key == "write" else None
                error = RowError(row or self._rows[f"{name}/{tag}"], key or TAG, text)
            else:
                error = self._device_columns.locate(path, text)
            self.errors.append(error if error.row else RowError(0, "", located))

    def _error(self, row: Row, column: str, text: str) -> None:
        self.errors.append(RowError(row.number, column, text))

    def _create_devices(self, all_rows: list[Row], device: str) -> list[tuple[str, Row]]:
        """Add the missing devices and links. Return the rows to import, each with its device."""
        header, columns = self._header, self._device_columns
        if DEVICE not in header.cells and not device:
            self._error(header, "", "found no column 'device', expected one, or tags such as pump/speed")
        if TAG not in header.cells and device:
            self._error(header, "", "found a list of devices, expected tags: import it on the Devices page")
        rows = self._rows_by_device(all_rows, device)
        if self.errors or self._copied_from:
            return rows
        uses_commas = tag_cells.uses_commas((row for _, row in rows), columns.columns)
        self._operations.extend(columns.operations(rows, uses_commas=uses_commas))
        self.notes.extend(columns.notes())
        if self._operations and not self.errors:
            try:
                self._tables = self._tables.after(self._operations)  # which have their maps and drivers
            except EditError as error:
                self.errors.append(columns.locate(error.path, str(error)))
            for operation in self._operations:
                section, name = map(str, operation.path)
                self.created[section][name] = operation.value
            self._note_shared_addresses()
        return rows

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

    def _named_rows(self, rows: list[tuple[str, Row]], *, is_list: bool) -> list[tuple[str, Row]]:
        """Return the rows that name a tag of a known device, each with its `device/tag`."""
        header, columns, named, skipped = self._header, self._columns.of_tags, [], []
        needed = [*columns.values(), *(() if TAG in columns else self._device_columns.columns)]
        devices, unknown = set(self._tables.devices), set()
        for device, row in rows:
            name = cell_at(row, columns[TAG]) if TAG in columns else ""
            has_points = any(
                cell_at(row, at) for keys in self._columns.of_servers.values() for at in keys.values()
            )
            if any(
                cell and not cell_at(header, at) for at, cell in enumerate(row.cells) if not is_list
            ) or any(row.cells[len(header.cells) :]):
                text = "found more cells than titles, expected quotes around text that contains the separator"
                self._error(row, "", text)
            elif (is_list or self._columns.of_servers) and (
                not name or (is_list and "/" not in name and not has_points)
            ):
                skipped.append(str(row.number))  # a heading, or a spare address
            elif is_list:
                named.append((name, row))
            elif missing := next((header.cells[at] for at in needed if at >= len(row.cells)), ""):
                remedy = "add the missing values, or a separator for each empty cell"
                self._error(
                    row, missing, f"found {len(row.cells)} cells, expected {max(needed) + 1}: {remedy}"
                )
            elif NO_RESULT in {device, name}:
                self._error(row, TAG if name == NO_RESULT else DEVICE, tag_cells.UNCALCULATED)
            elif not device:
                self._error(row, DEVICE, "the device is missing")
            elif device not in devices and device not in unknown:
                unknown.add(device)
                hint = did_you_mean(device, devices) if len(unknown) <= _HINTS_MAX else ""
                expected = "an existing device, or a new one with columns such as device.link and device.unit"
                self._error(row, DEVICE, f"found '{clip(device)}', expected {expected}{hint}")
            elif name and device in devices:
                named.append((f"{device}/{name}", row))
            elif not name and (
                any(cell_at(row, at) for key, at in columns.items() if key != DEVICE)
                or not self._device_columns.columns
            ):
                self._error(row, TAG, "the name of the tag is missing")
        if skipped:
            self.notes.append(f"Rows that name no tag are skipped: {first_few(skipped, 5)}.")
        self._rows.update((tag, row.number) for tag, row in reversed(named))
        return named

    def _compare_tags(self, rows: list[tuple[str, Row]], review: Review, *, removes: bool) -> dict[str, bool]:
        """Compare the tags that the rows define. Return for each whether it is writable afterwards."""
        tags = TagRows(
            self._tables,
            self._columns,
            self._device_columns,
            review,
            self._copied_from,
            self.created["devices"],
        )
        tags.compare(rows, removes=removes)
        self._operations.extend(tags.operations)
        self.notes.extend(tags.notes)
        self._command_rows.update(tags.command_rows)
        self.missing, self.unchanged, self.tag_count = tags.missing, tags.unchanged, len(tags.operations)
        return tags.writable

    def _check_tags(self, rows: list[tuple[str, Row]]) -> dict[str, bool]:
        """Check that the site has the tags as the rows describe them. Return whether each is writable."""
        assert self._site is not None
        devices = [
            device for device in self._site.devices.values() if not device.name.startswith(INTERNAL_PREFIX)
        ]
        tags = {
            f"{device.name}/{name}": (device, tag) for device in devices for name, tag in device.tags.items()
        }
        titles = ["address" if title == "at" else title for title in self._header.cells]
        compared = {
            title: titles.index(title)
            for title in ("type", "unit", "low", "high", "link", "station", "address")
            if title in titles
        }
        # In a server's table of addresses, `station` has the name of its own outstation.
        outstations = {("station", server.name.partition(" ")[2]) for server in self._columns.of_servers}
        for name, row in rows:
            if name not in tags:
                hint = did_you_mean(name, tags) if len(self.errors) < _HINTS_MAX else ""
                self._error(
                    row, TAG, f"found the unknown tag '{clip(name)}', expected an existing device/tag{hint}"
                )
                continue
            own = (
                dict(zip(HEADINGS, tag_cells_of(*tags[name], tags[name][1].point), strict=True))
                if compared
                else {}
            )
            for title, at in compared.items():
                cell, value = cell_at(row, at), own[title]
                if (
                    cell not in NO_VALUE
                    and (title, cell) not in outstations
                    and value not in {None, ""}
                    and not tag_cells.is_exported(cell, value)
                ):
                    remedy = "name the server in the title, change the tag first, or start the title with #"
                    self._error(row, title, f"found '{clip(cell)}', expected the tag's {value}: {remedy}")
        return {name: tag.point.writable for name, (_, tag) in tags.items()}
