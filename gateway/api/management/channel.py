"""One console at the gateway's socket: its requests, and what changes of the tags."""

from __future__ import annotations

import asyncio
import enum
import logging
import time
from collections.abc import Callable
from typing import Any, Final, Protocol

from gateway.api.management.wire import (
    VERSION,
    AccessNote,
    Ask,
    ConsoleState,
    Follow,
    FrameReader,
    GiveUp,
    Message,
    Reply,
    Settings,
    StorageState,
    Welcome,
    frame_of,
)
from gateway.api.request import Answer, Refused, Request
from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.core.peer_log import PeerLog
from gateway.core.tasks import Launch

_log = logging.getLogger("gateway.management")

REQUESTS_MAX: Final = 64  # of one console at a time
ASK_BYTES_MAX: Final = 20 << 20  # a configuration of 10 MB, and room for larger archives in pieces
UNSENT_BYTES_MAX: Final = 1 << 20  # what a console has not taken: it is told less often then


class Management(Protocol):
    """Who answers."""

    async def answer(self, ask: Ask) -> Answer:
        """What one request gets."""
        ...

    def follow(self, channel: Channel, *, is_wanted: bool) -> None:
        """Whether it wants to be told what changes."""
        ...

    def heard(self, channel: Channel, state: ConsoleState) -> None:
        """How it is."""
        ...

    def heard_storage(self, channel: Channel, state: StorageState) -> None:
        """It is the storage platform, and how that is."""
        ...

    def noted(self, note: AccessNote) -> None:
        """What the storage platform has for the audit."""
        ...

    def left(self, channel: Channel) -> None:
        """It has gone."""
        ...


class ProgramRole(enum.Flag):
    """For whom a program at the socket may ask."""

    PEOPLE = enum.auto()  # who prove themselves to the gateway
    APPLICATIONS = enum.auto()  # whom it has judged itself
    BOTH = PEOPLE | APPLICATIONS


class Channel(asyncio.Protocol):
    """A connection of a console, or of the storage platform."""

    def __init__(
        self,
        management: Management,
        *,
        launch: Launch,
        admits: Callable[[asyncio.BaseTransport], str],
        speaks_for: Callable[[asyncio.BaseTransport], ProgramRole] = lambda _: ProgramRole.PEOPLE,
        gateway: str,
        settings: Settings,
        peer_log: PeerLog,
    ) -> None:
        """`admits(transport)`: why the user at the other end may not come; empty for one who may."""
        self._find_speaker: Final = speaks_for
        self._speaks_for = ProgramRole.PEOPLE
        self._management: Final = management
        self._launch: Final = launch
        self._admits: Final = admits
        self._peer_log: Final = peer_log
        self._first: Final = Welcome(VERSION, gateway), settings
        self._reader: Final = FrameReader(frame_bytes_max=ASK_BYTES_MAX)
        self._transport: asyncio.Transport | None = None
        self._tasks: Final[dict[int, asyncio.Task[Any]]] = {}
        self._asked: Final[dict[int, asyncio.Future[Reply]]] = {}  # what the other side is to answer
        self._number = 0
        self.catalogue = 0  # of which it was told

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if objection := self._admits(transport):
            if self._peer_log.is_due("", objection, time.monotonic_ns()):
                _log.warning("a console is refused", extra={"reason": objection})
            transport.close()
            return
        self._speaks_for = self._find_speaker(transport)
        self._transport = transport  # type: ignore[assignment]  # uvloop's transports only duck-type
        for message in self._first:
            self.send(message)

    def data_received(self, data: bytes) -> None:
        if self._transport is None:
            return
        try:
            for message in self._reader.receive(data):
                self._take(message)
        except RemoteProtocolError as error:
            if self._peer_log.is_due("", "protocol error", time.monotonic_ns()):
                _log.warning("a console is disconnected", extra={"reason": str(error)})
            self.close()

    def connection_lost(self, _exc: Exception | None) -> None:
        self._transport = None
        for task in self._tasks.values():
            task.cancel()
        for future in self._asked.values():
            if not future.done():
                future.set_exception(LinkError("it has gone"))
        self._management.left(self)

    @property
    def takes_more(self) -> bool:
        """Whether it reads what it is sent."""
        transport = self._transport
        return transport is not None and transport.get_write_buffer_size() < UNSENT_BYTES_MAX

    def send(self, message: Message) -> None:
        """Nothing happens where it has gone."""
        if self._transport is not None:
            self._transport.write(frame_of(message))

    async def ask(self, method: str, path: str, *, body: bytes, by: str, within_s: float) -> Reply:
        """What the storage platform answers. Raises `LinkError`."""
        self._number += 1
        number = self._number
        future: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        self._asked[number] = future
        self.send(Ask(number, method, path, credential=by, body=body))
        try:
            async with asyncio.timeout(within_s):
                return await future
        except TimeoutError:
            raise LinkError(f"no answer within {within_s:g} s") from None
        finally:
            del self._asked[number]

    def close(self) -> None:
        """After what is written has gone out."""
        if self._transport is not None:
            self._transport.close()

    def _take(self, message: Message) -> None:
        if isinstance(message, Ask):
            if (
                ProgramRole.APPLICATIONS if message.application else ProgramRole.PEOPLE
            ) not in self._speaks_for:
                raise RemoteProtocolError("found a request for somebody whom this program may not speak for")
            if len(self._tasks) >= REQUESTS_MAX:
                busy = Refused(503, f"{REQUESTS_MAX} requests are under way", headers=(("Retry-After", "1"),))
                self._reply(message.number, busy.answer())
            else:
                self._launch("management request", self._answer(message))
        elif isinstance(message, GiveUp):
            if (task := self._tasks.get(message.number)) is not None:
                task.cancel()
        elif isinstance(message, Follow):
            self._management.follow(self, is_wanted=message.is_wanted)
        elif isinstance(message, ConsoleState):
            self._management.heard(self, message)
        elif isinstance(message, StorageState) and ProgramRole.APPLICATIONS in self._speaks_for:
            self._management.heard_storage(self, message)
        elif isinstance(message, AccessNote) and ProgramRole.APPLICATIONS in self._speaks_for:
            self._management.noted(message)
        elif isinstance(message, Reply) and ProgramRole.APPLICATIONS in self._speaks_for:
            future = self._asked.get(message.number)
            if future is not None and not future.done():
                future.set_result(message)
        else:
            raise RemoteProtocolError(f"found {type(message).__name__}, which only a gateway sends")

    async def _answer(self, ask: Ask) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._tasks[ask.number] = task
        try:
            self._reply(ask.number, await self._management.answer(ask))
        finally:
            del self._tasks[ask.number]

    def _reply(self, number: int, answer: Answer) -> None:
        self.send(Reply(number, answer.code, answer.body, answer.content_type, answer.headers))


def request_of(ask: Ask, **more: Any) -> Request:
    """As handlers want it."""
    return Request(
        method=ask.method,
        path=ask.path,
        query=ask.query,
        body=ask.body,
        content_type=ask.content_type,
        if_match=ask.if_match,
        connected_ns=ask.connected_ns,
        **more,
    )
