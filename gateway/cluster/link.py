"""A client's connection to one member."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, TypeAlias

from gateway.aio.deadline_timer import DeadlineTimer
from gateway.aio.pump import Pump, Traffic, explain
from gateway.aio.tcp import TcpOpener
from gateway.cluster.ask_batch import AskBatch
from gateway.cluster.consensus.strategy import NOBODY, NodeId
from gateway.cluster.incoming import name_of
from gateway.cluster.peers import MemberAddress
from gateway.cluster.wire.client import ClientSession
from gateway.cluster.wire.frames import Ask, Reply
from gateway.cluster.wire.sessions import Accepted, Answered, Event, Rejected
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

CONNECT_S: Final = 2.0
# response timeout; a live member responds within 5 s, even if only that the outcome is unknown
SILENCE_NS: Final = 6_000_000_000
_LOST: Final = "the connection was lost"
MakeAsk: TypeAlias = Callable[[int], Ask]
"""A function that builds a request with the given ID."""


class NoAnswer(GatewayError):
    """No member responded in time. The request may have been applied, or may still be."""

    def __init__(self, text: str, *, may_have_happened: bool = True) -> None:
        """`may_have_happened` is False if no member received the request."""
        super().__init__(text)
        self.may_have_happened: Final = may_have_happened


class Link:
    """A connection to one member. Implements `Owner`."""

    def __init__(self, cluster: str, clock: Clock, *, gather_s: float = 0.0) -> None:
        """`gather_s` is the longest time that a write is delayed for batching; see `AskBatch`."""
        loop = asyncio.get_running_loop()
        self.session: Final = ClientSession(cluster)
        self.leader = NOBODY
        self.is_lost = False
        # the rejection reason, or empty if accepted
        self.greeted: Final[asyncio.Future[str]] = loop.create_future()
        self.pump: Final = Pump(self, clock=clock, loop=loop, traffic=Traffic())
        self._loop: Final = loop
        self._clock: Final = clock
        self._alarm: Final = DeadlineTimer(loop=loop, clock=clock, fire=self._on_silence)
        self._next_id = 0
        self._waiting: dict[int, asyncio.Future[Reply]] = {}
        self._batch: Final = AskBatch(self._send, wait_s=gather_s, loop=loop)

    async def ask(self, make_request: MakeAsk) -> Reply:
        """Send a request and return the reply.

        If the connection is lost first, the reply's outcome is unknown.
        """
        if self.is_lost:
            return Reply(0, None, _LOST)
        is_response_due = len(self._waiting) > len(self._batch)
        id_, waiting = self._await_reply()
        self._batch.add(make_request(id_), is_answer_due=is_response_due)
        try:
            return await waiting
        finally:
            self._waiting.pop(id_, None)

    async def ask_each(self, requests: Sequence[MakeAsk]) -> list[Reply]:
        """Send several requests in one frame immediately, and return their replies."""
        if self.is_lost:
            return [Reply(0, None, _LOST)] * len(requests)
        waiting = [self._await_reply() for _ in requests]
        self._send([make_request(id_) for make_request, (id_, _) in zip(requests, waiting, strict=True)])
        try:
            return [await reply for _, reply in waiting]
        finally:
            for id_, _ in waiting:
                self._waiting.pop(id_, None)

    def _await_reply(self) -> tuple[int, asyncio.Future[Reply]]:
        """Allocate a request ID, and return it with the future for its reply."""
        if not self._waiting:
            self._alarm.set(self._clock.monotonic_ns() + SILENCE_NS)
        self._next_id += 1
        waiting = self._waiting[self._next_id] = self._loop.create_future()
        return self._next_id, waiting

    def _send(self, requests: list[Ask]) -> None:
        for request in requests:
            self.session.ask(request)
        self.pump.wake()

    def link_up(self) -> None:
        """Send the handshake."""
        self.session.connect()

    def link_events(self, events: list[Event]) -> None:
        """Handle the handshake response and the replies."""
        self._alarm.set(self._clock.monotonic_ns() + SILENCE_NS)
        for event in events:
            if isinstance(event, Answered):
                for reply in event.replies:
                    waiting = self._waiting.pop(reply.id, None)
                    if waiting is not None and not waiting.done():
                        waiting.set_result(reply)
                self._batch.answered(is_answer_due=len(self._waiting) > len(self._batch))
            elif isinstance(event, Rejected):
                self._end_greeting(event.reason)
            elif isinstance(event, Accepted):
                self.leader = event.leader
                self._end_greeting("")

    def _end_greeting(self, rejection: str) -> None:
        if not self.greeted.done():
            self.greeted.set_result(rejection)

    def _on_silence(self, now_ns: int) -> None:  # noqa: ARG002 - timer callback
        """Drop the connection on timeout, because a frozen or disconnected machine does not close it."""
        if self._waiting:
            self.pump.drop(f"no response for {SILENCE_NS / 1e9:g} s")

    def link_closing(self) -> None:
        """Do nothing, because the protocol has no closing message."""

    def link_down(self, reason: str) -> None:
        """Complete all pending requests with an unknown outcome."""
        self.is_lost = True
        self._alarm.cancel()
        self._batch.cancel()
        self._end_greeting(reason)
        for waiting in self._waiting.values():
            if not waiting.done():
                waiting.set_result(Reply(0, None, f"{_LOST}: {reason}", is_unknown=True))


async def open_link(
    cluster: str,
    node: NodeId,
    *,
    places: Mapping[NodeId, MemberAddress],
    clock: Clock,
    tls: ssl.SSLContext | None,
) -> Link | str:
    """Connect to a member. Return the connection once it is accepted, or an error message."""
    address = places[node]
    opener = TcpOpener(address.host, address.port, tls=tls, server_name=name_of(cluster, node))
    return await greet(Link(cluster, clock), opener.open)


async def greet(link: Link, connect: Callable[[Callable[[], Pump]], Awaitable[object]]) -> Link | str:
    """Connect and perform the handshake. Return the connection, or an error message."""
    rejection = "connection attempt cancelled"
    try:
        async with asyncio.timeout(CONNECT_S):
            await connect(lambda: link.pump)
            rejection = await link.greeted
    except OSError as error:  # includes TimeoutError
        rejection = explain(error)
    finally:
        if rejection:
            link.pump.drop(rejection)
    return rejection or link
