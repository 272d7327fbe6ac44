"""Shares shadows and documents between the gateways of a cluster. Each writes its state to its own key.

The keys are TOPIC/GATEWAY, and each value is a message with the full state. Any member, and any program that
uses the cluster's store, can read them all and take part with its own key. A message that is too large for a
value is stored as a file.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection
from functools import partial
from os.path import commonprefix
from typing import Final, TypeVar

from gateway.aio.tasks.waiting import set_result_unless_done
from gateway.cluster.api import (
    Applied,
    ChangesView,
    ClusterRequest,
    ClusterSource,
    KeysView,
    KeyView,
    WatchRequest,
)
from gateway.cluster.wire.commands import VALUE_BYTES_MAX
from gateway.cluster.wire.history import HistoryMark
from gateway.cluster.wire.watch import RewoundError, check_marks
from gateway.core.crdt.replica import ReplicaUpdate, VersionVector
from gateway.core.errors import GatewayError
from gateway.core.tasks import Launch
from gateway.features.shadows.messages import ShadowMessageError, decode, encode_update
from gateway.features.shadows.other_side import PeerSync

_log = logging.getLogger("gateway.sync")

RETRY_S: Final = 1.0
FILE_EVERY_S: Final = 10.0  # minimum interval between file writes, as each one rewrites the full state
JSON: Final = "application/json"
T = TypeVar("T")


class _ClusterRequestError(GatewayError):
    """The cluster cannot execute the request at the moment."""


class ClusterExchange:
    """Exchanges the state of all shadows and folders with `uplink: cluster` through the cluster's store."""

    def __init__(
        self,
        *,
        cluster: Callable[[], ClusterSource | None],
        gateway: str,
        launch: Launch,
        on_update: Callable[[str, ReplicaUpdate], None],
    ) -> None:
        """Create the exchange. `on_update(topic, news)` is called with the state of another participant."""
        self._cluster: Final = cluster
        self._gateway: Final = gateway
        self._launch: Final = launch
        self._on_update: Final = on_update
        self._due: dict[str, PeerSync] = {}  # state waiting to be written, by topic
        self._sides: dict[str, PeerSync] = {}  # the last one that was sent, by topic
        self._written_values: Final[dict[str, str]] = {}  # the current value of this gateway's key, by topic
        # the replica's site and version vector at the last write, by topic
        self._written_versions: Final[dict[str, tuple[str, VersionVector]]] = {}
        self._file_s: Final[dict[str, float]] = {}  # when each topic was last written as a file
        self._topics: frozenset[str] = frozenset()
        self._read_error = ""  # the error for a value that could not be read
        self._is_reading = False
        self._is_writing = False
        # the existing keys have been read, including those from an earlier run of this gateway
        self._is_read = False
        self.last_error = ""
        self.messages = 0
        self.bytes = 0

    def set_topics(self, topics: Collection[str]) -> None:
        """Set the topics to share."""
        if frozenset(topics) != self._topics:
            self._topics = frozenset(topics)
            self._sides = {topic: side for topic, side in self._sides.items() if topic in topics}
            self._is_read = False

    def send(self, topic: str, side: PeerSync) -> None:
        """Schedule this gateway's state for `topic` to be written within a second."""
        self._due[topic] = self._sides[topic] = side

    def each_second(self) -> None:
        """Start watching the other members' keys if necessary, and write any pending state."""
        if not self._topics or self._cluster() is None:
            return
        if not self._is_reading:
            self._is_reading = True
            self._launch("shadows of the cluster", self._read())
        if self._due and self._is_read and not self._is_writing:
            self._is_writing = True
            self._launch("shadows to the cluster", self._write())

    async def _read(self) -> None:
        """Read the existing keys, then watch for changes.

        Returns after an error or when the set of topics changes; `each_second` then starts it again.
        """
        topics = self._topics
        try:
            revision = 0
            for topic in sorted(topics):
                listing = await self._execute(ClusterRequest(action="list", key=f"{topic}/"))
                assert isinstance(listing, KeysView)
                revision = listing.revision if not revision else min(revision, listing.revision)
                for entry in listing.keys:
                    await self._handle_key(entry.key, entry.value)
                self._repeat_lost_write(topic, listing)
            self._raise_read_error()
            self._is_read, self.last_error = True, ""
            marks: tuple[HistoryMark, ...] = ()
            while topics == self._topics:
                prefix = commonprefix(list(topics))  # noqa: RUF071 - these are keys, not paths
                changes = await self._watch(WatchRequest(key=prefix, is_prefix=True, after=revision))
                check_marks(marks, changes.marks)
                revision, marks = changes.revision, changes.marks or marks
                for change in changes.changes:
                    await self._handle_key(change.key, change.value)
                self._raise_read_error()
        except (_ClusterRequestError, RewoundError) as error:
            self.last_error = str(error)
            await asyncio.sleep(RETRY_S)
        finally:
            self._is_reading = False

    def _repeat_lost_write(self, topic: str, listing: KeysView) -> None:
        """Write this gateway's key again if the store lacks its last value, as after a restore."""
        key, written = f"{topic}/{self._gateway}", self._written_values.get(topic)
        if topic in self._sides and not any(
            (entry.key, entry.value) == (key, written) for entry in listing.keys
        ):
            self._written_values.pop(topic, None)
            self._written_versions.pop(topic, None)
            self._due.setdefault(topic, self._sides[topic])

    def _raise_read_error(self) -> None:
        missed, self._read_error = self._read_error, ""
        if missed:
            raise _ClusterRequestError(missed)

    async def _handle_key(self, key: str, value: str | None) -> None:
        topic, _, name = key.rpartition("/")
        # this gateway's key was removed or overwritten by another client
        if name == self._gateway and value != self._written_values.get(topic):
            self._written_values.pop(topic, None)
            self._written_versions.pop(topic, None)
        if topic not in self._topics or value is None or (name == self._gateway and self._is_read):
            return
        files = self._source().large_values()
        try:
            data = None if files is None else await files.content(value)
        except GatewayError as error:  # retried after all other keys have been read
            self._read_error = f"{key}: {error}"
            return
        try:
            update = decode(value.encode() if data is None else data)
            if not isinstance(update, ReplicaUpdate):
                raise ShadowMessageError("found only desired, expected a complete message: see shadow.md")
        except ShadowMessageError as invalid:
            _log.warning("invalid shadow key ignored", extra={"key": key, "reason": str(invalid)})
            return
        self._on_update(topic, update)

    async def _write(self) -> None:
        later: dict[str, PeerSync] = {}
        try:
            while self._due:
                topic, side = next(iter(self._due.items()))
                del self._due[topic]
                version = side.replica.site, side.replica.seen
                if version == self._written_versions.get(topic):  # the store already has this state
                    continue
                update = side.full_state()
                data = encode_update(update)
                value = data.decode()
                if value == self._written_values.get(topic):
                    side.sent(update)
                    continue
                is_file = len(data) > VALUE_BYTES_MAX
                if is_file and time.monotonic() < self._file_s.get(topic, -FILE_EVERY_S) + FILE_EVERY_S:
                    later[topic] = side
                    continue
                try:
                    if is_file:
                        self._file_s[topic] = time.monotonic()
                        value = await self._as_file(data)
                    await self._execute(
                        ClusterRequest(action="put", key=f"{topic}/{self._gateway}", value=value)
                    )
                except _ClusterRequestError as error:
                    self._due.setdefault(topic, side)
                    self.last_error = str(error)
                    return
                side.sent(update)
                self._written_values[topic], self._written_versions[topic] = value, version
                self.messages += 1
                self.bytes += len(value)
        finally:
            self._due = {**later, **self._due}
            self._is_writing = False

    async def _as_file(self, data: bytes) -> str:
        files = self._source().large_values()
        try:
            return data.decode() if files is None else await files.keep(data, JSON)
        except GatewayError as error:
            raise _ClusterRequestError(str(error)) from error

    async def _execute(self, request: ClusterRequest) -> KeyView | KeysView | Applied:
        return await self._await_callback(
            lambda done, refused: self._source().execute(request, done=done, refused=refused)
        )

    async def _watch(self, interest: WatchRequest) -> ChangesView:
        return await self._await_callback(
            lambda done, refused: self._source().follow(interest, done=done, refused=refused)
        )

    def _source(self) -> ClusterSource:
        source = self._cluster()
        if source is None:
            raise _ClusterRequestError("the cluster is not running")
        return source

    @staticmethod
    async def _await_callback(start: Callable[[Callable[[T], None], Callable[[int, str], None]], None]) -> T:
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        done = partial(set_result_unless_done, future)

        def rejected(_code: int, reason: str) -> None:
            if not future.done():
                future.set_exception(_ClusterRequestError(reason))

        start(done, rejected)
        return await future
