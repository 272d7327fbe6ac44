"""Copies of files that are too large for the store: bounded, and each fetched once for all."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Mapping
from typing import Final

from gateway.aio.threads import Worker
from gateway.cluster.cache.sieve import Sieve
from gateway.cluster.checked_contents import DAMAGED, CheckedContents
from gateway.cluster.contents import Contents
from gateway.cluster.file_exchange import FileExchange
from gateway.cluster.wire.files import FileReference
from gateway.core.errors import GatewayError


class FileCopies:
    """`begin` first. What waits for the cluster stays until it is there."""

    def __init__(
        self,
        contents: Contents,
        exchange: FileExchange,
        *,
        bytes_max: Callable[[], int],
        worker: Worker,
        beside: Contents | None = None,
    ) -> None:
        """`bytes_max()`: room that is left for them. `beside`: those of this gateway as a member."""
        self.contents: Final = contents
        self.exchange: Final = exchange
        self.worker: Final = worker
        self.sieve: Final = Sieve(0)
        self.trouble = ""  # why one is not in the cluster yet, or not here
        self._bytes_max: Final = bytes_max
        self._beside: Final = beside
        self._held: Final[dict[str, int]] = {}  # how often, by digest
        self._fetching: Final[dict[str, asyncio.Task[None]]] = {}

    def begin(self, found: Mapping[str, os.stat_result]) -> None:
        """These are here from before."""
        for digest, stat in found.items():
            self._note(FileReference(digest, stat.st_size))

    def _note(self, reference: FileReference) -> None:
        entry = self.sieve.put(reference.digest.encode(), reference.size, 0)
        entry.is_held |= reference.digest in self._held

    async def make_room(self) -> None:
        """Whoever reads one of those that go has it open."""
        self.sieve.bytes_max = max(0, self._bytes_max())
        for digest in self.sieve.make_room():
            await self.worker.run(lambda digest=digest: self.contents.remove(digest.decode()))  # type: ignore[misc]  # mypy does not infer it

    def hold(self, reference: FileReference) -> None:
        """It stays: its key is pinned, or the cluster does not have it yet."""
        self._held[reference.digest] = self._held.get(reference.digest, 0) + 1
        if (entry := self.sieve.get(reference.digest.encode())) is not None:
            entry.is_held = True

    def is_here(self, reference: FileReference) -> bool:
        """Whether nobody needs to be asked for it."""
        return self.sieve.get(reference.digest.encode()) is not None

    def release(self, reference: FileReference) -> None:
        """For one reason less, as `hold` gave one."""
        count = self._held.pop(reference.digest, 1) - 1
        if count:
            self._held[reference.digest] = count
        elif (entry := self.sieve.get(reference.digest.encode())) is not None:
            entry.is_held = False

    async def deliver(self, reference: FileReference) -> None:
        """As `FileExchange.deliver`."""
        beside = self._beside
        self.hold(reference)
        try:
            if beside is not None:
                await self.worker.run(lambda: self.contents.link(reference.digest, beside))
            await self.exchange.deliver(reference)
        finally:
            self.release(reference)

    async def add(self, reference: FileReference) -> None:
        """A new one is in the folder: whoever changes its key has it delivered."""
        self._note(reference)
        if reference.size > self._bytes_max():
            await self.make_room()
            raise GatewayError(f"found {reference.size} bytes, expected at most `max` of the cache")

    async def have(self, reference: FileReference) -> None:
        """Have a copy here. Raises `NoAnswer`, `StorageError`."""
        entry = self.sieve.get(reference.digest.encode())
        if entry is None or not await self._is_intact(reference):
            task = self._fetching.get(reference.digest)
            if task is None:
                task = self._fetching[reference.digest] = asyncio.ensure_future(self._fetch(reference))
                task.add_done_callback(lambda done: done.cancelled() or done.exception())  # if nobody waits
            await asyncio.shield(task)
            entry = self.sieve.get(reference.digest.encode())
        if entry is not None:
            entry.is_visited = True

    async def _is_intact(self, reference: FileReference) -> bool:
        """Return whether the copy exists and matches its digest. A damaged copy is deleted."""

        def delete(digest: str) -> None:
            with self.contents.told():
                self.contents.path(digest).with_suffix(DAMAGED).unlink()

        return await self.worker.run(lambda: CheckedContents(self.contents, delete).verify(reference.digest))

    async def _fetch(self, reference: FileReference) -> None:
        try:
            beside = self._beside
            if (
                beside is not None
                and await self.worker.run(lambda: beside.size(reference.digest)) is not None
            ):
                await self.worker.run(lambda: beside.link(reference.digest, self.contents))
            if not await self._is_intact(reference):
                await self.exchange.fetch(reference)
            self._note(reference)
        finally:
            del self._fetching[reference.digest]

    def close(self) -> None:
        """Fetch nothing more."""
        for task in self._fetching.values():
            task.cancel()
        self.exchange.close()

    async def forget_old(self, oldest_s: int) -> None:
        """Those that nobody asked for since then."""
        entries = {one.key.decode(): one for one in self.sieve}

        def old() -> list[str]:
            found = []
            for digest, entry in entries.items():
                try:
                    if entry.is_visited or entry.is_held:
                        os.utime(self.contents.path(digest))
                    elif self.contents.path(digest).stat().st_mtime < oldest_s:
                        self.contents.remove(digest)
                        found.append(digest)
                except FileNotFoundError:  # somebody removed it by hand
                    found.append(digest)
            return found

        for digest in await self.worker.run(old):
            self.sieve.remove(digest.encode())
        await self.make_room()
