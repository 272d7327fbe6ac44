"""A client of the store for programs outside the cluster.

It connects to any member, and each change is applied exactly once.
"""

from __future__ import annotations

import asyncio
import random
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Final, Self, TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import NOBODY, NodeId
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX
from gateway.cluster.peers import MemberAddress
from gateway.cluster.remote.lease import Lease
from gateway.cluster.remote.link import RESPONSE_TIMEOUT_NS, Link, NoAnswer, RequestFactory, open_link
from gateway.cluster.remote.watch import Watch
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Close, Delete, Open, Operation, Outcome, Put
from gateway.cluster.wire.files import (
    PIECE_BYTES_MAX,
    AppendChunk,
    FileReference,
    GetFromOthers,
    ReadChunk,
    SpreadFile,
)
from gateway.cluster.wire.frames import ClientRequest, KeyValue, RangeRequest, Reply
from gateway.cluster.wire.history import HistoryMark
from gateway.cluster.wire.watch import Compacted, Update, WatchCursor
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.timing.backoff import BasicBackoff

__all__ = ["ClusterClient", "Compacted", "Lease", "NoAnswer", "RangeResult", "Update", "end_of"]

TIMEOUT_S: Final = 30.0  # long enough for a leader change, with a margin
# time within which a connection returns a reply, even if only that the outcome is unknown
REPLY_TIMEOUT_S: Final = RESPONSE_TIMEOUT_NS / 1e9 + 1
_RETRY_DELAY_S: Final = 0.05  # delay before a retry
_FETCH_POLL_S: Final = 0.2  # interval for checking whether a file has arrived from another member
Gather: TypeAlias = Callable[[], Awaitable[None]]
"""A coroutine function that delays a watch's next request, so that changes accumulate."""


class RangeResult(msgspec.Struct, frozen=True):
    """The entries read at one revision. They include every write acknowledged before the request."""

    revision: int
    held: tuple[KeyValue, ...]
    is_all: bool  # false if there are more entries than fit in one response
    changed: int = 0  # the newest revision at which a key changed, and that a watch would therefore report


class ClusterClient:
    """A client of the store, used with `async with`. Concurrent requests share one connection."""

    def __init__(
        self,
        cluster: str,
        places: Mapping[NodeId, MemberAddress],
        *,
        clock: Clock,
        tls: ssl.SSLContext | None = None,
        patience_s: float = TIMEOUT_S,
        connect: Callable[[NodeId], Awaitable[Link | str]] | None = None,
    ) -> None:
        """`tls` needs a certificate for `client.CLUSTER`; see `gateway.cluster.incoming`.

        `connect` replaces the network connection to a member with another transport.
        """
        self._addresses: Final = places
        self._clock: Final = clock
        self._timeout_s: Final = patience_s
        self._order = sorted(places)  # the order in which members are tried
        self._link: Link | None = None
        self._connecting: Final = asyncio.Lock()
        self._session = 0
        self._serial = 0
        self._open: dict[int, None] = {}  # serial numbers of unanswered requests, in ascending order
        self._watches: set[Watch] = set()
        # the revision and the marks of the last watch that ended with `NoAnswer`
        self._interrupted: dict[int, tuple[HistoryMark, ...]] = {}
        self._open_link: Final = connect or partial(open_link, cluster, places=places, clock=clock, tls=tls)
        self.last_error = ""  # why the last attempt failed

    async def __aenter__(self) -> Self:
        try:
            self._session = (await self._execute(Open(), 0)).revision
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if kind is None:
                await self._execute(Close(self._session), 0)
        finally:
            await self.close()

    async def close(self) -> None:
        """Close all watches and the connection."""
        for watch in self._watches:
            watch.close()
        if self._link is not None:
            self._link.pump.drop("done")
            await self._link.pump.lost

    # Requests

    async def put(self, key: bytes, value: bytes, *, lease: Lease | None = None) -> int:
        """Set a key and return the revision once a majority has it on disk.

        With `lease`, the key is deleted when the lease ends.
        """
        return (await self.change(Put(key, value, 0 if lease is None else lease.number))).revision

    def lease(self, ttl_s: float) -> Lease:
        """Return a lease for use with `async with`.

        Its keys are deleted when the block ends, or `ttl_s` after this client dies.
        """
        return Lease(ttl_s, self.change, clock=self._clock)

    async def delete(self, key: bytes) -> bool:
        """Delete a key and return whether it existed."""
        return (await self.change(Delete(key))).count > 0

    async def get(self, key: bytes) -> KeyValue | None:
        """Return a key's current entry, or None if it does not exist."""
        entries = (await self.look(key)).held
        return entries[0] if entries else None

    async def range(self, first: bytes, end: bytes, *, limit: int) -> tuple[KeyValue, ...]:
        """Return up to `limit` current entries with keys from `first` to `end` (exclusive), in order.

        There may be fewer.
        """
        return (await self.look(first, end, limit=limit)).held

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = RESULT_KEYS_MAX) -> RangeResult:
        """Read like `range`, and also return the revision, so that `watch` can continue from the next one.

        Without `end`, only the key `first` is read.
        """
        reply = await self._request_with_retry(
            lambda id_: ClientRequest(id_, RangeRequest(first, end, limit))
        )
        assert reply.outcome is not None  # guaranteed by `_request_with_retry`
        return RangeResult(
            reply.outcome.revision,
            reply.found,
            is_all=reply.outcome.is_done,
            changed=reply.changed or reply.outcome.revision,
        )

    async def read_file(self, reference: FileReference, offset: int, count: int) -> bytes:
        """Read up to `count` bytes of the file that a key refers to.

        A member without an intact copy fetches one from another member. Raises `NoAnswer` if none has one.
        """
        loop = asyncio.get_running_loop()
        until_s = loop.time() + self._timeout_s
        fetch = GetFromOthers(reference.digest, reference.size, waits=True)
        while True:
            chunk_request = ReadChunk(reference.digest, offset, min(count, PIECE_BYTES_MAX))
            # called at once
            entries = (await self._request_with_retry(lambda id_: ClientRequest(id_, chunk_request))).found  # noqa: B023
            if entries:
                if entries[0].value or not count or offset >= reference.size:
                    return entries[0].value
                raise NoAnswer(f"the content {reference.digest} is shorter than {reference.size} bytes")
            if loop.time() > until_s:
                raise NoAnswer(f"no reachable member has the content {reference.digest} of this file")
            next_s = loop.time() + _FETCH_POLL_S
            outcome = _result(await self._request_with_retry(lambda id_: ClientRequest(id_, fetch)))
            if isinstance(outcome, GatewayError):
                raise NoAnswer(f"{outcome} (SHA-256 {reference.digest})")
            if not outcome.is_done:
                await asyncio.sleep(next_s - loop.time())

    async def keep_file(self, reference: FileReference, offset: int, data: bytes) -> int | None:
        """Append a chunk to a file on one member, if `offset` is the file's current end.

        Returns the next offset, or None once a majority has the complete file. Raises `GatewayError`.
        """
        chunk_request = AppendChunk(reference.digest, reference.size, offset, data)
        outcome = _outcome_or_raise(
            await self._request_with_retry(lambda id_: ClientRequest(id_, chunk_request))
        )
        if not outcome.is_done:
            return outcome.revision
        spread = SpreadFile(reference.digest, reference.size)
        backoff = BasicBackoff(first_s=_RETRY_DELAY_S / 10, limit_s=_FETCH_POLL_S)
        # polls a member
        while not _outcome_or_raise(  # noqa: ASYNC110
            await self._request_with_retry(lambda id_: ClientRequest(id_, spread))
        ).is_done:
            await asyncio.sleep(backoff.wait_s())
        return None

    async def watch(
        self,
        first: bytes,
        end: bytes = b"",
        *,
        from_revision: int | None = None,
        gather: Gather | None = None,
    ) -> AsyncGenerator[Update, None]:
        """Yield the changes from a revision onwards, by default from the start of iteration.

        Each revision arrives once, in order and complete.

        The watch covers the keys from `first` to `end` (exclusive), or only `first`; see `end_of`. It has its
        own connection to any member, and switches to another member on failure. An update, possibly without
        changes, arrives at least every 2 s.

        `gather` is awaited before each further request, so that the changes made meanwhile arrive in one
        response.

        Raises `Compacted` if the members no longer have the next revision or the store was restored, and
        `NoAnswer` if no member responds within the client's timeout.
        """
        seen_revision = 0 if from_revision is None else from_revision - 1
        if from_revision is None:
            from_revision = (await self.look(first)).revision + 1
        leader, *others = self._order
        random.shuffle(others)  # prefer followers, to keep load off the leader
        course = WatchCursor(first, end, after=from_revision - 1)
        watch = Watch(course, (*others, leader), self._open_link, seen_revision=seen_revision)
        watch.marks = self._interrupted.pop(seen_revision, ())
        self._watches.add(watch)
        try:
            while True:
                for update in await watch.next_updates(self._timeout_s):
                    yield update
                if gather is not None:
                    await gather()
        except NoAnswer:
            self._interrupted = {watch.revision: watch.marks}
            raise
        finally:
            watch.close()
            self._watches.discard(watch)

    async def change(self, operation: Operation) -> Outcome:
        """Apply an operation exactly once, retrying as needed.

        Raises `GatewayError` if it is rejected, and `NoAnswer` if the outcome is unknown.
        """
        self._serial += 1
        serial = self._serial
        self._open[serial] = None
        try:
            return await self._execute(operation, serial)
        finally:
            del self._open[serial]

    async def change_as(self, operation: Operation, session: int, serial: int, settled: int) -> Outcome:
        """Apply an operation like `change`, with the caller's own session and serial number.

        Repeating both returns the same outcome. `settled` is the serial number up to which the caller has
        received all responses.
        """
        return _outcome_or_raise(
            await self._request_with_retry(
                lambda id_: ClientRequest(id_, operation, session, serial, settled)
            )
        )

    async def change_each_as(
        self, changes: Sequence[tuple[Operation, int, int, int]]
    ) -> list[Outcome | GatewayError]:
        """Send several `change_as` operations in one frame. Return the outcome or the exception for each."""
        requests = [partial(_build_request, *change) for change in changes]
        replies: Sequence[Reply | None] = [None] * len(requests)
        with suppress(TimeoutError):  # each request is then retried separately
            async with asyncio.timeout(self._timeout_s):
                replies = await (self._link or await self._connect()).request_many(requests)

        async def ask_again(make_request: RequestFactory, reply: Reply | None) -> Outcome | GatewayError:
            if reply is not None and reply.outcome is not None:
                return _result(reply)
            try:
                return _result(
                    await self._request_with_retry(
                        make_request, may_have_happened=reply is None or reply.is_unknown
                    )
                )
            except GatewayError as error:
                return error

        done = [_result(reply) for reply in replies if reply is not None and reply.outcome is not None]
        if len(done) == len(requests):
            return done
        return await asyncio.gather(*map(ask_again, requests, replies))

    async def _execute(self, operation: Operation, serial: int) -> Outcome:
        session = self._session if serial else 0

        def make_request(id_: int) -> ClientRequest:
            return ClientRequest(id_, operation, session, serial, next(iter(self._open), 1) - 1)

        return _outcome_or_raise(await self._request_with_retry(make_request))

    async def _request_with_retry(
        self, make_request: RequestFactory, *, may_have_happened: bool = False
    ) -> Reply:
        """Send a request, retrying on one member after another until there is an outcome."""
        until_s = asyncio.get_running_loop().time() + self._timeout_s
        self.last_error = "no member is reachable"
        link = self._link
        # the usual case; skipping the timer saves a tenth of the time
        if link is not None and self._timeout_s > REPLY_TIMEOUT_S:
            reply = await link.ask(make_request)
            if reply.outcome is not None:
                return reply
            may_have_happened |= reply.is_unknown
            self._record_failure(link, reply)
            await asyncio.sleep(_RETRY_DELAY_S)
        try:
            async with asyncio.timeout_at(until_s):
                while True:
                    link = self._link or await self._connect()
                    before, may_have_happened = may_have_happened, True
                    reply = await link.ask(make_request)
                    if reply.outcome is not None:
                        return reply
                    may_have_happened = before or reply.is_unknown
                    self._record_failure(link, reply)
                    await asyncio.sleep(_RETRY_DELAY_S)
        except TimeoutError:
            text = f"no response within {self._timeout_s:g} s: {self.last_error}"
            raise NoAnswer(text, may_have_happened=may_have_happened) from None

    def _record_failure(self, link: Link, reply: Reply) -> None:
        """Record a reply without an outcome, and switch members if the connection is lost or the request was
        rejected.
        """
        self.last_error = reply.reason
        if link.is_lost or not reply.is_unknown:
            self._leave(link)

    # Connecting

    def _leave(self, link: Link) -> None:
        """Drop a connection, so that the next request goes to another member."""
        if self._link is link:
            self._link = None
            self._order.append(self._order.pop(0))
            link.pump.drop("switching to another member")

    async def _connect(self) -> Link:
        """Connect to the leader if a member names it, otherwise to any member."""
        async with self._connecting:
            is_moved = False
            while self._link is None:
                node = self._order[0]
                link = await self._open_link(node)
                if isinstance(link, str):
                    self.last_error = f"member {node}: {link}"
                    self._order.append(self._order.pop(0))
                    await asyncio.sleep(_RETRY_DELAY_S)
                elif link.leader in {NOBODY, node} or link.leader not in self._addresses or is_moved:
                    self._link = link
                else:
                    link.pump.drop("another member is the leader")
                    self._order.remove(link.leader)
                    self._order.insert(0, link.leader)
                    is_moved = True
            return self._link


def _build_request(
    operation: Operation, session: int, serial: int, settled_serial: int, id_: int
) -> ClientRequest:
    return ClientRequest(id_, operation, session, serial, settled_serial)


def _result(reply: Reply) -> Outcome | GatewayError:
    outcome = reply.outcome
    assert outcome is not None  # guaranteed by `_request_with_retry`
    return GatewayError(outcome.error) if outcome.error else outcome


def _outcome_or_raise(reply: Reply) -> Outcome:
    result = _result(reply)
    if isinstance(result, GatewayError):
        raise result
    return result
