"""Changes to a folder of dashboards or trend views: name and version checks, limits and the audit record."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, Generic, TypeVar

from msgspec.structs import replace

from gateway.api.management.parts import ManagementParts
from gateway.api.request import ApiError, Caller
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.features.dashboards.store import DamagedFile, Folder, Item, Listing, Stored, may_write_format

T = TypeVar("T")

_log = logging.getLogger("gateway.dashboards")


class Collection(Generic[Item]):
    """A folder for request handlers. Every method raises `ApiError`.

    Hold `lock` from the `read` on which a change is based until the change is made.
    """

    def __init__(
        self, folder: Folder[Item], *, noun: str, count_max: int, parts: ManagementParts, clock: Clock
    ) -> None:
        self.lock: Final = asyncio.Lock()
        self._folder: Final = folder
        self._noun: Final = noun
        self._count_max: Final = count_max
        self._parts: Final = parts
        self._clock: Final = clock
        self._logged: list[DamagedFile] = []

    async def read(self) -> Listing[Item]:
        """Read the folder, and log each damaged file once."""
        listing = await self._run(self._folder.read)
        for damaged in listing.damaged:
            if damaged not in self._logged:
                fields = {"file": str(self._folder.directory / damaged.file), "reason": damaged.reason}
                _log.error("cannot use the file of a dashboard or trend view", extra=fields)
        self._logged = listing.damaged
        return listing

    def problems(self, listing: Listing[Item]) -> list[str]:
        """Return a sentence for each damaged file."""
        return [
            f"{self._folder.directory / entry.file} is damaged: {entry.reason}" for entry in listing.damaged
        ]

    def require(self, listing: Listing[Item], name: str, version: str = "") -> Stored[Item]:
        """Return the named item. Fails with 404 if it is missing, and 409 if it has another version."""
        entry = listing.find(name)
        if entry is None:
            missing = f"there is no {self._noun} named {name:.100}"
            raise ApiError(404, "; ".join((missing, *self.problems(listing)[:3])))
        if version and version != entry.version:
            by = f" by {entry.item.changed_by}" if entry.item.changed_by else ""
            raise ApiError(409, f"{entry.item.name} was changed{by} in the meantime", field="version")
        return entry

    async def save(
        self, caller: Caller, listing: Listing[Item], item: Item, old: Stored[Item] | None, summary: str = ""
    ) -> Stored[Item]:
        """Audit and write a new item, or the replacement of `old`. `summary` describes the change."""
        self._check_name(listing, item, old)
        if old is None and len(listing.entries) >= self._count_max:
            raise ApiError(409, f"the limit of {self._count_max} {self._noun}s is reached: delete one first")
        if not may_write_format(item.format_version):
            raise ApiError(409, "bar charts can be saved once the software update is confirmed")
        action = f"{'create' if old is None else 'change'} {self._noun}"
        await self._parts.audit.change(caller, action, f"{item.name}: {summary}" if summary else item.name)
        stamped = replace(item, changed_by=caller.name, changed_ms=self._clock.wall_ns() // 1_000_000)
        return await self._run(lambda: self._write_if_unchanged(stamped, old))

    def _check_name(self, listing: Listing[Item], item: Item, old: Stored[Item] | None) -> None:
        if (namesake := listing.find(item.name)) is not None and namesake is not old:
            raise ApiError(409, f"a {self._noun} named {namesake.item.name} already exists", field="name")

    def _write_if_unchanged(self, item: Item, old: Stored[Item] | None) -> Stored[Item]:
        """Check again and write. A pair copies its partner's edits in the same thread, but without `lock`."""
        listing = self._folder.read()
        current = None if old is None else self.require(listing, old.item.name, old.version)
        self._check_name(listing, item, current)
        return self._folder.write(item, "" if current is None else current.file)

    def _delete_if_unchanged(self, old: Stored[Item]) -> None:
        self._folder.delete(self.require(self._folder.read(), old.item.name, old.version).file)

    async def delete(self, caller: Caller, name: str, version: str) -> None:
        """Audit and delete an item."""
        async with self.lock:
            entry = self.require(await self.read(), name, version)
            await self._parts.audit.change(caller, f"delete {self._noun}", entry.item.name)
            await self._run(lambda: self._delete_if_unchanged(entry))

    async def discard(self, caller: Caller, file: str) -> None:
        """Audit and rename a damaged file, so that it is no longer reported."""
        async with self.lock:
            if all(damaged.file != file for damaged in (await self.read()).damaged):
                raise ApiError(404, f"there is no damaged file {file:.100}")
            await self._parts.audit.change(caller, f"discard damaged {self._noun}", file)
            await self._run(lambda: self._folder.discard(file))

    async def _run(self, work: Callable[[], T]) -> T:
        try:
            return await self._parts.worker.run(work)
        except StorageError as error:
            raise ApiError(507, str(error)) from error
