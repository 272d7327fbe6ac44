"""An in-memory copy of the whole store, kept current by one watch.

Reads, watches, indexes and permission checks all use it.
"""

from __future__ import annotations

import asyncio
import logging
from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, suppress
from functools import partial
from operator import attrgetter
from typing import Final

import msgspec

from gateway.cluster.keyvalue.item_map import ItemMap
from gateway.cluster.storage.engine import Compacted, Engine, Update
from gateway.cluster.storage.entries import DETAILS, Details, decode_details
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL
from gateway.cluster.storage.recent_changes import replay
from gateway.cluster.wire.changes import Change, Item, end_of
from gateway.core.errors import GatewayError
from gateway.core.health.fullness import TableLoad

_log = logging.getLogger("gateway.storage")

FIRST: Final = b"\x00"  # lowest possible key
LAST: Final = end_of(b"")
# Limit (Storage platform): Changes retained for watches that fall behind.
# Beyond: The watch is notified that it missed changes.
CHANGES_MAX: Final = 20_000  # changes retained for lagging watches
CHANGES_BYTES_MAX: Final = 32 << 20  # total size of their keys and values
HELD_SHARE: Final = 8  # `holds` extend these limits to one eighth of the number of keys
HEARTBEAT_S: Final = 2.0  # maximum interval between updates to a subscriber
RETRY_S: Final = 0.5  # delay before retrying the engine
BATCH_DELAY_S: Final = 0.02  # time to batch changes, unless a caller is waiting for them
# Limit (Storage platform): Watches per member.
# Beyond: `RESOURCE_EXHAUSTED`.
WATCHES_MAX: Final = 2000
_REVISION: Final = attrgetter("revision")


class RangeWaiter(msgspec.Struct, frozen=True, eq=False):
    """A subscriber waiting for a change to any key in a range."""

    first: bytes
    end: bytes
    woken: asyncio.Future[None]


class StoreCopy:
    """An in-memory copy of the store.

    Call `run`; once `is_loaded`, it holds the store's contents at `revision`.

    While the engine is unresponsive, the copy keeps its last state. `last_contact_s` is the time of the last
    contact.
    """

    def __init__(
        self, engine: Engine, *, admit: Callable[[Callable[[bytes], Item | None]], None] = lambda _get: None
    ) -> None:
        """`admit` reads each new state, and raises `GatewayError` if the copy must not advance to it."""
        self._admit: Final = admit
        self._engine: Final = engine
        self._items = ItemMap()
        self._updates: list[Update] = []
        self._changes = 0
        self._bytes = 0
        self._waiting: dict[RangeWaiter, None] = {}  # woken in order of arrival
        self._revision_waiters: list[tuple[int, asyncio.Future[None]]] = []  # callers waiting for a revision
        self._gathering: asyncio.Future[None] | None = None
        # request in flight for the newest confirmed revision
        self._confirm_task: asyncio.Task[int] | None = None
        self._next_confirm_task: asyncio.Task[int] | None = None
        self._watches_rejected = 0
        self.loads = 0  # number of full loads
        self.loaded_at = 0  # revision of the last full load
        self.replaced_upto = 0  # revisions up to this one may belong to a store that a restore has replaced
        self.is_stale = False  # whether it must be reloaded; the store's revisions may then repeat
        # Readers that would otherwise have to reread all keys, and the revision that each has reached.
        self.holds: Final[dict[object, int]] = {}
        self.revision = 0
        self.oldest = 0  # first revision whose changes are retained
        self.last_contact_s = 0.0  # loop time of the engine's last response
        self.error = "the store has not responded yet"  # why the copy may be outdated; empty while in sync

    def __len__(self) -> int:
        return len(self._items)

    @property
    def is_loaded(self) -> bool:
        """Whether the initial load has completed."""
        return self.oldest > 0

    def seconds_since_contact(self) -> float:
        """Return the seconds since the engine last responded, which is how outdated the copy may be."""
        return asyncio.get_running_loop().time() - self.last_contact_s

    # Reading

    def get(self, key: bytes) -> Item | None:
        """Return the item stored under `key`, or None."""
        return self._items.get(key)

    def details(self, key: bytes, item: Item) -> Details | None:
        """Return the metadata of `item`, or None if it was not written through the storage platform."""
        stored = self._items.get(DETAILS + key)
        return decode_details(stored.value) if stored is not None and stored.changed == item.changed else None

    def range(self, first: bytes, end: bytes = LAST) -> Iterator[tuple[bytes, Item]]:
        """Iterate in order over the keys from `first` up to but excluding `end`.

        Finish before the next `await`.
        """
        return self._items.range(first, end) if end else iter(())

    def snapshot(self) -> ItemMap:
        """Return a snapshot of all keys at `revision`.

        It takes milliseconds, and one other thread may read it.
        """
        return self._items.copy()

    def retained_changes(self) -> Iterator[Change]:
        """Iterate over the changes from revision `oldest` on. Finish before the next `await`."""
        return (change for update in self._updates for change in update.changes)

    def updates_after(self, revision: int) -> list[Update] | None:
        """Return the updates after `revision`, or None if they are no longer retained."""
        if revision + 1 < self.oldest:
            return None
        return self._updates[bisect_right(self._updates, revision, key=_REVISION) :]

    def changes_at(self, revision: int) -> tuple[Change, ...] | None:
        """Return the changes made at `revision`, or None if they are no longer retained."""
        at = bisect_left(self._updates, revision, key=_REVISION)
        is_there = at < len(self._updates) and self._updates[at].revision == revision
        return self._updates[at].changes if is_there else None

    async def wait_for_revision(self, revision: int) -> None:
        """Wait until the copy is loaded and has reached `revision`."""
        while self.revision < revision or not self.is_loaded or (revision and self.is_stale):
            arrival: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._revision_waiters.append((revision, arrival))
            _finish(self._gathering)
            await arrival

    async def catch_up(self) -> None:
        """Wait until the copy has every change that was confirmed before the call.

        Concurrent callers share one request to the engine. Raises the same errors as `Engine.confirm`.
        """
        if self._confirm_task is None or self._confirm_task.done():
            self._confirm_task = self._start_confirm(None)
            request = self._confirm_task
        else:  # the request in flight may predate this call, so share the next one
            if self._next_confirm_task is None:
                self._next_confirm_task = self._start_confirm(self._confirm_task)
            request = self._next_confirm_task
        await self.wait_for_revision(await asyncio.shield(request))

    def _start_confirm(self, before: asyncio.Task[int] | None) -> asyncio.Task[int]:
        async def confirm() -> int:
            if before is not None:
                await asyncio.wait([before])
                self._confirm_task, self._next_confirm_task = self._next_confirm_task, None
            return await self._engine.confirm()

        task = asyncio.create_task(confirm())
        task.add_done_callback(lambda done: done.cancelled() or done.exception())  # all callers may be gone
        return task

    # Watching

    async def subscribe(
        self, first: bytes = FIRST, end: bytes = LAST, *, from_revision: int | None = None
    ) -> AsyncGenerator[Update, None]:
        """Yield the changes to a key range, from `from_revision` or from now, as `Engine.watch` does.

        Nothing is buffered for a stalled subscriber. Raise `Compacted` once the next change is no longer
        retained. The caller should then reread the keys, which needs no `await`, and subscribe from `revision
        + 1`.
        """
        after = self.revision if from_revision is None else from_revision - 1
        is_all, is_heartbeat_due = first <= FIRST and end >= LAST, False
        loads = self.loads
        while True:
            if self.loads != loads:
                raise Compacted(after + 1, self.oldest)
            update = self._next(after)
            if update is None:
                after = max(after, self.revision)
                if is_heartbeat_due:
                    yield Update(after)
                is_heartbeat_due = not await self._wait(first, end)
                continue
            after, changes = update.revision, update.changes
            if not is_all:
                changes = tuple(change for change in changes if first <= change.key < end)
            if changes:
                is_heartbeat_due = False
                yield Update(after, changes)

    async def wait_for_update(self, first: bytes, end: bytes, *, from_revision: int | None = None) -> None:
        """Wait until a key in the range may have changed, or a heartbeat is due. See `subscribe`."""
        async with aclosing(self.subscribe(first, end, from_revision=from_revision)) as updates:
            with suppress(Compacted):
                await anext(updates)

    def _next(self, after: int) -> Update | None:
        """Return the first update after revision `after`, or None.

        Raise `Compacted` if it is no longer retained.
        """
        if after + 1 < self.oldest:
            raise Compacted(after + 1, self.oldest)
        at = bisect_right(self._updates, after, key=_REVISION)
        return self._updates[at] if at < len(self._updates) else None

    async def _wait(self, first: bytes, end: bytes) -> bool:
        """Wait for a change in the key range. Return False if a heartbeat is due first."""
        if len(self._waiting) >= WATCHES_MAX:
            self._watches_rejected += 1
            raise Failure(
                REASON_FULL, f"found {WATCHES_MAX} watches at this member, expected fewer: use another member"
            )
        waiting = RangeWaiter(first, end, asyncio.get_running_loop().create_future())
        self._waiting[waiting] = None
        try:
            done, _ = await asyncio.wait([waiting.woken], timeout=HEARTBEAT_S)
            return bool(done)
        finally:
            del self._waiting[waiting]

    @property
    def watches(self) -> int:
        """The number of waiting watches."""
        return len(self._waiting)

    def watch_load(self) -> TableLoad:
        """Return the usage of the watch table, for the health model."""
        return TableLoad(
            name="watch table",
            unit="watches",
            used=self.watches,
            limit=WATCHES_MAX,
            turned_away=self._watches_rejected,
        )

    # Synchronisation

    async def run(self) -> None:
        """Load the store and apply its changes until cancelled."""
        while True:
            try:
                if not self.is_loaded or self.is_stale:
                    await self._load()
                await self._follow()
            except Compacted:
                self.is_stale = True
                _log.info("reloading the copy of the store", extra={"revision": self.revision})
                await self._reload()
            except GatewayError as error:
                self._set_error(str(error))
                await asyncio.sleep(RETRY_S)

    def _set_error(self, error: str) -> None:
        if error and error != self.error:
            _log.warning("the store is not responding", extra={"reason": error})
        elif self.error and not error:
            _log.info("the copy follows the store", extra={"revision": self.revision, "keys": len(self)})
        self.error = error

    async def _reload(self) -> None:
        try:
            await self._load()
        except GatewayError as error:
            self._set_error(str(error))
            await asyncio.sleep(RETRY_S)

    async def _load(self) -> None:
        """Load all keys page by page, then replay the changes made meanwhile to get a consistent state."""
        items = ItemMap()
        first, first_revision, upto = FIRST, 0, 0
        while True:
            page = await self._engine.look(first, LAST)
            first_revision, upto = first_revision or page.changed, page.changed
            items.extend(
                {
                    stored.key: Item(stored.value, stored.created, stored.revision, stored.lease)
                    for stored in page.held
                }
            )
            if page.is_all:
                break
            first = page.held[-1].key + b"\x00"
        oldest, history = await replay(
            self._engine, begin=first_revision, upto=upto, apply=partial(_apply, items)
        )
        self._admit(items.get)
        self.last_contact_s = asyncio.get_running_loop().time()
        self._updates.clear()
        self._changes = self._bytes = 0
        if self.loads:
            self.replaced_upto = max(self.replaced_upto, self.revision, upto - 1)
        self.loaded_at = upto
        self.loads += 1
        self.revision, self.oldest = upto, oldest
        for update in history:
            self._retain(update)
        self._items, self.is_stale = items, False
        self._wake_revision_waiters()
        self._wake(None)

    async def _follow(self) -> None:
        if (await self._engine.look(FIRST)).revision < self.revision:
            raise Compacted(self.revision + 1, 0)  # the store was replaced, for example by a restore
        watch = self._engine.watch(FIRST, LAST, from_revision=self.revision + 1, gather=self._gather)
        async with aclosing(watch) as updates:
            async for update in updates:
                self.last_contact_s = asyncio.get_running_loop().time()
                if self.error:
                    self._set_error("")
                self._apply_update(update)

    async def _gather(self) -> None:
        """Wait briefly so that frequent writes arrive in one response and wake subscribers once."""
        if self._revision_waiters:
            return
        loop = asyncio.get_running_loop()
        self._gathering = loop.create_future()
        timer = loop.call_later(BATCH_DELAY_S, _finish, self._gathering)
        try:
            await self._gathering
        finally:
            timer.cancel()

    def _apply_update(self, update: Update) -> None:
        _apply(self._items, update)
        self._admit(self._items.get)
        self.revision = max(self.revision, update.revision)
        if update.changes:
            self._retain(update)
            self._wake(update)
        self._wake_revision_waiters()

    def _retain(self, update: Update) -> None:
        self._updates.append(update)
        self._changes += len(update.changes)
        self._bytes += sum(map(_size_of, update.changes))
        while (self._changes > CHANGES_MAX or self._bytes > CHANGES_BYTES_MAX) and len(self._updates) > 1:
            if self._is_pinned(self._updates[0].revision):
                break
            oldest = self._updates.pop(0)
            self._changes -= len(oldest.changes)
            self._bytes -= sum(map(_size_of, oldest.changes))
            self.oldest = oldest.revision + 1

    def _is_pinned(self, revision: int) -> bool:
        """Return whether a revision beyond the limits is kept for a reader in `holds`.

        The allowance grows with the store, so the cost of reading it again stays constant for each change.
        """
        is_allowed = self._changes <= len(self) // HELD_SHARE and self._bytes <= 2 * CHANGES_BYTES_MAX
        return is_allowed and any(read < revision for read in self.holds.values())

    def _wake(self, update: Update | None) -> None:
        for waiting in self._waiting:
            if not waiting.woken.done() and (
                update is None or any(waiting.first <= change.key < waiting.end for change in update.changes)
            ):
                waiting.woken.set_result(None)

    def _wake_revision_waiters(self) -> None:
        if self._revision_waiters:
            for revision, arrival in self._revision_waiters:
                if revision <= self.revision and not arrival.done():
                    arrival.set_result(None)
            self._revision_waiters = [waiter for waiter in self._revision_waiters if not waiter[1].done()]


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
