"""Finds, in a single pass, all positions in noisy data at which a frame with a valid CRC can start.

A CRC is linear: each byte, and the preset at the frame's start, contributes independently to the checksum at
the end of a window. With these contributions in tables, a running XOR sum identifies all frames: the range
from `p` to `q` has CRC 0 if the sum up to `q` equals the sum up to `p` combined with the preset's
contribution at `p`. A position without a matching sum cannot start a frame of any length. This costs a few
lookups per byte instead of a checksum per position and length.
"""

from __future__ import annotations

from array import array
from functools import cache
from itertools import accumulate
from operator import getitem, xor
from typing import Final, NamedTuple

from drivers.modbus.wire.crc import PRESET, after_zero_byte

_FRAME_SIZE_MAX: Final = 256  # MODBUS over Serial Line V1.02 §2.5.1
# window size in bytes: 512 start positions plus the frames that start there
_WINDOW_SIZE: Final = 3 * _FRAME_SIZE_MAX


class Sifted(NamedTuple):
    """The candidate frame starts between the requested start position and `until`."""

    places: list[int]  # possible starts of complete frames, ascending; about 1 % of positions match by chance
    until: int


def sift(data: bytes, start: int) -> Sifted:
    """Return the positions, within 768 bytes from `start`, at which a sequence with a valid CRC starts."""
    parts, presets = _tables()
    end = min(start + _WINDOW_SIZE, len(data))
    sums = list(accumulate(map(getitem, parts, data[start:end]), xor, initial=0))
    ends = frozenset(sums)
    until = end if end == len(data) else end - _FRAME_SIZE_MAX
    target_sums = map(xor, sums[: until - start], presets)
    return Sifted([position for position, crc in enumerate(target_sums, start) if crc in ends], until)


@cache
def _tables() -> tuple[tuple[array[int], ...], tuple[int, ...]]:
    """Return, by position, the contribution of each byte value and of the preset to a window's final CRC.

    The tables take about 10 ms to build and use 400 KB, so they are built when noise first occurs.
    """
    bits = [after_zero_byte(1 << bit) for bit in range(8)]
    parts, presets = [], [PRESET]
    for _ in range(_WINDOW_SIZE):
        low, high = _sums(bits[:4]), _sums(bits[4:])
        parts.append(array("H", [high_crc ^ other for high_crc in high for other in low]))
        bits = list(map(after_zero_byte, bits))
        presets.append(after_zero_byte(presets[-1]))
    return tuple(reversed(parts)), tuple(reversed(presets))


def _sums(crcs: list[int]) -> list[int]:
    sums = [0]
    for crc in crcs:
        sums += [partial_sum ^ crc for partial_sum in sums]
    return sums
