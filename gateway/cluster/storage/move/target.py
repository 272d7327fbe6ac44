"""The target's side of a move: its mark, and writing and verifying the copy."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final, TypeVar

import msgspec

from gateway.cluster.storage.engine import Engine, LeaseNotFoundError
from gateway.cluster.storage.entries import APPLICATIONS, MOVE_MARK, OLD_CHUNKS
from gateway.cluster.storage.move.content import FIRST_KEY, LAST_KEY, Content, Page, read_range
from gateway.cluster.storage.move_record import MoveRecord, decode_move
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Transaction
from gateway.core.errors import GatewayError

T = TypeVar("T")
BATCH_OPERATIONS: Final = 500
BATCH_BYTES: Final = 512 << 10  # below the default request limits of etcd and NATS
PAGES_AT_ONCE: Final = 4
Steps = Sequence[Put | Delete]  # operations that belong in one transaction


class Target:
    """The etcd or NATS that receives the copy. Call `read` first. Methods raise `GatewayError`.

    Every write requires that the mark is still this run's, so a late write of a killed run has no effect.
    """

    def __init__(self, engine: Engine, name: str) -> None:
        self.engine: Final = engine
        self.name: Final = name
        self.mark: MoveRecord | None = None
        self._revision = 0  # of the mark

    async def read(self) -> None:
        """Read the mark."""
        for item in (await self.engine.look(MOVE_MARK)).held:
            self.mark, self._revision = decode_move(item.value), item.revision

    async def first_data(self) -> str | None:
        """Describe the first key or application. What a platform stores for itself does not count."""
        for item in (await self.engine.look(FIRST_KEY, LAST_KEY, limit=1)).held:
            return f"the key {item.key.decode(errors='backslashreplace')}"
        for item in (await self.engine.look(APPLICATIONS, end_of(APPLICATIONS), limit=1)).held:
            return f"the application {item.key.removeprefix(APPLICATIONS).decode(errors='backslashreplace')}"
        return None

    async def write_mark(self, mark: MoveRecord) -> None:
        """Replace the mark."""
        self._revision = await self._commit([Put(MOVE_MARK, msgspec.json.encode(mark))])
        self.mark = mark

    async def remove_mark(self) -> None:
        """Give up the target."""
        await self._commit([Delete(MOVE_MARK)])
        self.mark, self._revision = None, 0

    async def copy(self, content: Content, on_page: Callable[[], None]) -> None:
        """Write what the target lacks and delete what it has in excess, except for keys with a lease."""
        is_empty = await self.first_data() is None

        async def copy_page(page: Page) -> None:
            is_new = is_empty and page.ranges[0][0] >= FIRST_KEY
            for batch in _batches(page.entries if is_new else await self._differences(page)):
                await self._commit(batch)
            on_page()

        await _for_each(content.pages, copy_page)

    async def verify(self, content: Content, on_page: Callable[[], None]) -> None:
        """Read everything back, and compare it with `content`."""

        async def verify_page(page: Page) -> None:
            for steps in await self._differences(page):
                key = steps[0].key.decode(errors="backslashreplace")
                raise GatewayError(
                    f"the copy in {self.name} differs at the key {key!r}: stop what else writes there"
                )
            on_page()

        await _for_each(content.pages, verify_page)

    async def copy_leases(self, content: Content) -> None:
        """Write the keys that have a lease. They end after its time to live, because nobody renews it."""

        async def copy_lease(old: int) -> None:
            lease = (await self.engine.change(Grant(content.ttl_ms(old)))).revision
            entries = [[Put(put.key, put.value, lease) for put in entry] for entry in content.leased[old]]
            with suppress(LeaseNotFoundError):  # its time is already over
                for batch in _batches(entries):
                    await self._commit(batch)

        await _for_each(content.leased, copy_lease)

    async def release_old_chunks(self) -> None:
        """Allow the deletion of the chunks that only the old copy has used."""
        await self._commit([Delete(OLD_CHUNKS, end_of(OLD_CHUNKS))])

    async def _differences(self, page: Page) -> list[Steps]:
        """Return the operations that make the target's ranges equal to the page."""
        stored = {}
        for first, end in page.ranges:
            stored.update(await read_range(self.engine, first, end))
        stored.pop(MOVE_MARK, None)
        differences: list[Steps] = []
        for entry in page.entries:
            revision, is_equal = 0, True
            for put in entry:
                item = stored.pop(put.key, None)
                if (
                    item is None
                    or item.value != put.value
                    or item.lease
                    or revision not in (0, item.revision)
                ):
                    is_equal = False
                else:
                    revision = item.revision
            if not is_equal:
                differences.append(entry)
        return [*differences, *([Delete(key)] for key in stored)]

    async def _commit(self, steps: Steps) -> int:
        is_own = Check(MOVE_MARK, revision=self._revision)
        outcome = await self.engine.change(Transaction((is_own,), tuple(steps)))
        if not outcome.is_done:
            raise GatewayError(f"another `gateway cluster move` writes to {self.name}, or it has lost data")
        return outcome.revision


def _batches(entries: Iterable[Steps]) -> Iterator[Steps]:
    batch: list[Put | Delete] = []
    batch_bytes = 0
    for steps in entries:
        size = sum([len(step.key) + (len(step.value) if isinstance(step, Put) else 0) for step in steps])
        if batch and (len(batch) + len(steps) > BATCH_OPERATIONS or batch_bytes + size > BATCH_BYTES):
            yield batch
            batch, batch_bytes = [], 0
        batch += steps
        batch_bytes += size
    if batch:
        yield batch


async def _for_each(items: Iterable[T], work: Callable[[T], Awaitable[None]]) -> None:
    """Work on several items at once, and raise the first error."""
    remaining = iter(items)

    async def worker() -> None:
        for item in remaining:
            await work(item)

    workers = [asyncio.create_task(worker()) for _ in range(PAGES_AT_ONCE)]
    try:
        await asyncio.gather(*workers)
    finally:
        for task in workers:
            task.cancel()
        await asyncio.wait(workers)
