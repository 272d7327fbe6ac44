"""SMP over a serial port: messages are sent as lines of base64, mixed with the board's console output.

See "UART/serial and console" in Zephyr's "SMP Transport Specification".
"""

from __future__ import annotations

import binascii
from base64 import b64encode
from typing import Final

FIRST: Final = b"\x06\x09"
CONTINUATION: Final = b"\x04\x14"
LINE_BYTES: Final = 127  # including the marker and newline; every board accepts this length
# Limit (RTOS): Length of one line on a board's serial console.
# Beyond: The line is discarded.
LINE_BYTES_MAX: Final = 4096  # longer received lines are discarded
MESSAGE_BYTES_MAX: Final = 16_384
_PART_BYTES: Final = (LINE_BYTES - 3) // 4 * 3


def write_lines(message: bytes) -> list[bytes]:
    """Encode a message as serial lines."""
    checked = message + binascii.crc_hqx(message, 0).to_bytes(2)
    packet = len(checked).to_bytes(2) + checked
    parts = [packet[at : at + _PART_BYTES] for at in range(0, len(packet), _PART_BYTES)]
    return [
        (CONTINUATION if number else FIRST) + b64encode(part) + b"\n" for number, part in enumerate(parts)
    ]


class LineReader:
    """Extracts SMP messages from a board's console output."""

    def __init__(self) -> None:
        self.corrupt = 0  # messages that arrived incomplete or corrupt
        self._line = bytearray()
        self._packet = bytearray()

    def receive(self, data: bytes) -> list[bytes]:
        """Process received bytes and return the messages that are now complete."""
        self._line += data
        *lines, rest = self._line.split(b"\n")
        messages = [self._process_line(bytes(line)) for line in lines]
        # Discard an overlong line, but keep its last byte, which may start a marker.
        self._line = rest if len(rest) <= LINE_BYTES_MAX else rest[-1:]
        return [message for message in messages if message is not None]

    def clear(self) -> None:
        """Discard partial input, for example after the port was reopened."""
        self._line.clear()
        self._packet.clear()

    def _process_line(self, line: bytes) -> bytes | None:
        """Process a line and return the message that it completes, if any.

        Console output may precede the marker.
        """
        first, further = line.rfind(FIRST), line.rfind(CONTINUATION)
        if first < 0 and further < 0:
            return None
        if first > further:
            self._drop()
        elif not self._packet:
            return None  # the start of this message was lost, and is already counted
        try:
            part = line[max(first, further) + 2 :].rstrip(b"\r")
            self._packet += binascii.a2b_base64(part, strict_mode=True)
        except binascii.Error:
            self.corrupt += 1
            self._packet.clear()
            return None
        size = int.from_bytes(self._packet[:2])
        if len(self._packet) < 2 or not 2 <= size <= MESSAGE_BYTES_MAX or len(self._packet) - 2 > size:
            self._drop()
            return None
        if len(self._packet) - 2 < size:
            return None
        message, check = bytes(self._packet[2:-2]), bytes(self._packet[-2:])
        self._packet.clear()
        if binascii.crc_hqx(message, 0).to_bytes(2) == check:
            return message
        self.corrupt += 1
        return None

    def _drop(self) -> None:
        if self._packet:
            self.corrupt += 1
            self._packet.clear()
