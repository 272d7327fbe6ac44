"""The whole store in memory, kept up by one watch: reads, watches, indexes and rights use it."""

from __future__ import annotations

import asyncio
import logging
from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from functools import partial
from operator import attrgetter
from typing import Final

import msgspec

from gateway.cluster.item_map import ItemMap
from gateway.cluster.storage.engine import Compacted, Engine, Update
from gateway.cluster.storage.entries import DETAILS, Details
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL
from gateway.cluster.storage.recent_changes import replay
from gateway.cluster.wire.changes import Change, Item, end_of
from gateway.core.errors import GatewayError
from gateway.core.fullness import TableLoad

_log = logging.getLogger("gateway.storage")

FIRST: Final = b"\x00"  # no key is below it
LAST: Final = end_of(b"")
# Limit (Storage platform): Changes that are kept for watches that fall behind.
# Beyond: The watch is notified that it missed changes.
CHANGES_MAX: Final = 20_000  # remembered for those who are behind …
CHANGES_BYTES_MAX: Final = 32 << 20  # … with keys and values of so many bytes
HELD_SHARE: Final = 8  # `holds` extend these limits to an eighth of the number of keys
WORD_S: Final = 2.0  # silence is never longer for who subscribes
AGAIN_S: Final = 0.5  # until the engine is asked again
GATHER_S: Final = 0.02  # that changes gather after others, unless somebody waits for them
# Limit (Storage platform): Watches at one member.
# Beyond: `RESOURCE_EXHAUSTED`.
WATCHES_MAX: Final = 2000
_REVISION: Final = attrgetter("revision")
_details: Final = msgspec.msgpack.Decoder(Details).decode


class RangeWaiter(msgspec.Struct, frozen=True, eq=False):
    """Somebody who wants to know when a key of a range changes."""

    first: bytes
    end: bytes
    woken: asyncio.Future[None]


class StoreCopy:
    """`run` it. Once it `is_loaded` it holds what the store held at `revision`.

    While the engine does not answer it goes on as it was: `heard_s` says since when.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine: Final = engine
        self._items = ItemMap()
        self._updates: list[Update] = []
        self._changes = 0
        self._bytes = 0
        self._waiting: dict[RangeWaiter, None] = {}  # woken in the order of their coming
        self._arrivals: list[tuple[int, asyncio.Future[None]]] = []  # who waits for a revision
        self._gathering: asyncio.Future[None] | None = None
        self._asking: asyncio.Task[int] | None = None  # the engine, up to where all is confirmed
        self._asked_next: asyncio.Task[int] | None = None
        self._watches_refused = 0
        self.loads = 0  # how often it was read whole
        self.loaded_at = 0  # the revision at which it was last read whole
        self.replaced_upto = 0  # revisions up to this one may be those of a store that was restored since
        self.is_stale = False  # whether it must be read again; the store's revisions may then repeat
        # Readers that would have to read all keys again, with the revision up to which each has read.
        self.holds: Final[dict[object, int]] = {}
        self.revision = 0
        self.oldest = 0  # the first revision whose changes are remembered
        self.heard_s = 0.0  # loop time of the last word of the engine
        self.trouble = "the store has not answered yet"  # why it may be old; empty while it follows

    def __len__(self) -> int:
        return len(self._items)

    @property
    def is_loaded(self) -> bool:
        """Whether there is something to read."""
        return self.oldest > 0

    def silent_s(self) -> float:
        """For how long the engine has said nothing: the copy may be so old."""
        return asyncio.get_running_loop().time() - self.heard_s

    # Reading

    def get(self, key: bytes) -> Item | None:
        """What a key holds."""
        return self._items.get(key)

    def details(self, key: bytes, item: Item) -> Details | None:
        """What else is known of what the key holds; None where it was written in another way."""
        found = self._items.get(DETAILS + key)
        return _details(found.value) if found is not None and found.changed == item.changed else None

    def range(self, first: bytes, end: bytes = LAST) -> Iterator[tuple[bytes, Item]]:
        """Keys from `first` up to and without `end`, in order; to be used before the next `await`."""
        return self._items.range(first, end) if end else iter(())

    def snapshot(self) -> ItemMap:
        """Return all keys as they are at `revision`, in milliseconds. One other thread may read them."""
        return self._items.copy()

    def changes_at(self, revision: int) -> tuple[Change, ...] | None:
        """What changed at one revision; None where that is forgotten."""
        at = bisect_left(self._updates, revision, key=_REVISION)
        is_there = at < len(self._updates) and self._updates[at].revision == revision
        return self._updates[at].changes if is_there else None

    async def reach(self, revision: int) -> None:
        """Wait until the copy is there, and as new as that."""
        while self.revision < revision or not self.is_loaded or (revision and self.is_stale):
            arrival: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._arrivals.append((revision, arrival))
            _finish(self._gathering)
            await arrival

    async def catch_up(self) -> None:
        """Wait until everything is here that was confirmed before the call.

        Any number may ask at once: they share one question to the engine. Raises as `Engine.confirm`.
        """
        if self._asking is None or self._asking.done():
            self._asking = self._ask(None)
            found = self._asking
        else:  # what is under way may have been asked before this call: the next one serves all that come now
            if self._asked_next is None:
                self._asked_next = self._ask(self._asking)
            found = self._asked_next
        await self.reach(await asyncio.shield(found))

    def _ask(self, before: asyncio.Task[int] | None) -> asyncio.Task[int]:
        async def ask() -> int:
            if before is not None:
                await asyncio.wait([before])
                self._asking, self._asked_next = self._asked_next, None
            return await self._engine.confirm()

        task = asyncio.create_task(ask())
        task.add_done_callback(lambda done: done.cancelled() or done.exception())  # all may have given up
        return task

    # Watching

    async def subscribe(
        self, first: bytes = FIRST, end: bytes = LAST, *, from_revision: int | None = None
    ) -> AsyncGenerator[Update, None]:
        """What changes of these keys, from a revision on or from now on: as `Engine.watch`.

        Nothing is kept for who stands still. Raises `Compacted` once what comes next is forgotten: then read
        anew, which needs no `await` here, and subscribe from `revision + 1`.
        """
        after = self.revision if from_revision is None else from_revision - 1
        is_all, is_word_due = first <= FIRST and end >= LAST, False
        loads = self.loads
        while True:
            if self.loads != loads:
                raise Compacted(after + 1, self.oldest)
            update = self._next(after)
            if update is None:
                after = max(after, self.revision)
                if is_word_due:
                    yield Update(after)
                is_word_due = not await self._wait(first, end)
                continue
            after, changes = update.revision, update.changes
            if not is_all:
                changes = tuple(change for change in changes if first <= change.key < end)
            if changes:
                is_word_due = False
                yield Update(after, changes)

    def _next(self, after: int) -> Update | None:
        """The first one behind a revision. Raises `Compacted`."""
        if after + 1 < self.oldest:
            raise Compacted(after + 1, self.oldest)
        at = bisect_right(self._updates, after, key=_REVISION)
        return self._updates[at] if at < len(self._updates) else None

    async def _wait(self, first: bytes, end: bytes) -> bool:
        """For a change of these keys; False where a word is due before."""
        if len(self._waiting) >= WATCHES_MAX:
            self._watches_refused += 1
            raise Failure(
                REASON_FULL, f"found {WATCHES_MAX} watches at this member, expected fewer: ask another"
            )
        waiting = RangeWaiter(first, end, asyncio.get_running_loop().create_future())
        self._waiting[waiting] = None
        try:
            done, _ = await asyncio.wait([waiting.woken], timeout=WORD_S)
            return bool(done)
        finally:
            del self._waiting[waiting]

    @property
    def watches(self) -> int:
        """How many wait."""
        return len(self._waiting)

    def watch_load(self) -> TableLoad:
        """Return how full the table of watches is, for the health model."""
        return TableLoad(
            name="watch table",
            unit="watches",
            used=self.watches,
            limit=WATCHES_MAX,
            turned_away=self._watches_refused,
        )

    # Following

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            try:
                if not self.is_loaded or self.is_stale:
                    await self._load()
                await self._follow()
            except Compacted:
                self.is_stale = True
                _log.info("the copy of the store is made anew", extra={"revision": self.revision})
                await self._load_again()
            except GatewayError as error:
                self._note(str(error))
                await asyncio.sleep(AGAIN_S)

    def _note(self, trouble: str) -> None:
        if trouble and trouble != self.trouble:
            _log.warning("the store does not answer", extra={"reason": trouble})
        elif self.trouble and not trouble:
            _log.info("the copy follows the store", extra={"revision": self.revision, "keys": len(self)})
        self.trouble = trouble

    async def _load_again(self) -> None:
        try:
            await self._load()
        except GatewayError as error:
            self._note(str(error))
            await asyncio.sleep(AGAIN_S)

    async def _load(self) -> None:
        """All keys, page by page, and what changed meanwhile: only then it is what the store held at once."""
        items = ItemMap()
        first, begin, upto = FIRST, 0, 0
        while True:
            page = await self._engine.look(first, LAST)
            begin, upto = begin or page.changed, page.changed
            items.extend(
                {held.key: Item(held.value, held.created, held.revision, held.lease) for held in page.held}
            )
            if page.is_all:
                break
            first = page.held[-1].key + b"\x00"
        oldest, history = await replay(self._engine, begin=begin, upto=upto, apply=partial(_apply, items))
        self.heard_s = asyncio.get_running_loop().time()
        self._updates.clear()
        self._changes = self._bytes = 0
        if self.loads:
            self.replaced_upto = max(self.replaced_upto, self.revision, upto - 1)
        self.loaded_at = upto
        self.loads += 1
        self.revision, self.oldest = upto, oldest
        for update in history:
            self._remember(update)
        self._items, self.is_stale = items, False
        self._arrived()
        self._wake(None)

    async def _follow(self) -> None:
        if (await self._engine.look(FIRST)).revision < self.revision:
            raise Compacted(self.revision + 1, 0)  # another store, such as one from a snapshot
        watch = self._engine.watch(FIRST, LAST, from_revision=self.revision + 1, gather=self._gather)
        async with aclosing(watch) as updates:
            async for update in updates:
                self.heard_s = asyncio.get_running_loop().time()
                if self.trouble:
                    self._note("")
                self._take(update)

    async def _gather(self) -> None:
        """Many writes a second are told in one answer, and wake everybody here once."""
        if self._arrivals:
            return
        loop = asyncio.get_running_loop()
        self._gathering = loop.create_future()
        timer = loop.call_later(GATHER_S, _finish, self._gathering)
        try:
            await self._gathering
        finally:
            timer.cancel()

    def _take(self, update: Update) -> None:
        _apply(self._items, update)
        self.revision = max(self.revision, update.revision)
        if update.changes:
            self._remember(update)
            self._wake(update)
        self._arrived()

    def _remember(self, update: Update) -> None:
        self._updates.append(update)
        self._changes += len(update.changes)
        self._bytes += sum(map(_size_of, update.changes))
        while (self._changes > CHANGES_MAX or self._bytes > CHANGES_BYTES_MAX) and len(self._updates) > 1:
            if self._is_held(self._updates[0].revision):
                break
            oldest = self._updates.pop(0)
            self._changes -= len(oldest.changes)
            self._bytes -= sum(map(_size_of, oldest.changes))
            self.oldest = oldest.revision + 1

    def _is_held(self, revision: int) -> bool:
        """Return whether a revision beyond the limits is kept for a reader in `holds`.

        The allowance grows with the store, so the cost of reading it again stays constant for each change.
        """
        is_allowed = self._changes <= len(self) // HELD_SHARE and self._bytes <= 2 * CHANGES_BYTES_MAX
        return is_allowed and any(read < revision for read in self.holds.values())

    def _wake(self, update: Update | None) -> None:
        for waiting in self._waiting:
            if not waiting.woken.done() and (
                update is None or any(waiting.first <= one.key < waiting.end for one in update.changes)
            ):
                waiting.woken.set_result(None)

    def _arrived(self) -> None:
        if self._arrivals:
            for revision, arrival in self._arrivals:
                if revision <= self.revision and not arrival.done():
                    arrival.set_result(None)
            self._arrivals = [one for one in self._arrivals if not one[1].done()]


def _finish(waiting: asyncio.Future[None] | None) -> None:
    if waiting is not None and not waiting.done():
        waiting.set_result(None)


def _apply(items: ItemMap, update: Update) -> None:
    for change in update.changes:
        if change.item is None:
            items.remove(change.key)
        else:
            items.put(change.key, change.item)


def _size_of(change: Change) -> int:
    return len(change.key) + (0 if change.item is None else len(change.item.value))
