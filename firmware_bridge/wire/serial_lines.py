"""SMP on a serial port: messages as lines of base64, which share the line with the board's console.

See "UART/serial and console" in Zephyr's "SMP Transport Specification".
"""

from __future__ import annotations

import binascii
from base64 import b64encode
from typing import Final

FIRST: Final = b"\x06\x09"
FURTHER: Final = b"\x04\x14"
LINE_BYTES: Final = 127  # with its mark and its end: what every board takes
# Limit (RTOS): One line on the serial console of a board.
# Beyond: The line is discarded.
LINE_BYTES_MAX: Final = 4096  # that is read: more is no line
MESSAGE_BYTES_MAX: Final = 16_384
_PART_BYTES: Final = (LINE_BYTES - 3) // 4 * 3


def write_lines(message: bytes) -> list[bytes]:
    """The lines of a message."""
    checked = message + binascii.crc_hqx(message, 0).to_bytes(2)
    packet = len(checked).to_bytes(2) + checked
    parts = [packet[at : at + _PART_BYTES] for at in range(0, len(packet), _PART_BYTES)]
    return [(FURTHER if number else FIRST) + b64encode(part) + b"\n" for number, part in enumerate(parts)]


class LineReader:
    """Finds messages among what else a board prints."""

    def __init__(self) -> None:
        self.spoiled = 0  # messages that were begun and did not arrive whole
        self._line = bytearray()
        self._packet = bytearray()

    def receive(self, data: bytes) -> list[bytes]:
        """The messages that are whole now."""
        self._line += data
        *lines, rest = self._line.split(b"\n")
        messages = [self._take(bytes(line)) for line in lines]
        # Of a line without an end that is no message, the last byte may begin a mark
        self._line = rest if len(rest) <= LINE_BYTES_MAX else rest[-1:]
        return [message for message in messages if message is not None]

    def clear(self) -> None:
        """The port was opened anew."""
        self._line.clear()
        self._packet.clear()

    def _take(self, line: bytes) -> bytes | None:
        """A message that ends with this line. The console may have printed in front of the line's mark."""
        first, further = line.rfind(FIRST), line.rfind(FURTHER)
        if first < 0 and further < 0:
            return None
        if first > further:
            self._drop()
        elif not self._packet:
            return None  # what it goes on with was lost, and counted
        try:
            part = line[max(first, further) + 2 :].rstrip(b"\r")
            self._packet += binascii.a2b_base64(part, strict_mode=True)
        except binascii.Error:
            self.spoiled += 1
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
        self.spoiled += 1
        return None

    def _drop(self) -> None:
        if self._packet:
            self.spoiled += 1
            self._packet.clear()
