"""Finds the meaning of each title of a table: a key of the tags, or a server's name and one of its keys."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from typing import Final

import msgspec

from gateway.config.editing.short_forms import Settings
from gateway.config.kinds import ServerModels
from gateway.config.parsing.scalars import clip, did_you_mean
from gateway.config.parsing.table_dialect import (
    COMMAND_AT,
    CellError,
    Cells,
    Dialect,
    OctetOrder,
    OctetOrderError,
)
from gateway.config.secrets.secret_fields import fields_of
from gateway.core.formatting import first_few
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.signal_list import HEADINGS
from gateway.pipeline.plan.tables.site_tags import FIRST_COLUMNS, TagTables
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, TAG, RowError, TagSheet, cell_at, normalise_title

NO_VALUE: Final = frozenset({"", "-", "\u2013", "\u2014"})
_DESCRIBING: Final = frozenset({*HEADINGS, "at", "tag_unit", "access"})  # in the exports of served points
_SETTING: Final = re.compile(r"scal|fa[ck]tor|multipl|gain|offset|ratio\b|invert|invers|negat|deadband|sbo")
_NUMBER: Final = re.compile(r"[-+\u2212]?[0-9][0-9.,/e -]*%?")
_SIMILARITY_MIN: Final = 0.8


class Server(msgspec.Struct, frozen=True, eq=False):
    """A server, or one outstation of it. `keys` are those of an entry in `expose` that select it."""

    name: str
    models: ServerModels
    keys: Settings

    @property
    def dialect(self) -> Dialect:
        """The titles and notations of its protocol."""
        return self.models.exposure.table_dialect

    def key_of(self, title: str) -> str:
        """Return the key of a column that starts with the server's name, or an empty string."""
        own = title.removeprefix(f"{normalise_title(self.name)}_")
        key = self.dialect.key_of(own)
        keys = {*fields_of(self.models.exposure), *fields_of(self.models.point), "at", COMMAND_AT}
        is_known = own in self.dialect.titles or key.partition(".")[0] in keys - {*self.keys, "stride"}
        return key if is_known and own != title else ""


def servers_of(tables: TagTables) -> Iterator[Server]:
    """Yield the servers of a configuration, which need not be valid."""
    for name, link in tables.settings("links").items():
        models = tables.workspace.kinds.drivers.get(str(link.get("driver")))
        if models is not None and (server := models.server) is not None and link.get("role") == server.role:
            for station, keys in server.exposure.servers_of(name, link).items():
                yield Server(station, server, keys)


class Columns:
    """The position of each key. A column that could change a value is never ignored."""

    def __init__(
        self,
        sheet: TagSheet,
        tables: TagTables,
        *,
        sources: Collection[Dialect] | None,
        taken: Collection[int],
        octets: OctetOrder,
    ) -> None:
        """`sources` are the dialects of the table's devices, or None if it only refers to existing tags."""
        self.of_tags: Final[dict[str, int]] = {}
        self.of_servers: Final[dict[Server, dict[str, int]]] = {}
        self.errors: Final[list[RowError]] = []
        self.notes: Final[list[str]] = []
        self.needs_octets = False
        self._sheet, self._tables, self._sources, self._octets = sheet, tables, sources, octets
        self._servers: Final = list(servers_of(tables))
        titles = {
            at: title
            for at, title in enumerate(sheet.header.cells)
            if title and at not in taken and not title.startswith("#")
        }
        others = {at: title for at, title in titles.items() if not self._add(at, self._own_keys(title))}
        named = {server: set(keys) for server, keys in self.of_servers.items()}
        for at, title in others.items():
            if (sources is not None or title not in _DESCRIBING) and not self._add(
                at, self._bare(title, named)
            ):
                self._skip(at, title)
        if sources is None and not self.of_servers and "protocol" not in sheet.header.cells:
            example = first_few([f"'{server.name} address'" for server in self._servers], 5)
            expected = f"titles such as {example}" if example else "a link with role: server in the site"
            self._error("", f"found no column of a server, expected {expected}")
        numbers = [
            at
            for keys in (self.of_tags, *self.of_servers.values())
            for key, at in keys.items()
            if not tag_cells.is_text_key(key)
        ]
        self.uses_commas: Final = tag_cells.uses_commas(sheet.rows, numbers)

    def read(self, cells: Cells, dialect: Dialect) -> Cells:
        """Return cells in the notation of the configuration. Raises `CellError`."""
        return dialect.read(cells, self._octets)

    def reject(self, row: int, server: Server | None, error: CellError) -> None:
        """Add an error in the column of its key. A missing order of the octets is reported once."""
        if isinstance(error, OctetOrderError):
            if self.needs_octets:
                return
            self.needs_octets = True
        at = (self.of_tags if server is None else self.of_servers[server]).get(error.key)
        title = error.key if at is None else self._sheet.header.cells[at]
        if server is not None:
            title = (title if at is not None else f"{server.name} {title}").replace("_", " ").rstrip()
        self.errors.append(RowError(row, title, str(error)))

    def _own_keys(self, title: str) -> list[tuple[Server | None, str]]:
        keys = [title, *(dialect.key_of(title) for dialect in self._sources or ())]
        for key in ("write.at" if key == COMMAND_AT else key for key in keys):
            if key == TAG or (self._sources is not None and (key == DEVICE or self._tables.is_key(key))):
                return [(None, key)]
        return [(server, key) for server in self._servers if (key := server.key_of(title))]

    def _bare(self, title: str, named: dict[Server, set[str]]) -> list[tuple[Server | None, str]]:
        """Return what a title such as `IOA` can mean without a server's name."""
        fits: list[tuple[Server | None, str]] = [
            (server, key)
            for server in dict.fromkeys([*named, *self._servers])
            if (key := server.dialect.titles.get(title)) and key not in named.get(server, ())
        ]
        is_of_source = any(title in dialect.titles for dialect in self._sources or ())
        return [] if is_of_source else [fit for fit in fits if fit[0] in named] or fits

    def _add(self, at: int, fits: Sequence[tuple[Server | None, str]]) -> bool:
        title = self._sheet.header.cells[at]
        for server, key in fits[:1]:
            if len(fits) > 1:
                names = [fit[0].name for fit in fits if fit[0]]
                remedy = (
                    f"use one such as '{names[0]} {('address' if key == 'at' else key).replace('_', ' ')}'"
                )
                self._error(title, f"found a title that fits the servers {' and '.join(names)}: {remedy}")
            keys = self.of_tags if server is None else self.of_servers.setdefault(server, {})
            if keys.setdefault(key, at) != at:
                self._error(title, "found this column twice, expected it once")
        return bool(fits)

    def _skip(self, at: int, title: str) -> None:
        cells = [cell for row in self._sheet.rows if (cell := cell_at(row, at)) not in NO_VALUE]
        models = [server.models.point for server in self._servers]
        keys = sorted(
            {*FIRST_COLUMNS, "range", "expr", *(key for model in models for key in fields_of(model))}
        )
        server = next((s for s in self._servers if title.startswith(f"{normalise_title(s.name)}_")), None)
        if server is not None:
            own = title.removeprefix(f"{normalise_title(server.name)}_")
            expected = (
                f"a key of the points of {server.name}{did_you_mean(own, fields_of(server.models.point))}"
            )
        elif self._sources is None and self._tables.is_key(title):
            expected = "a server's name before it, or a column 'device' to change the tags"
        elif _SETTING.search(title) or difflib.get_close_matches(title, keys, 1, _SIMILARITY_MIN):
            expected = "a key of the tags, of `device.`, or of a server after its name"
        else:
            expected = "a key, because it has numbers or yes and no" if _are_settings(cells) else ""
        if "inver" in title or "negat" in title:
            expected = "a column `expr` with `not value` in the inverted rows"
        if expected and cells:
            self._error(title, f"found a column that is not imported, expected {expected}. To skip it, "
                        "start its title with #")  # fmt: skip
        else:
            self.notes.append(f"The column '{clip(title)}' is ignored, because it is no key.")

    def _error(self, title: str, text: str) -> None:
        self.errors.append(RowError(self._sheet.header.number, title, text))


def _are_settings(cells: Sequence[str]) -> bool:
    """Return whether a column has mostly numbers, or yes and no, and does not just count the rows."""
    counts = [int(cell) for cell in cells if cell.isdecimal() and len(cell) < 10]
    if len(counts) == len(cells) and counts[:1] <= [1] and all(a < b for a, b in pairwise(counts)):
        return False
    values = sum(bool(_NUMBER.fullmatch(cell)) or cell.lower() in tag_cells.ANSWERS for cell in cells)
    return 2 * values >= len(cells)
