"""CRC-16 of RTU frames: MODBUS over Serial Line V1.02 §6.2.2.

Polynomial 0xA001 (reflected), register preset to 0xFFFF, low byte sent first. Each step processes two bytes,
the width of the register, with one lookup in a table of 65,536 entries. The CRC of a frame including its
checksum is 0.
"""

from __future__ import annotations

import struct
from functools import cache
from typing import Final

_POLYNOMIAL: Final = 0xA001
PRESET: Final = 0xFFFF
_SIZE_MAX: Final = 256  # maximum size of an RTU frame in bytes


def _remainder(byte: int) -> int:
    for _ in range(8):
        byte = byte >> 1 ^ _POLYNOMIAL if byte & 1 else byte >> 1
    return byte


_LAST: Final = tuple(_remainder(byte) for byte in range(256))
_FIRST: Final = tuple(_LAST[crc & 0xFF] ^ crc >> 8 for crc in _LAST)  # table for the first byte of a pair
_WORDS: Final = tuple(struct.Struct(f"<{count}H").unpack_from for count in range(_SIZE_MAX // 2 + 1))


@cache
def _pairs() -> tuple[int, ...]:
    """Return the two-byte lookup table. It is built on first use, which saves 2.5 MB on sites without RTU."""
    return tuple(last ^ first for last in _LAST for first in _FIRST)


def crc16(data: bytes, start: int, size: int) -> int:
    """Return the CRC of `size` bytes (0..256) from `start`.

    It is 0 if they end with their correct checksum.
    """
    crc = PRESET
    pair = _pairs()
    for word in _WORDS[size >> 1](data, start):
        crc = pair[crc ^ word]
    if size & 1:
        crc = crc >> 8 ^ _LAST[(crc ^ data[start + size - 1]) & 0xFF]
    return crc


def after_zero_byte(crc: int) -> int:
    """Return the CRC after appending one zero byte to the data."""
    return crc >> 8 ^ _LAST[crc & 0xFF]


def with_crc(data: bytes) -> bytes:
    """Return `data`, at most 254 bytes, with its CRC appended."""
    return data + crc16(data, 0, len(data)).to_bytes(2, "little")
