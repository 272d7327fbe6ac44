"""Changes that wait for the store (`write: back`): in order, and files beside the others."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, Protocol

from gateway.cluster.cache.file import PendingChange
from gateway.cluster.cache.file_copies import FileCopies
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put
from gateway.cluster.wire.files import FileReference
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.cache")

AGAIN_S: Final = 1.0  # before a file is tried again


class ClusterWriter(Protocol):
    """What is used of `ClusterClient`."""

    async def change(self, operation: Operation) -> Outcome:
        """See there."""
        ...


class WaitingChanges:
    """All of them are on disk. `newest` has that of each key, which is what the key holds here."""

    def __init__(
        self, files: FileCopies | None, written: Callable[[PendingChange, int], Awaitable[None]]
    ) -> None:
        """`written(change, revision)`: the store has it; revision 0: a newer one has replaced it."""
        self.newest: Final[dict[bytes, PendingChange]] = {}
        self.completed = 0
        self._files: Final = files
        self._written: Final = written
        self._lanes: Final[dict[bool, list[PendingChange]]] = {False: [], True: []}  # True: files
        self._news: Final = {False: asyncio.Event(), True: asyncio.Event()}
        self._turn: Final = asyncio.Lock()  # of who writes to the store

    def __iter__(self) -> Iterator[PendingChange]:
        return iter([*self._lanes[False], *self._lanes[True]])

    def hold(self, value: bytes | None) -> None:
        """A file that is nowhere else stays here."""
        reference = FileReference.of(value)
        if self._files is not None and reference is not None:
            self._files.hold(reference)

    def add(self, change: PendingChange) -> None:
        """One more, which is on disk, and held."""
        is_file = FileReference.of(change.value) is not None
        self.newest[change.key] = change
        self._lanes[is_file].append(change)
        self._news[is_file].set()

    async def write(self, client: ClusterWriter, *, are_files: bool) -> None:
        """Until cancelled, or until the store is not reached."""
        lane, news = self._lanes[are_files], self._news[are_files]
        while True:
            while lane:
                change = lane[0]
                if not await self._deliver(change):
                    await asyncio.sleep(AGAIN_S)
                    continue
                async with self._turn:
                    await self._write_one(client, change)
                lane.pop(0)
                self.completed += 1
                self._release(change)
            news.clear()
            await news.wait()

    def _release(self, change: PendingChange) -> None:
        reference = FileReference.of(change.value)
        if self._files is not None and reference is not None:
            self._files.release(reference)

    async def _deliver(self, change: PendingChange) -> bool:
        """Whether members have what it stands for, or need it no more."""
        files, reference = self._files, FileReference.of(change.value)
        if files is None or reference is None or self.newest.get(change.key) is not change:
            return True
        try:
            await files.deliver(reference)
        except GatewayError as error:
            if files.trouble != str(error):
                key = change.key.decode(errors="replace")
                _log.warning("a file waits for the cluster", extra={"key": key, "reason": str(error)})
            files.trouble = str(error)
            return False
        files.trouble = ""
        return True

    async def _write_one(self, client: ClusterWriter, change: PendingChange) -> None:
        revision = 0
        if self.newest.get(change.key) is change:
            key, value = change.key, change.value
            revision = (await client.change(Delete(key) if value is None else Put(key, value))).revision
        await self._written(change, revision)
        if self.newest.get(change.key) is change:
            del self.newest[change.key]
