"""One connection to a web server: its requests are answered one after the other."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, Protocol

from drivers.fhir.server.http_session import Request, Response, ServerSession
from gateway.aio.listener import Connection

_log = logging.getLogger("gateway.documents")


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
    ) -> None:
        self.session: Final = ServerSession()
        self._connection: Final = connection
        self._requests: Final = requests
        self._tasks: Final = tasks
        self._bound: Final = bound
        self._task: asyncio.Task[None] | None = None
        self._is_gone = False

    def link_up(self) -> None:
        """The caller begins."""

    def link_events(self, events: list[Request]) -> None:
        """One at most: the next one comes once this is answered."""
        for one in events:
            self._task = self._tasks.create_task(self._answer(one))

    def link_closing(self) -> None:
        """HTTP has no farewell."""

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - as the interface has it
        """Nobody is there to be answered; a write that has begun is done all the same."""
        self._is_gone = True

    def link_half_closed(self) -> bool:
        """Whether there is an answer to come."""
        return self._task is not None and not self._task.done()

    async def _answer(self, request: Request) -> None:
        try:
            await self._answer_all(request)
        except Exception:  # noqa: BLE001 - one connection must not end the others
            _log.exception("a connection to the FHIR server failed: a fault of the gateway itself")
            await self._connection.close()

    async def _answer_all(self, request: Request) -> None:
        following: list[Request] = [request]
        while following:
            one = following[0]
            try:
                response = await self._requests.answer(one, self._connection.peer.host, self._bound())
            except Exception:  # noqa: BLE001 - one request must not end the others
                _log.exception("a request to the FHIR server failed: a fault of the gateway itself")
                response = Response(status=500)
            following = self.session.answer(response, is_head=one.method == "HEAD")
            self._connection.flush()
            if response.told is not None and not self._is_gone:
                response.told()
        if self.session.is_over:
            await self._connection.close()
