"""The SMP session with one board.

It sends one request at a time, as boards execute them sequentially anyway.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from firmware_bridge.wire.cbor import Value
from firmware_bridge.wire.errors import BUSY, TOO_NEW, describe_error
from firmware_bridge.wire.message import (
    NEWEST_VERSION,
    READ,
    RESPONSE,
    WRITE,
    Message,
    read_message,
    write_message,
)
from firmware_bridge.wire.serial_lines import LineReader, write_lines
from gateway.core.errors import RemoteProtocolError
from gateway.core.session import Address

MAC: Final = "mac"
MAC_BYTES: Final = 32
BUSY_WAIT_NS: Final = 200_000_000
ATTEMPTS: Final = 4  # how often a request is sent by default
SILENT_TIMEOUTS: Final = 4  # consecutive timeouts after which queued requests fail too


class Request(msgspec.Struct, eq=False, kw_only=True):
    """An SMP request. Once it has finished, its outcome is in one of `answer`, `error` and `reason`."""

    group: int
    command: int
    body: Mapping[str, Value] = {}
    is_write: bool = False
    may_repeat: bool = True  # whether the board can safely receive it twice
    timeout_ns: int = 2_000_000_000
    attempts: int = ATTEMPTS  # applies only with `may_repeat`
    waits_for_busy: bool = True  # retry with the same sequence number if the board is busy
    rest_ns: int = 0  # pause after the response before the next request is sent
    # returns a 32-byte MAC of the preceding bytes, which ends the message
    sign: Callable[[bytes], bytes] | None = None
    is_withdrawn: Callable[[], bool] | None = (
        None  # while it returns True, the request is not sent or repeated
    )
    on_first_send: Callable[[], None] | None = None

    answer: Mapping[str, Value] | None = None
    error: tuple[int, int | None] | None = None  # (code, group) if the board returned an error
    reason: str = ""  # why there is no response; if `times_sent`, the board may have executed it
    times_sent: int = 0
    is_lost: bool = False  # the connection closed before a response arrived
    silent_ns: int = 0  # time lost to any request's timeouts since it was queued or the last response

    @property
    def has_timed_out(self) -> bool:
        """Whether the board has been unresponsive for as long as all attempts of this request would take."""
        return self.silent_ns >= max(self.attempts, SILENT_TIMEOUTS) * self.timeout_ns

    def may_be_sent(self) -> bool:
        """Return whether the caller still wants the request to be sent."""
        return self.is_withdrawn is None or not self.is_withdrawn()

    def error_text(self) -> str:
        """Return the description of the board's error, or an empty string if there is none."""
        return "" if self.error is None else describe_error(*self.error)


class SmpSession:
    """A `Session` whose events are finished requests."""

    def __init__(self, *, line_byte_ns: int | None = None, first_number: int = 0) -> None:
        """Create the session.

        `line_byte_ns` is the transmission time of one byte on a serial line, or None for datagrams.
        `first_number` should be random, so that late responses to an earlier client are not mistaken for
        ours.
        """
        self.requests = 0
        self.timeouts = 0
        self.late = 0  # responses to abandoned requests
        self.malformed = 0
        self._reader: Final = None if line_byte_ns is None else LineReader()
        self._line_byte_ns: Final = line_byte_ns or 0
        self._version = NEWEST_VERSION
        self._number = first_number % 256
        self._queue: deque[Request] = deque()
        self._withdrawn: list[Request] = []  # taken from the queue; `on_deadline` returns them
        self._withdrawn_ns = 0
        self._current: Request | None = None
        self._encoded = b""
        self._attempts = 0
        self._deadline_ns: int | None = None
        self._retry_at_ns: int | None = None  # when to retry after a busy response
        self._lines: deque[bytes] = deque()
        self._next_line_ns = 0
        self._paused_until_ns = 0

    @property
    def corrupt(self) -> int:
        """The number of messages corrupted by the serial line or by interleaved console output."""
        return 0 if self._reader is None else self._reader.corrupt

    def enqueue(self, request: Request) -> None:
        """Queue a request."""
        self._queue.append(request)

    def abandon(self, request: Request) -> None:
        """Abandon a request. If it was already sent, the board may still execute it."""
        if request is self._current:
            self._end_current()
        elif request in self._queue:
            self._queue.remove(request)

    # Session protocol

    # connected
    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Request]:  # noqa: ARG002
        """Process received bytes and return the requests that are now finished."""
        finished: list[Request] = []
        for message in [data] if self._reader is None else self._reader.receive(data):
            try:
                response = read_message(message)
            except RemoteProtocolError:
                self.malformed += 1
                continue
            for pending in self._pending():
                pending.silent_ns = 0
            if (request := self._match(response)) is not None and self._handle_response(
                request, response, now_ns
            ):
                self._end_current()
                self._paused_until_ns = now_ns + request.rest_ns
                finished.append(request)
        return finished

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the data to send now.

        On a serial port, this is one line at a time at the speed of the wire.
        """
        while self._current is None and self._queue and now_ns >= self._paused_until_ns:
            if self._queue[0].may_be_sent():
                self._start_next(now_ns)
            else:
                self._queue[0].reason, self._withdrawn_ns = "withdrawn before it was sent", now_ns
                self._withdrawn.append(self._queue.popleft())
        if self._reader is None:
            sent, self._lines = list(self._lines), deque()
            return sent
        if not self._lines or now_ns < self._next_line_ns:
            return []
        line = self._lines.popleft()
        self._next_line_ns = now_ns + len(line) * self._line_byte_ns
        return [line]

    def lost(self, now_ns: int) -> list[Request]:  # noqa: ARG002 - as above
        """Mark all unfinished requests as lost when the connection closes, and return them."""
        finished, self._withdrawn = self._withdrawn + self._pending(), []
        for request in finished:
            request.is_lost = True
        self._end_current()
        self._queue.clear()
        if self._reader is not None:
            self._reader.clear()
        return finished

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` must next be called, or None."""
        times = (
            self._deadline_ns,
            self._retry_at_ns,
            self._withdrawn_ns if self._withdrawn else None,
            self._next_line_ns if self._lines else None,
            self._pause_deadline_ns(),
        )
        return min([at_ns for at_ns in times if at_ns is not None], default=None)

    def on_deadline(self, now_ns: int) -> list[Request]:
        """Handle an expired timer: retry after a busy response, or time out the current request."""
        if self._withdrawn:
            withdrawn, self._withdrawn = self._withdrawn, []
            return withdrawn + self.on_deadline(now_ns)
        request = self._current
        if request is None:
            return []
        if self._retry_at_ns is not None and now_ns >= self._retry_at_ns:
            self._send(request, now_ns)
        elif self._deadline_ns is not None and now_ns >= self._deadline_ns:
            return self._time_out(request, now_ns)
        return []

    # Helpers

    def _pending(self) -> list[Request]:
        return [*([] if self._current is None else [self._current]), *self._queue]

    def _time_out(self, request: Request, now_ns: int) -> list[Request]:
        """Retry or fail the current request. Queued ones share its timeouts instead of adding their own."""
        self.timeouts += 1
        for pending in self._pending():
            pending.silent_ns += request.timeout_ns
        failed = [queued for queued in self._queue if queued.has_timed_out]
        for queued in failed:
            queued.reason = f"no response within {queued.silent_ns / 1e9:g} s to the preceding requests"
            self._queue.remove(queued)
        has_attempts = self._attempts < request.attempts and not request.has_timed_out
        if request.may_repeat and has_attempts and request.may_be_sent():
            self._send(request, now_ns)
            return failed
        times = f", sent {self._attempts} times" if self._attempts > 1 else ""
        request.reason = f"no response within {request.timeout_ns / 1e9:g} s{times}"
        self._end_current()
        return [request, *failed]

    def _pause_deadline_ns(self) -> int | None:
        return (
            self._paused_until_ns if self._paused_until_ns and self._queue and self._current is None else None
        )

    def _start_next(self, now_ns: int) -> None:
        request = self._current = self._queue.popleft()
        self._paused_until_ns = 0
        self._number = (self._number + 1) % 256
        self._attempts = 0
        self.requests += 1
        self._encode(request)
        if request.on_first_send is not None:
            request.on_first_send()
        self._send(request, now_ns)

    def _encode(self, request: Request) -> None:
        operation = WRITE if request.is_write else READ
        body = request.body if request.sign is None else {**request.body, MAC: bytes(MAC_BYTES)}
        message = Message(operation, request.group, request.command, self._number, body)
        written = write_message(message, version=self._version)
        if request.sign is not None:
            written = written[:-MAC_BYTES] + request.sign(written[:-MAC_BYTES])
        self._encoded = written

    def _send(self, request: Request, now_ns: int) -> None:
        """Send or resend a request.

        The bytes are identical each time, so a board or proxy can detect a retransmission.
        """
        self._attempts += 1
        self._retry_at_ns = None
        self._lines = deque([self._encoded] if self._reader is None else write_lines(self._encoded))
        takes_ns = sum(map(len, self._lines)) * self._line_byte_ns
        self._deadline_ns = now_ns + takes_ns + request.timeout_ns
        request.times_sent += 1

    def _end_current(self) -> None:
        self._current = self._deadline_ns = self._retry_at_ns = None
        self._lines.clear()

    def _match(self, response: Message) -> Request | None:
        """Return the request that a response belongs to. Any other response is counted as late."""
        request = self._current
        if request is None or response.number != self._number:
            self.late += 1
            return None
        operation = (WRITE if request.is_write else READ) + RESPONSE
        if (response.operation, response.group, response.command) != (
            operation,
            request.group,
            request.command,
        ):
            self.late += 1
            return None
        return request

    def _handle_response(self, request: Request, response: Message, now_ns: int) -> bool:
        error = _parse_error(response.body)
        if error == (TOO_NEW, None) and self._version:
            self._version = 0
            self._encode(request)
            self._send(request, now_ns)
            return False
        if error == (BUSY, None) and request.waits_for_busy and self._attempts < request.attempts:
            self._retry_at_ns, self._deadline_ns = now_ns + BUSY_WAIT_NS, None
            return False
        if error is None:
            request.answer = response.body
        else:
            request.error = error
        return True


def _parse_error(body: Mapping[str, Value]) -> tuple[int, int | None] | None:
    """Return the (code, group) of an error response.

    The original protocol and general errors have no group.
    """
    group_error = body.get("err")
    if isinstance(group_error, Mapping):
        code, group = group_error.get("rc"), group_error.get("group")
        return (code, group) if isinstance(code, int) and isinstance(group, int) and code else None
    code = body.get("rc")
    return (code, None) if isinstance(code, int) and code else None
