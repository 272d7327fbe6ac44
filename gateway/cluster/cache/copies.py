"""The cached values on disk, and the time at which each was last known to be current."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Final, TypeVar

from gateway.aio.tasks.threads import Worker
from gateway.cluster.cache.file import CachedValue, CacheFile, PendingChange, SyncedRevision
from gateway.cluster.cache.file_copies import FileCopies
from gateway.cluster.cache.sieve import Sieve
from gateway.cluster.keyvalue.paused_rules import PausedRules
from gateway.cluster.wire.caching import ProgramsStore
from gateway.cluster.wire.files import FileReference
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.probation import Probation

_log = logging.getLogger("gateway.cache")

T = TypeVar("T")


class Copies:
    """The cached values. Each was current at `confirmed_ns`, unless it has its own time in `read_ns`."""

    def __init__(
        self,
        file: CacheFile,
        sieve: Sieve,
        pinned: tuple[bytes, ...],
        *,
        clock: Clock,
        worker: Worker,
        files: FileCopies | None,
        probation: Probation,
    ) -> None:
        self.file: Final = file
        self.sieve: Final = sieve
        self.pinned: Final = pinned
        self.pinned_files: Final[dict[bytes, FileReference]] = {}  # by the key that refers to the file
        self.revision = 0  # the store's revision at `confirmed_ns`
        self.confirmed_ns = 0
        self.programs: ProgramsStore | None = None  # as a member last reported it
        self.paused: PausedRules | None = None  # likewise, but not persisted
        self.read_ns: Final[dict[bytes, int]] = {}
        self.loaded: tuple[bytes, ...] = ()  # prefixes whose keys are all cached or in `outdated`
        self.outdated: Final[dict[bytes, None]] = {}  # keys whose new values have yet to be downloaded
        self.unreported: Final[dict[bytes, None]] = {}  # keys stored or evicted unknown to the subscription
        # for each range that is being downloaded, the local writes that its result may lack
        self.written_during: Final[dict[tuple[bytes, bytes], dict[bytes, CachedValue]]] = {}
        self.disk_error = ""  # why the last disk operation failed
        self._undeleted: set[bytes] = set()  # keys that the next write deletes
        self._clock: Final = clock
        self._worker: Final = worker
        self._files: Final = files
        self._probation: Final = probation

    async def open(self) -> list[PendingChange] | None:
        """Open the database, and return the queued changes, or None if it fails."""
        file, now_s = self.file, self.now_s()
        opened = await self.on_disk(
            lambda: (*file.open(now_s), file.read_times(), file.read_file_references())
        )
        if opened is None:
            return None
        synced, entries, changes, read_s, references = opened
        now_ns, wall_ns = self._clock.monotonic_ns(), self._clock.wall_ns()

        def monotonic_ns(at_s: int) -> int:
            return now_ns - max(0, wall_ns - at_s * 10**9)

        self.revision, self.confirmed_ns = synced.revision, monotonic_ns(synced.at_s or self.now_s())
        self.programs = synced.programs
        self.read_ns.update({key: monotonic_ns(at_s) for key, at_s in read_s.items()})
        self.loaded = tuple(prefix for prefix in self.pinned if prefix.startswith(synced.complete))
        for key, size, revision in entries:
            self.sieve.put(key, size, revision).is_held = self.is_pinned(key)
        for copy in references:
            self._pin_file(copy)
        return changes

    def is_pinned(self, key: bytes) -> bool:
        """Return whether a key is always cached."""
        return key.startswith(self.pinned) and not key.startswith(b"\0")

    def is_complete(self, prefix: bytes) -> bool:
        """Return whether all keys with a prefix are cached."""
        entries = [self.sieve.get(key) for key in self.outdated if key.startswith(prefix)]
        have_values = all(entry is not None and entry.size > len(entry.key) for entry in entries)
        return prefix.startswith(self.loaded) and have_values

    def is_absent(self, key: bytes) -> bool:
        """Return whether a key is known not to exist, because a completely loaded prefix lacks it."""
        is_covered = self.is_pinned(key) and key.startswith(self.loaded)
        return is_covered and self.sieve.get(key) is None and key not in self.outdated

    def may_be_stale(self, first: bytes, end: bytes = b"") -> bool | None:
        """Return whether the site's copy of some keys is paused or evicted, or None if that is unknown."""
        return None if self.paused is None else bool(self.paused.covering(first, end))

    def current_ns(self, key: bytes) -> int:
        """Return the monotonic time at which a key's cached value was last known to be current."""
        return self.read_ns.get(key, self.confirmed_ns)

    async def add_written(self, copies: Sequence[CachedValue], *, revision: int, at_ns: int) -> None:
        """Cache this gateway's own writes."""
        for written in self.written_during.values():
            written.update({copy.key: copy for copy in copies})
        await self.add_read(copies, revision=revision, read_ns=at_ns)

    async def add_read(self, copies: Iterable[CachedValue], *, revision: int, read_ns: int) -> None:
        """Cache the result of a read, except for keys whose cached values are newer."""
        newer = []
        for copy in copies:
            entry = self.sieve.get(copy.key)
            # Revisions order only concurrent results, since they start again after a restore.
            if entry is None or entry.stored_ns < read_ns or entry.revision <= revision:
                self.read_ns[copy.key] = read_ns
                newer.append(copy)
            else:
                self.read_ns.setdefault(copy.key, self.confirmed_ns)
            self.unreported[copy.key] = None
        await self.save(newer)

    async def save(self, copies: Sequence[CachedValue] = (), gone: Sequence[bytes] = ()) -> None:
        """Store values, remove the keys in `gone`, and record all times, in one transaction."""
        for copy in copies:
            entry = self.sieve.put(copy.key, len(copy.key) + len(copy.value or b""), copy.revision)
            entry.is_held, entry.stored_ns = self.is_pinned(copy.key), self._clock.monotonic_ns()
            self.outdated.pop(copy.key, None)
            self._pin_file(copy)
        gone = [*gone, *self.sieve.evict(may_shrink=not self._probation.is_active)]
        self._forget(gone)
        kept = [copy for copy in copies if self.sieve.get(copy.key) is not None]
        offset_ns, now_s = self._clock.wall_ns() - self._clock.monotonic_ns(), self.now_s()
        complete = tuple(filter(self.is_complete, self.loaded))
        synced = SyncedRevision(
            self.revision, (self.confirmed_ns + offset_ns) // 10**9, complete, self.programs
        )
        read_s = {key: (at_ns + offset_ns) // 10**9 for key, at_ns in self.read_ns.items()}

        deleted, self._undeleted = [*gone, *self._undeleted], set()

        def write() -> bool:
            self.file.keep(kept, gone=deleted, heard=synced, now_s=now_s, read_s=read_s)
            return True

        try:
            if not await self.on_disk(write):
                self._forget([copy.key for copy in kept])
        except asyncio.CancelledError:  # the next write must not declare the previous values current
            self._undeleted.update(deleted, [copy.key for copy in kept])
            self._forget([copy.key for copy in kept])
            raise

    def _forget(self, keys: Iterable[bytes]) -> None:
        for key in keys:
            self.sieve.remove(key)
            self.read_ns.pop(key, None)
            if self.is_pinned(key):
                self.outdated[key] = None
            else:
                self.outdated.pop(key, None)
                self.unreported[key] = None

    def _pin_file(self, copy: CachedValue) -> None:
        if self._files is None or not self.is_pinned(copy.key):
            return
        before, reference = self.pinned_files.pop(copy.key, None), FileReference.of(copy.value)
        if reference is not None:
            self.pinned_files[copy.key] = reference
            self._files.hold(reference)
        if before is not None:
            self._files.release(before)

    async def evict_unused(self, keep_s: float) -> None:
        """Evict the keys and files that have not been used for `keep_s`."""
        used = [entry.key for entry in self.sieve if entry.is_read or entry.is_held]
        for entry in self.sieve:
            entry.is_read = False
        now_s = self.now_s()
        oldest_s = 0 if self._probation.is_active else int(now_s - keep_s)
        unused = await self.on_disk(lambda: self.file.touch(used, now_s=now_s, oldest_s=oldest_s))
        await self._drop_pinned_deletions()
        await self.save(gone=unused or ())
        if self._files is not None:
            await self._files.evict_unused(oldest_s)

    async def _drop_pinned_deletions(self) -> None:
        """Remove the entries of deleted pinned keys, which are never evicted. `is_absent` replaces them."""
        confirmed_ns = self.confirmed_ns
        missing = await self.on_disk(self.file.read_missing_keys)
        if missing is None or self.written_during or self.disk_error:
            return  # a download or the disk may have an older state of these keys
        for key in missing:
            entry = self.sieve.get(key)
            is_settled = key.startswith(self.loaded) and key not in self.read_ns
            if entry is not None and entry.is_held and is_settled and entry.stored_ns < confirmed_ns:
                self.sieve.remove(key)
                self._undeleted.add(key)

    async def on_disk(self, work: Callable[[], T]) -> T | None:
        """Run a disk operation and return its result. If it fails, set `disk_error` and return None."""
        try:
            result = await self._worker.run(work)
        except StorageError as error:
            if not self.disk_error:
                _log.warning("cannot write the store cache to disk", extra={"reason": str(error)})
            self.disk_error = str(error)
            return None
        if not self.file.has_unwritten_changes:
            self.disk_error = ""
        return result

    def now_s(self) -> int:
        """Return the wall clock time in whole seconds."""
        return self._clock.wall_ns() // 10**9
