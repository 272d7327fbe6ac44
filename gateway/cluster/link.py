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
SILENCE_NS: Final = 6_000_000_000  # a member that lives answers after 5 s, if only that it does not know
_LOST: Final = "the connection was lost"
MakeAsk: TypeAlias = Callable[[int], Ask]
"""What is asked, with the id that it gets."""


class NoAnswer(GatewayError):
    """Nobody answered in time: what was asked may have happened, or happen still."""

    def __init__(self, text: str, *, may_have_happened: bool = True) -> None:
        """`may_have_happened`: False where no member has heard of it."""
        super().__init__(text)
        self.may_have_happened: Final = may_have_happened


class Link:
    """One connection. An `Owner`."""

    def __init__(self, cluster: str, clock: Clock, *, gather_s: float = 0.0) -> None:
        """`gather_s`: how long a write waits for those of others at most, see `AskBatch`."""
        loop = asyncio.get_running_loop()
        self.session: Final = ClientSession(cluster)
        self.leader = NOBODY
        self.is_lost = False
        self.greeted: Final[asyncio.Future[str]] = loop.create_future()  # why not; empty: welcome
        self.pump: Final = Pump(self, clock=clock, loop=loop, traffic=Traffic())
        self._loop: Final = loop
        self._clock: Final = clock
        self._alarm: Final = DeadlineTimer(loop=loop, clock=clock, fire=self._on_silence)
        self._next_id = 0
        self._waiting: dict[int, asyncio.Future[Reply]] = {}
        self._batch: Final = AskBatch(self._send, wait_s=gather_s, loop=loop)

    async def ask(self, ask: MakeAsk) -> Reply:
        """The answer; not known where the link is lost before."""
        if self.is_lost:
            return Reply(0, None, _LOST)
        is_answer_due = len(self._waiting) > len(self._batch)
        id_, waiting = self._await_reply()
        self._batch.add(ask(id_), is_answer_due=is_answer_due)
        try:
            return await waiting
        finally:
            self._waiting.pop(id_, None)

    async def ask_each(self, asks: Sequence[MakeAsk]) -> list[Reply]:
        """As `ask`, for many that go in one frame, at once."""
        if self.is_lost:
            return [Reply(0, None, _LOST)] * len(asks)
        waiting = [self._await_reply() for _ in asks]
        self._send([ask(id_) for ask, (id_, _) in zip(asks, waiting, strict=True)])
        try:
            return [await reply for _, reply in waiting]
        finally:
            for id_, _ in waiting:
                self._waiting.pop(id_, None)

    def _await_reply(self) -> tuple[int, asyncio.Future[Reply]]:
        """To the next question, and the id for that."""
        if not self._waiting:
            self._alarm.set(self._clock.monotonic_ns() + SILENCE_NS)
        self._next_id += 1
        waiting = self._waiting[self._next_id] = self._loop.create_future()
        return self._next_id, waiting

    def _send(self, asks: list[Ask]) -> None:
        for ask in asks:
            self.session.ask(ask)
        self.pump.wake()

    def link_up(self) -> None:
        """Greet."""
        self.session.connect()

    def link_events(self, events: list[Event]) -> None:
        """A welcome, then answers."""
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

    def _end_greeting(self, refusal: str) -> None:
        if not self.greeted.done():
            self.greeted.set_result(refusal)

    def _on_silence(self, now_ns: int) -> None:  # noqa: ARG002 - as `DeadlineTimer` calls it
        """A machine that stands still, or is cut off, closes no connection."""
        if self._waiting:
            self.pump.drop(f"not a word for {SILENCE_NS / 1e9:g} s")

    def link_closing(self) -> None:
        """Nothing to say."""

    def link_down(self, reason: str) -> None:
        """Nobody knows what became of what was asked."""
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
    """Connected to a member, and welcome there; else why not."""
    place = places[node]
    opener = TcpOpener(place.host, place.port, tls=tls, server_name=name_of(cluster, node))
    return await greet(Link(cluster, clock), opener.open)


async def greet(link: Link, connect: Callable[[Callable[[], Pump]], Awaitable[object]]) -> Link | str:
    """The link once it is connected and welcome; else why not."""
    refusal = "nobody waits for it any more"
    try:
        async with asyncio.timeout(CONNECT_S):
            await connect(lambda: link.pump)
            refusal = await link.greeted
    except OSError as error:  # TimeoutError, too
        refusal = explain(error)
    finally:
        if refusal:
            link.pump.drop(refusal)
    return refusal or link
