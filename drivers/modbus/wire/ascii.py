"""ASCII framing: `:`, two hexadecimal characters for each byte, a checksum, CR LF.

MODBUS over Serial Line V1.02 §2.5.2: at most 513 characters, and a colon always starts a new frame. Up to one
second may pass between two characters (§2.5.2.1); the caller reports longer gaps.
"""

from __future__ import annotations

import binascii
from collections.abc import Iterable
from typing import Final

from drivers.modbus.wire.client import Counters
from drivers.modbus.wire.rtu import Frame, HeaderCheck

ADU_SIZE_MAX: Final = 513  # characters, §2.5.2
OVERHEAD: Final = 7  # characters: colon, address, checksum, CR LF
_BYTES_MIN: Final = 3  # address, function, checksum


def lrc(data: bytes) -> int:
    """Return the longitudinal redundancy check (§6.2.1): the byte that makes the sum 0 modulo 256."""
    return -sum(data) & 0xFF


def encode(unit: int, pdu: bytes) -> bytes:
    """Encode a unit address and PDU as an ASCII frame."""
    data = bytes((unit,)) + pdu
    return b":%b%02X\r\n" % (data.hex().upper().encode(), lrc(data))


class Framer:
    """Splits received data into ASCII frames. It buffers at most 512 characters and never raises."""

    __slots__ = ("_counters", "_rest", "delimiter")

    def __init__(self, counters: Counters) -> None:
        # end-of-frame character; can be changed per Application Protocol Specification §6.8.1
        self.delimiter = b"\n"
        self._counters: Final = counters
        self._rest = b""

    @property
    def buffered(self) -> int:
        """The number of buffered characters of an incomplete frame."""
        return len(self._rest)

    def expect(self, beginnings: Iterable[bytes], pdu_size: int = 0) -> None:
        """Do nothing: ASCII frames are delimited, so no hint is needed."""

    def feed(self, data: bytes, frames: list[Frame]) -> None:
        """Parse `data` and append the completed frames to `frames`."""
        *lines, rest = data.split(self.delimiter)
        if lines:
            lines[0] = self._rest + lines[0]
            for line in lines:
                self._parse_line(line, frames)
            self._rest = b""
        self._buffer(self._rest + rest)

    def is_inside_frame(self, is_header: HeaderCheck) -> bool:  # noqa: ARG002 - the colon is the header
        """Return whether a frame has started and is unfinished."""
        return bool(self._rest)

    def on_pause(self, frames: list[Frame], is_header: HeaderCheck) -> None:
        """Do nothing: an unfinished frame cannot hide the next one, which starts with a colon."""

    def on_idle_timeout(self, frames: list[Frame]) -> None:  # noqa: ARG002 - same signature as the RTU framer
        """Discard the incomplete frame after the inter-character timeout."""
        self.discard()

    def discard(self) -> None:
        """Count the buffered data as damaged and discard it."""
        self._drop(self._rest, 0)
        self._rest = b""

    def clear(self) -> None:
        """Discard buffered data after the connection has been replaced."""
        self._rest = b""

    def _buffer(self, rest: bytes) -> None:
        start = rest.rfind(b":")
        if start < 0 or len(rest) - start >= ADU_SIZE_MAX:  # no frame start, or too long for a valid frame
            start = len(rest)
        self._drop(rest[:start], 0)
        self._rest = rest[start:]

    def _parse_line(self, line: bytes, frames: list[Frame]) -> None:
        """Parse one line, given without its delimiter, and append it to `frames` if it is valid."""
        start = line.rfind(b":")
        if start >= 0 and line.endswith(b"\r") and len(line) - start < ADU_SIZE_MAX:
            try:
                data = binascii.unhexlify(line[start + 1 : -1])
            except binascii.Error:
                data = b""
            if len(data) >= _BYTES_MIN and not sum(data) & 0xFF:
                self._drop(line[:start], 0)
                self._counters.frames += 1
                frames.append((data[0], data[1:-1]))
                return
        self._drop(line, 1)

    def _drop(self, data: bytes, more: int) -> None:
        self._counters.check_errors += data.count(b":")
        self._counters.noise_bytes += len(data) + more
