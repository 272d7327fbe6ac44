"""One connection to a web server: its requests are answered one after the other."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

from drivers.fhir.server.http_session import WHOLE_NS, Request, Response, ServerSession
from gateway.aio.listener import Connection
from gateway.core.admission import Phase

_log = logging.getLogger("gateway.documents")

LINGER_S: Final = 1.0  # of silence, after which the rest of a refused request is no longer expected


class RequestHandler(Protocol):
    """What is behind the connections."""

    async def answer(self, request: Request, host: str, bound: tuple[str, int]) -> Response:
        """`host`: of the caller; `bound`: where the server listens."""
        ...


class Caller:
    """An `Owner`."""

    def __init__(
        self,
        connection: Connection,
        requests: RequestHandler,
        tasks: asyncio.TaskGroup,
        bound: Callable[[], tuple[str, int]],
        check_token: Callable[[Request], Awaitable[Response | None]] | None = None,
    ) -> None:
        """`check_token` returns the refusal of a long request whose body is still arriving, or None."""
        self.session: Final = ServerSession(checks_token=check_token is not None)
        self._check_token: Final = check_token
        self._connection: Final = connection
        self._requests: Final = requests
        self._tasks: Final = tasks
        self._bound: Final = bound
        self._task: asyncio.Task[None] | None = None
        self._is_gone = False
        self._is_lingering = False

    def link_up(self) -> None:
        """The caller begins."""

    def link_events(self, events: list[Request]) -> None:
        """One at most: the next one comes once this is answered."""
        for one in events:
            if one.is_partial:
                self._connection.pause_reading()
            self._task = self._tasks.create_task(self._answer(one, self._task))

    def link_phase(self) -> Phase:
        """Return whether a request is in progress."""
        if self.link_half_closed():
            return Phase.ANSWERING
        return Phase.RECEIVING if self.session.is_receiving else Phase.IDLE

    def link_closing(self) -> None:
        """HTTP has no farewell."""

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - as the interface has it
        """Nobody is there to be answered; a write that has begun is done all the same."""
        self._is_gone = True

    def link_half_closed(self) -> bool:
        """Whether there is an answer to come."""
        return self._task is not None and not self._task.done() and not self._is_lingering

    async def _answer(self, request: Request, before: asyncio.Task[None] | None) -> None:
        try:
            if before is not None and not before.done():  # the token check of this request
                await before
            del before  # or each task would keep all earlier ones
            await self._answer_all(request)
        except Exception:  # noqa: BLE001 - one connection must not end the others
            _log.exception("a connection to the FHIR server failed: a fault of the gateway itself")
            await self._connection.close()

    async def _answer_all(self, request: Request) -> None:
        following: list[Request] = [request]
        while following:
            one = following[0]
            if one.is_partial:
                await self._check(one)
                break
            try:
                response = await self._requests.answer(one, self._connection.peer.host, self._bound())
            except Exception:  # noqa: BLE001 - one request must not end the others
                _log.exception("a request to the FHIR server failed: a fault of the gateway itself")
                response = Response(status=500)
            if response.status < 400:
                self._connection.mark_valid()
            following = self.session.answer(response)
            self._connection.flush()
            if response.told is not None and not self._is_gone:
                response.told()
        if self.session.is_over:
            if self.session.is_refused:
                await self._linger()
            await self._connection.close()

    async def _check(self, request: Request) -> None:
        """Continue to read a long request only if its token is valid."""
        assert self._check_token is not None  # otherwise there are no partial requests
        self._connection.pause_reading()
        refusal = await self._check_token(request)
        if refusal is None:
            self._connection.mark_valid()
        elif self.session.is_receiving:
            self.session.refuse(refusal)
            self._connection.flush()
        self._connection.resume_reading()

    async def _linger(self) -> None:
        """Discard the rest of a refused request: a reset could destroy the answer (RFC 9112, 9.6)."""
        self._is_lingering = True
        traffic = self._connection.traffic
        for _ in range(int(WHOLE_NS / 1e9 / LINGER_S)):
            received_bytes = traffic.bytes_received
            await asyncio.sleep(LINGER_S)
            if self._is_gone or traffic.bytes_received == received_bytes:
                return
