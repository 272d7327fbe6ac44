"""Keeps related documents in queue order while a destination gets several at once."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, TypeAlias

from gateway.core.document_transport import OrderKeys
from gateway.disk.record import Position
from gateway.features.documents.queue import Delivery

# Limit (Documents): Documents that wait for an earlier one at a destination.
# Beyond: The queue is not read further until they are sent.
BLOCKED_MAX: Final = 64  # documents that wait for an earlier one; then the queue is not read any further

KeysOf: TypeAlias = Callable[[Delivery], Awaitable[OrderKeys]]


class _Turn(NamedTuple):
    keys: OrderKeys
    earlier: list[asyncio.Future[bool]]
    is_settled: asyncio.Future[bool]


class DeliveryOrder:
    """Tracks the documents that are under way. Each waits only for earlier ones, so there is no deadlock."""

    def __init__(self) -> None:
        self.returned = 0  # how many went back to the queue; a document read before that may not be the next
        self._turns: Final[dict[Position, _Turn]] = {}

    @property
    def blocked(self) -> int:
        """How many documents wait for an earlier one."""
        return sum(not all(one.done() for one in turn.earlier) for turn in self._turns.values())

    def enter(self, position: Position, keys: OrderKeys) -> None:
        """Register a document. Call this in queue order."""
        earlier = [
            turn.is_settled
            for other, turn in self._turns.items()
            if other < position and not keys.isdisjoint(turn.keys)
        ]
        self._turns[position] = _Turn(keys, earlier, asyncio.get_running_loop().create_future())

    async def wait(self, position: Position) -> bool:
        """Wait for the earlier documents with a common key. Return False if one went back to the queue."""
        for is_settled in self._turns[position].earlier:
            if not await asyncio.shield(is_settled):
                return False
        return True

    def leave(self, position: Position, *, is_settled: bool) -> None:
        """`is_settled`: the document was delivered, refused or removed, and does not go back to the queue."""
        self.returned += not is_settled
        self._turns.pop(position).is_settled.set_result(is_settled)
