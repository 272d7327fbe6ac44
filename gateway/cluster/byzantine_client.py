"""A client that trusts no single member: it signs what it wants, asks all, and believes f + 1 that agree."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncGenerator, Callable, Mapping
from functools import partial
from types import TracebackType
from typing import Final, Self

import msgspec

from gateway.aio.supervisor import Supervisor
from gateway.cluster.byzantine_member import Told, Wanted
from gateway.cluster.byzantine_watch import ByzantineWatch
from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.keys import Keys, is_true
from gateway.cluster.consensus.pbft.keys import signed as sign
from gateway.cluster.consensus.pbft.messages import ENCODER, Reply, Request
from gateway.cluster.consensus.pbft.replies import agreed
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.link import Link, open_link
from gateway.cluster.peers import MemberAddress
from gateway.cluster.quorum_reader import QuorumReader
from gateway.cluster.watch import SILENCE_S
from gateway.cluster.wire.commands import Delete, Put
from gateway.cluster.wire.frames import Ask, Held, Look, Signed, Vouch
from gateway.cluster.wire.watch import Update
from gateway.core.clock import Clock
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

PATIENCE_S: Final = 30.0  # for a change of view, and some
_PAUSE_S: Final = 0.2  # before a member is asked again
_REPLY: Final = msgspec.msgpack.Decoder(Reply)
_TOLD: Final = msgspec.msgpack.Decoder(Told)


class ByzantineClient:
    """`async with` one, then ask, one thing after the other; any number may watch meanwhile."""

    def __init__(
        self,
        cluster: str,
        places: Mapping[NodeId, MemberAddress],
        client: int,
        keys: Keys,
        *,
        clock: Clock,
        tls: ssl.SSLContext | None = None,
        patience_s: float = PATIENCE_S,
    ) -> None:
        """`places`: of all members, as f follows from their number; `client`: whose the keys are."""
        self._cluster: Final = cluster
        self._places: Final = places
        self._client: Final = client
        self._keys: Final = keys
        self._clock: Final = clock
        self._tls: Final = tls
        self._patience_s: Final = patience_s
        self._timestamp = 0  # of the newest question …
        self._asked = 0  # … and of the newest request
        self._links: dict[NodeId, Link] = {}
        self._troubles: dict[NodeId, str] = {}
        self._listeners: Final = Supervisor()
        self._watches = 0
        self._open_link: Final = partial(open_link, cluster, places=places, clock=clock, tls=tls)
        self.confirmed_by: tuple[NodeId, ...] = ()  # who gave the last answer

    async def __aenter__(self) -> Self:
        await self._listeners.__aenter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._listeners.__aexit__(None, None, None)  # what went wrong here goes on as it is
        for link in self._links.values():
            link.pump.drop("done")
            await link.pump.lost

    async def put(self, key: bytes, value: bytes) -> int:
        """Set a key; the revision, as f + 1 members say."""
        return (await self.ask(Put(key, value))).outcome.revision

    async def delete(self, key: bytes) -> bool:
        """Remove a key; whether it was there."""
        return (await self.ask(Delete(key))).outcome.count > 0

    async def get(self, key: bytes) -> Held | None:
        """What a key holds as of now."""
        found = (await self.ask(Look(key))).found
        return found[0] if found else None

    def _stamp(self) -> int:
        """Rises over restarts, too."""
        self._timestamp = max(self._timestamp + 1, self._clock.wall_ns())
        return self._timestamp

    async def watch(
        self, first: bytes, end: bytes = b"", *, from_revision: int | None = None
    ) -> AsyncGenerator[Update, None]:
        """As `ClusterClient.watch`: of all members, what f + 1 say.

        Raises `Compacted` where too few keep what comes next, `GatewayError` where too few agree in time.
        """
        if from_revision is None:
            from_revision = (await self.ask(Look(first))).outcome.revision + 1
        faults = sizes.faults_of(len(self._places))
        reader = QuorumReader(self._places, first, end, after=from_revision - 1, faults=faults)
        watch = ByzantineWatch(
            reader,
            self._keys,
            question=lambda follow: Vouch(follow, self._client, self._stamp()),
            connect=self._open_link,
        )
        self._watches += 1
        names = {node: f"watch {self._watches} of member {node}" for node in self._places}
        try:
            for node, name in names.items():
                self._listeners.spawn(name, partial(watch.listen, node))
            while True:
                try:
                    async with asyncio.timeout(SILENCE_S + self._patience_s):
                        updates = await watch.hear()
                except TimeoutError:
                    raise self._too_few(f"on what follows revision {reader.after}", watch.troubles) from None
                for update in updates:
                    yield update
        finally:
            for name in names.values():
                await self._listeners.stop(name)

    def _too_few(self, on: str, troubles: Mapping[NodeId, str]) -> GatewayError:
        said = "; ".join(f"member {node}: {why}" for node, why in sorted(troubles.items()))
        return GatewayError(f"too few members agree {on} within {self._patience_s:g} s: {said}")

    async def ask(self, wanted: Wanted) -> Told:
        """Once, however often members must be asked.

        Raises `GatewayError` where it is refused, or where too few agree in time: then it may have happened,
        or happen still.
        """
        timestamp = self._asked = self._stamp()
        request = sign(Request(self._client, timestamp, (ENCODER.encode(wanted),)), self._keys)
        replies: dict[NodeId, Reply] = {}
        enough: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        faults = sizes.faults_of(len(self._places))

        def take(node: NodeId, reply: Reply) -> None:
            replies[node] = reply
            result = agreed(replies, faults)
            if result is not None and not enough.done():
                self.confirmed_by = tuple(sorted(one for one in replies if replies[one].result == result))
                enough.set_result(result)

        told = _TOLD.decode(await self._ask_all(ENCODER.encode(request), take, enough))
        if told.outcome.error:
            raise GatewayError(told.outcome.error)
        return told

    async def _ask_all(
        self, request: bytes, take: Callable[[NodeId, Reply], None], enough: asyncio.Future[bytes]
    ) -> bytes:
        async with asyncio.TaskGroup() as group:
            asking = [group.create_task(self._persist(node, request, take)) for node in self._places]
            try:
                async with asyncio.timeout(self._patience_s):
                    return await enough
            except TimeoutError:
                raise self._too_few("on an answer", self._troubles) from None
            finally:
                for task in asking:
                    task.cancel()

    async def _persist(self, node: NodeId, request: bytes, take: Callable[[NodeId, Reply], None]) -> None:
        """Ask one member until it answers."""
        while True:
            link = self._links.get(node)
            if link is None or link.is_lost:
                link = await self._connect(node)
            if link is not None:
                answer = await link.ask(lambda id_: Ask(id_, Signed(request)))
                reply = self._read(node, answer.signed)
                if reply is not None:
                    take(node, reply)
                    return
                self._troubles[node] = answer.reason or "an answer that it did not sign"
            await asyncio.sleep(_PAUSE_S)

    def _read(self, node: NodeId, data: bytes) -> Reply | None:
        try:
            reply = _REPLY.decode(data)
        except DECODE_ERRORS:
            return None
        is_ours = (reply.client, reply.timestamp, reply.member) == (self._client, self._asked, node)
        return reply if is_ours and is_true(reply, node, self._keys) else None

    async def _connect(self, node: NodeId) -> Link | None:
        link = await self._open_link(node)
        if isinstance(link, Link):
            self._links[node] = link
            return link
        self._troubles[node] = link
        return None
