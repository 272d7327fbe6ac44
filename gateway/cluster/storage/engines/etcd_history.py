"""Detects that etcd was restored from a snapshot, so that its revisions no longer mean what they did.

Neither the cluster ID nor the revision proves continuity: a restore with the same peers and token keeps the
ID, and other clients may raise the revision past its old value before this gateway reconnects. Therefore each
write puts a unique value into the key `Layout.changed`. The history is the same if that key, read at the
revision that the watch has reached, still has the value that the watch saw.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, TypeAlias

import grpc

from gateway.aio.tasks.waiting import wait_at_most
from gateway.cluster.storage.engine import Compacted
from gateway.cluster.storage.engines.etcd_client import ATTEMPT_TIMEOUT_S, RANGE, EtcdClient, EtcdError
from gateway.cluster.storage.engines.etcd_writes import Layout
from gateway.cluster.storage.generated import etcd_pb2 as m

_log = logging.getLogger("gateway.storage")

Marker: TypeAlias = tuple[int, bytes]
"""The modification revision and the value of `Layout.changed`."""
NO_MARKER: Final[Marker] = (0, b"")
_FUTURE: Final = "future revision"  # in etcd's error text; the other OUT_OF_RANGE error is compaction


def marker_of(response: m.RangeResponse) -> Marker:
    """Return the marker in the response to a read of `Layout.changed`."""
    return (response.found[0].changed, response.found[0].value) if response.found else NO_MARKER


class History:
    """The position of the watch in etcd's history. It outlives the watch's connections."""

    def __init__(self, client: EtcdClient, layout: Layout, *, on_restore: Callable[[], None]) -> None:
        self._client: Final = client
        self._layout: Final = layout
        self._on_restore: Final = on_restore
        self._restored = asyncio.Event()
        self._revision = 0  # 0 while no position is known
        self._marker = NO_MARKER  # the marker at `_revision`
        self.is_interrupted = False  # from the loss of a connection until the watch has resumed
        self.unmarked = 0  # the newest revision that a reader needs, but that a full etcd could not mark

    def advance(self, revision: int, marker: Marker | None) -> None:
        """Record a revision that the watch has reported. `marker` is None if it did not write one."""
        if marker is not None:
            self._revision, self._marker = revision, marker
        elif self._revision:
            self._revision = revision

    async def resume(self, after: int) -> None:
        """Check that a watch may continue after a revision. Raises `Compacted` if etcd was restored."""
        revision, expected = self._revision, self._marker
        if revision and await self._read(revision, after) not in {None, expected}:
            raise self._handle_restore(after)
        if after != revision:
            marker = await self._read(after, after) if after else None
            self._revision, self._marker = (0, NO_MARKER) if marker is None else (after, marker)
        self.is_interrupted = False

    async def _read(self, revision: int, after: int) -> Marker | None:
        """Return the marker at a revision, or None if that revision is compacted."""
        request = m.RangeRequest(first=self._layout.changed, revision=revision)
        try:
            return marker_of(await self._client.request(RANGE, request))
        except EtcdError as error:
            if error.code is not grpc.StatusCode.OUT_OF_RANGE:
                raise
            if _FUTURE in error.reason:
                raise self._handle_restore(after) from None
            return None

    def _handle_restore(self, after: int) -> Compacted:
        _log.warning("etcd was restored or replaced: reloading all keys", extra={"revision": after})
        self._revision, self._marker = 0, NO_MARKER
        self.unmarked = 0
        self._on_restore()
        self._restored.set()
        self._restored = asyncio.Event()
        return Compacted(after + 1, 0)

    def checkpoint(self) -> Checkpoint:
        """Return the current position. Call this before a request whose response is to be checked."""
        return Checkpoint(self._revision, self._marker, self._restored)


class Checkpoint:
    """A position that every later linearizable response must have reached."""

    def __init__(self, revision: int, marker: Marker, restored: asyncio.Event) -> None:
        self._revision: Final = revision
        self._marker: Final = marker
        self._restored: Final = restored

    async def check(self, revision: int, marker: Marker | None = None) -> bool:
        """Return whether a response's revision may be compared with those of the watch.

        If the response comes from a restored etcd, wait briefly until the watch has noticed that too.
        """
        is_same = revision == self._revision and (marker is None or marker == self._marker)
        if revision > self._revision or is_same:
            return True
        await wait_at_most(ATTEMPT_TIMEOUT_S, self._restored)
        return self._restored.is_set()
