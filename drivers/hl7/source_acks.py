"""What a destination remembers about acknowledgements that arrive at a source, beyond one connection."""

from __future__ import annotations

from array import array
from collections.abc import Iterable
from itertools import count, takewhile
from typing import Final
from zlib import crc32

from drivers.hl7.sent_ids import SentIds
from drivers.hl7.wire.header import MessageHeader
from gateway.core.contracts.resume import POSITION_BYTES_MAX, ResumePositions

_SECONDS_DIGITS: Final = len("YYYYMMDDHHMMSS")


class SeenAcks:
    """Recognises an acknowledgement that its sender repeats, by its own control ID, time and content."""

    def __init__(self) -> None:
        self._digests: Final = SentIds[int]()  # by the acknowledgement's own control ID
        self._is_reusing = False  # the receiver reuses its IDs, so equal bytes prove nothing

    def is_repeat(self, header: MessageHeader, data: bytes) -> bool:
        """Return whether this very acknowledgement has arrived before."""
        return not self._is_reusing and self._digests.get(header.control_id) == crc32(data)

    def add(self, header: MessageHeader, data: bytes) -> None:
        """Remember an acknowledgement."""
        self._is_reusing |= self._digests.get(header.control_id) not in {None, crc32(data)}
        time = b"".join(data.split(header.delimiters.field.encode(), 7)[6:7])[:_SECONDS_DIGITS]
        if header.control_id and len(time) == _SECONDS_DIGITS and time.isdigit():
            self._digests.add(header.control_id, crc32(data))


class EarlierIds:
    """The control IDs of messages that counted as delivered at a stop, although they could be rejected."""

    def __init__(self, positions: ResumePositions, destination: str) -> None:
        self._positions: Final = positions
        self._prefix: Final = f"open {crc32(destination.encode()):x} "
        saved = list(takewhile(bool, (positions.get(f"{self._prefix}{part}") or b"" for part in count())))
        self._parts: Final = len(saved)
        self._digests: Final = set(array("I", b"".join(saved)))

    def __contains__(self, control_id: str) -> bool:
        return _digest(control_id) in self._digests

    def discard(self, control_id: str) -> None:
        """Forget a message that has had its acknowledgement."""
        self._digests.discard(_digest(control_id))

    def save(self, control_ids: Iterable[str], *, keeps_earlier: bool) -> None:
        """Save the IDs of the open messages for the next run."""
        digests = {*map(_digest, control_ids), *(self._digests if keeps_earlier else ())}
        data, size = array("I", sorted(digests)).tobytes(), POSITION_BYTES_MAX
        parts = range(max(self._parts, -(-len(data) // size)))
        self._positions.put_all((), {f"{self._prefix}{n}": data[n * size : (n + 1) * size] for n in parts})


def _digest(control_id: str) -> int:
    return crc32(control_id.encode(errors="replace"))
