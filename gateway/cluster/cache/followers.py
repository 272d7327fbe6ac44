"""Serves long-polling clients of the cache.

Each client's watch is kept between polls and resumes where it stopped.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from typing import Final, TypeAlias

from gateway.cluster.client import Update

IDLE_MAX: Final = 8  # limit on watches kept open without a waiting client
Watch: TypeAlias = Callable[[bytes, bytes, int], AsyncGenerator[Update, None]]
"""A function that starts a watch from (first key, end key, first revision)."""


class WatchPool:
    """A pool of watches on one `ClusterClient`. They end when it closes."""

    def __init__(self, watch: Watch) -> None:
        self._watch: Final = watch
        self._idle: Final[dict[tuple[bytes, bytes, int], AsyncGenerator[Update, None]]] = {}

    async def next_update(self, first: bytes, end: bytes, *, after: int) -> Update:
        """Return the next update, which may have no changes.

        Raises the same errors as `ClusterClient.watch`.
        """
        updates = self._idle.pop((first, end, after), None) or self._watch(first, end, after + 1)
        update = await anext(updates)
        position = first, end, update.revision
        idle = [self._idle.pop(position)] if position in self._idle else []
        self._idle[position] = updates
        if len(self._idle) > IDLE_MAX:
            idle.append(self._idle.pop(next(iter(self._idle))))
        for watch in idle:
            await watch.aclose()
        return update
