"""Serves long-polling clients of the cache.

Each client's watch is kept between polls and resumes where it stopped.
"""

from __future__ import annotations

from typing import Final

from gateway.cluster.cache.connection import RETRY_FOR_S, StoreConnection
from gateway.cluster.remote.watch import Watch
from gateway.cluster.wire.history import HistoryMark
from gateway.cluster.wire.watch import Update, WatchCursor

IDLE_MAX: Final = 8  # limit on watches kept open without a waiting client


class MarkedUpdate(Update, frozen=True):
    """An update with the member's marks, which the client checks because it outlives a pooled watch."""

    marks: tuple[HistoryMark, ...] = ()


class WatchPool:
    """A pool of watches, each with its own connection."""

    def __init__(self, connection: StoreConnection) -> None:
        self._connection: Final = connection
        self._idle: Final[dict[tuple[bytes, bytes, int], Watch]] = {}
        self._busy: Final[set[Watch]] = set()
        self._seen_revision = 0  # the highest that a member has reported

    async def next_update(self, first: bytes, end: bytes, *, after: int) -> MarkedUpdate:
        """Return the next changes, if any, and the revision up to which they are complete.

        Raises the same errors as `ClusterClient.watch`.
        """
        watch = self._idle.pop((first, end, after), None) or Watch(
            WatchCursor(first, end, after=after),
            self._connection.members,
            self._connection.open_link,
            seen_revision=min(after, self._seen_revision),
        )
        self._busy.add(watch)
        try:
            updates = await watch.next_updates(RETRY_FOR_S)
        except BaseException:
            self._busy.discard(watch)
            watch.close()
            raise
        self._seen_revision = max(self._seen_revision, watch.seen_revision)
        self._release(watch, (first, end, watch.revision))
        changes = tuple(change for update in updates for change in update.changes)
        return MarkedUpdate(watch.revision, changes, watch.marks)

    def _release(self, watch: Watch, position: tuple[bytes, bytes, int]) -> None:
        if watch in self._busy and position not in self._idle:
            self._idle[position] = watch
        else:
            watch.close()
        self._busy.discard(watch)
        if len(self._idle) > IDLE_MAX:
            self._idle.pop(next(iter(self._idle))).close()

    def close(self) -> None:
        """Close the idle watches, and each of the others when its poll ends."""
        for watch in self._idle.values():
            watch.close()
        self._idle.clear()
        self._busy.clear()
