"""A client that trusts no single member: it signs its requests, sends them to all members, and accepts f + 1
matching responses.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncGenerator, Callable, Mapping
from functools import partial
from types import TracebackType
from typing import Final, Self

import msgspec

from gateway.aio.tasks.supervisor import Supervisor
from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.keys import Keys, has_valid_signature
from gateway.cluster.consensus.pbft.keys import sign_message as sign
from gateway.cluster.consensus.pbft.messages import ENCODER, Reply, Request
from gateway.cluster.consensus.pbft.replies import agreed_result
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.peers import MemberAddress
from gateway.cluster.remote.byzantine_watch import WATCH_TIMEOUT_S, ByzantineWatch
from gateway.cluster.remote.link import Link, open_link
from gateway.cluster.remote.quorum_reader import QuorumReader
from gateway.cluster.server.byzantine_member import ClientCommand, CommandResult
from gateway.cluster.wire.commands import Delete, Put
from gateway.cluster.wire.frames import ClientRequest, KeyValue, RangeRequest, Signed, Vouch
from gateway.cluster.wire.history import HistoryMark
from gateway.cluster.wire.watch import Update
from gateway.core.clock import Clock
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

TIMEOUT_S: Final = 30.0  # long enough for a view change, with a margin
_RETRY_DELAY_S: Final = 0.2  # delay before retrying a member
_REPLY: Final = msgspec.msgpack.Decoder(Reply)
_RESULT_DECODER: Final = msgspec.msgpack.Decoder(CommandResult)


class ByzantineClient:
    """A PBFT client, used with `async with`.

    Send one request at a time; any number of watches may run concurrently.
    """

    def __init__(
        self,
        cluster: str,
        places: Mapping[NodeId, MemberAddress],
        client: int,
        keys: Keys,
        *,
        clock: Clock,
        tls: ssl.SSLContext | None = None,
        patience_s: float = TIMEOUT_S,
    ) -> None:
        """`places` must list all members, because f is derived from their number.

        `client` is the ID that `keys` belong to.
        """
        self._addresses: Final = places
        self._client: Final = client
        self._keys: Final = keys
        self._clock: Final = clock
        self._timeout_s: Final = patience_s
        self._timestamp = 0  # the latest timestamp used for a request or a watch poll
        self._request_timestamp = 0  # the timestamp of the latest signed request
        self._links: dict[NodeId, Link] = {}
        self._errors: dict[NodeId, str] = {}
        self._listeners: Final = Supervisor()
        self._watches = 0
        # the revision and the marks of the last watch that timed out
        self._interrupted: dict[int, dict[NodeId, tuple[HistoryMark, ...]]] = {}
        self._open_link: Final = partial(open_link, cluster, places=places, clock=clock, tls=tls)
        self.confirmed_by: tuple[NodeId, ...] = ()  # the members that confirmed the last response

    async def __aenter__(self) -> Self:
        await self._listeners.__aenter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._listeners.__aexit__(None, None, None)  # let the caller's exception propagate unchanged
        for link in self._links.values():
            link.pump.drop("done")
            await link.pump.lost

    async def put(self, key: bytes, value: bytes) -> int:
        """Set a key and return the revision that f + 1 members report."""
        return (await self.ask(Put(key, value))).outcome.revision

    async def delete(self, key: bytes) -> bool:
        """Delete a key and return whether it existed."""
        return (await self.ask(Delete(key))).outcome.count > 0

    async def get(self, key: bytes) -> KeyValue | None:
        """Return a key's current entry, or None if it does not exist."""
        entries = (await self.ask(RangeRequest(key))).found
        return entries[0] if entries else None

    def _next_timestamp(self) -> int:
        """Return a new timestamp. Timestamps increase even across restarts."""
        self._timestamp = max(self._timestamp + 1, self._clock.wall_ns())
        return self._timestamp

    async def watch(
        self, first: bytes, end: bytes = b"", *, from_revision: int | None = None
    ) -> AsyncGenerator[Update, None]:
        """Yield the updates that f + 1 members confirm, like `ClusterClient.watch`.

        Raises `Compacted` if too few members still have the next revision or the store was restored, and
        `GatewayError` if too few agree in time.
        """
        if from_revision is None:
            from_revision = (await self.ask(RangeRequest(first))).outcome.revision + 1
        faults_max = sizes.max_faulty_of(len(self._addresses))
        reader = QuorumReader(self._addresses, first, end, after=from_revision - 1, faults_max=faults_max)
        watch = ByzantineWatch(
            reader,
            self._keys,
            make_request=lambda follow: Vouch(follow, self._client, self._next_timestamp()),
            connect=self._open_link,
        )
        watch.marks = self._interrupted.pop(reader.after, {})
        self._watches += 1
        names = {node: f"watch {self._watches} of member {node}" for node in self._addresses}
        try:
            for node, name in names.items():
                self._listeners.spawn(name, partial(watch.listen, node))
            while True:
                try:
                    async with asyncio.timeout(WATCH_TIMEOUT_S + self._timeout_s):
                        updates = await watch.next_updates()
                except TimeoutError:
                    self._interrupted = {reader.after: watch.marks}
                    raise self._no_quorum_error(
                        f"on the changes after revision {reader.after}", watch.errors
                    ) from None
                for update in updates:
                    yield update
        finally:
            for name in names.values():
                await self._listeners.stop(name)

    def _no_quorum_error(self, on: str, errors: Mapping[NodeId, str]) -> GatewayError:
        details = "; ".join(f"member {node}: {reason}" for node, reason in sorted(errors.items()))
        return GatewayError(f"too few members agree {on} within {self._timeout_s:g} s: {details}")

    async def ask(self, wanted: ClientCommand) -> CommandResult:
        """Execute a command exactly once, retrying as needed, and return its result.

        Raises `GatewayError` if it is rejected or if too few members agree in time. In the latter case it may
        have been applied, or may still be.
        """
        timestamp = self._request_timestamp = self._next_timestamp()
        request = sign(Request(self._client, timestamp, (ENCODER.encode(wanted),)), self._keys)
        replies: dict[NodeId, Reply] = {}
        enough: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        faults_max = sizes.max_faulty_of(len(self._addresses))

        def on_reply(node: NodeId, reply: Reply) -> None:
            replies[node] = reply
            result = agreed_result(replies, faults_max)
            if result is not None and not enough.done():
                self.confirmed_by = tuple(
                    sorted(member for member in replies if replies[member].result == result)
                )
                enough.set_result(result)

        command_result = _RESULT_DECODER.decode(
            await self._broadcast(ENCODER.encode(request), on_reply, enough)
        )
        if command_result.outcome.error:
            raise GatewayError(command_result.outcome.error)
        return command_result

    async def _broadcast(
        self, request: bytes, on_reply: Callable[[NodeId, Reply], None], enough: asyncio.Future[bytes]
    ) -> bytes:
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(self._request_with_retry(node, request, on_reply))
                for node in self._addresses
            ]
            await asyncio.wait([enough], timeout=self._timeout_s)
            for task in tasks:
                task.cancel()
        if not enough.done():  # inside the task group, this would become an `ExceptionGroup`
            raise self._no_quorum_error("on a response", self._errors)
        return enough.result()

    async def _request_with_retry(
        self, node: NodeId, request: bytes, on_reply: Callable[[NodeId, Reply], None]
    ) -> None:
        """Send a request to one member, retrying until it returns a valid reply."""
        while True:
            link = self._links.get(node)
            if link is None or link.is_lost:
                link = await self._connect(node)
            if link is not None:
                response = await link.ask(lambda id_: ClientRequest(id_, Signed(request)))
                reply = self._read(node, response.signed)
                if reply is not None:
                    on_reply(node, reply)
                    return
                self._errors[node] = response.reason or "the response has no valid signature"
            await asyncio.sleep(_RETRY_DELAY_S)

    def _read(self, node: NodeId, data: bytes) -> Reply | None:
        try:
            reply = _REPLY.decode(data)
        except DECODE_ERRORS:
            return None
        is_ours = (reply.client, reply.timestamp, reply.member) == (
            self._client,
            self._request_timestamp,
            node,
        )
        return reply if is_ours and has_valid_signature(reply, node, self._keys) else None

    async def _connect(self, node: NodeId) -> Link | None:
        link = await self._open_link(node)
        if isinstance(link, Link):
            self._links[node] = link
            return link
        self._errors[node] = link
        return None
