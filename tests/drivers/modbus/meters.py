"""Meters on a pseudo-terminal that simulates the character timing of a serial line."""

from __future__ import annotations

import os
import struct
import threading
import time
import tty
from collections.abc import Collection
from select import select
from typing import Final, NamedTuple

CHARACTER_BITS: Final = 11  # with start, parity and stop: MODBUS over Serial Line V1.02 §2.5.1
SILENCE: Final = 3.5  # characters between two frames, §2.5.1.1
WRITES: Final = (6, 16)


class Request(NamedTuple):
    """A request seen on the line."""

    at_ns: int  # monotonic time of the first character
    unit: int
    function: int


def checksum(data: bytes) -> bytes:
    """Return the CRC (§6.2.2), deliberately implemented independently of the product."""
    crc = 0xFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0xA001 if crc & 1 else crc >> 1
    return struct.pack("<H", crc)


class Meters:
    """Meters that respond one request at a time, except the dead ones. Open `port` to reach them."""

    def __init__(self, *, baud: int, dead: Collection[int] = (), turnaround_s: float = 0.003) -> None:
        self.requests: Final[list[Request]] = []
        self.answers: Final[list[Request]] = []  # time at which each response was complete
        self.damaged = 0
        self._character_s: Final = CHARACTER_BITS / baud
        self._turnaround_s: Final = turnaround_s
        self._dead: Final = frozenset(dead)
        self._mine, self._other = os.openpty()
        tty.setraw(self._other)
        self.port: Final = os.ttyname(self._other)
        self._is_over = False
        self._thread: Final = threading.Thread(target=self._run)
        self._thread.start()

    def exchange_s(self, request_size: int, response_size: int) -> float:
        """Return the line time of a request and its response, including the gap after each."""
        characters = request_size + response_size + 2 * SILENCE
        return characters * self._character_s + self._turnaround_s

    def close(self) -> None:
        """Close the line."""
        self._is_over = True
        self._thread.join()
        os.close(self._mine)
        os.close(self._other)

    def _run(self) -> None:
        received = b""
        while not self._is_over:
            if not select([self._mine], [], [], 0.1)[0]:
                received = b""  # a pause discards a partial frame
                continue
            at_ns = time.monotonic_ns()
            received += os.read(self._mine, 512)
            size = 9 + received[6] if len(received) > 6 and received[1] == 16 else 8
            if len(received) >= size:
                frame, received = received[:size], b""
                self._respond(frame, at_ns)

    def _respond(self, frame: bytes, at_ns: int) -> None:
        if checksum(frame[:-2]) != frame[-2:]:
            self.damaged += 1
            return
        request = Request(at_ns, frame[0], frame[1])
        self.requests.append(request)
        received_s = at_ns / 1e9 + len(frame) * self._character_s
        if request.unit in self._dead:
            return
        count = int.from_bytes(frame[4:6])
        response = (
            frame[:6] if request.function in WRITES else frame[:2] + bytes([2 * count]) + bytes(2 * count)
        )
        response += checksum(response)
        ends_s = received_s + self._turnaround_s + len(response) * self._character_s
        time.sleep(max(0.0, ends_s - time.monotonic()))
        os.write(self._mine, response)
        self.answers.append(request._replace(at_ns=time.monotonic_ns()))
