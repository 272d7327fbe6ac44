"""Dashboards and trend views as the shared tables of a redundant pair."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Collection, Iterator, Mapping
from typing import Final, Generic

import msgspec

from gateway.api.ports import Ports
from gateway.core.pair.shared_state import Absence, Entries, Replacement, SharedTable
from gateway.features.dashboards.model import NAME_MAX, Dashboard, TrendView
from gateway.features.dashboards.store import FOLDER, VIEWS_FOLDER, Folder, Item, may_write_format


class SharedFolder(Generic[Item]):
    """A `TableOwner` with an entry for each name. Tags are named by their identities, as in the files."""

    def __init__(self, ports: Ports, directory: str, kind: type[Item]) -> None:
        self._ports: Final = ports
        self._folder: Final = Folder(ports.filesystem, ports.state / directory, kind)
        self._kind: Final = kind

    async def shared_entries(self) -> Entries:
        """Return the items. A damaged file or a lost folder deletes none on the partner."""
        return await asyncio.to_thread(self._read)

    async def merge_entries(self, changes: Mapping[str, Replacement]) -> Collection[str]:
        """Write and delete items, in the thread in which requests do so."""
        from gateway.api.management.parts import management

        return await management(self._ports).worker.run(lambda: list(self._merge(changes)))

    async def keep_copy(self, _name: str, value: bytes | None) -> str:
        """As `SharedTable.on_conflict`: save the local version under another name."""
        from gateway.api.management.parts import management

        if value is None:
            return "it had been deleted here"
        name = await management(self._ports).worker.run(lambda: self._write_copy(value))
        return f"the version of this gateway is kept as {name}"

    def _write_copy(self, value: bytes) -> str:
        fields = msgspec.json.decode(value)
        fields.pop("former_names", None)  # they still open the original
        suffix = f" (conflict {hashlib.sha256(value).hexdigest()[:6]})"
        fields["name"] = fields["name"][: NAME_MAX - len(suffix)] + suffix
        item = msgspec.convert(fields, self._kind)
        if self._folder.read().find(item.name) is None:
            self._folder.write(item)
        return item.name

    def _read(self) -> Entries:
        listing = self._folder.read()
        values = {entry.item.name.casefold(): msgspec.json.encode(entry.item) for entry in listing.entries}
        is_whole = not listing.damaged and self._folder.directory.is_dir()
        return Entries(values, Absence.DELETED if is_whole else Absence.MISSING)

    def _merge(self, changes: Mapping[str, Replacement]) -> Iterator[str]:
        listing = self._folder.read()
        for name, (old, new) in changes.items():
            entry = listing.find(name)
            if old != (None if entry is None else msgspec.json.encode(entry.item)):
                continue
            if new is not None:
                item = msgspec.json.decode(new, type=self._kind)
                if not may_write_format(item.format_version):
                    continue  # it stays pending
                self._folder.write(item, entry.file if entry else "")
            elif entry is not None:
                self._folder.delete(entry.file)
            yield name


def tables(ports: Ports) -> Iterator[SharedTable]:
    """As `Feature.shared_tables`."""
    dashboards, views = SharedFolder(ports, FOLDER, Dashboard), SharedFolder(ports, VIEWS_FOLDER, TrendView)
    yield SharedTable("dashboards", dashboards, on_conflict=dashboards.keep_copy)
    yield SharedTable("trend views", views, on_conflict=views.keep_copy)
