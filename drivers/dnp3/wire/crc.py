"""CRC-16/DNP for the header and each block of a link frame.

The polynomial is 0x3D65 (reflected 0xA6BC), the initial value 0, the result inverted, and the low octet sent
first. Leading zeros do not change the result, because the initial value is 0.

A single frame is processed two octets at a time. The register is as wide as the step, so each step is one
lookup in a table of 65,536 entries. The table is an array because a tuple of that size does not fit in the
CPU cache and is three times slower.

For several frames, all blocks are processed at once. A CRC is the XOR of each octet's contribution, which
depends only on its value and position in the block. The octets at each position are translated together, and
the columns are XORed as big integers. This is three to five times faster for a full fragment.
"""

from __future__ import annotations

import struct
from array import array
from collections.abc import Sequence
from functools import cache
from typing import Final

HEADER_SIZE: Final = 8  # octets before the header's checksum
BLOCK_SIZE: Final = 16
STRIDE: Final = BLOCK_SIZE + 2

_STEPWISE_MAX: Final = 250  # up to this many octets, the two-octet method is as fast
_POLYNOMIAL: Final = 0xA6BC
_INVERTED: Final = 0xFFFF
_HEADER: Final = struct.Struct("<4H").unpack_from
_BLOCK: Final = struct.Struct("<8H")
_CHECKED: Final = struct.Struct("<9H")


def _remainder(octet: int) -> int:
    for _ in range(8):
        octet = octet >> 1 ^ _POLYNOMIAL if octet & 1 else octet >> 1
    return octet


@cache
def _pair_table() -> array[int]:
    """Return the two-octet lookup table. It is built on first use because it costs 128 KB and about 10 ms."""
    last = [_remainder(octet) for octet in range(256)]
    first = [last[crc & 0xFF] ^ crc >> 8 for crc in last]  # for an octet followed by another
    return array("H", [last_crc ^ other for last_crc in last for other in first])


def header_crc(data: bytes, at: int) -> int:
    """Return the CRC of the eight octets at offset `at`."""
    p = _pair_table()
    a, b, c, d = _HEADER(data, at)
    crc: int = p[p[p[p[a] ^ b] ^ c] ^ d]
    return crc ^ _INVERTED


def with_crcs(segments: Sequence[bytes]) -> list[bytes]:
    """Return each segment with a CRC inserted after every 16 octets and at the end."""
    if sum(map(len, segments)) <= _STEPWISE_MAX:
        return [_with_crcs_stepwise(segment) for segment in segments]
    data = b"".join([_pad(segment, BLOCK_SIZE) for segment in segments])
    out = bytearray(len(data) // BLOCK_SIZE * STRIDE)
    for at in range(BLOCK_SIZE):
        out[at::STRIDE] = data[at::BLOCK_SIZE]
    out[BLOCK_SIZE::STRIDE], out[BLOCK_SIZE + 1 :: STRIDE] = _by_column(data)
    encoded, at = [], 0
    for segment in segments:
        full_blocks, short = divmod(len(segment), BLOCK_SIZE)
        stop = at + full_blocks * STRIDE
        encoded.append(bytes(out[at:stop]))
        at = stop
        if short:
            at += STRIDE
            encoded[-1] += out[at - short - 2 : at]
    return encoded


def are_blocks_good(data: bytes) -> bool:
    """Return whether every block in `data`, which includes the CRCs as on the wire, is valid."""
    data = _pad(data, STRIDE)
    p = _pair_table()
    good = _residue()
    for a, b, c, d, e, f, g, h, crc in _CHECKED.iter_unpack(data):
        if p[p[p[p[p[p[p[p[p[a] ^ b] ^ c] ^ d] ^ e] ^ f] ^ g] ^ h] ^ crc] != good:
            return False
    return True


@cache
def _residue() -> int:
    """Return the remainder that any valid block with its CRC produces."""
    return _pair_table()[_INVERTED]


def _pad(data: bytes, size: int) -> bytes:
    """Pad the last block to full size with leading zeros."""
    short = len(data) % size
    return data if not short else b"".join((data[:-short], bytes(size - short), data[-short:]))


def _with_crcs_stepwise(data: bytes) -> bytes:
    p = _pair_table()
    parts: list[bytes] = []
    for at, (a, b, c, d, e, f, g, h) in enumerate(_BLOCK.iter_unpack(_pad(data, BLOCK_SIZE))):
        crc = p[p[p[p[p[p[p[p[a] ^ b] ^ c] ^ d] ^ e] ^ f] ^ g] ^ h] ^ _INVERTED
        parts += (data[at * BLOCK_SIZE : (at + 1) * BLOCK_SIZE], crc.to_bytes(2, "little"))
    return b"".join(parts)


def _by_column(data: bytes) -> tuple[bytes, bytes]:
    """Return the low octets and the high octets of all blocks' CRCs."""
    low = high = 0
    for at, (lows, highs) in enumerate(_columns()):
        column = data[at::BLOCK_SIZE]
        low ^= int.from_bytes(column.translate(lows), "little")
        high ^= int.from_bytes(column.translate(highs), "little")
    count = len(data) // BLOCK_SIZE
    return low.to_bytes(count, "little"), high.to_bytes(count, "little")


@cache
def _columns() -> list[tuple[bytes, bytes]]:
    """Return, for each position in a block, tables that map an octet to the low and high octets of its CRC
    contribution.
    """
    last = [_remainder(octet) for octet in range(256)]
    crcs, tables = last, []
    for at in range(BLOCK_SIZE):
        inverted = 0 if at else _INVERTED  # invert once per block
        tables.append(
            (bytes([(c ^ inverted) & 0xFF for c in crcs]), bytes([(c ^ inverted) >> 8 for c in crcs]))
        )
        crcs = [last[crc & 0xFF] ^ crc >> 8 for crc in crcs]  # advance by one following octet
    return tables[::-1]
