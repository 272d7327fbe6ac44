"""DNP3 transport function: splits application fragments into segments of up to 249 octets and reassembles
them.

Each segment has a one-octet header with FIN, FIR and a six-bit sequence number.
"""

from __future__ import annotations

from typing import Final

from drivers.dnp3.wire.link import DATA_SIZE_MAX

FIN: Final = 0x80
FIR: Final = 0x40
SEQUENCE_MASK: Final = 0x3F
SEGMENT_SIZE_MAX: Final = DATA_SIZE_MAX - 1


def segments(fragment: bytes, sequence: int) -> list[bytes]:
    """Split a non-empty fragment into segments. `sequence` is the number of the first segment."""
    result = []
    end = len(fragment)
    for at in range(0, end, SEGMENT_SIZE_MAX):
        header = sequence & SEQUENCE_MASK | (0 if at else FIR) | (FIN if at + SEGMENT_SIZE_MAX >= end else 0)
        result.append(bytes((header,)) + fragment[at : at + SEGMENT_SIZE_MAX])
        sequence += 1
    return result


class Reassembler:
    """Reassembler that joins the segments from one sender into fragments.

    A first segment always starts a new fragment. A duplicate of the last segment (a link layer
    retransmission) is ignored. Any other out-of-sequence segment discards the partial fragment, and the
    application layer then retries. At most one fragment of `size_max` octets is buffered.
    """

    def __init__(self, size_max: int) -> None:
        self.size_max: Final = size_max
        self._parts: list[bytes] = []  # at most size_max octets in total
        self._size = 0
        self._next = 0
        self._last = b""
        self.dropped = 0  # total out-of-sequence segments and incomplete fragments
        self.oversize = 0  # total fragments larger than size_max

    def feed(self, segment: bytes) -> bytes | None:
        """Add a segment and return the fragment that it completes, or None."""
        if len(segment) < 2:
            self.dropped += 1
            return None
        header = segment[0]
        if header & FIR:
            self.dropped += bool(self._parts)
            self._parts, self._size = [], 0
        elif not self._parts:
            self.dropped += 1
            return None
        elif header & SEQUENCE_MASK != self._next:
            if segment != self._last:
                self.dropped += 1
                self.reset()
            return None
        self._size += len(segment) - 1
        if self._size > self.size_max:
            self.oversize += 1
            self.reset()
            return None
        self._parts.append(segment[1:])
        self._next = header + 1 & SEQUENCE_MASK
        self._last = segment
        if not header & FIN:
            return None
        fragment = b"".join(self._parts)
        self.reset()
        return fragment

    def reset(self) -> None:
        """Discard the partial fragment."""
        self._parts, self._size, self._last = [], 0, b""
