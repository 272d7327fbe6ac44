"""A client's watch on the store.

It polls one member, and on failure continues on the next from the same revision.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.remote.link import Link, NoAnswer
from gateway.cluster.wire.frames import ClientRequest, RangeRequest
from gateway.cluster.wire.history import HistoryMark, marks_of
from gateway.cluster.wire.watch import Compacted, RewoundError, Update, WatchCursor, check_marks
from gateway.core.errors import RemoteProtocolError

_RETRY_DELAY_S: Final = 0.05  # delay before trying the next member


class Watch:
    """A watch that fails over between members. Call `next_updates` repeatedly, then `close`."""

    def __init__(
        self,
        course: WatchCursor,
        members: Iterable[NodeId],
        connect: Callable[[NodeId], Awaitable[Link | str]],
        *,
        seen_revision: int = 0,
    ) -> None:
        """`connect` returns a connection to a member or an error message.

        `seen_revision` is a revision that the store is known to have reached.
        """
        self.seen_revision = seen_revision
        self.marks: tuple[HistoryMark, ...] = ()  # of the last response that had any
        self._course: Final = course
        self._order: Final = list(members)  # the order in which members are tried
        self._connect: Final = connect
        self._link: Link | None = None

    @property
    def revision(self) -> int:
        """The revision up to which all changes have been returned."""
        return self._course.after

    async def next_updates(self, timeout_s: float) -> list[Update]:
        """Return the next updates, from the first member that provides them.

        Raises `Compacted` if no reachable member still has the next revision, and `NoAnswer` if all members
        fail for `timeout_s`.
        """
        until: float | None = None
        compacted: dict[NodeId, Compacted] = {}
        tried: set[NodeId] = set()
        while True:
            node = self._order[0]
            tried.add(node)
            try:
                result = await self._poll(node)
            except Compacted as error:  # another member may retain more changes
                compacted[node] = error
                result = str(error)
            if not isinstance(result, str):
                return result
            self.close()
            self._order.append(self._order.pop(0))
            if compacted and len(tried) == len(self._order):
                raise min(compacted.values(), key=lambda error: error.oldest)
            now = asyncio.get_running_loop().time()
            until = now + timeout_s if until is None else until
            if now >= until:
                message = f"no response within {timeout_s:g} s after revision {self._course.after}"
                raise NoAnswer(f"{message}: member {node}: {result}")
            await asyncio.sleep(_RETRY_DELAY_S)

    async def _poll(self, node: NodeId) -> list[Update] | str:
        """Poll a member once. Return its updates or an error message."""
        if self._link is None:
            link = await self._connect(node)
            if isinstance(link, str):
                return link
            self._link = link
            if self.seen_revision and (error_text := await self._check_history(link)):
                return error_text
        reply = await self._link.ask(lambda id_: ClientRequest(id_, self._course.next_request()))
        if reply.outcome is None:
            return reply.reason
        if not reply.outcome.error:
            self.seen_revision = max(self.seen_revision, reply.outcome.revision)
        try:
            marks = marks_of(reply)
            check_marks(self.marks, marks)
            updates = self._course.advance(reply)
        except RemoteProtocolError as error:
            return str(error)
        self.marks = marks or self.marks
        return updates

    async def _check_history(self, link: Link) -> str:
        """Raise `RewoundError` if the store has lost revisions. Return why this is unknown, if it is."""
        reply = await link.ask(lambda id_: ClientRequest(id_, RangeRequest(b"\0")))
        if reply.outcome is not None and reply.outcome.revision < self.seen_revision:
            raise RewoundError(self.seen_revision, reply.outcome.revision)
        return reply.reason

    def close(self) -> None:
        """Close the connection to the current member."""
        if self._link is not None:
            self._link.pump.drop("watch closed")
            self._link = None
