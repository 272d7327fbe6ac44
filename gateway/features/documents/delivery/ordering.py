"""Keeps related documents in queue order when several are sent to a destination concurrently."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, TypeAlias

from gateway.core.contracts.document_transport import OrderKeys
from gateway.disk.record import Position
from gateway.features.documents.storage.queue import Delivery

# Limit (Documents): Documents that are waiting for an earlier related document at a destination.
# Beyond: The queue is not read further until they are sent.
BLOCKED_MAX: Final = 64  # documents waiting for an earlier one; at the limit, the queue is not read further

KeysOf: TypeAlias = Callable[[Delivery], Awaitable[OrderKeys]]


class _InFlight(NamedTuple):
    keys: OrderKeys
    earlier: list[asyncio.Future[bool]]
    is_settled: asyncio.Future[bool]


class DeliveryOrder:
    """Tracks the documents in flight. Each waits only for earlier ones, so there is no deadlock."""

    def __init__(self) -> None:
        self.returned = 0  # count of requeued documents; one read before a requeue may no longer be next
        self._in_flight: Final[dict[Position, _InFlight]] = {}

    @property
    def blocked_count(self) -> int:
        """The number of documents that are waiting for an earlier one."""
        return sum(not all(future.done() for future in entry.earlier) for entry in self._in_flight.values())

    def enter(self, position: Position, keys: OrderKeys) -> None:
        """Register a document. Call this in queue order."""
        earlier = [
            entry.is_settled
            for other, entry in self._in_flight.items()
            if other < position and not keys.isdisjoint(entry.keys)
        ]
        self._in_flight[position] = _InFlight(keys, earlier, asyncio.get_running_loop().create_future())

    async def wait(self, position: Position) -> bool:
        """Wait for the earlier documents that share a key. Return False if one of them was requeued."""
        for is_settled in self._in_flight[position].earlier:
            if not await asyncio.shield(is_settled):
                return False
        return True

    def leave(self, position: Position, *, is_settled: bool) -> None:
        """Unregister a document.

        `is_settled` means that it was delivered, rejected or removed rather than requeued.
        """
        self.returned += not is_settled
        self._in_flight.pop(position).is_settled.set_result(is_settled)
