"""The HTTP server for a gateway's neighbours: pieces by hash, claims on pieces, and a notification webhook.

Nothing is listed, so a client must know a piece's hash to get it. No client can make the gateway download a
piece.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import re
import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Final

import msgspec

from gateway.aio.http.server_session import BadRequestError, Event, ServerSession
from gateway.core.health.admission import ConnectionTable, Phase
from gateway.core.health.components import ListenerLoad
from gateway.fleet.agent.downloads.swarm import CLAIM_BYTES_MAX, RETRY_LATER, Claim, Claims
from gateway.fleet.agent.inbox import Inbox
from gateway.fleet.agent.transport.web import CHUNK_BYTES, Throttle
from gateway.fleet.settings import ShareSettings

_log = logging.getLogger("gateway.fleet")

# Limit (Fleet): Connections to a gateway that shares updates.
# Beyond: The oldest idle connection of the peer with the most connections is closed.
CONNECTIONS_MAX: Final = 256
SENDING_MAX: Final = 4  # concurrent transfers; further neighbours are told to retry
REQUEST_BYTES_MAX: Final = 16_384
IDLE_TIMEOUT_S: Final = 10.0
_PIECE: Final = re.compile(r"/pieces/[0-9a-f]{2}/([0-9a-f]{64})")
_CLAIM: Final = re.compile(r"/claims/([0-9a-f]{64})")


class ShareServer:
    """The HTTP server that shares pieces with neighbours. It handles one request per connection."""

    def __init__(self, settings: ShareSettings, inbox: Inbox, notified: Callable[[], None]) -> None:
        """Create the server. `notified()` is called for each POST to `/notify`."""
        self.settings: Final = settings
        self.url: Final = f"http://{settings.listen}"
        self.sent_bytes = 0
        self._inbox: Final = inbox
        self._notified: Final = notified
        self._claims: Final = Claims()
        self._throttle: Final = Throttle(settings.bytes_per_s)
        self._chunk_bytes: Final = min(CHUNK_BYTES, settings.bytes_per_s // SENDING_MAX)
        self._server: asyncio.Server | None = None
        self._writers: Final[set[asyncio.StreamWriter]] = set()
        self._table: Final = ConnectionTable[asyncio.StreamWriter](CONNECTIONS_MAX)
        self._sending = 0

    async def start(self) -> None:
        """Start listening. Raises `OSError`."""
        listen = self.settings.listen
        self._server = await asyncio.start_server(self._handle_connection, listen.host, listen.port)

    def load(self) -> ListenerLoad:
        """Return the listener's current load."""
        return self._table.load()

    def close(self) -> None:
        """Stop listening and abort the transfers in progress."""
        if self._server is not None:
            self._server.close()
        for writer in self._writers:
            writer.transport.abort()

    async def _handle_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.add(writer)
        try:
            host = (writer.get_extra_info("peername") or ("",))[0]
            decision = self._table.admit(writer, host, time.monotonic_ns())
            if decision.evicted is not None:
                decision.evicted.transport.abort()
            if not decision.refusal:
                http = ServerSession(header_bytes_max=REQUEST_BYTES_MAX)
                async with asyncio.timeout(IDLE_TIMEOUT_S):
                    await _read_request(http, reader)
                self._table.update(writer, Phase.ANSWERING, time.monotonic_ns())
                await self._respond(http, writer)
            writer.close()
            async with asyncio.timeout(IDLE_TIMEOUT_S):
                await writer.wait_closed()
        except (OSError, BadRequestError) as error:
            _log.debug("neighbour's request dropped", extra={"reason": repr(error)})
        finally:
            self._writers.discard(writer)
            self._table.remove(writer)
            writer.transport.abort()

    async def _respond(self, http: ServerSession, writer: asyncio.StreamWriter) -> None:
        request = http.request
        if request.method == "GET" and (matched := _PIECE.fullmatch(request.target)):
            await self._send_piece(matched[1], http, writer)
        elif request.method == "POST" and (matched := _CLAIM.fullmatch(request.target)):
            writer.write(self._arbitrate(matched[1], http))
        elif request.method == "POST" and request.target == "/notify":
            self._notified()
            writer.write(_head(http, HTTPStatus.ACCEPTED))
        else:
            writer.write(_head(http, HTTPStatus.NOT_FOUND))

    def _arbitrate(self, sha256: str, http: ServerSession) -> bytes:
        try:
            claim = msgspec.json.decode(http.take_body()[:CLAIM_BYTES_MAX], type=Claim)
        except (msgspec.DecodeError, UnicodeError, RecursionError):
            return _head(http, HTTPStatus.BAD_REQUEST)
        has_it = self.url not in {claim.by, claim.instead_of} and self._inbox.path_of(sha256).exists()
        holder = (self.url if has_it else self._claims.holder(sha256, claim)).encode()
        return _head(http, HTTPStatus.OK, len(holder)) + http.send_body(holder)

    async def _send_piece(self, sha256: str, http: ServerSession, writer: asyncio.StreamWriter) -> None:
        path = self._inbox.path_of(sha256)
        # Check in this order, so that a piece that completes between the two checks is found by the second.
        if self._inbox.is_receiving(sha256) or (self._sending >= SENDING_MAX and path.exists()):
            writer.write(_head(http, RETRY_LATER))
            return
        self._sending += 1
        try:
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                writer.write(_head(http, HTTPStatus.OK, os.fstat(file.fileno()).st_size))
                while data := file.read(self._chunk_bytes):
                    self.sent_bytes += len(data)
                    writer.write(http.send_body(data))
                    async with asyncio.timeout(IDLE_TIMEOUT_S):
                        await writer.drain()
                    await asyncio.sleep(self._throttle.wait_s(len(data), asyncio.get_running_loop().time()))
                return
            writer.write(_head(http, HTTPStatus.NOT_FOUND))
        finally:
            self._sending -= 1


async def _read_request(http: ServerSession, reader: asyncio.StreamReader) -> None:
    size_bytes = 0
    while (event := http.next_event()) is not Event.END:
        if event is Event.CLOSED or (event is None and size_bytes >= REQUEST_BYTES_MAX):
            raise ConnectionError("the request is truncated or too long")
        if event is None:
            data = await reader.read(REQUEST_BYTES_MAX - size_bytes)
            size_bytes += len(data)
            http.receive(data)


def _head(http: ServerSession, status: int, size_bytes: int = 0) -> bytes:
    return http.start_response(status, [("Content-Length", str(size_bytes))], close=True)
