"""Track the chunks that this process needs although no object may refer to them."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from gateway.aio.tasks.waiting import wait_at_most
from gateway.cluster.storage.entries import digests_of
from gateway.cluster.storage.generated.object_service_pb2 import ChunkReceipt
from gateway.cluster.storage.objects.members import JOINING_S
from gateway.cluster.storage.objects.receipts import RECEIPT_LIFETIME_S
from gateway.cluster.storage.search.indexer import Indexer
from gateway.core.clock import NS_PER_S, Clock

_HOUR_S: Final = 3600
_UNREDEEMABLE: Final = 1 << 20  # more than the receipts that can be issued for a chunk in one second


class ChunkNeeds:
    """The chunks of calls in progress, and those promised to an unfinished upload or to another site.

    Promises are saved in the index file, so that they outlast a restart.
    """

    def __init__(self, indexer: Indexer, clock: Clock) -> None:
        self._indexer: Final = indexer
        self._clock: Final = clock
        self._held: Final[dict[object, bytes]] = {}
        self._unsaved: Final = Counter[tuple[bytes, int]]()  # change of the promises, by digest and expiry
        self._saving: Final = asyncio.Lock()
        self._started_ns: Final = clock.monotonic_ns()
        self.is_announced: Final = asyncio.Event()  # set once the other members can ask this one

    async def wait_until_announced(self) -> None:
        """Delay a new member's first calls until the others know of it, and so ask it before they free."""
        remaining_s = JOINING_S - (self._clock.monotonic_ns() - self._started_ns) / NS_PER_S
        if remaining_s > 0 and not self.is_announced.is_set():
            await wait_at_most(remaining_s, self.is_announced)

    @contextmanager
    def holding(self, chunks: bytes) -> Iterator[None]:
        """Keep the chunks with these concatenated digests during a call."""
        self._held[call := object()] = chunks
        try:
            yield
        finally:
            del self._held[call]

    def promise(self, receipt: ChunkReceipt) -> None:
        """Keep a chunk until its receipt is redeemed or expires."""
        self._change((receipt.sha256, receipt.kept_until.seconds), 1)

    def redeem(self, receipts: Iterable[ChunkReceipt]) -> None:
        """End the promises of committed receipts."""
        for receipt in receipts:
            if receipt.signature:
                self._change((receipt.sha256, receipt.kept_until.seconds), -1)

    def reserve(self, digests: Iterable[bytes]) -> None:
        """Keep chunks for a day, for an object whose arrival this process may not see."""
        until_s = (self._now_s() // _HOUR_S + 1) * _HOUR_S + RECEIPT_LIFETIME_S
        for digest in digests:
            self._change((digest, until_s), _UNREDEEMABLE)

    def _change(self, promise: tuple[bytes, int], count: int) -> None:
        self._unsaved[promise] += count
        if not self._unsaved[promise]:
            del self._unsaved[promise]

    def _now_s(self) -> int:
        return self._clock.wall_ns() // NS_PER_S

    async def save(self) -> None:
        """Write the new promises to the index file. Raises `StorageError`."""
        async with self._saving:
            if not (changes := dict(self._unsaved)):
                return
            now_s = self._now_s()
            await self._indexer.call(lambda index: index.change_promises(changes, now_s))
            for promise, count in changes.items():
                self._change(promise, -count)

    async def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those chunks that this process needs, or still lists as used. Raises `StorageError`."""
        async with self._saving:
            now_s = self._now_s()
            needed = await self._indexer.call(lambda index: index.needed_chunks(digests, now_s))
            needed.update(digest for (digest, _), count in self._unsaved.items() if count > 0)
            for chunks in self._held.values():
                needed.update(digests_of(chunks))
            return needed.intersection(digests)
