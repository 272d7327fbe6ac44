"""MLLP release 1: the framing of HL7 messages on a connection (`<VT> message <FS><CR>`)."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from drivers.hl7.wire.boundaries import is_message_header
from gateway.core.errors import RemoteProtocolError
from gateway.core.session import Address

START: Final = b"\x0b"
END: Final = b"\x1c"
LAST: Final = b"\r"
_LAST_TWO: Final = END + LAST
# Limit (HL7): Bytes outside of an MLLP frame.
# Beyond: The connection is closed.
NOISE_BYTES_MAX: Final = 4096
_NOISE_SAMPLE_BYTES: Final = 512
LAST_BYTE_NS: Final = 500_000_000  # wait for the final CR, which some senders omit
STALL_NS: Final = 60_000_000_000  # how long an incomplete message may stall before its connection is closed
_FRAME: Final = "expected MLLP framing: 0B before each message and 1C 0D after it (hexadecimal)"
_UNFRAMED: Final = (
    (re.compile(rb"(?:\xef\xbb\xbf)?MSH[^A-Za-z0-9\r\n]"), f"an unframed HL7 message, {_FRAME}"),
    (
        re.compile(rb"\x16\x03[\x00-\x04]"),
        "a TLS handshake, expected an unencrypted connection, or set `transport: tls` here",
    ),
)
"""What misconfigured peers send instead of a frame.

They would otherwise wait for an acknowledgement forever.
"""
_BETWEEN: Final = b"\x00\t\n\r \x1c"  # harmless bytes that may occur between messages
_AFTER_END: Final = b"\r\n\x0b"
_FRAME_END: Final = re.compile(rb"\x1c(?=[\r\n\x0b]|\Z)")
_RESTARTS_CHECKED: Final = 1000  # per frame; bounds the time on the event loop
LARGE_BYTES: Final = 256 << 10  # from this size on, the growth of an unfinished message is reported


def frame_message(message: bytes) -> bytes:
    """Return a message with its frame."""
    return START + message + _LAST_TWO


class MllpSession:
    """MLLP framing for either end of a connection. Its events are complete messages without their frame."""

    def __init__(self, *, size_max: int, on_growth: Callable[[], None] | None = None) -> None:
        """Create a session. Receiving a message of more than `size_max` bytes raises `RemoteProtocolError`.

        `on_growth` is called after each read that leaves an unfinished message of `LARGE_BYTES` or more.
        """
        self.queued_bytes = 0  # bytes not yet handed to the transport
        self._on_growth: Final = on_growth
        self.noise_bytes = 0  # bytes received outside of messages
        self.noise_sample = b""  # the first of those bytes since the owner last cleared this
        self.unfinished = 0  # messages that were interrupted by the start of a new one
        self.is_broken = False  # the peer violated the protocol
        self.is_reading = True  # False while reading is paused, when a stall is not the peer's fault
        self._size_max: Final = size_max
        self._buffer = bytearray()
        self._is_inside = False
        self._searched = 0  # bytes of the message already searched for the end marker
        self._ends_ns: int | None = None  # when the end marker counts without its final CR
        self._stalls_ns: int | None = None  # when an incomplete message times out
        self._noise = 0  # noise bytes since the last message
        self._to_send: list[bytes] = []

    @property
    def buffered_bytes(self) -> int:
        """The buffered size of an incomplete message."""
        return len(self._buffer)

    def send(self, message: bytes) -> None:
        """Queue a message."""
        self._to_send += [START, message, _LAST_TWO]
        self.queued_bytes += len(message)

    def send_framed(self, frames: bytes) -> None:
        """Queue messages that are already framed."""
        self._to_send.append(frames)
        self.queued_bytes += len(frames)

    # Session interface

    # TCP
    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[bytes]:  # noqa: ARG002
        """Process received bytes and return the messages that they complete."""
        if not self._buffer and not self._is_inside and data[:1] == START and data[-2:] == _LAST_TWO:
            message = data[1:-2]
            if START not in message and END not in message:  # fast path for the usual case
                self._noise = 0
                return [message]
        self._buffer += data
        self._ends_ns = None
        messages: list[bytes] = []
        while self._buffer and (self._is_inside or self._find_start()):
            end = self._buffer.find(END, self._searched)
            if 0 <= end < len(self._buffer) - 1 and self._buffer[end + 1] not in _AFTER_END:
                # that byte was a control character within the text
                later = _FRAME_END.search(self._buffer, end)
                end = -1 if later is None else later.start()
            if end < 0:
                self._searched = len(self._buffer)
                break
            if end + 1 == len(self._buffer):
                self._searched, self._ends_ns = end, now_ns + LAST_BYTE_NS
                break
            messages.append(self._extract_message(end))
        if self._is_inside and len(self._buffer) > self._size_max:
            raise self._broken(f"a message of more than {self._size_max} bytes, which is the limit")
        self._stalls_ns = now_ns + STALL_NS if self._is_inside else None
        if self._on_growth is not None and len(self._buffer) >= LARGE_BYTES:
            self._on_growth()
        return messages

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - required by the interface
        """Return the queued frames."""
        queued, self._to_send, self.queued_bytes = self._to_send, [], 0
        return [b"".join(queued)] if queued else []

    def lost(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - required by the interface
        """Discard all buffered data.

        The sender of an incomplete message gets no acknowledgement and resends it.
        """
        self._buffer.clear()
        self._to_send.clear()
        self.queued_bytes = 0
        self._is_inside, self._searched = False, 0
        self._ends_ns = self._stalls_ns = None
        return []

    def deadline_ns(self) -> int | None:
        """Return the deadline for the final CR or for a stalled message."""
        return self._stalls_ns if self._ends_ns is None else self._ends_ns

    def on_deadline(self, now_ns: int) -> list[bytes]:
        """Accept a message whose final CR was omitted, or raise for a stalled one."""
        if self._ends_ns is not None:
            self._ends_ns = self._stalls_ns = None
            return [self._extract_message(self._searched)]
        if self._stalls_ns is None:
            return []
        if self.is_reading:
            raise self._broken(f"an incomplete message that stalled, {_FRAME}")
        self._stalls_ns = now_ns + STALL_NS
        return []

    # Helpers

    def _broken(self, problem: str) -> RemoteProtocolError:
        self.is_broken = True
        return RemoteProtocolError(problem)

    def _find_start(self) -> bool:
        """Find the start of the next message.

        Raises `RemoteProtocolError` if the peer does not speak MLLP.
        """
        start = self._buffer.find(START)
        before = bytes(self._buffer if start < 0 else self._buffer[:start])
        noise = len(before.translate(None, _BETWEEN))
        if noise:
            self.noise_sample = (self.noise_sample + before)[:_NOISE_SAMPLE_BYTES]
            for pattern, problem in _UNFRAMED:
                if pattern.match(before.lstrip(_BETWEEN)):
                    raise self._broken(problem)
        self.noise_bytes += noise
        self._noise += noise
        if self._noise > NOISE_BYTES_MAX:
            description = f"{self._noise} bytes outside of messages"
            raise self._broken(f"{description}, {_FRAME}")
        if start < 0:
            self._buffer.clear()
            return False
        del self._buffer[: start + 1]
        self._is_inside, self._searched, self._noise = True, 0, 0
        return True

    def _extract_message(self, end: int) -> bytes:
        with memoryview(self._buffer) as view:  # copy only once, because the message may be large
            message = bytes(view[:end])
        del self._buffer[: end + 1]
        self._is_inside, self._searched = False, 0
        if START not in message:
            return message
        # Word processors write this byte for a line break, so it starts a message only before a real header.
        at = len(message)
        for _ in range(_RESTARTS_CHECKED):
            if (at := message.rfind(START + b"MSH", 0, at)) < 0:
                break
            if is_message_header(message, at + 1):
                self.unfinished += 1 + message.count(message[at : at + 5], 0, at)
                return message[at + 1 :]
        return message
