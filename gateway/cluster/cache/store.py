"""A copy of what this gateway uses of a cluster's store: quick, and there while no member is reached.

What was asked for once is kept, also that there is no such key. Changes are heard of within 2 s, so a copy is
as good as the store while members are reached. What nobody asks for goes first when it is full.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Final, Protocol, TypeVar

import msgspec

from gateway.aio.threads import Worker
from gateway.cluster.cache.file import CacheFile, Copy, KnownRevision, PendingChange
from gateway.cluster.cache.file_copies import FileCopies
from gateway.cluster.cache.followers import Followers
from gateway.cluster.cache.sieve import Entry, Sieve
from gateway.cluster.cache.waiting import WaitingChanges
from gateway.cluster.client import Compacted, Found, NoAnswer, Update, end_of
from gateway.cluster.wire.changes import first_of
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put, problem_of
from gateway.cluster.wire.files import FileReference
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError

_log = logging.getLogger("gateway.cache")

T = TypeVar("T")
FRESH_NS: Final = 5_000_000_000  # without a word of any member, nobody knows whether copies are still right
PAUSE_S: Final = 1.0  # before members are asked again
SWEEP_S: Final = 600.0  # how often what is old goes
WAITING_MAX: Final = 10_000  # changes


class Client(Protocol):
    """What is used of `ClusterClient`."""

    async def look(self, first: bytes, end: bytes = b"") -> Found:
        """See there."""
        ...

    def watch(self, first: bytes, end: bytes, *, from_revision: int) -> AsyncGenerator[Update, None]:
        """See there."""
        ...

    async def change(self, operation: Operation) -> Outcome:
        """See there."""
        ...


class Unreached(GatewayError):
    """No member answers, and nobody here knows."""


class Answer(msgspec.Struct, frozen=True):
    """What a key holds, as it was `age_s` ago."""

    copy: Copy
    age_s: float = 0.0


class Settings(msgspec.Struct, frozen=True):
    """What users say of a cache."""

    bytes_max: int
    keep_s: float
    is_back: bool  # changes are written to disk first, and to the store when it is reached
    pinned: tuple[bytes, ...] = ()  # keys that begin so are always here


class CachedStore:
    """`run` it, and ask."""

    def __init__(
        self,
        connect: Callable[[], AbstractAsyncContextManager[Client]],
        file: CacheFile,
        settings: Settings,
        *,
        clock: Clock,
        worker: Worker,
        files: FileCopies | None = None,
    ) -> None:
        """`worker`: for the file. `files`: contents that do not fit the store."""
        self.files: Final = files
        self._connect: Final = connect
        self._file: Final = file
        self.settings: Final = settings
        self._clock: Final = clock
        self._in_thread: Final = worker.run
        self.sieve: Final = Sieve(settings.bytes_max)
        self._changes: Final = WaitingChanges(files, self._written)
        self.waiting: Final = self._changes.newest
        self._pinned_files: Final[dict[bytes, FileReference]] = {}  # by key
        self._fetching: Final[dict[bytes, asyncio.Task[Copy]]] = {}
        self._newer: Final[dict[bytes, Copy]] = {}  # heard of while the same key was fetched
        self._client: Client | None = None
        self._followers: Followers | None = None
        self._heard_ns = 0
        self.revision = 0  # up to which everything was heard
        self._doubted_ns = 0  # when copies without a revision were right
        self.trouble = "no member was reached yet"
        self.disk_trouble = ""  # why nothing can be kept
        self._is_told = False  # why it was not reached at the start
        self.hits = self.misses = 0

    @property
    def written(self) -> int:
        """The number of waiting changes that have reached the store."""
        return self._changes.completed

    @property
    def set_aside(self) -> str:
        """Where a damaged file is, with the changes that waited in it; empty where there was none."""
        return str(self._file.set_aside or "")

    @property
    def is_fresh(self) -> bool:
        """Whether copies are as good as the store."""
        since_ns = self._clock.monotonic_ns() - self._heard_ns
        return self._client is not None and not self.trouble and since_ns < FRESH_NS

    # Asking

    async def get(self, key: bytes) -> Answer:
        """What a key holds. Raises `Unreached`, or `GatewayError` where it cannot be a key."""
        waiting, entry = self.waiting.get(key), self.sieve.get(key)
        if waiting is not None:
            return Answer(Copy(key, waiting.value, 0))
        if entry is None or not entry.revision or not self.is_fresh:
            try:
                fetched = Answer(await self._fetch(key))
            except Unreached:
                if entry is None:
                    raise
            else:
                self.misses += 1
                return fetched
        kept = await self._on_disk(lambda: self._file.read(key))
        if kept is None:  # it went in the meantime
            return Answer(await self._fetch(key))
        entry.is_visited = True
        self.hits += 1
        return Answer(kept, self._age_s(entry))

    async def find(self, prefix: bytes) -> tuple[Sequence[Copy], float, bool]:
        """(keys that begin so, age in seconds, whether these are all that there are)."""
        first, end = first_of(prefix), end_of(prefix)
        try:
            found = await self._ask(lambda client: client.look(first, end))
        except Unreached:
            copies = await self._on_disk(lambda: self._file.read_range(first, end, 1000)) or []
            age_s, is_all = self._age_s(), any(prefix.startswith(pinned) for pinned in self.settings.pinned)
        else:
            copies = [Copy(one.key, one.value, one.revision) for one in found.held]
            await self._keep(copies, known_as_of=found.revision)
            age_s, is_all = 0.0, found.is_all
        kept = {one.key: one for one in copies}
        for key, change in self.waiting.items():
            if key.startswith(prefix):
                kept[key] = Copy(key, change.value, 0)
        return [kept[key] for key in sorted(kept) if kept[key].value is not None], age_s, is_all

    async def changes(self, first: bytes, end: bytes, *, after: int | None) -> Update:
        """What changed next of some keys, or the word that nothing did: see `ClusterClient.watch`.

        Raises `Unreached`, or `Compacted` where that is too long ago.
        """
        if self._followers is None:
            raise Unreached(f"the store is not reached: {self.trouble}")
        try:
            return await self._followers.hear(first, end, after=self.revision if after is None else after)
        except NoAnswer as error:
            raise Unreached(str(error)) from error

    async def change(self, key: bytes, value: bytes | None) -> int:
        """Set or remove a key. Returns the revision, or 0: it is on this disk, and goes to the store later.

        Raises `Unreached` where it must be in the store at once and that is not reached.
        """
        operation: Operation = Delete(key) if value is None else Put(key, value)
        if problem := problem_of(operation):
            raise GatewayError(problem)
        reference = FileReference.of(value)
        if not self.settings.is_back:
            if self.files is not None and reference is not None:
                files = self.files
                await self._ask(lambda _: files.deliver(reference))
            unknown = "; whether the change was made is not known"
            outcome = await self._ask(lambda client: client.change(operation), unknown)
            await self._keep([Copy(key, value, outcome.revision)], known_as_of=outcome.revision)
            return outcome.revision
        waiting = list(self._changes)
        if len(waiting) >= WAITING_MAX:
            raise Unreached(f"{WAITING_MAX} changes wait for the store already: {self.trouble}")
        size = sum([_size_of(one.key, one.value) for one in waiting])
        if size + _size_of(key, value) > self.settings.bytes_max:
            raise Unreached(
                f"changes of {size} bytes wait for the store already, `max` is full: {self.trouble}"
            )
        self._changes.hold(value)
        self._changes.add(await self._in_thread(lambda: self._file.wait(key, value)))
        return 0

    async def _written(self, change: PendingChange, revision: int) -> None:
        if revision:
            await self._keep([Copy(change.key, change.value, revision)], known_as_of=revision)
        await self._on_disk(partial(self._file.written, change))

    async def _ask(self, ask: Callable[[Client], Awaitable[T]], unknown: str = "") -> T:
        if self._client is None:
            raise Unreached(f"the store is not reached: {self.trouble}")
        try:
            return await ask(self._client)
        except NoAnswer as error:
            raise Unreached(f"{error}{unknown}") from error

    async def _fetch(self, key: bytes) -> Copy:
        """Once, however many ask."""
        task = self._fetching.get(key)
        if task is None:
            task = self._fetching[key] = asyncio.ensure_future(self._fetch_once(key))
            task.add_done_callback(partial(self._fetched, key))
        return await asyncio.shield(task)

    def _fetched(self, key: bytes, task: asyncio.Task[Copy]) -> None:
        del self._fetching[key]
        if not task.cancelled():
            task.exception()  # whoever asked has it, if they still wait

    async def _fetch_once(self, key: bytes) -> Copy:
        try:
            found = await self._ask(lambda client: client.look(key))
            copy = Copy(key, found.held[0].value if found.held else None, found.revision)
            newer = self._newer.get(key)
            copy = copy if newer is None or newer.revision <= copy.revision else newer
            await self._keep([copy], known_as_of=copy.revision)
            return copy
        finally:
            self._newer.pop(key, None)

    def _age_s(self, entry: Entry | None = None) -> float:
        """For how long nobody could say whether copies are right; 0 while members are reached."""
        if entry is not None and not entry.revision:
            return (self._clock.monotonic_ns() - self._doubted_ns) / 1e9
        return 0.0 if self.is_fresh else (self._clock.monotonic_ns() - self._heard_ns) / 1e9

    # Keeping

    def _is_pinned(self, key: bytes) -> bool:
        return key.startswith(self.settings.pinned)

    async def _keep(self, copies: Iterable[Copy], *, known_as_of: int) -> None:
        """Note what is newer than what is here."""
        fresh = []
        for copy in copies:
            entry = self.sieve.get(copy.key)
            if entry is not None and entry.revision > known_as_of:
                continue
            size = len(copy.key) + len(copy.value or b"")
            entry = self.sieve.put(copy.key, size, known_as_of)
            entry.is_held = self._is_pinned(copy.key)
            if entry.is_held and self.files is not None:
                self._pin(self.files, copy)
            fresh.append(copy)
        gone = self.sieve.make_room()
        if await self._note([copy for copy in fresh if self.sieve.get(copy.key) is not None], gone):
            return
        for copy in fresh:
            entry = self.sieve.get(copy.key)
            if entry is not None and entry.revision == known_as_of:
                self.sieve.remove(copy.key)

    def _pin(self, files: FileCopies, copy: Copy) -> None:
        before, reference = self._pinned_files.pop(copy.key, None), FileReference.of(copy.value)
        if reference is not None:
            self._pinned_files[copy.key] = reference
            files.hold(reference)
        if before is not None:
            files.release(before)

    async def _note(self, copies: Sequence[Copy] = (), gone: Sequence[bytes] = ()) -> bool:
        now_s = self._now_s()
        heard = KnownRevision(self.revision, now_s - int(self._age_s()))

        def keep() -> bool:
            self._file.keep(copies, gone=gone, heard=heard, now_s=now_s)
            return True

        return await self._on_disk(keep) is not None

    async def _on_disk(self, work: Callable[[], T]) -> T | None:
        """None where the disk fails: that may cost copies, and no answer."""
        try:
            found = await self._in_thread(work)
        except StorageError as error:
            if not self.disk_trouble:
                _log.warning("copies of the store cannot be kept", extra={"reason": str(error)})
            self.disk_trouble = str(error)
            return None
        self.disk_trouble = ""
        return found

    def _now_s(self) -> int:
        return self._clock.wall_ns() // 1_000_000_000

    # Running

    async def run(self) -> None:
        """Until cancelled."""
        try:
            await self._open()
            try:
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._follow())
                    tasks.create_task(self._sweep())
                    if self.files is not None:
                        tasks.create_task(self._fill(self.files))
            finally:
                await self._note()
        finally:
            await self._in_thread(self._file.close)
            if self.files is not None:
                self.files.close()

    async def _open(self) -> None:
        while True:
            opened = await self._on_disk(self._file.open)
            if opened is not None:
                break
            await asyncio.sleep(PAUSE_S)
        heard, copies, changes = opened
        if self.files is not None:
            self.files.begin(await self._on_disk(self.files.contents.begin) or {})
        if self.set_aside:
            _log.warning("the copy of the store was damaged, and begins anew", extra={"kept": self.set_aside})
        self.revision = heard.revision
        since_s = max(0, self._now_s() - heard.at_s) if heard.at_s else 0
        self._heard_ns = self._clock.monotonic_ns() - since_s * 1_000_000_000
        for key, size, revision in copies:
            self.sieve.put(key, size, revision).is_held = self._is_pinned(key)
        for change in changes:
            self._changes.hold(change.value)
            self._changes.add(change)

    async def _follow(self) -> None:
        while True:
            try:
                async with self._connect() as client:
                    self._client = client
                    self._followers = Followers(
                        lambda first, end, revision: client.watch(first, end, from_revision=revision)
                    )
                    await self._catch_up(client)
                    await until_one_ends(
                        self._changes.write(client, are_files=False),
                        self._changes.write(client, are_files=True),
                        self._hear(client),
                    )
            except GatewayError as error:
                if not self.trouble or not self._is_told:
                    _log.warning("the store of the cluster is not reached", extra={"reason": str(error)})
                self.trouble, self._is_told = str(error), True
            finally:
                self._client = self._followers = None
            await asyncio.sleep(PAUSE_S)

    async def _catch_up(self, client: Client) -> None:
        """Pinned keys, and the revision to go on from."""
        if not self.revision:
            revision = (await client.look(b"\0")).revision
            await self._in_thread(self._file.doubt)
            for entry in self.sieve:
                entry.revision = 0
            self.revision, self._doubted_ns = revision, self._heard_ns
        for prefix in self.settings.pinned:
            first = prefix
            while True:
                found = await client.look(first, end_of(prefix))
                copies = [Copy(one.key, one.value, one.revision) for one in found.held]
                await self._keep(copies, known_as_of=found.revision)
                if found.is_all or not copies:
                    break
                first = copies[-1].key + b"\0"
            gone = [one.key for one in self.sieve if one.key.startswith(prefix) and not one.revision]
            await self._keep([Copy(key, None, found.revision) for key in gone], known_as_of=found.revision)

    async def _hear(self, client: Client) -> None:
        """What changes in the store. Ends where too much was missed: then copies are asked for again."""
        try:
            async for update in client.watch(b"\0", end_of(b""), from_revision=self.revision + 1):
                known = [
                    Copy(one.key, None if one.item is None else one.item.value, one.revision)
                    for one in update.changes
                    if self.sieve.get(one.key) is not None or self._is_pinned(one.key)
                ]
                self._newer.update(
                    {
                        one.key: Copy(one.key, None if one.item is None else one.item.value, one.revision)
                        for one in update.changes
                        if one.key in self._fetching
                    }
                )
                self.revision = update.revision
                if known:
                    await self._keep(known, known_as_of=update.revision)
                if not update.changes:  # nothing more changed up to now
                    if self.trouble:
                        _log.info("the store of the cluster is reached", extra={"revision": self.revision})
                    self._heard_ns, self.trouble = self._clock.monotonic_ns(), ""
        except Compacted:
            self.revision = 0
            raise

    async def _fill(self, files: FileCopies) -> None:
        """Have the contents of pinned keys here, also if nobody asked for them."""
        while True:
            await asyncio.sleep(PAUSE_S)
            missing = [one for one in self._pinned_files.values() if not files.is_here(one)]
            for reference in missing if self.is_fresh else ():
                try:
                    await files.have(reference)
                    await files.make_room()
                    files.trouble = ""
                except GatewayError as error:
                    files.trouble = str(error)

    async def _sweep(self) -> None:
        """Forget what nobody asked for since long."""
        while True:
            await asyncio.sleep(SWEEP_S)
            await self._forget_old()

    async def _forget_old(self) -> None:
        used = [entry.key for entry in self.sieve if entry.is_visited or entry.is_held]
        now_s = self._now_s()
        oldest_s = int(now_s - self.settings.keep_s)
        gone = await self._on_disk(lambda: self._file.touch(used, now_s=now_s, oldest_s=oldest_s)) or []
        for key in gone:
            self.sieve.remove(key)
        await self._note(gone=gone)
        if self.files is not None:
            await self.files.forget_old(oldest_s)


def _size_of(key: bytes, value: bytes | None) -> int:
    reference = FileReference.of(value)
    return len(key) + len(value or b"") + (0 if reference is None else reference.size)


async def until_one_ends(*works: Coroutine[None, None, None]) -> None:
    """Run them beside each other; the others are ended with the first. Raises what that raised."""
    tasks = [asyncio.ensure_future(work) for work in works]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        await task
