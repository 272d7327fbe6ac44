"""A marker in the store that records that the streams to a site have skipped keys which it still lacks.

The list of stuck keys is held only in memory. An agent that finds the marker compares the sites, which
rebuilds the list.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.changes.records import GAPS
from gateway.cluster.wire.commands import Delete, Put


class GapMarker:
    """The gap marker for one other site."""

    def __init__(self, store: AgentStore, site: str) -> None:
        self._store: Final = store
        self._key: Final = GAPS + site.encode()
        self._lock: Final = asyncio.Lock()
        self._is_sure = True  # false after a write whose response was lost

    @property
    def is_set(self) -> bool:
        """Whether the marker exists in the store."""
        return self._store.copy.get(self._key) is not None

    async def update(self, has_gaps: Callable[[], bool]) -> None:
        """Set or remove the marker. Raises like `AgentStore.change`."""
        async with self._lock:
            is_needed = has_gaps()
            if is_needed != self.is_set or not self._is_sure:
                self._is_sure = False
                await self._store.change([Put(self._key, b"") if is_needed else Delete(self._key)])
                self._is_sure = True
