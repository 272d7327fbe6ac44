"""Keeps the label index in sync with the copy of the store, and runs queries on it."""

from __future__ import annotations

import asyncio
import logging
import sqlite3
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.aio.tasks.waiting import wait_at_most
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Compacted, Update
from gateway.cluster.storage.entries import VERSIONS, split_version_key
from gateway.cluster.storage.resuming import lacks_write
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.queries import Order, Page, Query
from gateway.core.errors import StorageError, StorageFull
from gateway.core.poison import PoisonInputError, isolated
from gateway.disk.database import storage_errors

_log = logging.getLogger("gateway.storage")

T = TypeVar("T")
BATCH_MAX: Final = 10_000  # store changes per transaction; the last revision may exceed it
PAUSE_S: Final = 0.1  # delay between index updates, unless a caller waits; coalesces frequent writes to a key
RETRY_S: Final = 1.0  # retry delay after a disk error
DISK_FULL_RETRY_S: Final = 30.0  # retry delay when the disk is full
LAG_S: Final = 10.0  # lag behind the store after which health shows a warning


class Indexer:
    """Maintains the label index; call `run`.

    `revision` is the last indexed revision, or -1 without an index.
    """

    def __init__(self, path: Path, copy: StoreCopy) -> None:
        self._path: Final = path
        self._copy: Final = copy
        self._writer: Final = Worker("storage-index")
        self._reader: Final = Worker("storage-query")
        self._index: EntryIndex | None = None
        self._connection: sqlite3.Connection | None = None  # used by the reader thread
        self._orders: dict[str, Order] = {}  # of that connection
        self._revision_changed: Final = asyncio.Condition()
        self._has_waiter: Final = asyncio.Event()  # set when a caller waits for a revision
        self.revision = -1
        self._loads = 0  # `StoreCopy.loads` of the copy that `revision` refers to
        self._query_error = ""  # storage error that a query ran into
        self.error = ""  # why indexing has stalled
        self._skipped_warning = ""  # warning about skipped entries
        self._goal = (-1, 0.0)  # a revision of the copy, and the loop time at which it was seen

    @property
    def is_outdated(self) -> bool:
        """Whether the index must be rebuilt: it may describe a store that a restore has replaced."""
        return self._copy.is_stale or self._copy.loads != self._loads

    @property
    def chunk_changes(self) -> int:
        """A number that changes when an object is added or removed."""
        return 0 if self._index is None else self._index.chunk_changes

    @property
    def warning(self) -> str:
        """A warning if queries may miss entries, otherwise "".

        Read it regularly, because it also samples the lag.
        """
        now_s = asyncio.get_running_loop().time()
        goal, since_s = self._goal
        built = -1 if self.is_outdated else self.revision
        if built >= min(goal, self._copy.revision) or not self._copy.is_loaded:
            self._goal = self._copy.revision if self._copy.is_loaded else -1, now_s
        elif now_s - since_s > LAG_S:
            state = "has been building" if built < 0 else "has lagged behind the store"
            return f"the label index {state} for more than {LAG_S:g} s: queries miss recent writes or wait"
        return self._skipped_warning

    async def run(self) -> None:
        """Build the index and keep it in sync until cancelled."""
        while True:
            try:
                with isolated(Compacted, StorageError):
                    await self._index_and_follow()
            except Compacted:
                continue
            except StorageFull as error:  # nothing is corrupt: resume once there is free space
                self._set_error(str(error))
                await asyncio.sleep(DISK_FULL_RETRY_S)
            except (StorageError, PoisonInputError) as error:
                self._set_error(str(error))
                await self._drop()
                await asyncio.sleep(RETRY_S)

    async def _index_and_follow(self) -> None:
        try:
            await self._build()
            await self._follow()
        finally:
            self._copy.holds.pop(self, None)

    def _set_error(self, error: str) -> None:
        if error != self.error:
            _log.error("the label index has stalled", extra={"reason": error})
        self.error = error

    def _update_skipped_warning(self) -> None:
        """Update the warning about skipped entries.

        Call only between index updates, which run on a thread.
        """
        warning = ""
        if self._index is not None and self._index.skipped:
            key, reason = next(iter(self._index.skipped.items()))
            name = (split_version_key(key)[0] if key.startswith(VERSIONS) else key).decode(errors="replace")
            count = len(self._index.skipped)
            warning = f"the label index skips {count} of the entries, starting with {name!r}: {reason}"
        if warning and not self._skipped_warning:
            _log.error(
                "some entries are missing from queries: replace or delete them", extra={"reason": warning}
            )
        self._skipped_warning = warning

    async def _build(self) -> None:
        await self._copy.wait_for_revision(0)
        revision, loads, items = self._copy.revision, self._copy.loads, self._copy.snapshot()
        self._copy.holds[self] = revision

        def sync() -> tuple[int, tuple[int, bytes, bytes] | None, bool]:
            """Return the revision and the newest entry that the file had, and whether the store went back."""
            index = self._index or EntryIndex(self._path)
            try:
                earlier = index.revision, None if index is self._index else index.newest_entry()
                has_gone_back = index.sync(revision, items)
            except BaseException:
                if index is not self._index:
                    index.close()
                raise
            self._index = index  # set on the thread, so `close` finds it even if `run` has ended
            return *earlier, has_gone_back

        copy = self._copy
        indexed_revision, entry, has_gone_back = await self._writer.run(sync)
        if has_gone_back or (entry is not None and lacks_write(copy, *entry)):
            copy.replaced_upto = max(copy.replaced_upto, indexed_revision, copy.loaded_at - 1)
        stored = await self._on_index(partial(EntryIndex.raise_replaced, upto=copy.replaced_upto))
        copy.replaced_upto = max(copy.replaced_upto, stored)
        self._loads = loads
        await self._advance_to(revision)

    async def _follow(self) -> None:
        if self._loads != self._copy.loads:  # reloaded meanwhile, perhaps from a restored store
            raise Compacted(self.revision + 1, self._copy.oldest)
        batch: list[Update] = []
        changes = 0
        async for update in self._copy.subscribe(from_revision=self.revision + 1):
            if self._query_error:
                raise StorageError(self._query_error)
            batch.append(update)
            changes += len(update.changes)
            is_newest = update.revision >= self._copy.revision
            if is_newest or changes >= BATCH_MAX:
                self._copy.holds[self] = update.revision
                if changes:  # otherwise there is nothing to write
                    await self._on_index(partial(EntryIndex.apply, updates=batch))
                await self._advance_to(update.revision)
                batch, changes = [], 0
                if is_newest:
                    await self._pause()

    async def _pause(self) -> None:
        await wait_at_most(PAUSE_S, self._has_waiter)
        self._has_waiter.clear()

    async def _advance_to(self, revision: int) -> None:
        self.error = ""
        self._update_skipped_warning()
        async with self._revision_changed:
            self.revision = revision
            self._revision_changed.notify_all()

    async def _drop(self) -> None:
        """Delete the index file, which may be corrupt."""
        self.revision, self._query_error = -1, ""
        index, self._index = self._index, None
        connection, self._connection = self._connection, None
        if connection is not None:
            await self._reader.run(connection.close)
        if index is not None:
            await self._writer.run(index.remove)

    async def wait_for_revision(self, revision: int) -> None:
        """Wait until the index exists and has reached `revision`."""
        if self.revision < revision:
            self._has_waiter.set()
        async with self._revision_changed:
            await self._revision_changed.wait_for(lambda: self._has_reached(revision))

    def _has_reached(self, revision: int) -> bool:
        return self.revision >= max(0, revision) and not self.is_outdated

    async def query(self, query: Query, *, may_read: Callable[[bytes], bool]) -> Page:
        """Run `query` on the index and return one page. Raises `Failure` or `StorageError`."""
        await self.wait_for_revision(0)
        indexed_revision = self.revision

        def run() -> Page:
            with storage_errors(self._path):
                if self._connection is None:
                    if self._index is None:
                        raise StorageError(f"the label index is being rebuilt: {self.error}")
                    self._connection, self._orders = self._index.reader(), {}
                return query.run(self._connection, may_read=may_read, orders=self._orders)

        page = await self._rebuild_on_error(self._reader.run(run))
        return msgspec.structs.replace(page, revision=max(page.revision, indexed_revision))

    async def call(self, function: Callable[[EntryIndex], T]) -> T:
        """Call a function with the index on its thread and return the result. Raises `StorageError`."""
        await self.wait_for_revision(0)
        return await self._on_index(function)

    async def usages(self) -> dict[str, tuple[int, int, int]]:
        """Return the number of keys and bytes that each application has written. Raises `StorageError`."""
        await self.wait_for_revision(self._copy.revision)
        return await self._on_index(EntryIndex.usages)

    async def _on_index(self, work: Callable[[EntryIndex], T]) -> T:
        index = self._index
        if index is None:
            raise StorageError(f"the label index is being rebuilt: {self.error}")
        return await self._rebuild_on_error(self._writer.run(lambda: work(index)))

    async def _rebuild_on_error(self, operation: Awaitable[T]) -> T:
        """Await an index operation.

        After a storage error, have the index rebuilt at the next store update.
        """
        try:
            return await operation
        except StorageFull:
            raise
        except StorageError as error:
            self._query_error = str(error)
            raise

    async def close(self) -> None:
        """Close the threads and the database. Call this after `run` has ended."""
        self._writer.close()
        self._reader.close()
        if self._connection is not None:
            self._connection.close()
        if self._index is not None:
            self._index.close()
