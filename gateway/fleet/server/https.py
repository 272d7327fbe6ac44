"""The fleet server's HTTPS connections, which handle requests sequentially and limit every resource.

TLS runs here instead of in asyncio's transport, so that a connection is counted from its first byte. A slow
gateway ties up only one block of a file: the next block is read after it has received the previous one.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
import time
from collections.abc import Coroutine, Iterator
from email.utils import formatdate
from typing import Any, Final, Protocol, cast

import msgspec

from gateway.aio.http.server_session import BadRequestError
from gateway.core.health.admission import ConnectionTable
from gateway.core.health.components import ListenerLoad
from gateway.core.tasks import Launch
from gateway.fleet.report import REPORT_BYTES_MAX
from gateway.fleet.server.http_messages import FilePart, FleetSession, Request, Response, error_response

BACKLOG: Final = 1024  # all gateways connect at once after a notification
BLOCK_BYTES: Final = 64 * 1024
_RECORD_BYTES: Final = 16 * 1024  # RFC 8446 §5.1


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """Connection limits and timeouts.

    A "stranger" is a peer that has not presented a member's certificate.
    """

    strangers: int = 1024  # above this, the address with the most connections loses its oldest
    members: int = 4096  # above this, the gateway with the most connections loses its oldest
    of_one_member: int = 8
    stranger_body_bytes: int = 4096
    handshake_s: float = 30.0
    request_s: float = 120.0  # from a request's first byte to its last, however slowly it arrives
    idle_s: float = 150.0  # longer than the interval between check-ins during an update
    stalled_s: float = 300.0  # for a peer that stops reading its response


class Peer(msgspec.Struct, frozen=True):
    """A client's address and its DER certificate from the fleet's CA, which is empty if it presented none."""

    address: str
    certificate: bytes = b""


class Routes(Protocol):
    """The request handler that the server's connections call."""

    def member_name(self, peer: Peer) -> str:
        """Return the name of the member that `peer` is, or an empty string if it is not a member."""
        ...

    def handle(self, peer: Peer, request: Request) -> Response | Coroutine[Any, Any, Response]:
        """Handle a request.

        Return the response directly if possible, otherwise a coroutine that produces it.
        """
        ...


class _Pool:
    """Connections by address or by gateway, limited by the listener policy.

    A new connection is always accepted.
    """

    def __init__(self, connections_max: int, peer_connections_max: int = 0) -> None:
        self._table: Final = ConnectionTable["_Connection"](
            connections_max, peer_connections_max=peer_connections_max
        )

    def __len__(self) -> int:
        return len(self._table)

    def __iter__(self) -> Iterator[_Connection]:
        return iter(list(self._table))

    def add(self, key: str, connection: _Connection) -> None:
        """Add a connection.

        If the pool is full, close the oldest connection of the peer that has the most.
        """
        evicted = self._table.admit(connection, key, time.monotonic_ns()).evicted
        if evicted is not None:
            evicted.abort()

    def remove(self, connection: _Connection) -> None:
        self._table.remove(connection)

    def load(self) -> ListenerLoad:
        """Return how full the pool is."""
        return self._table.load()


class HttpsServer:
    """The fleet's HTTPS server. Call `start`, then `each_second` every second, and finally `close`."""

    def __init__(
        self,
        context: ssl.SSLContext,
        routes: Routes,
        launch: Launch,
        limits: Limits,
    ) -> None:
        """Create the server. `launch` starts a task, like `Supervisor.launch`."""
        self.context: Final = context
        self.routes: Final = routes
        self.launch: Final = launch
        self.limits: Final = limits
        self.loop: Final = asyncio.get_running_loop()
        self.unauthenticated: Final = _Pool(limits.strangers)
        self.members: Final = _Pool(limits.members, limits.of_one_member)
        self.date = formatdate(usegmt=True)
        self._listener: asyncio.Server | None = None

    async def start(self, host: str, port: int) -> int:
        """Start listening and return the bound port. Raises `OSError`."""
        self._listener = await self.loop.create_server(lambda: _Connection(self), host, port, backlog=BACKLOG)
        return int(self._listener.sockets[0].getsockname()[1])

    def each_second(self) -> None:
        """Update the Date header, and abort the connections that have timed out."""
        self.date, now_s = formatdate(usegmt=True), self.loop.time()
        for connection in (*self.unauthenticated, *self.members):
            if connection.deadline_s < now_s:
                connection.abort()

    def drop_former_members(self) -> None:
        """Abort the connections of gateways that were shut out or replaced, even in the middle
        of a download.
        """
        for connection in self.members:
            if not self.routes.member_name(connection.peer):
                connection.abort()

    def close(self) -> None:
        """Close the listener and abort all connections."""
        if self._listener is not None:
            self._listener.close()
        for connection in (*self.unauthenticated, *self.members):
            connection.abort()


class _Connection(asyncio.Protocol):
    def __init__(self, server: HttpsServer) -> None:
        self._server: Final = server
        self._incoming: Final = ssl.MemoryBIO()
        self._outgoing: Final = ssl.MemoryBIO()
        self._tls: Final = server.context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._transport: asyncio.Transport
        self._http: FleetSession | None = None  # set once the handshake is complete
        self._member = ""
        self._file: FilePart | None = None
        self._is_responding = False
        self._is_paused = False
        self._is_ended = False
        self.peer = Peer("")
        self.deadline_s = server.loop.time() + server.limits.handshake_s

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self.peer = Peer((transport.get_extra_info("peername") or ("",))[0])
        self._server.unauthenticated.add(self.peer.address, self)

    def data_received(self, data: bytes) -> None:
        self._incoming.write(data)
        try:
            self._decrypt()
        except ssl.SSLWantReadError:
            pass  # the rest of the TLS record arrives later
        except ssl.SSLError:  # the TLS alert tells the peer why
            self._close()
            return
        self._serve()
        if self._http is not None and self._http.is_overrun:
            self.abort()

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self._server.loop.call_soon(self._serve)

    def connection_lost(self, _error: Exception | None) -> None:
        self._release()

    def abort(self) -> None:
        """Close the connection immediately, discarding unsent data."""
        self._release()
        self._transport.abort()

    # Reading

    def _decrypt(self) -> None:
        if self._http is None:
            self._tls.do_handshake()
            self._http = self._start_session()
        while self._incoming.pending:
            data = self._tls.read(_RECORD_BYTES)
            if not data:
                raise ssl.SSLZeroReturnError
            if self._http.is_empty:
                self._set_timeout(self._server.limits.request_s)
            self._http.receive(data)

    def _start_session(self) -> FleetSession:
        server, limits = self._server, self._server.limits
        self.peer = Peer(self.peer.address, self._tls.getpeercert(binary_form=True) or b"")
        self._member = server.routes.member_name(self.peer)
        if not self._member:
            # A gateway that is shut out may send its whole report, so that it can then read why it is
            # rejected.
            return FleetSession(REPORT_BYTES_MAX if self.peer.certificate else limits.stranger_body_bytes)
        server.unauthenticated.remove(self)
        server.members.add(self._member, self)
        return FleetSession(REPORT_BYTES_MAX)

    # Responding

    def _serve(self) -> None:
        """Send one block of a file or handle one request, so that other connections can run in between."""
        if self._is_ended:
            return
        if self._http is not None and not self._is_paused:
            if self._file is not None:
                self._send_block(self._http, self._file, b"")
            elif not self._is_responding:
                self._handle_next_request(self._http)
        self._flush()

    def _handle_next_request(self, http: FleetSession) -> None:
        try:
            request = http.next_request()
        except BadRequestError as error:
            self._send(http, error_response(error.status, str(error)), close=True)
            return
        if request is None:
            return
        self._is_responding = True
        result = self._server.routes.handle(self.peer, request)
        if isinstance(result, Response):
            self._send(http, result)
        else:
            self._server.launch("response to a gateway", self._send_later(http, result))

    async def _send_later(self, http: FleetSession, result: Coroutine[Any, Any, Response]) -> None:
        try:
            response = await result
        except BaseException:
            self.abort()
            raise
        if not self._is_ended:
            self._send(http, response)
            self._flush()

    def _send(self, http: FleetSession, response: Response, *, close: bool = False) -> None:
        self._file = response.file
        head = http.start_response(response.status, response.all_fields(self._server.date), close=close)
        if self._file is not None and http.has_response_body:
            self._send_block(http, self._file, head)
        else:
            self._tls.write(head + http.send_body(response.body))
            self._end_response(http)

    def _send_block(self, http: FleetSession, file: FilePart, head: bytes) -> None:
        try:
            block = os.pread(file.descriptor, min(file.length, BLOCK_BYTES), file.offset)
        except OSError:
            block = b""
        if file.length and not block:  # truncated or unreadable: the gateway gets too few bytes and retries
            self.abort()
            return
        self._tls.write(head + http.send_body(block))
        file.offset += len(block)
        file.length -= len(block)
        if file.length:
            self._set_timeout(self._server.limits.stalled_s)
            self._server.loop.call_soon(self._serve)
        else:
            self._end_response(http)

    def _end_response(self, http: FleetSession) -> None:
        http.end_response()  # returns no bytes, because the length was announced
        self._close_file()
        self._is_responding = False
        limits = self._server.limits
        if http.is_over:
            self._close()
            return
        self._flush()
        self._set_timeout(limits.stalled_s if self._transport.get_write_buffer_size() else limits.idle_s)
        if not http.is_empty:
            self._server.loop.call_soon(self._serve)

    def _flush(self) -> None:
        if self._outgoing.pending and not self._transport.is_closing():
            self._transport.write(self._outgoing.read())

    def _set_timeout(self, seconds: float) -> None:
        self.deadline_s = self._server.loop.time() + seconds

    # Closing

    def _close(self) -> None:
        """Close the connection once buffered data is sent. It counts towards the limits until then."""
        self._is_ended = True
        with contextlib.suppress(ssl.SSLError):  # do not wait for the peer's close_notify
            self._tls.unwrap()
        self._flush()
        self._set_timeout(self._server.limits.stalled_s)
        self._transport.close()

    def _close_file(self) -> None:
        if self._file is not None:
            os.close(self._file.descriptor)
            self._file = None

    def _release(self) -> None:
        self._is_ended = True
        self._close_file()
        self._server.unauthenticated.remove(self)
        self._server.members.remove(self)
