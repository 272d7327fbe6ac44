"""One connection to the HTTP service: moves bytes, runs the timeouts and enforces the limits.

It creates no tasks. A request is answered in the callback that completes it or, if the response needs the
disk or a thread, in the callback that delivers the result.
"""

from __future__ import annotations

import asyncio
import time
from typing import Final

from gateway.aio.control_socket import user_behind
from gateway.aio.http.server_session import BadRequest, Event, RequestHead, ServerSession
from gateway.aio.pacing import SLICE_NS
from gateway.aio.threads import Worker
from gateway.api.answers import Pending, Response, Upload, refusal
from gateway.api.commands import BODY_BYTES_MAX as COMMAND_BYTES_MAX
from gateway.api.commands import CommandRequest, CommandRoute, is_for_commands
from gateway.api.file_sender import FileSender
from gateway.api.hosts import is_local_name, is_loopback
from gateway.api.request_body import RequestBody
from gateway.api.routes import Routes
from gateway.cluster.api import takes_upload
from gateway.core.admission import ConnectionTable, Phase

# Limit (Status API): Connections, and as many again on the control socket.
# Beyond: An idle one is closed, first one that sent no request. If all are busy, the new one gets 503.
CONNECTIONS_MAX: Final = 16
# Limit (Status API): Request line and header.
# Beyond: 431.
HEADER_BYTES_MAX: Final = 8192  # request line and header fields together
FORM_BYTES_MAX: Final = 4 << 20  # over the socket in the state: a value of 1 MB, escaped
# Limit (Status API): Time for a request header.
# Beyond: 408.
HEADER_TIMEOUT_S: Final = 5.0  # from a request's first byte to the end of its header, however it trickles
IDLE_TIMEOUT_S: Final = 30.0  # between requests, and for a peer that does not take its answer
WRITE_HIGH_BYTES: Final = 256 * 1024  # above it no further request of this connection is answered


class HttpConnection(asyncio.Protocol):
    """One client: bytes → requests → answers, in order, one at a time."""

    def __init__(
        self,
        routes: Routes,
        connections: set[HttpConnection],
        worker: Worker,
        *,
        table: ConnectionTable[HttpConnection],
        is_loopback: bool,
        is_control: bool = False,
        commands: CommandRoute | None = None,
    ) -> None:
        self._is_control = is_control
        self._commands = commands
        self._routes = routes
        self._worker = worker
        self._connections = connections
        self._table = table
        self._is_loopback = is_loopback
        self._http = ServerSession(header_bytes_max=HEADER_BYTES_MAX)
        self._transport: asyncio.Transport | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._is_in_header = False
        self._is_paused = False
        self._heard_ns = time.monotonic_ns()  # when it was last accepted, or answered
        self._body = RequestBody()  # over the control socket: more fields, as of a web form
        self._pending: Pending | None = None
        self._upload: Upload | None = None  # of the request whose body comes now
        self._is_held = False  # reading waits for an upload, or for the next turn of the loop
        self._sender: FileSender | None = None

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]  # uvloop's transports only duck-type
        assert self._transport is not None
        self._transport.set_write_buffer_limits(high=WRITE_HIGH_BYTES)
        self._connections.add(self)
        self._arm(IDLE_TIMEOUT_S)
        decision = self._table.admit(self, self._peer(), time.monotonic_ns())
        if decision.evicted is not None:
            decision.evicted.close()
        if decision.refusal:
            self._connections.discard(self)  # it is on its way out and must not hold a place
            self._give_up(
                refusal(503, f"{CONNECTIONS_MAX} connections are open, try again", ("Retry-After", "1"))
            )

    def data_received(self, data: bytes) -> None:
        if self._transport is None or self._http.is_over:
            return
        if self._pending is not None:
            self._http.receive(data)
            if self._http.buffered_bytes > HEADER_BYTES_MAX:
                self.abort()  # it talks on and on while it waits for an answer
            return
        if not self._is_in_header and self._http.is_between_requests:
            self._is_in_header = True
            self._arm(HEADER_TIMEOUT_S)
        self._http.receive(data)
        self._work()

    def eof_received(self) -> bool:
        pending = self._pending
        if pending is not None and not pending.is_brief:
            return False  # who does not wait for the answer is gone
        self._http.receive(b"")
        self._work()
        return self._pending is not None or self._is_held  # half open until it is answered

    def pause_writing(self) -> None:
        self._is_paused = True
        if self._transport is not None:
            self._transport.pause_reading()

    def resume_writing(self) -> None:
        self._is_paused = False
        if self._transport is not None:
            self._transport.resume_reading()
            self._arm(IDLE_TIMEOUT_S)
            if self._sender is not None:
                self._sender.go_on()
            self._work()

    def connection_lost(self, _exc: Exception | None) -> None:
        self._transport = None
        self._connections.discard(self)
        self._table.remove(self)
        if self._sender is not None:
            self._sender.end()
        if self._upload is not None:
            self._upload.give_up()
        if self._pending is not None:
            self._pending.give_up()
        if self._timer is not None:
            self._timer.cancel()

    @property
    def is_idle(self) -> bool:
        """Whether no request is being answered or uploaded, and the peer has read the last response."""
        return self._pending is None and self._upload is None and not self._is_paused

    def report_phase(self) -> None:
        """Update the table before it chooses a connection to evict."""
        self._table.update(self, Phase.IDLE if self.is_idle else Phase.ANSWERING, self._heard_ns)

    # Inside

    def close(self) -> None:
        """Close after what is written has gone out; an answer that is not there yet is given up."""
        if self._pending is not None:
            self._pending.give_up()
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Close now, whatever was not taken."""
        if self._transport is not None:
            self._transport.abort()

    def _go_on(self) -> None:
        self._is_held = False
        if self._transport is not None:
            if not self._is_paused:
                self._transport.resume_reading()
            self._work()

    def _work(self) -> None:
        due_ns = time.monotonic_ns() + SLICE_NS
        while self._transport is not None and not (self._is_paused or self._is_held or self._pending):
            if time.monotonic_ns() > due_ns:  # one read can hold thousands of requests or chunks
                self._is_held = True
                self._transport.pause_reading()
                asyncio.get_running_loop().call_soon(self._go_on)
                return
            try:
                event = self._http.next_event()
            except BadRequest as error:
                self._give_up(refusal(error.status, str(error)))
                return
            if event is None:
                return
            if event is Event.HEAD:
                request = self._http.request
                if _header_size(request) > HEADER_BYTES_MAX:  # the session limits only an incomplete head
                    self._give_up(refusal(431, f"header above {HEADER_BYTES_MAX} bytes"))
                    return
                if (evicted := self._table.validate(self, time.monotonic_ns())) is not None:
                    evicted.close()
                self._expect_body(request)
            elif event is Event.BODY:
                if self._upload is not None:
                    self._take_piece(self._upload, self._http.take_body())
                elif not self._body.add(self._http.take_body()):
                    self._give_up(refusal(413, self._body.fault))
                    return
            elif event is Event.END:
                if self._upload is not None:
                    upload, self._upload = self._upload, None
                    self._wait(upload)
                    upload.end()
                else:
                    self._reply()
            else:
                self.close()
                return

    def _begin_upload(self, request: RequestHead) -> Response | None:
        """Why it is refused; else its body is taken piece by piece."""
        assert self._transport is not None
        who = user_behind(self._transport)
        upload = self._routes.answer(request.method.encode(), request.target.encode(), "", who=who)
        if not isinstance(upload, Upload):
            return upload if isinstance(upload, Response) else refusal(405, "a body is not taken here")
        refused = upload.begin(request.headers.get("content-type", ""), request.content_length)
        if refused is None:
            self._upload = upload
        return refused

    def _take_piece(self, upload: Upload, data: bytes) -> None:
        self._is_in_header = False
        self._arm(IDLE_TIMEOUT_S)
        self._is_held = not upload.add(data, self._go_on)
        if self._is_held and self._transport is not None:
            self._transport.pause_reading()

    def _expect_body(self, request: RequestHead) -> None:
        target = request.target.encode()
        if self._is_control and takes_upload(request.method.encode(), target):
            refused = self._begin_upload(request)
            if refused is not None:
                self._give_up(refused)
                return
        is_command = self._commands is not None and is_for_commands(target)
        self._body.begin(FORM_BYTES_MAX if self._is_control else COMMAND_BYTES_MAX if is_command else 0)
        if self._body.limit and self._http.expects_continue and self._transport:
            self._transport.write(self._http.send_continue())

    def _reply(self) -> None:
        request = self._http.request
        target, body = request.target.encode(), self._body.take()
        if body and self._is_control:
            target += (b"&" if b"?" in target else b"?") + body
        fields = {name.encode(): value for name, value in request.fields}
        host = fields.get(b"host", "")
        response: Response | Pending
        if self._body.fault:
            response = refusal(413, self._body.fault)
        elif self._is_loopback and host and not is_local_name(host):
            # A web page whose name was rebound to 127.0.0.1 must not read the plant through a browser.
            response = refusal(421, f"host {host!r} is not this service, expected localhost or an IP address")
        elif self._commands is not None and is_for_commands(target):
            response = self._commands.answer(
                CommandRequest(
                    method=request.method,
                    target=target.decode("latin-1"),
                    fields=fields,
                    body=body,
                    peer=self._peer(),
                )
            )
        else:
            accept = fields.get(b"accept", "")
            who = user_behind(self._transport) if self._is_control and self._transport is not None else ""
            is_local = self._is_control or is_loopback(self._peer())
            response = self._routes.answer(
                request.method.encode(), target, accept, is_local=is_local, who=who
            )
        if isinstance(response, Pending):
            self._wait(response)
        else:
            self._finish(response)

    def _wait(self, pending: Pending) -> None:
        """No more is read of this connection until it is answered; whoever answers keeps the time."""
        self._pending = pending
        if self._timer is not None:
            self._timer.cancel()

        def send(response: Response) -> None:
            self._pending = None
            if self._transport is not None:
                self._finish(response)
                self._work()

        pending.then(send)

    def _finish(self, response: Response) -> None:
        self._send(response)
        if self._sender is None:
            self._end_answer()
        else:
            self._pending = Pending(is_brief=True)  # until the file has gone
            self._sender.go_on()

    def _end_answer(self) -> None:
        if self._http.is_over:
            self.close()
            return
        self._heard_ns = time.monotonic_ns()
        # What follows in the buffer is the next request's beginning: its time runs from here.
        self._is_in_header = self._http.buffered_bytes > 0
        self._arm(HEADER_TIMEOUT_S if self._is_in_header else IDLE_TIMEOUT_S)

    def _peer(self) -> str:
        peer = self._transport.get_extra_info("peername") if self._transport is not None else None
        return str(peer[0]) if peer else ""  # a Unix socket has no peer address

    def _send(self, response: Response, *, is_last: bool = False) -> None:
        headers = [
            ("Content-Type", response.content_type),
            ("Content-Length", str(len(response.body) if response.file is None else response.file.size)),
            ("Cache-Control", "no-store"),
            *response.headers,
        ]
        if response.file is not None and self._http.has_response_body:
            data = self._http.start_response(response.code, headers, close=is_last)
            self._sender = FileSender(
                response.file, self._worker, piece=self._send_piece, ended=self._sent_file
            )
        else:
            if response.file is not None:
                response.file.close()
            data = self._http.respond(response.code, headers, response.body, close=is_last)
        if self._transport is not None:
            self._transport.write(data)

    def _send_piece(self, data: bytes) -> bool:
        """Whether the next one may follow."""
        if self._transport is not None:
            self._arm(IDLE_TIMEOUT_S)
            self._transport.write(self._http.send_body(data))
        return self._transport is not None and not self._is_paused

    def _sent_file(self, *, is_whole: bool) -> None:
        self._sender = self._pending = None
        if self._transport is None:
            return
        if not is_whole:
            self.abort()
            return
        self._transport.write(self._http.end_response())
        self._end_answer()
        self._work()

    def _give_up(self, response: Response) -> None:
        """Say why, and close: what follows on this connection cannot be trusted."""
        if self._http.can_respond:
            self._send(response, is_last=True)
        self.close()

    def _arm(self, timeout_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(timeout_s, self._on_timeout)

    def _on_timeout(self) -> None:
        if self._transport is None:
            return
        if self._is_in_header and not self._is_paused:
            self._give_up(refusal(408, f"the request was not complete within {HEADER_TIMEOUT_S:g} s"))
        else:
            self._transport.abort()


def _header_size(request: RequestHead) -> int:
    fields = sum(len(name) + len(value) + 4 for name, value in request.fields)
    return len(request.method) + len(request.target) + fields
