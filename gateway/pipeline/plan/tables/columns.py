"""Finds the meaning of each title of a table: a key of the tags, or a server's name and one of its keys."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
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
from gateway.pipeline.plan.tables.site_tags import TagTables
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, TAG, RowError, TagSheet, cell_at, normalise_title

NO_VALUE: Final = frozenset({"", "-", "\u2013", "\u2014"})
_DESCRIBING: Final = frozenset({*HEADINGS, "at", "tag_unit", "access"})  # in the exports of served tags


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
    """The position of each key. Only the user can leave out a column that has cells."""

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
        unknown = [
            at
            for at, title in others.items()
            if (sources is not None or title not in _DESCRIBING)
            and not self._add(at, self._bare(title, named))
        ]
        if sources is None:  # in a table of tags, such cells are errors of their rows
            unknown += [at for at, title in enumerate(sheet.header.cells) if not title]
        self._reject_unknown(unknown)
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

    def _reject_unknown(self, places: Sequence[int]) -> None:
        """Add one error for all columns that have cells and no meaning, since any may change a value."""
        titles, rows = self._sheet.header.cells, self._sheet.rows
        used = [at for at in places if any(cell_at(row, at) not in NO_VALUE for row in rows)]
        if used:
            found = ", ".join(
                f"'{clip(titles[at])}'{self._hint(titles[at])}" if titles[at] else f"column {at + 1}"
                for at in used
            )
            self._error(
                titles[used[0]] if len(used) == 1 else "",
                f"found columns that are not imported: {found}. Give each a key as its title, such as "
                "`scale`, `expr` (with `not value` to invert) or `write.mode`, after the server's name for a "
                "served tag. To skip one, start its title with #",
            )

    def _hint(self, title: str) -> str:
        for server in self._servers:
            if (own := title.removeprefix(f"{normalise_title(server.name)}_")) != title:
                return f" (no key of {server.name}{did_you_mean(own, fields_of(server.models.point))})"
        if self._sources is None and self._tables.is_key(title):
            return " (it needs a server's name, or a column 'device' to change the tags)"
        return ""

    def _error(self, title: str, text: str) -> None:
        self.errors.append(RowError(self._sheet.header.number, title, text))
