"""Watches the store on all members at once, and accepts the changes that f + 1 of them report."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.remote.link import Link
from gateway.cluster.remote.quorum_reader import QuorumReader
from gateway.cluster.remote.vouching import is_authentic_reply
from gateway.cluster.wire.changes import Follow
from gateway.cluster.wire.frames import ClientRequest, Vouch
from gateway.cluster.wire.history import HistoryMark, marks_of
from gateway.cluster.wire.watch import Compacted, RewoundError, Update, check_marks
from gateway.core.errors import RemoteProtocolError

WATCH_TIMEOUT_S: Final = 5.0  # response timeout; a live member responds within 2 s
# size limit for one revision, because a faulty member could send it endlessly
REVISION_BYTES_MAX: Final = 64 << 20
_POLL_DELAY_S: Final = 0.05  # delay before polling a member that reported nothing new, to avoid a busy loop


class ByzantineWatch:
    """A watch on all members.

    Keep `listen` running for each member, and call `next_updates` for the updates.
    """

    def __init__(
        self,
        reader: QuorumReader,
        keys: Keys,
        *,
        make_request: Callable[[Follow], Vouch],
        connect: Callable[[NodeId], Awaitable[Link | str]],
    ) -> None:
        """`make_request` builds a unique request in the client's name.

        `connect` returns a connection to a member or an error message.
        """
        self._reader: Final = reader
        self._keys: Final = keys
        self._make_request: Final = make_request
        self._connect: Final = connect
        # notified when a member has responded or updates were accepted
        self._progress: Final = asyncio.Condition()
        self.errors: Final[dict[NodeId, str]] = {}
        self.marks: dict[NodeId, tuple[HistoryMark, ...]] = {}  # of each member's last response that had any
        # the members whose last response contradicts an earlier one, and those that lack the watch's revision
        self._rewound: Final[dict[NodeId, RewoundError]] = {}
        self._behind: Final[dict[NodeId, RewoundError]] = {}

    async def next_updates(self) -> list[Update]:
        """Wait for confirmed updates and return them.

        Raises `Compacted` if too few members have the next revision, or the store was restored.
        """
        reader = self._reader
        async with self._progress:
            while not (updates := reader.pop_confirmed()):
                if oldest := reader.oldest():
                    raise Compacted(reader.after + 1, oldest)
                self._check_history()
                await self._progress.wait()
            self._progress.notify_all()
            return updates

    def _check_history(self) -> None:
        """Raise `RewoundError` if an honest member has another history, or a quorum lacks the revision."""
        faults_max, errors = self._reader.faults_max, self._behind | self._rewound
        if len(self._rewound) > faults_max or len(errors) >= self._reader.size - faults_max:
            raise sorted(errors.values(), key=lambda error: error.oldest)[faults_max]

    async def listen(self, node: NodeId) -> None:
        """Poll one member until cancelled."""
        link: Link | str = ""
        try:
            while True:
                async with self._progress:
                    await self._progress.wait_for(lambda: not self._reader.is_ahead(node))
                if isinstance(link, str) or link.is_lost:
                    link = await self._connect(node)
                error = link if isinstance(link, str) else await self._poll(node, link)
                async with self._progress:
                    self._progress.notify_all()
                if error:
                    self.errors[node] = error
                if not self._reader.is_ahead(node):
                    await asyncio.sleep(_POLL_DELAY_S)
        finally:
            if isinstance(link, Link):
                link.pump.drop("watch closed")

    async def _poll(self, node: NodeId, link: Link) -> str:
        """Poll a member once and pass its updates to the reader.

        Return an error message, or an empty string.
        """
        reader, course = self._reader, self._reader.course(node)
        request = self._make_request(course.next_request())
        try:
            async with asyncio.timeout(WATCH_TIMEOUT_S):
                reply = await link.ask(lambda id_: ClientRequest(id_, request))
        except TimeoutError:
            return f"no response for {WATCH_TIMEOUT_S:g} s"
        self._behind.pop(node, None)
        if reply.outcome is None:
            return reply.reason
        if not is_authentic_reply(request, reply, node, self._keys):
            return "the response is not authenticated"
        if not reply.outcome.error and reply.outcome.revision < request.follow.after:
            self._behind[node] = RewoundError(request.follow.after, reply.outcome.revision)
        try:
            if marks := marks_of(reply):
                check_marks(self.marks.get(node, ()), marks)
                self.marks[node] = marks
                self._rewound.pop(node, None)
            updates = course.advance(reply)
            if course.partial_bytes > REVISION_BYTES_MAX:
                raise RemoteProtocolError(f"a revision is larger than {REVISION_BYTES_MAX} bytes")
            reader.add_updates(node, updates)
        except RewoundError as error:
            self._rewound[node] = error
            return str(error)
        except Compacted as error:
            reader.reset_member(node, oldest=error.oldest)
            return str(error)
        except RemoteProtocolError as error:
            reader.reset_member(node)
            return str(error)
        return ""
