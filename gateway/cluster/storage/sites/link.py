"""One connection to another site, from either end."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from gateway.aio.listener import Connection
from gateway.aio.pump import Pump, Traffic
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.sites.ports import (
    Figures,
    Handler,
    SiteRefused,
    SiteRequest,
    SiteSilent,
    Urgency,
)
from gateway.cluster.storage.sites.wire.frames import VERSION, Hello, Kind
from gateway.cluster.storage.sites.wire.line_session import (
    Answered,
    Asked,
    Event,
    GivenUp,
    Greeted,
    LineSession,
)
from gateway.core.admission import Phase
from gateway.core.clock import Clock
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

ANSWERING_MAX: Final = 256  # questions of the other site at once; more wait in it
UNKNOWN_REQUEST: Final = "does not know the question"  # every version refuses with this text
_ENCODER: Final = msgspec.msgpack.Encoder()


class SiteLink:
    """An `Owner`. `greeted` is done once both ends know each other, or with why not."""

    def __init__(
        self,
        *,
        own: str,
        clock: Clock,
        handlers: Mapping[type[SiteRequest], Handler],
        judge: Callable[[SiteLink, Hello], str],
        lost: Callable[[SiteLink], None],
        to: str = "",
        line: str = "",
        connection: Connection | None = None,
    ) -> None:
        """`to`, `line`: where we connect. `connection`: where the other end does.

        `judge(link, hello)`: why the other end is not welcome; empty where it is.
        """
        loop = asyncio.get_running_loop()
        self.session: Final = LineSession()
        self.session.is_accepted = connection is None
        self.own: Final = own
        self.site = to
        self.line = line
        self.greeted: Final[asyncio.Future[str]] = loop.create_future()
        self.is_up = False
        self.connection: Final = connection
        self._clock: Final = clock
        self._handlers: Final = {kind.__name__: (kind, handler) for kind, handler in handlers.items()}
        self._judge: Final = judge
        self._lost: Final = lost
        self._waiting: Final[dict[int, asyncio.Future[Answered | str]]] = {}
        self._answering: Final[dict[int, asyncio.Task[None]]] = {}
        self.pump: Final = (
            Pump(self, clock=clock, loop=loop, traffic=Traffic()) if connection is None else None
        )

    @property
    def _wire(self) -> Pump | Connection:
        wire = self.pump or self.connection
        assert wire is not None  # one of both ends
        return wire

    def drop(self, reason: str) -> None:
        """Close it at once."""
        self._wire.drop(reason)

    @property
    def is_idle(self) -> bool:
        """Whether nobody waits for anything on it."""
        return not (self._waiting or self._answering)

    def figures(self) -> Figures:
        """What the line is like."""
        session = self.session
        return Figures(
            line=self.line,
            round_trip_s=session.round_trip_ns / 1e9,
            bytes_per_s=session.bytes_per_s,
            clock_ahead_s=session.ahead_ns / 1e9,
            waiting_bytes=session.waiting_bytes,
        )

    # Questions of ours

    async def ask(self, request: SiteRequest, urgency: Urgency, within_s: float) -> Any:
        """As `SiteLines.ask`."""
        number = self.session.ask(type(request).__name__, _ENCODER.encode(request), urgency)
        waiting: asyncio.Future[Answered | str] = asyncio.get_running_loop().create_future()
        self._waiting[number] = waiting
        self._wire.wake()
        try:
            async with asyncio.timeout(within_s):
                answer = await waiting
        except TimeoutError:
            may_have_happened = self.session.give_up(number)
            raise SiteSilent(
                f"{self.site} did not answer within {within_s:g} s", may_have_happened=may_have_happened
            ) from None
        except asyncio.CancelledError:
            self.session.give_up(number)
            raise
        finally:
            self._waiting.pop(number, None)
        if isinstance(answer, str):
            raise SiteSilent(f"the line to {self.site} failed: {answer}", may_have_happened=True)
        if answer.kind is Kind.ANSWER:
            try:
                return msgspec.msgpack.decode(answer.body, type=request.answer)
            except DECODE_ERRORS as error:
                raise SiteRefused(f"{self.site} gave an answer that is none: {error}") from error
        text = answer.body.decode(errors="replace")
        if answer.kind is Kind.REFUSAL:
            raise SiteRefused(text)
        raise SiteSilent(text, may_have_happened=True)

    # Questions of the other site

    async def _answer(self, asked: Asked) -> None:
        kind, body = Kind.ANSWER, b""
        try:
            known = self._handlers.get(asked.name)
            if known is None:
                raise SiteRefused(f"{self.own} {UNKNOWN_REQUEST} {asked.name}: is it of one version?")
            try:
                request = msgspec.msgpack.decode(asked.body, type=known[0])
            except DECODE_ERRORS as error:
                raise SiteRefused(f"{asked.name}: {error}") from error
            body = _ENCODER.encode(await known[1](self.site, request))
        except msgspec.MsgspecError as error:
            kind, body = Kind.REFUSAL, f"{asked.name}: {error}".encode()
        except (NoAnswer, SiteSilent) as error:
            kind = Kind.UNKNOWN if error.may_have_happened else Kind.REFUSAL
            body = str(error).encode()
        except GatewayError as error:
            kind, body = Kind.REFUSAL, str(error).encode()
        except Exception as error:  # noqa: BLE001 - the other site hears of it, and goes on
            facts = {"site": self.site, "what": asked.name}
            _log.error("a question of another site failed", extra=facts, exc_info=error)
            kind, body = Kind.UNKNOWN, f"a fault of {self.own}: {type(error).__name__}: {error}".encode()
        finally:
            self._answering.pop(asked.number, None)
            if len(self._answering) < ANSWERING_MAX // 2:
                self._wire.resume_reading()
        self.session.answer(asked, kind, body)
        self._wire.wake()

    # As `Owner`

    def link_up(self) -> None:
        """Whoever connects speaks first."""
        self.session.set_wall(self._clock.wall_ns(), self._clock.monotonic_ns())
        if self.connection is None:
            self.session.greet(Hello(VERSION, self.own, self.site, self.line))

    def link_events(self, events: list[Event]) -> None:
        """What came in."""
        self.session.set_wall(self._clock.wall_ns(), self._clock.monotonic_ns())
        for event in events:
            if isinstance(event, Answered):
                waiting = self._waiting.get(event.number)
                if waiting is not None and not waiting.done():
                    waiting.set_result(event)
            elif isinstance(event, Asked):
                if not self.is_up:
                    continue
                self._answering[event.number] = asyncio.create_task(self._answer(event))
                if len(self._answering) >= ANSWERING_MAX:
                    self._wire.pause_reading()
            elif isinstance(event, GivenUp):
                continue  # what has begun is ended: it can be asked again
            elif isinstance(event, Greeted):
                self._on_hello(event.hello)

    def _on_hello(self, hello: Hello) -> None:
        refusal = hello.refusal or self._judge(self, hello)
        if self.connection is not None:
            self.site, self.line = hello.site, hello.line
            self.session.greet(Hello(VERSION, self.own, hello.site, hello.line, refusal))
        self.is_up = self.session.is_accepted = not refusal
        if not self.greeted.done():
            self.greeted.set_result(refusal)
        if refusal and self.connection is None:
            self.drop(refusal)

    def link_is_valid(self) -> bool:
        """Return whether the other site has been accepted."""
        return self.is_up

    def link_phase(self) -> Phase:
        """Return whether the connection is in use. Heartbeats end it if the other site is gone."""
        return Phase.ANSWERING if self.is_up or not self.is_idle else Phase.IDLE

    def link_closing(self) -> None:
        """Nothing to say."""

    def link_down(self, reason: str) -> None:
        """Nobody knows what became of what was asked."""
        self.is_up = False
        for waiting in self._waiting.values():
            if not waiting.done():
                waiting.set_result(reason)
        if not self.greeted.done():
            self.greeted.set_result(reason)
        self._lost(self)

    async def close(self) -> None:
        """End what others have asked, and the connection."""
        answering = list(self._answering.values())
        for task in answering:
            task.cancel()
        await asyncio.gather(*answering, return_exceptions=True)
        self.drop("this member no longer speaks for its site")
