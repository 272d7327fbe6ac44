"""Watches the store on all members at once, and accepts the changes that f + 1 of them report."""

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

# size limit for one revision, because a faulty member could send it endlessly
BEGUN_BYTES_MAX: Final = 64 << 20
_PAUSE_S: Final = 0.05  # delay before polling a member that reported nothing new, to avoid a busy loop


class ByzantineWatch:
    """A watch on all members. Keep `listen` running for each member, and call `hear` for the updates."""

    def __init__(
        self,
        reader: QuorumReader,
        keys: Keys,
        *,
        question: Callable[[Follow], Vouch],
        connect: Callable[[NodeId], Awaitable[Link | str]],
    ) -> None:
        """`question` builds a unique request in the client's name.

        `connect` returns a connection to a member or an error message.
        """
        self._reader: Final = reader
        self._keys: Final = keys
        self._question: Final = question
        self._connect: Final = connect
        # notified when a member has responded or updates were accepted
        self._moved: Final = asyncio.Condition()
        self.troubles: Final[dict[NodeId, str]] = {}

    async def hear(self) -> list[Update]:
        """Wait for confirmed updates and return them.

        Raises `Compacted` if too few members have the next revision.
        """
        reader = self._reader
        async with self._moved:
            while not (updates := reader.believe()):
                if oldest := reader.oldest():
                    raise Compacted(reader.after + 1, oldest)
                await self._moved.wait()
            self._moved.notify_all()
            return updates

    async def listen(self, node: NodeId) -> None:
        """Poll one member until cancelled."""
        link: Link | str = ""
        try:
            while True:
                async with self._moved:
                    await self._moved.wait_for(lambda: not self._reader.is_ahead(node))
                if isinstance(link, str) or link.is_lost:
                    link = await self._connect(node)
                error = link if isinstance(link, str) else await self._ask(node, link)
                async with self._moved:
                    self._moved.notify_all()
                if error:
                    self.troubles[node] = error
                if not self._reader.is_ahead(node):
                    await asyncio.sleep(_PAUSE_S)
        finally:
            if isinstance(link, Link):
                link.pump.drop("watch closed")

    async def _ask(self, node: NodeId, link: Link) -> str:
        """Poll a member once and pass its updates to the reader.

        Return an error message, or an empty string.
        """
        reader, course = self._reader, self._reader.course(node)
        request = self._question(course.question())
        try:
            async with asyncio.timeout(SILENCE_S):
                reply = await link.ask(lambda id_: Ask(id_, request))
        except TimeoutError:
            return f"no response for {SILENCE_S:g} s"
        if reply.outcome is None:
            return reply.reason
        if not is_vouched(request, reply, node, self._keys):
            return "the response is not authenticated"
        try:
            updates = course.take(reply)
            if course.begun_bytes > BEGUN_BYTES_MAX:
                raise RemoteProtocolError(f"a revision is larger than {BEGUN_BYTES_MAX} bytes")
            reader.hear(node, updates)
        except Compacted as error:
            reader.forget(node, oldest=error.oldest)
            return str(error)
        except RemoteProtocolError as error:
            reader.forget(node)
            return str(error)
        return ""
