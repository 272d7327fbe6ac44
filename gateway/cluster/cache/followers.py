"""Who asks again and again what changed in the store: one watch for each goes on where it was."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from typing import Final, TypeAlias

from gateway.cluster.client import Update

IDLE_MAX: Final = 8  # watches that nobody waits for
Watch: TypeAlias = Callable[[bytes, bytes, int], AsyncGenerator[Update, None]]
"""(first key, end of the keys, revision to begin with)"""


class Followers:
    """By way of one client; they end with it."""

    def __init__(self, watch: Watch) -> None:
        self._watch: Final = watch
        self._idle: Final[dict[tuple[bytes, bytes, int], AsyncGenerator[Update, None]]] = {}

    async def hear(self, first: bytes, end: bytes, *, after: int) -> Update:
        """The next update, also one that says that nothing changed. Raises as `ClusterClient.watch`."""
        updates = self._idle.pop((first, end, after), None) or self._watch(first, end, after + 1)
        update = await anext(updates)
        place = first, end, update.revision
        idle = [self._idle.pop(place)] if place in self._idle else []
        self._idle[place] = updates
        if len(self._idle) > IDLE_MAX:
            idle.append(self._idle.pop(next(iter(self._idle))))
        for one in idle:
            await one.aclose()
        return update
