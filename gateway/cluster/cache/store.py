"""A local cache of the keys that this gateway uses in a cluster's store.

It is fast, and works while no member is reachable. The result of each read is cached, even if the key does
not exist. A value that was not confirmed within `FRESH_NS` is returned with its age.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.cluster.cache.connection import StoreConnection
from gateway.cluster.cache.copies import Copies
from gateway.cluster.cache.file import CachedValue, CacheFile
from gateway.cluster.cache.file_copies import FileCopies
from gateway.cluster.cache.followers import MarkedUpdate, WatchPool
from gateway.cluster.cache.remote import RemoteStore
from gateway.cluster.cache.sieve import Sieve
from gateway.cluster.cache.subscriber import Subscriber
from gateway.cluster.cache.write_queue import WriteQueue, operation_for, size_of
from gateway.cluster.client import NoAnswer, end_of
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX
from gateway.cluster.keyvalue.shadow_keys import is_shadow_state
from gateway.cluster.wire.caching import ProgramsStore
from gateway.cluster.wire.changes import prefix_start
from gateway.cluster.wire.commands import operation_error
from gateway.cluster.wire.files import FileReference
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.probation import Probation

_log = logging.getLogger("gateway.cache")

FRESH_NS: Final = 5_000_000_000  # a value that was confirmed this recently counts as current
RETRY_DELAY_S: Final = 1.0
REFRESH_WAIT_S: Final = 5.0  # a read waits this long for a newer value than the cached one
# Limit (Cluster): The time for which a read through a cache waits for a download.
# Beyond: The read fails, and the download continues.
DOWNLOAD_WAIT_S: Final = 25.0
SWEEP_S: Final = 600.0  # interval for evicting unused keys
WAITING_MAX: Final = 10_000  # limit on queued and set-aside changes


class StoreUnreachableError(GatewayError):
    """The request needs the store, and no member is reachable."""


class CacheResult(msgspec.Struct, frozen=True):
    """A key's value as it was `age_s` seconds ago."""

    copy: CachedValue
    age_s: float = 0.0


class Listing(msgspec.Struct, frozen=True):
    """The keys with a prefix as they were `age_s` seconds ago. A watch can continue after `revision`."""

    copies: Sequence[CachedValue]
    revision: int
    is_all: bool
    age_s: float = 0.0


class Settings(msgspec.Struct, frozen=True):
    """The configured settings of a cache."""

    bytes_max: int
    keep_s: float
    is_back: bool  # write-back: changes are queued on disk, and sent when the store is reachable
    pinned: tuple[bytes, ...] = ()  # keys with these prefixes are always cached


_Range: TypeAlias = tuple[bytes, bytes]  # as in `RangeRequest`


class CachedStore:
    """A cache in front of a cluster's store. Keep `run` running while reading and writing."""

    def __init__(
        self,
        connection: StoreConnection,
        file: CacheFile,
        settings: Settings,
        *,
        clock: Clock,
        worker: Worker,
        files: FileCopies | None = None,
        probation: Probation | None = None,
    ) -> None:
        """`worker` runs the database operations. `files` caches contents that are too large for the store."""
        self.files: Final = files
        self.settings: Final = settings
        self.sieve: Final = Sieve(settings.bytes_max)
        self._file: Final = file
        self._clock: Final = clock
        self._in_thread: Final = worker.run
        self._remote: Final = RemoteStore(connection, clock, self._save_session)
        self.copies: Final = Copies(
            file,
            self.sieve,
            settings.pinned,
            clock=clock,
            worker=worker,
            files=files,
            probation=probation or Probation(),
        )
        self.queue: Final = WriteQueue(self.copies, self._remote, files, clock=clock, worker=worker)
        self.waiting: Final = self.queue.waiting
        self._subscriber: Final = Subscriber(self.copies, self._remote)
        self._watch_pool: Final = WatchPool(connection)
        self._fetching: Final[dict[_Range, asyncio.Task[Listing]]] = {}
        self._has_outdated: Final = asyncio.Event()
        self.last_error = "no member has been reached yet"  # why the store is unreachable
        self.hits = self.misses = 0

    @property
    def revision(self) -> int:
        """The revision up to which the cache knows of all changes to its keys."""
        return self.copies.revision

    @property
    def programs(self) -> ProgramsStore | None:
        """The external engine that programs use, if a member has reported one."""
        return self.copies.programs

    @property
    def damaged_path(self) -> str:
        """The path of the renamed damaged database with its queued changes, or an empty string."""
        return str(self._file.damaged_path or "")

    @property
    def is_fresh(self) -> bool:
        """Whether the cache is connected, and knows of all but the latest changes to its keys."""
        return not self._age_s(self.copies.confirmed_ns)

    def _age_s(self, current_ns: int) -> float:
        """Return the age of a value that was current at a monotonic time, or 0 if it counts as current."""
        age_ns = self._clock.monotonic_ns() - current_ns
        is_following = self._remote.is_following and self._subscriber.has_compared and not self.last_error
        return 0.0 if is_following and age_ns < FRESH_NS else max(0.1, age_ns / 1e9)

    # Reading and writing

    async def get(self, key: bytes) -> CacheResult:
        """Return a key's value and its age. Raises `StoreUnreachableError`."""
        if (waiting := self.waiting.get(key)) is not None:
            return CacheResult(CachedValue(key, waiting.value, 0))
        cached = await self._read_cached(key)
        if cached is None or self._needs_refresh(cached):
            try:
                fetched = await self._fetch((key, b""), DOWNLOAD_WAIT_S if cached is None else REFRESH_WAIT_S)
            except StoreUnreachableError:
                cached = await self._read_cached(key)
                if cached is None and self.copies.is_absent(key):
                    age_s = self._age_s(self.copies.confirmed_ns)
                    cached = CacheResult(CachedValue(key, None, self.revision), age_s)
                if cached is None:
                    raise
            else:
                self.misses += 1
                entry = self.sieve.get(key)
                is_overtaken = entry is not None and entry.revision > fetched.revision
                newer = await self._read_cached(key) if is_overtaken else None
                return newer or CacheResult(fetched.copies[0], fetched.age_s)
        self.hits += 1
        return cached

    def _needs_refresh(self, cached: CacheResult) -> bool:
        """Return whether to read a key again. The subscription confirms a large value by its digest."""
        is_small = len(cached.copy.value or b"") <= self._remote.download.bytes
        return cached.copy.key in self.copies.outdated or (is_small and cached.age_s > 0)

    async def _read_cached(self, key: bytes) -> CacheResult | None:
        entry, current_ns = self.sieve.get(key), self.copies.current_ns(key)
        if entry is None:
            return None
        entry.is_visited = entry.is_read = True
        copy = await self.copies.on_disk(lambda: self._file.read(key))
        return None if copy is None else CacheResult(copy, self._age_s(current_ns))

    async def find(self, prefix: bytes) -> Listing:
        """Return the keys with a prefix: from the cache if it has them all, or if the store is too slow."""
        is_complete = self.copies.is_complete(prefix)
        if is_complete and self.is_fresh and not any(key.startswith(prefix) for key in self.copies.outdated):
            return self._with_queued(prefix, await self._find_cached(prefix))
        wait_s = REFRESH_WAIT_S if is_complete else DOWNLOAD_WAIT_S
        try:
            listing = await self._fetch((prefix_start(prefix), end_of(prefix)), wait_s)
        except StoreUnreachableError:
            listing = await self._find_cached(prefix)
        return self._with_queued(prefix, listing)

    async def _find_cached(self, prefix: bytes) -> Listing:
        copies = self.copies
        own_times = [at_ns for key, at_ns in copies.read_ns.items() if key.startswith(prefix)]
        current_ns, revision = min([copies.confirmed_ns, *own_times]), self.revision
        is_all = copies.is_complete(prefix)
        read = partial(self._file.read_range, prefix_start(prefix), end_of(prefix), RESULT_KEYS_MAX + 1)
        values = await copies.on_disk(read)
        age_s = max(self._age_s(current_ns), 0.0 if is_all else 0.1)
        is_all = is_all and values is not None and len(values) <= RESULT_KEYS_MAX
        return Listing((values or [])[:RESULT_KEYS_MAX], revision, is_all, age_s)

    def _with_queued(self, prefix: bytes, listing: Listing) -> Listing:
        by_key = {copy.key: copy for copy in listing.copies}
        for key, change in self.waiting.items():
            if key.startswith(prefix):
                by_key[key] = CachedValue(key, change.value, 0)
        existing = [by_key[key] for key in sorted(by_key) if by_key[key].value is not None]
        return msgspec.structs.replace(listing, copies=existing)

    async def changes(self, first: bytes, end: bytes, *, after: int | None) -> MarkedUpdate:
        """Return the next update for a key range, which may have no changes. See `ClusterClient.watch`.

        Raises `StoreUnreachableError`, or `Compacted` if the store no longer has the revision.
        """
        self._require_store()
        try:
            if after is None:
                after = (await self._remote.read(b"\0"))[0].revision
            return await self._watch_pool.next_update(first, end, after=after)
        except NoAnswer as error:
            raise StoreUnreachableError(str(error)) from error

    async def change(self, key: bytes, value: bytes | None) -> int:
        """Set a key, or delete it if `value` is None. Return the revision, or 0 if the change is queued.

        Raises `StoreUnreachableError` if the store is unreachable in write-through mode, or if the queue is
        full. Raises `GatewayError` instead of queueing a change that the lock of a move would reject.
        """
        if problem := operation_error(operation_for(key, value)):
            raise GatewayError(problem)
        if not self.settings.is_back:
            return await self._write_through(key, value)
        programs = self.programs
        if programs is not None and programs.has_moved and not (value and is_shadow_state(value)):
            raise GatewayError(
                f"{key.decode(errors='backslashreplace')} is locked: the store has moved, or is being moved, "
                f"to {programs.engine}: write it with a storage client"
            )
        queue = self.queue
        reason = self.last_error or f"{len(queue.set_aside)} are rejected, and the rest are being sent"
        earlier = queue.change_to(key)
        freed_bytes = 0 if earlier is None else size_of(key, earlier.value)
        if earlier is None and len(queue.waiting) + len(queue.set_aside) >= WAITING_MAX:
            raise StoreUnreachableError(f"the write queue is full with {WAITING_MAX} changes: {reason}")
        if queue.size_bytes - freed_bytes + size_of(key, value) > self.settings.bytes_max:
            raise StoreUnreachableError(
                f"the write queue has reached `max` with {queue.size_bytes} bytes of changes: {reason}"
            )
        await queue.enqueue(key, value)
        return 0

    async def _write_through(self, key: bytes, value: bytes | None) -> int:
        self._require_store()
        if (earlier := self.queue.change_to(key)) is not None:  # it would overwrite this write later
            advice = "see `gateway cluster rejected`" if earlier.rejection else "try again later"
            raise StoreUnreachableError(f"an earlier change to this key is not in the store yet: {advice}")
        unknown = ""
        try:
            if self.files is not None and (reference := FileReference.of(value)) is not None:
                await self.files.deliver(reference, key)
            unknown = "; it is unknown whether the change was applied"
            revision, at_ns = await self._remote.change(operation_for(key, value))
        except NoAnswer as error:
            raise StoreUnreachableError(f"{error}{unknown}") from error
        await self.copies.add_written([CachedValue(key, value, revision)], revision=revision, at_ns=at_ns)
        return revision

    def _require_store(self) -> None:
        if self.last_error:
            raise StoreUnreachableError(f"the store is unreachable: {self.last_error}")

    async def _fetch(self, keys: _Range, wait_s: float | None) -> Listing:
        """Read from the store into the cache. Concurrent calls share one download, which outlasts them."""
        self._require_store()
        task = self._fetching.get(keys)
        if task is None:
            task = self._fetching[keys] = asyncio.ensure_future(self._download(*keys))
            task.add_done_callback(partial(self._on_download_done, keys))
        await asyncio.wait([task], timeout=wait_s)
        if not task.done() or task.cancelled():
            raise StoreUnreachableError("the download from the store has not finished yet: try again later")
        return task.result()

    def _on_download_done(self, keys: _Range, task: asyncio.Task[Listing]) -> None:
        del self._fetching[keys]
        self.copies.written_during.pop(keys, None)
        if not task.cancelled():
            task.exception()  # mark the exception as retrieved, in case no caller is still waiting

    async def _download(self, first: bytes, end: bytes) -> Listing:
        written = self.copies.written_during[first, end] = {}
        try:
            result, read_ns = await self._remote.read(first, end)
        except NoAnswer as error:
            raise StoreUnreachableError(f"the store is unreachable: {error}") from error
        values = [CachedValue(entry.key, entry.value, entry.revision) for entry in result.held]
        if not values and not end:
            values = [CachedValue(first, None, result.revision)]
        age_ns = self._clock.monotonic_ns() - read_ns
        await self.copies.add_read(values, revision=result.revision, read_ns=read_ns)
        values += [
            copy for copy in written.values() if first <= copy.key < end and copy.revision > result.revision
        ]
        return Listing(values, result.revision, result.is_all, 0.0 if age_ns < FRESH_NS else age_ns / 1e9)

    # Running

    async def run(self) -> None:
        """Open the cache and keep it up to date until cancelled."""
        try:
            await self._open()
            try:
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._follow())
                    tasks.create_task(self._download_outdated())
                    tasks.create_task(self.queue.send(are_files=False))
                    tasks.create_task(self.queue.send(are_files=True))
                    tasks.create_task(self._sweep())
                    if self.files is not None:
                        tasks.create_task(self._prefetch_pinned_files(self.files))
            finally:
                self.last_error = "the cache has stopped"
                for task in self._fetching.values():
                    task.cancel()
                self._watch_pool.close()
                self._remote.connection.close()
                await asyncio.gather(*self._fetching.values(), return_exceptions=True)
                await self.copies.save()
        finally:
            await self._in_thread(self._file.close)
            if self.files is not None:
                self.files.close()

    async def _open(self) -> None:
        while (changes := await self.copies.open()) is None:  # noqa: ASYNC110 - polls the disk
            await asyncio.sleep(RETRY_DELAY_S)
        for change in changes:
            self.queue.add(change)
        self._remote.open_session = await self.copies.on_disk(self._file.read_open_session) or 0
        if self.files is not None:
            self.files.register_existing(await self.copies.on_disk(self.files.contents.scan) or {})
        if self.damaged_path:
            _log.warning("the store cache was damaged and has been reset", extra={"kept": self.damaged_path})

    async def _save_session(self, number: int) -> None:
        if self.settings.is_back:
            await self.copies.on_disk(lambda: self._file.save_session(number))

    async def _follow(self) -> None:
        is_error_logged = False
        while True:
            try:
                await self._subscriber.step()
            except NoAnswer as error:
                if not is_error_logged:
                    _log.warning("the cluster's store is unreachable", extra={"reason": str(error)})
                self.last_error, is_error_logged = str(error), True
                await asyncio.sleep(RETRY_DELAY_S)
                continue
            if self.last_error:
                _log.info("the cluster's store is reachable", extra={"revision": self.revision})
            self.last_error, is_error_logged = "", False
            if self.copies.outdated:
                self._has_outdated.set()

    async def _download_outdated(self) -> None:
        """Download the changed values that exceed one piece, while the subscription delivers the others."""
        while True:
            await self._has_outdated.wait()
            self._has_outdated.clear()
            if self.copies.disk_error:
                await self.copies.save()  # find out whether the disk works again
            for key in list(self.copies.outdated):
                if key in self.copies.outdated and key not in self.waiting and not self.copies.disk_error:
                    try:
                        await self._fetch((key, b""), None)
                    except StoreUnreachableError:
                        break  # `_follow` reports the outage, and sets the event when it ends

    async def _prefetch_pinned_files(self, files: FileCopies) -> None:
        """Prefetch the files that pinned keys refer to."""
        while True:
            await asyncio.sleep(RETRY_DELAY_S)
            missing = [file for file in self.copies.pinned_files.values() if not files.is_cached(file)]
            for reference in missing if self.is_fresh else ():
                try:
                    await files.ensure_local(reference)
                    await files.evict()
                    files.last_error = ""
                except GatewayError as error:
                    files.last_error = str(error)

    async def _sweep(self) -> None:
        while True:
            await asyncio.sleep(SWEEP_S)
            await self.copies.evict_unused(self.settings.keep_s)
