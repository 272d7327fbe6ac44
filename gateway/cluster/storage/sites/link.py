"""One connection to another site, incoming or outgoing."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from gateway.aio.host.software_version import software_version
from gateway.aio.server.listener import Connection
from gateway.aio.transport.pump import Pump, Traffic
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.sites.ports import (
    Handler,
    LinkMetrics,
    SiteRejectedError,
    SiteRequest,
    SiteUnreachableError,
    Urgency,
)
from gateway.cluster.storage.sites.wire.frames import VERSION, Hello, Kind
from gateway.cluster.storage.sites.wire.line_session import (
    Event,
    HelloReceived,
    LineSession,
    RequestCancelled,
    RequestReceived,
    ResponseReceived,
)
from gateway.core.clock import Clock
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.core.health.admission import Phase

_log = logging.getLogger("gateway.sites")

INCOMING_REQUESTS_MAX: Final = 256  # concurrent requests from the other site; reading pauses at this limit
_ENCODER: Final = msgspec.msgpack.Encoder()


class SiteLink:
    """A connection to another site. Implements `Owner`.

    `handshake` completes after the handshake, with an empty string on success and otherwise with the reason
    for the failure.
    """

    def __init__(
        self,
        *,
        own: str,
        clock: Clock,
        handlers: Mapping[type[SiteRequest], Handler],
        check_hello: Callable[[SiteLink, Hello], str],
        lost: Callable[[SiteLink], None],
        site: str = "",
        line: str = "",
        connection: Connection | None = None,
    ) -> None:
        """Create the link.

        Pass `site` and `line` for an outgoing connection, or `connection` for an incoming one.

        `check_hello(link, hello)` returns the reason for rejecting the peer, or an empty string to accept it.
        """
        loop = asyncio.get_running_loop()
        self.session: Final = LineSession()
        self.session.is_accepted = connection is None
        self.own: Final = own
        self.site = site
        self.line = line
        self.handshake: Final[asyncio.Future[str]] = loop.create_future()
        self.is_up = False
        self._release = ""  # of the other site's agent
        self.connection: Final = connection
        self._clock: Final = clock
        self._handlers: Final = {kind.__name__: (kind, handler) for kind, handler in handlers.items()}
        self._check_hello: Final = check_hello
        self._on_lost: Final = lost
        self._waiting: Final[dict[int, asyncio.Future[ResponseReceived | str]]] = {}
        self._handler_tasks: Final[dict[int, asyncio.Task[None]]] = {}
        self._traffic: Final = Traffic() if connection is None else connection.traffic
        self.pump: Final = None if connection else Pump(self, clock=clock, loop=loop, traffic=self._traffic)

    @property
    def ip_bytes(self) -> int:
        """The size of the connection's IP packets in both directions, or else of its messages."""
        pump, traffic = self.pump if self.connection is None else self.connection.pump, self._traffic
        measured = traffic.ip_bytes + (0 if pump is None else pump.ip_bytes)
        return measured or traffic.bytes_sent + traffic.bytes_received

    @property
    def _wire(self) -> Pump | Connection:
        wire = self.pump or self.connection
        assert wire is not None  # the link is either outgoing or incoming
        return wire

    def drop(self, reason: str) -> None:
        """Close the connection immediately."""
        self._wire.drop(reason)

    def metrics(self) -> LinkMetrics:
        """Return the current measurements of the connection."""
        session = self.session
        return LinkMetrics(
            line=self.line,
            release=self._release,
            round_trip_s=session.round_trip_ns / 1e9,
            bytes_per_s=session.bytes_per_s,
            clock_ahead_s=session.ahead_ns / 1e9,
            waiting_bytes=session.waiting_bytes,
        )

    # Outgoing requests

    async def request(self, request: SiteRequest, urgency: Urgency, within_s: float) -> Any:
        """Send a request and return the response. See `SiteLines.request`."""
        number = self.session.send_request(type(request).__name__, _ENCODER.encode(request), urgency)
        waiting: asyncio.Future[ResponseReceived | str] = asyncio.get_running_loop().create_future()
        self._waiting[number] = waiting
        self._wire.wake()
        try:
            async with asyncio.timeout(within_s):
                response = await waiting
        except TimeoutError:
            may_have_happened = self.session.cancel(number)
            raise SiteUnreachableError(
                f"no response from {self.site} within {within_s:g} s", may_have_happened=may_have_happened
            ) from None
        except asyncio.CancelledError:
            self.session.cancel(number)
            raise
        finally:
            self._waiting.pop(number, None)
        if isinstance(response, str):
            raise SiteUnreachableError(f"connection to {self.site} lost: {response}", may_have_happened=True)
        if response.kind is Kind.ANSWER:
            try:
                return msgspec.msgpack.decode(response.body, type=request.answer)
            except DECODE_ERRORS as error:
                raise SiteRejectedError(f"invalid response from {self.site}: {error}") from error
        text = response.body.decode(errors="replace")
        if response.kind is Kind.REFUSAL:
            raise SiteRejectedError(text)
        raise SiteUnreachableError(text, may_have_happened=True)

    # Incoming requests

    async def _handle_request(self, incoming: RequestReceived) -> None:
        kind, body = Kind.ANSWER, b""
        try:
            registered = self._handlers.get(incoming.name)
            if registered is None:
                raise SiteRejectedError(
                    f"{self.own} does not know the question {incoming.name}: "
                    "do both sites run the same version?"
                )
            try:
                request = msgspec.msgpack.decode(incoming.body, type=registered[0])
            except DECODE_ERRORS as error:
                raise SiteRejectedError(f"{incoming.name}: {error}") from error
            body = _ENCODER.encode(await registered[1](self.site, request))
        except msgspec.MsgspecError as error:
            kind, body = Kind.REFUSAL, f"{incoming.name}: {error}".encode()
        except (NoAnswer, SiteUnreachableError) as error:
            kind = Kind.UNKNOWN if error.may_have_happened else Kind.REFUSAL
            body = str(error).encode()
        except GatewayError as error:
            kind, body = Kind.REFUSAL, str(error).encode()
        except Exception as error:  # noqa: BLE001 - reported to the other site
            facts = {"site": self.site, "what": incoming.name}
            _log.error("error while handling a request from another site", extra=facts, exc_info=error)
            kind, body = (
                Kind.UNKNOWN,
                f"internal error at {self.own}: {type(error).__name__}: {error}".encode(),
            )
        finally:
            self._handler_tasks.pop(incoming.number, None)
            if len(self._handler_tasks) < INCOMING_REQUESTS_MAX // 2:
                self._wire.resume_reading()
        self.session.send_response(incoming, kind, body)
        self._wire.wake()

    # The `Owner` interface

    def link_up(self) -> None:
        """Start the handshake. The connecting side sends its hello first."""
        self.session.set_wall(self._clock.wall_ns(), self._clock.monotonic_ns())
        if self.connection is None:
            self.session.send_hello(
                Hello(VERSION, self.own, self.site, self.line, release=software_version())
            )

    def link_events(self, events: list[Event]) -> None:
        """Handle the events that were received on the connection."""
        self.session.set_wall(self._clock.wall_ns(), self._clock.monotonic_ns())
        for event in events:
            if isinstance(event, ResponseReceived):
                waiting = self._waiting.get(event.number)
                if waiting is not None and not waiting.done():
                    waiting.set_result(event)
            elif isinstance(event, RequestReceived):
                if not self.is_up:
                    if self.session.is_accepted:
                        self.session.send_response(event, Kind.UNKNOWN, b"replaced by another connection")
                        self._wire.wake()
                    continue
                self._handler_tasks[event.number] = asyncio.create_task(self._handle_request(event))
                if len(self._handler_tasks) >= INCOMING_REQUESTS_MAX:
                    self._wire.pause_reading()
            elif isinstance(event, RequestCancelled):
                continue  # let the handler finish: the request may be repeated
            elif isinstance(event, HelloReceived):
                self._on_hello(event.hello)

    def _on_hello(self, hello: Hello) -> None:
        self._release = hello.release
        rejection = hello.refusal or self._check_hello(self, hello)
        if self.connection is not None:
            self.site, self.line = hello.site, hello.line
            self.session.send_hello(
                Hello(VERSION, self.own, hello.site, hello.line, rejection, software_version())
            )
        self.is_up = self.session.is_accepted = not rejection
        if not self.handshake.done():
            self.handshake.set_result(rejection)
        if rejection and self.connection is None:
            self.drop(rejection)

    def link_is_valid(self) -> bool:
        """Return whether the other site has been accepted."""
        return self.is_up

    def link_phase(self) -> Phase:
        """Return whether the connection is in use. Heartbeats end it if the other site is gone."""
        return Phase.ANSWERING if self.is_up or self._waiting or self._handler_tasks else Phase.IDLE

    def link_down(self, reason: str) -> None:
        """Fail all requests in flight, whose outcome is now unknown, and report the lost connection."""
        self.is_up = False
        for waiting in self._waiting.values():
            if not waiting.done():
                waiting.set_result(reason)
        if not self.handshake.done():
            self.handshake.set_result(reason)
        self._on_lost(self)

    async def close(self) -> None:
        """Cancel the handling of incoming requests and close the connection."""
        answering = list(self._handler_tasks.values())
        for task in answering:
            task.cancel()
        await asyncio.gather(*answering, return_exceptions=True)
        self.drop("this member is no longer the site agent")
