"""The Modbus TCP server session: one per connection, passing requests to a responder.

MODBUS Messaging on TCP/IP Implementation Guide V1.0b §4.4.2.
"""

from __future__ import annotations

import enum
from collections.abc import Callable
from typing import Final

import msgspec

from drivers.modbus.wire import mbap
from drivers.modbus.wire.pdu import EXCEPTION_FLAG, ExceptionCode, exception_response
from drivers.modbus.wire.respond import DeferredResponse, RequestHandler
from gateway.core.errors import RemoteProtocolError
from gateway.core.session import Address

# Limit (Listeners): Responses that a Modbus client has not read.
# Beyond: The connection is closed at its next request.
QUEUED_BYTES_MAX: Final = 256 * 1024
# Limit (Listeners): Writes in progress on one connection to the Modbus server.
# Beyond: Exception 4.
DEFERRED_MAX: Final = 16  # pending writes per connection; more are rejected


class UnknownUnit(enum.Enum):
    """How to respond to a request for a unit that is not served."""

    EXCEPTION = "exception"  # exception 0x0B, "gateway target device failed to respond"
    SILENCE = "silence"  # no response, as on a serial line


class Indication(msgspec.Struct, frozen=True, gc=False):
    """A record of one handled request, for counters and logs. `code` is its exception code, or None."""

    unit: int
    function: int
    code: int | None


class ServerSession:
    """The server session of one connection. It handles pipelined requests and sends responses in order.

    A deferred write (`DeferredWrite`) is answered when `conclude` supplies its result. Later requests are
    answered meanwhile, which the transaction identifier permits (§4.1).

    Contrary to §4.4.2.2 of the guide, exception 6 (server device busy) is never used: it invites a retry, and
    a write repeated later may no longer have the intended effect.

    `RemoteProtocolError` is raised for a malformed frame, and if the peer keeps sending requests without
    reading responses. The caller should close this connection; others are unaffected. Responses to earlier
    requests remain available from `to_send`.
    """

    def __init__(
        self,
        responder: RequestHandler,
        *,
        unknown_unit: UnknownUnit = UnknownUnit.EXCEPTION,
        has_datagrams: bool = False,
    ) -> None:
        """`has_datagrams` is true for a UDP client, which sends each request in a separate datagram."""
        self._responder: Final = responder
        self._unknown_unit: Final = unknown_unit
        self._has_datagrams: Final = has_datagrams
        self.malformed = 0  # number of invalid datagrams that were dropped
        self._framer = mbap.Framer()
        self._out: list[bytes] = []
        self._queued = 0  # bytes in `_out`
        self._deferred: dict[object, tuple[int, int, Callable[[ExceptionCode | None], bytes]]] = {}
        # requests that preceded invalid data in a segment; returned by `lost`
        self._withheld: list[Indication] = []

    @property
    def is_answering(self) -> bool:
        """Whether the result of a write is pending."""
        return bool(self._deferred)

    @property
    def is_receiving(self) -> bool:
        """Whether a request has been partially received."""
        return bool(self._framer.buffered)

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Indication]:  # noqa: ARG002
        """Handle received requests and queue their responses."""
        if self._has_datagrams:
            frame = mbap.decode(data)
            self.malformed += frame is None
            return [self._serve(*frame)] if frame is not None else []
        if self._queued > QUEUED_BYTES_MAX:
            raise RemoteProtocolError(
                f"{self._queued} bytes of responses are queued: the peer sends requests but does not read "
                "the responses"
            )
        frames: list[mbap.Frame] = []
        try:
            self._framer.feed(data, frames)
        except RemoteProtocolError:
            self._withheld += [self._serve(*frame) for frame in frames]
            raise
        return [self._serve(*frame) for frame in frames]

    def conclude(self, token: object, exception_code: ExceptionCode | None) -> bool:
        """Queue the response to a deferred write. Return whether this connection was waiting for it."""
        pending = self._deferred.pop(token, None)
        if pending is None:
            return False
        transaction, unit, conclude = pending
        self._queue(transaction, unit, conclude(exception_code))
        return True

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002
        """Return and clear the queued responses, oldest first."""
        out, self._out = self._out, []
        self._queued = 0
        return out

    def lost(self, now_ns: int) -> list[Indication]:  # noqa: ARG002
        """Discard unsent responses and reset the session after the connection is lost."""
        events, self._withheld = self._withheld, []
        self._out = []
        self._deferred.clear()
        self._queued = 0
        self._framer = mbap.Framer()
        return events

    def deadline_ns(self) -> int | None:
        """Return None: the caller handles idle timeouts."""
        return None

    def on_deadline(self, now_ns: int) -> list[Indication]:  # noqa: ARG002
        """Return no events: this session has no deadlines."""
        return []

    def _serve(self, transaction: int, unit: int, pdu: bytes) -> Indication:
        function = pdu[0]
        if not self._responder.model.has_unit(unit):
            code = ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND
            if self._unknown_unit is UnknownUnit.EXCEPTION:
                self._queue(transaction, unit, exception_response(function, code))
            return Indication(unit, function, code)
        if len(self._deferred) >= DEFERRED_MAX and self._responder.may_write(pdu):
            response: bytes | DeferredResponse | None = exception_response(
                function, ExceptionCode.SERVER_DEVICE_FAILURE
            )
        else:
            response = self._responder.respond(unit, pdu)
        if isinstance(response, DeferredResponse):
            self._deferred[response.token] = (transaction, unit, response.conclude)
            return Indication(unit, function, None)
        if response is None:
            return Indication(unit, function, None)
        self._queue(transaction, unit, response)
        return Indication(unit, function, response[1] if response[0] & EXCEPTION_FLAG else None)

    def _queue(self, transaction: int, unit: int, response: bytes) -> None:
        frame = mbap.encode(transaction, unit, response)
        self._out.append(frame)
        self._queued += len(frame)
