"""Reads a signal list: finds the columns of each server, and the points in each row."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec

from gateway.config.kinds import Kinds, ServerModels
from gateway.config.models import ServerLink
from gateway.config.parsing.scalars import clip, did_you_mean, format_value
from gateway.config.site import Site
from gateway.core.encoding.csv_reader import Row
from gateway.core.formatting import first_few
from gateway.core.point import INTERNAL_PREFIX
from gateway.pipeline.plan.planners import Planners
from gateway.pipeline.plan.signal_list import HEADINGS
from gateway.pipeline.plan.tables.tag_cells import CellError, value_of_cell
from gateway.pipeline.plan.tables.tag_sheet import (
    TAG,
    RowError,
    TagSheet,
    cell_at,
    normalise_title,
    read_tag_sheet,
)

ADDRESS: Final = "address"
COMMAND: Final = "command address"
_EMPTY: Final = frozenset({"", "-", "\u2013", "\u2014"})
_INTEGER: Final = re.compile(r"([0-9]+)[.,]00?")  # not 1.000, which may be a thousand
_HINTS_MAX: Final = 20  # each one compares a name with all tags
_NAMED: Final = 5  # in a note; the others are counted
_STATION_TITLES: Final = {  # other titles of a station column; a bare `unit` is the tag's unit of measure
    "common address": ("common address", "common address of ASDU", "ASDU address", "CA", "CASDU"),
    "unit": ("unit id", "slave id", "slave address"),
}


class ListedServer(msgspec.Struct, frozen=True, eq=False):
    """A server, or one outstation of it, that can have columns in a signal list."""

    name: str
    link: ServerLink
    models: ServerModels
    keys: dict[str, Any]  # those of an entry in `expose` that select it

    @property
    def station_columns(self) -> list[str]:
        """The columns that set a key of the entry instead of the point, such as `common address`."""
        exposure = self.models.exposure
        return [column for column, key in exposure.signal_keys.items() if key in exposure.model_fields]


class Signal(msgspec.Struct, frozen=True, eq=False):
    """The cells that one row has for one server, by column. Empty cells are omitted."""

    row: int
    tag: str
    server: ListedServer
    values: dict[str, Any]


def read_signal_sheet(data: bytes, file: str, encoding: str | None, sheet: str | None = None) -> TagSheet:
    """Read a CSV file or a workbook. Blocks. Raises `ConfigError`."""
    example = "tag,scada address,scada type, as `gateway points` writes it"
    return read_tag_sheet(data, file, encoding, sheet=sheet, example=example)


def is_signal_list(sheet: TagSheet) -> bool:
    """Return whether a table has a column for a server's addresses, and mostly names like `device/tag`."""
    titles = sheet.header.cells
    if TAG not in titles or not any(title.endswith(f"_{ADDRESS}") for title in titles):
        return False
    at = titles.index(TAG)
    return 2 * sum("/" in cell_at(row, at) for row in sheet.rows) > len(sheet.rows)


class SignalSheet:
    """The points that a table lists for the servers of a site, with its errors and notes."""

    def __init__(self, sheet: TagSheet, site: Site, kinds: Kinds) -> None:
        self.errors: Final[list[RowError]] = []
        self.notes: Final = list(sheet.notes)
        self.signals: Final[list[Signal]] = []
        self.columns: Final[dict[ListedServer, dict[str, int]]] = {}  # with their positions
        self.writable: Final = {
            f"{device.name}/{name}": tag.point.writable
            for device in site.devices.values()
            if not device.name.startswith(INTERNAL_PREFIX)
            for name, tag in device.tags.items()
        }
        self._header: Final = sheet.header
        self._find_columns(site, list(_servers(site, kinds)))
        if not self.errors:
            self._read_rows(sheet.rows)

    def _find_columns(self, site: Site, servers: list[ListedServer]) -> None:
        known: dict[str, list[tuple[ListedServer, str]]] = {}
        for server in servers:
            for column in dict.fromkeys((*server.models.exposure.signal_keys, COMMAND)):
                known.setdefault(normalise_title(f"{server.name} {column}"), []).append((server, column))
        exported = (
            *HEADINGS,
            *Planners(site).columns(),
            *(f"{r.model.server} {ADDRESS}" for r in site.expose),
        )
        expected, ignored, titles = {"", "at", *map(normalise_title, exported)}, [], self._header.cells
        others = _other_station_titles(known, titles)
        known |= {title: fits for title, fits in others.items() if title not in known.keys() | expected}
        for at, title in enumerate(titles):
            if title in known and len(known[title]) > 1:
                names = " and ".join(server.name for server, _ in known[title])
                server, column = known[title][0]
                remedy = (
                    f"use one such as '{server.name} {column}'" if title in others else "rename one of them"
                )
                self._header_error(title, f"found a title that fits the servers {names}: {remedy}")
            elif (title == TAG and titles.index(title) != at) or any(
                column in self.columns.get(server, ()) for server, column in known.get(title, ())
            ):
                self._header_error(title, "found this column twice, expected it once")
            elif title in known:
                server, column = known[title][0]
                self.columns.setdefault(server, {})[column] = at
            elif title not in expected:
                ignored.append(clip(title.replace("_", " ")))
        if ignored:
            self.notes.append(f"Columns that are not imported: {first_few(ignored, _NAMED)}.")
        if TAG not in titles:
            self._header_error("", "found no column 'tag', expected one with names such as pump/speed")
        elif not servers and not site.expose:
            self._header_error("", "found no server with numbered addresses in the site: add its link")
        elif not self.columns and (ignored or not expected.issuperset(titles) or "protocol" not in titles):
            example = first_few([f"'{server.name} {ADDRESS}'" for server in servers], _NAMED) or "a server's"
            self._header_error("", f"found no column of a server, expected titles such as {example}")

    def _header_error(self, title: str, text: str) -> None:
        self.errors.append(RowError(self._header.number, title.replace("_", " "), text))

    def _read_rows(self, rows: list[Row]) -> None:
        tag_at, skipped = self._header.cells.index(TAG), []
        for row in rows:
            tag, signals = cell_at(row, tag_at), []
            for server, columns in self.columns.items():
                values = dict(self._values(row, server, columns))
                if values.keys() - server.station_columns:  # a station is often filled down
                    signals.append(Signal(row.number, tag, server, values))
            if any(row.cells[len(self._header.cells) :]):
                text = "found more cells than titles, expected quotes around text that contains the separator"
                self.errors.append(RowError(row.number, "", text))
            elif tag in self.writable:
                self.signals.extend(signals)
            elif tag and (signals or "/" in tag):
                hint = did_you_mean(tag, self.writable) if len(self.errors) < _HINTS_MAX else ""
                text = f"found the unknown tag {format_value(tag)}, expected an existing device/tag{hint}"
                self.errors.append(RowError(row.number, TAG, text))
            else:  # a heading, or a spare address
                skipped.append(str(row.number))
        if skipped:
            self.notes.append(f"Rows that name no tag are skipped: {first_few(skipped, _NAMED)}.")

    def _values(self, row: Row, server: ListedServer, columns: dict[str, int]) -> Iterator[tuple[str, Any]]:
        for column, at in columns.items():
            if (cell := cell_at(row, at)) in _EMPTY:
                continue
            try:
                value = value_of_cell("", match[1] if (match := _INTEGER.fullmatch(cell)) else cell)
            except CellError as error:
                self.errors.append(RowError(row.number, f"{server.name} {column}", str(error)))
            else:
                yield column, value if type(value) is int else " ".join(cell.split())


def _other_station_titles(
    known: dict[str, list[tuple[ListedServer, str]]], titles: Sequence[str]
) -> dict[str, list[tuple[ListedServer, str]]]:
    """Return what titles such as `CA` can mean: a station column that a server of the sheet lacks."""
    listed = [fit for title in titles for fit in known.get(title, ())]
    others: dict[str, list[tuple[ListedServer, str]]] = {}
    for server in dict.fromkeys(server for server, _ in listed):
        for column in server.station_columns:
            for word in () if (server, column) in listed else _STATION_TITLES.get(column, ()):
                for title in word, f"{server.name} {word}":
                    others.setdefault(normalise_title(title), []).append((server, column))
    return others


def _servers(site: Site, kinds: Kinds) -> Iterator[ListedServer]:
    for name, spec in site.links.items():
        models = kinds.drivers[spec.driver].server if isinstance(spec.model, ServerLink) else None
        if models is not None and models.exposure.signal_keys:
            assert isinstance(spec.model, ServerLink)
            for server, keys in models.exposure.servers_of(name, spec.model).items():
                yield ListedServer(server, spec.model, models, keys)
