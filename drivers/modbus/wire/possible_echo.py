"""Keeps a server from executing its own response while it is unknown whether the serial line echoes."""

from __future__ import annotations

from typing import Final

from drivers.modbus.wire.line import LATENCY_TIMER_NS, Mode, Timing
from drivers.modbus.wire.rtu import Frame


class PossibleEcho:
    """Takes one prompt copy of each response for its echo, until the line has proved to have none.

    The response to a write can equal the request. If the copy was a repeated request, its client times out,
    which is safer than a write that nobody asked for.
    """

    def __init__(self, mode: Mode, timing: Timing) -> None:
        self._mode: Final = mode
        self._character_ns: Final = timing.character_ns
        self._response: Frame | None = None  # the last one, until the next frame arrives
        self._until_ns = 0
        self._received_bytes = 0  # since that response
        self._is_ruled_out = not timing.character_ns  # a TCP connection does not echo

    def sent(self, response: Frame, now_ns: int) -> None:
        """Record a response whose transmission starts now."""
        if not self._is_ruled_out:
            self._response, self._received_bytes = response, 0
            self._until_ns = now_ns + self._size(response) * self._character_ns + LATENCY_TIMER_NS

    def received(self, size: int) -> None:
        """Count received bytes, including noise."""
        self._received_bytes += size

    def consume(self, frame: Frame, received_ns: int) -> bool:
        """Return whether a received frame must be ignored as an echo."""
        response, self._response = self._response, None
        if frame == response:
            return received_ns <= self._until_ns
        if response is not None and self._received_bytes < self._size(frame) + self._size(response) // 2:
            self._is_ruled_out = True  # not even a damaged echo preceded this frame
        return False

    def _size(self, frame: Frame) -> int:
        return self._mode.size(len(frame[1]))
