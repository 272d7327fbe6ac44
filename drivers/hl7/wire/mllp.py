"""MLLP, release 1: how HL7 messages follow each other on a connection (`<VT> message <FS><CR>`)."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from gateway.core.errors import RemoteProtocolError
from gateway.core.session import Address

START: Final = b"\x0b"
END: Final = b"\x1c"
LAST: Final = b"\r"
_LAST_TWO: Final = END + LAST
# Limit (HL7): Bytes outside of an MLLP frame.
# Beyond: The connection is closed.
NOISE_BYTES_MAX: Final = 4096
LAST_BYTE_NS: Final = 500_000_000  # some senders leave the CR behind the end out
STALL_NS: Final = 60_000_000_000  # so long a message may stand still before its connection is given up
_FRAME: Final = "expected MLLP: 0B in front of each, 1C 0D behind it (hexadecimal)"
_UNFRAMED: Final = (
    (re.compile(rb"(?:\xef\xbb\xbf)?MSH[^A-Za-z0-9\r\n]"), f"an HL7 message without its frame, {_FRAME}"),
    (re.compile(rb"\x16\x03[\x00-\x04]"), "TLS, expected a plain connection, or set `transport: tls` here"),
)
"""What some begin with instead: they would wait for an answer for ever."""
_BETWEEN: Final = b"\x00\t\n\r \x1c"  # what may stand between two messages and says nothing
_BEHIND_END: Final = b"\r\n\x0b"
_FRAME_END: Final = re.compile(rb"\x1c(?=[\r\n\x0b]|\Z)")
LARGE_BYTES: Final = 256 << 10  # from this size on, the growth of an unfinished message is reported


def framed(message: bytes) -> bytes:
    """Return a message with its frame."""
    return START + message + _LAST_TWO


class MllpSession:
    """Both ends of a connection. Events are whole messages, without their frame."""

    ignores_sent: Final = True

    def __init__(self, *, size_max: int, on_growth: Callable[[], None] | None = None) -> None:
        """A message of more than `size_max` bytes raises `RemoteProtocolError`.

        `on_growth` is called after each read that leaves an unfinished message of `LARGE_BYTES` or more.
        """
        self.queued_bytes = 0  # that the transport has not taken yet
        self._on_growth: Final = on_growth
        self.noise_bytes = 0  # received outside of messages
        self.unfinished = 0  # messages that were begun anew before they ended
        self.is_broken = False  # the other end sent what no message can be
        self.is_read = True  # what the other end sends; else it is no wonder that nothing comes
        self._size_max: Final = size_max
        self._buffer = bytearray()
        self._is_inside = False
        self._searched = 0  # bytes of the message that have no end in them
        self._ends_ns: int | None = None  # when the end counts without its last byte
        self._stalls_ns: int | None = None  # when a message that was begun is given up
        self._noise = 0  # since the last message
        self._to_send: list[bytes] = []

    @property
    def held_bytes(self) -> int:
        """Of a message that has not ended."""
        return len(self._buffer)

    def send(self, message: bytes) -> None:
        """Queue a message."""
        self._to_send += [START, message, _LAST_TWO]
        self.queued_bytes += len(message)

    def send_framed(self, frames: bytes) -> None:
        """Queue messages that have their frames already."""
        self._to_send.append(frames)
        self.queued_bytes += len(frames)

    # Session

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[bytes]:  # noqa: ARG002 - TCP
        """The messages that are complete now."""
        if not self._buffer and not self._is_inside and data[:1] == START and data[-2:] == _LAST_TWO:
            message = data[1:-2]
            if START not in message and END not in message:  # nearly always
                self._noise = 0
                return [message]
        self._buffer += data
        self._ends_ns = None
        found: list[bytes] = []
        while self._buffer and (self._is_inside or self._begin()):
            end = self._buffer.find(END, self._searched)
            if 0 <= end < len(self._buffer) - 1 and self._buffer[end + 1] not in _BEHIND_END:
                later = _FRAME_END.search(self._buffer, end)  # that was a control character in the text
                end = -1 if later is None else later.start()
            if end < 0:
                self._searched = len(self._buffer)
                break
            if end + 1 == len(self._buffer):
                self._searched, self._ends_ns = end, now_ns + LAST_BYTE_NS
                break
            found.append(self._take(end))
        if self._is_inside and len(self._buffer) > self._size_max:
            raise self._broken(f"a message of more than {self._size_max} bytes, which is the limit")
        self._stalls_ns = now_ns + STALL_NS if self._is_inside else None
        if self._on_growth is not None and len(self._buffer) >= LARGE_BYTES:
            self._on_growth()
        return found

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - as the interface has it
        """As `Session.to_send`."""
        queued, self._to_send, self.queued_bytes = self._to_send, [], 0
        return [b"".join(queued)] if queued else []

    def sent(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - as above
        """Never called: see `ignores_sent`."""
        return []

    def lost(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - as above
        """What was not complete never was a message: its sender has no answer, and sends it again."""
        self._buffer.clear()
        self._to_send.clear()
        self.queued_bytes = 0
        self._is_inside, self._searched = False, 0
        self._ends_ns = self._stalls_ns = None
        return []

    def deadline_ns(self) -> int | None:
        """As `Session.deadline_ns`."""
        return self._stalls_ns if self._ends_ns is None else self._ends_ns

    def on_deadline(self, now_ns: int) -> list[bytes]:
        """The last byte is left out, or nothing more comes of a message."""
        if self._ends_ns is not None:
            self._ends_ns = self._stalls_ns = None
            return [self._take(self._searched)]
        if self._stalls_ns is None:
            return []
        if self.is_read:
            raise self._broken(f"a message that stopped in the middle, {_FRAME}")
        self._stalls_ns = now_ns + STALL_NS
        return []

    # Parts

    def _broken(self, found: str) -> RemoteProtocolError:
        self.is_broken = True
        return RemoteProtocolError(found)

    def _begin(self) -> bool:
        """Find the start of the next message. Raises `RemoteProtocolError` where somebody speaks no MLLP."""
        start = self._buffer.find(START)
        before = bytes(self._buffer if start < 0 else self._buffer[:start])
        noise = len(before.translate(None, _BETWEEN))
        if noise:
            for pattern, what in _UNFRAMED:
                if pattern.match(before.lstrip(_BETWEEN)):
                    raise self._broken(what)
        self.noise_bytes += noise
        self._noise += noise
        if self._noise > NOISE_BYTES_MAX:
            found = f"{self._noise} bytes outside of messages"
            raise self._broken(f"{found}, {_FRAME}")
        if start < 0:
            self._buffer.clear()
            return False
        del self._buffer[: start + 1]
        self._is_inside, self._searched, self._noise = True, 0, 0
        return True

    def _take(self, end: int) -> bytes:
        with memoryview(self._buffer) as view:  # one copy: it may be long
            message = bytes(view[:end])
        del self._buffer[: end + 1]
        self._is_inside, self._searched = False, 0
        if START not in message:
            return message
        unfinished, begun_anew, whole = message.rpartition(START + b"MSH")
        if begun_anew:
            self.unfinished += 1 + unfinished.count(START + b"MSH")
            return b"MSH" + whole
        return message
