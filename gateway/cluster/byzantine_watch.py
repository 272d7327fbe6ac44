"""Watches the store at all members at once, and believes what f + 1 of them say."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.link import Link
from gateway.cluster.quorum_reader import QuorumReader
from gateway.cluster.vouching import is_vouched
from gateway.cluster.watch import SILENCE_S
from gateway.cluster.wire.changes import Follow
from gateway.cluster.wire.frames import Ask, Vouch
from gateway.cluster.wire.watch import Compacted, Update
from gateway.core.errors import RemoteProtocolError

BEGUN_BYTES_MAX: Final = 64 << 20  # of one revision, from a member that may go on for ever
_PAUSE_S: Final = 0.05  # before a member that told nothing is asked again: it may do so at once, for ever


class ByzantineWatch:
    """Keep `listen` running for each member, and `hear`."""

    def __init__(
        self,
        reader: QuorumReader,
        keys: Keys,
        *,
        question: Callable[[Follow], Vouch],
        connect: Callable[[NodeId], Awaitable[Link | str]],
    ) -> None:
        """`question`: in the client's name, never the same twice; `connect`: to a member, or why not."""
        self._reader: Final = reader
        self._keys: Final = keys
        self._question: Final = question
        self._connect: Final = connect
        self._moved: Final = asyncio.Condition()  # something was told, or believed
        self.troubles: Final[dict[NodeId, str]] = {}

    async def hear(self) -> list[Update]:
        """What is certain now. Raises `Compacted` where too few members have what comes next."""
        reader = self._reader
        async with self._moved:
            while not (found := reader.believe()):
                if oldest := reader.oldest():
                    raise Compacted(reader.after + 1, oldest)
                await self._moved.wait()
            self._moved.notify_all()
            return found

    async def listen(self, node: NodeId) -> None:
        """To one member, until cancelled."""
        link: Link | str = ""
        try:
            while True:
                async with self._moved:
                    await self._moved.wait_for(lambda: not self._reader.is_ahead(node))
                if isinstance(link, str) or link.is_lost:
                    link = await self._connect(node)
                trouble = link if isinstance(link, str) else await self._ask(node, link)
                async with self._moved:
                    self._moved.notify_all()
                if trouble:
                    self.troubles[node] = trouble
                if not self._reader.is_ahead(node):
                    await asyncio.sleep(_PAUSE_S)
        finally:
            if isinstance(link, Link):
                link.pump.drop("nobody watches here any more")

    async def _ask(self, node: NodeId, link: Link) -> str:
        """Take what it tells; else what is wrong with it."""
        reader, course = self._reader, self._reader.course(node)
        what = self._question(course.question())
        try:
            async with asyncio.timeout(SILENCE_S):
                reply = await link.ask(lambda id_: Ask(id_, what))
        except TimeoutError:
            return f"not a word for {SILENCE_S:g} s"
        if reply.outcome is None:
            return reply.reason
        if not is_vouched(what, reply, node, self._keys):
            return "an answer that it does not vouch for"
        try:
            updates = course.take(reply)
            if course.begun_bytes > BEGUN_BYTES_MAX:
                raise RemoteProtocolError(f"found no end of a revision in {BEGUN_BYTES_MAX} bytes")
            reader.hear(node, updates)
        except Compacted as error:
            reader.forget(node, oldest=error.oldest)
            return str(error)
        except RemoteProtocolError as error:
            reader.forget(node)
            return str(error)
        return ""
