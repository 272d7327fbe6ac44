"""Encodes and decodes link frames: a header with its CRC, then 16-octet blocks that each have a CRC.

The header is 05 64, length, control, destination, source, CRC. The length counts from the control octet to
the last data octet, excluding CRCs.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from drivers.dnp3.wire.crc import BLOCK_SIZE, STRIDE, are_blocks_good, header_crc, with_crcs
from gateway.core.errors import LocalProtocolError

DIR: Final = 0x80  # sent by the master
PRM: Final = 0x40  # sent by the station that started the exchange
FCB: Final = 0x20  # frame count bit; only with PRM and FCV
FCV: Final = 0x10  # with PRM: FCB is valid; otherwise DFC: buffers are full
FUNCTION_MASK: Final = 0x0F

START: Final = b"\x05\x64"
HEADER_SIZE: Final = 10
LENGTH_MIN: Final = 5
DATA_SIZE_MAX: Final = 250
FRAME_SIZE_MAX: Final = 292
_HEADER: Final = struct.Struct("<2sBBHH")


class Frame(NamedTuple):
    """A link frame. `control` holds DIR, PRM, FCB, FCV and the function. `data` is up to 250 octets."""

    control: int
    destination: int
    source: int
    data: bytes = b""

    @property
    def function(self) -> int:
        """The function code: a `Primary` value if PRM is set, otherwise a `Secondary` value."""
        return self.control & FUNCTION_MASK


def encode(frame: Frame) -> bytes:
    """Encode a frame with its CRCs.

    Raises LocalProtocolError for more than 250 data octets or an invalid address.
    """
    return encode_all(frame.control, frame.destination, frame.source, (frame.data,))[0]


def encode_all(control: int, destination: int, source: int, segments: Sequence[bytes]) -> list[bytes]:
    """Encode one frame for each segment, as `encode` does."""
    if (size := max(map(len, segments))) > DATA_SIZE_MAX:
        raise LocalProtocolError(f"link frame: found {size} octets of data, expected at most {DATA_SIZE_MAX}")
    return [
        _header(LENGTH_MIN + len(segment), control, destination, source) + body
        for segment, body in zip(segments, with_crcs(segments), strict=True)
    ]


@lru_cache(maxsize=256)
def _header(length: int, control: int, destination: int, source: int) -> bytes:
    """Encode a header with its CRC. The result is cached because a link uses few distinct headers."""
    try:
        header = _HEADER.pack(START, length, control, destination, source)
    except struct.error as error:
        raise LocalProtocolError(f"link frame: {error}") from error
    return header + header_crc(header, 0).to_bytes(2, "little")


class Deframer:
    """Splits a possibly noisy byte stream into frames with valid CRCs.

    After noise, it resynchronises immediately at the next header with a valid CRC, without a timer. It
    buffers less than one frame and examines each octet at most `FRAME_SIZE_MAX / HEADER_SIZE` times.
    """

    def __init__(self) -> None:
        self._rest = b""  # shorter than FRAME_SIZE_MAX
        self.noise = 0  # total octets that belonged to no frame
        self.corrupt_frames = 0  # total frames with a valid header and a corrupt block
        self.noise_since_frame = 0  # octets since the last valid frame

    @property
    def has_partial_frame(self) -> bool:
        """Whether the buffer may hold the start of an incomplete frame."""
        return bool(self._rest)

    def feed(self, data: bytes, frames: list[Frame]) -> None:
        """Add received data, and append each completed frame to `frames`."""
        if self._rest:
            data = self._rest + data
        at = self._parse_frames(data, frames)
        self._rest = data[at:]

    def discard_partial(self, frames: list[Frame]) -> None:
        """Abandon an incomplete frame after a timeout, appending any valid frames that follow its header."""
        while self._rest:
            data = self._rest
            self._skip(1)
            self._rest = data[self._parse_frames(data, frames, 1) :]

    def _skip(self, octets: int) -> None:
        self.noise += octets
        self.noise_since_frame += octets

    def _parse_frames(self, data: bytes, frames: list[Frame], at: int = 0) -> int:
        """Parse frames from offset `at`, and return the offset of the first incomplete one."""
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
                self.corrupt_frames += 1
                self._skip(HEADER_SIZE)  # octets were lost, so the next frame may start inside this one
                at += HEADER_SIZE
                continue
            _, _, control, destination, source = _HEADER.unpack_from(data, at)
            body = b"".join([blocks[block : block + BLOCK_SIZE] for block in range(0, len(blocks), STRIDE)])
            frames.append(Frame(control, destination, source, body[:size]))
            self.noise_since_frame = 0
            at = stop
        return at
