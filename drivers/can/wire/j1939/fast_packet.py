"""Reassembles NMEA 2000 fast packets: up to 223 bytes, sent in frames that use the message's own PGN.

The first byte of each frame holds a sequence number (3 bits) and the frame index (5 bits). Frame 0 continues
with the length and 6 data bytes, the other frames with 7 data bytes.
"""

from __future__ import annotations

from typing import Final

FRAME_BYTES: Final = 8
TIMEOUT_NS: Final = 750_000_000  # between two frames of a message
_INDEX_MASK: Final = 0x1F
_PGNS: Final = range(0x1ED00, 0x20000)  # PGNs that can be fast packets
_STANDARD: Final = (
    *((126208, 126208), (126464, 126464), (126983, 126988), (126996, 126996), (126998, 126998)),
    *((127233, 127233), (127237, 127237), (127489, 127491), (127494, 127498), (127503, 127504)),
    *((127506, 127507), (127509, 127514), (128275, 128275), (128520, 128520), (128538, 128538)),
    *((129029, 129029), (129038, 129041), (129044, 129045), (129284, 129285), (129301, 129302)),
    *((129538, 129538), (129540, 129542), (129545, 129545), (129547, 129547), (129549, 129549)),
    *((129551, 129551), (129556, 129556), (129792, 129813), (130052, 130054), (130060, 130061)),
    *((130064, 130074), (130320, 130324), (130330, 130330), (130561, 130567), (130569, 130574)),
    *((130577, 130578), (130580, 130581), (130583, 130584), (130586, 130586)),
)
"""The inclusive PGN ranges that the standard defines as fast packets."""


def is_fast_packet(pgn: int, length: int) -> bool:
    """Return whether a message with this PGN and this many bytes is sent as fast packets."""
    if pgn not in _PGNS:
        return False
    return length > FRAME_BYTES or any(first <= pgn <= last for first, last in _STANDARD)


class FastPacketAssembler:
    """Reassembles the frames of one PGN from one sender.

    A message with a missing frame is dropped and counted.
    """

    def __init__(self) -> None:
        self.incomplete = 0
        self._data = bytearray()
        self._length = 0
        self._expected: int | None = None  # first byte of the next frame
        self._last_ns = 0

    def receive(self, data: bytes, time_ns: int) -> bytes | None:
        """Add the data of a frame, and return the message if it is now complete."""
        if len(data) < 2:
            return None
        if not data[0] & _INDEX_MASK:
            self.incomplete += self._expected is not None
            self._length, self._data = data[1], bytearray(data[2:])
        elif data[0] == self._expected and time_ns - self._last_ns <= TIMEOUT_NS:
            self._data += data[1:]
        else:
            self._drop()
            return None
        if len(self._data) >= self._length:
            self._expected = None
            return bytes(self._data[: self._length])
        self._expected, self._last_ns = data[0] + 1, time_ns
        if len(data) != FRAME_BYTES:  # only the last frame may be short
            self._drop()
        return None

    def _drop(self) -> None:
        self.incomplete += self._expected is not None
        self._expected = None
