"""Link frames to octets and back: a header with its checksum, then blocks of 16 octets with theirs.

05 64, length, control, destination, source, CRC; the length counts from the control octet to the last octet
of data, without checksums.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from drivers.dnp3.wire.crc import BLOCK_SIZE, STRIDE, are_blocks_good, header_crc, with_crcs
from gateway.core.errors import LocalProtocolError

DIR: Final = 0x80  # from the master
PRM: Final = 0x40  # from the station that began the exchange
FCB: Final = 0x20  # frame count, where FCV is set; PRM only
FCV: Final = 0x10  # PRM: FCB counts; else DFC: buffers are full
FUNCTION_MASK: Final = 0x0F

START: Final = b"\x05\x64"
HEADER_SIZE: Final = 10
LENGTH_MIN: Final = 5
DATA_SIZE_MAX: Final = 250
FRAME_SIZE_MAX: Final = 292
_HEADER: Final = struct.Struct("<2sBBHH")


class Frame(NamedTuple):
    """One link frame. `control`: DIR, PRM, FCB, FCV and the function. `data`: up to 250 octets."""

    control: int
    destination: int
    source: int
    data: bytes = b""

    @property
    def function(self) -> int:
        """As `Primary` or `Secondary` names it, by PRM."""
        return self.control & FUNCTION_MASK


def encode(frame: Frame) -> bytes:
    """Octets with all checksums. Raises LocalProtocolError for more than 250 octets or a wrong address."""
    return encode_all(frame.control, frame.destination, frame.source, (frame.data,))[0]


def encode_all(control: int, destination: int, source: int, segments: Sequence[bytes]) -> list[bytes]:
    """A frame for each of the segments, as `encode`."""
    if (size := max(map(len, segments))) > DATA_SIZE_MAX:
        raise LocalProtocolError(f"link frame: found {size} octets of data, expected {DATA_SIZE_MAX} at most")
    return [
        _header(LENGTH_MIN + len(one), control, destination, source) + body
        for one, body in zip(segments, with_crcs(segments), strict=True)
    ]


@lru_cache(maxsize=256)
def _header(length: int, control: int, destination: int, source: int) -> bytes:
    """With its checksum. A link has few."""
    try:
        header = _HEADER.pack(START, length, control, destination, source)
    except struct.error as error:
        raise LocalProtocolError(f"link frame: {error}") from error
    return header + header_crc(header, 0).to_bytes(2, "little")


class Deframer:
    """A byte stream, with or without noise, cut into frames whose checksums are good.

    After noise it goes on at the next place where a header with a good checksum begins, at once and without a
    timer. Holds less than one frame; looks at an octet `FRAME_SIZE_MAX / HEADER_SIZE` times at the most.
    """

    def __init__(self) -> None:
        self._rest = b""  # less than FRAME_SIZE_MAX
        self.noise = 0  # octets that belonged to no frame, ever
        self.spoiled = 0  # frames with a good header and a bad block, ever
        self.noise_since_frame = 0  # octets since the last good frame

    @property
    def is_inside(self) -> bool:
        """Whether a frame may have begun that is not whole yet."""
        return bool(self._rest)

    def feed(self, data: bytes, frames: list[Frame]) -> None:
        """Append every frame that is whole now."""
        if self._rest:
            data = self._rest + data
        at = self._cut(data, frames)
        self._rest = data[at:]

    def give_up(self, frames: list[Frame]) -> None:
        """The line fell silent inside a frame: it will not end. Good frames behind its header are found."""
        while self._rest:
            data = self._rest
            self._skip(1)
            self._rest = data[self._cut(data, frames, 1) :]

    def _skip(self, octets: int) -> None:
        self.noise += octets
        self.noise_since_frame += octets

    def _cut(self, data: bytes, frames: list[Frame], at: int = 0) -> int:
        """Frames from `at` on; where the first one begins that is not whole."""
        end = len(data)
        while at < end:
            start = data.find(START, at)
            if start < 0:
                start = end - 1 if data[-1] == START[0] else end
            if start > at:
                self._skip(start - at)
                at = start
            if at + HEADER_SIZE > end:
                break
            length = data[at + 2]
            if length < LENGTH_MIN or header_crc(data, at) != data[at + 8] | data[at + 9] << 8:
                self._skip(1)
                at += 1
                continue
            size = length - LENGTH_MIN
            stop = at + HEADER_SIZE + size + 2 * -(-size // BLOCK_SIZE)
            if stop > end:
                break
            blocks = data[at + HEADER_SIZE : stop]
            if size and not are_blocks_good(blocks):
                self.spoiled += 1
                self._skip(HEADER_SIZE)  # what follows may be the next frame: octets of this one were lost
                at += HEADER_SIZE
                continue
            _, _, control, destination, source = _HEADER.unpack_from(data, at)
            body = b"".join([blocks[block : block + BLOCK_SIZE] for block in range(0, len(blocks), STRIDE)])
            frames.append(Frame(control, destination, source, body[:size]))
            self.noise_since_frame = 0
            at = stop
        return at
