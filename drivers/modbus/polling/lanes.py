"""Detects from raw bytes whether all values of a block changed, at a tenth of the cost
of comparing values.
"""

from __future__ import annotations

import functools
from collections.abc import Sequence
from typing import Final

from drivers.modbus.field import DataType, Field
from drivers.modbus.scale import AnyScale
from gateway.core.values.scale import Scale

_BYTES: Final = {DataType.UINT16: 2, DataType.INT16: 2, DataType.UINT32: 4, DataType.INT32: 4}


class Lanes:
    """Bit masks for comparing blocks that consist of contiguous integers of one size."""

    __slots__ = ("_bytes", "_high", "_low", "_size")

    def __init__(self, count: int, lane_bytes: int) -> None:
        """Build the masks for `count` values of `lane_bytes` bytes each."""
        self._bytes: Final = lane_bytes
        self._size: Final = count * lane_bytes
        # the top bit of each value
        self._high: Final = int.from_bytes((b"\x80" + bytes(lane_bytes - 1)) * count)
        self._low: Final = int.from_bytes((b"\x7f" + b"\xff" * (lane_bytes - 1)) * count)  # all other bits

    def all_differ(self, data: bytes, before: bytes) -> bool:
        """Return whether every value in `data` differs from its bytes in `before`."""
        size, lane = self._size, self._bytes
        if len(data) != size or len(before) != size or data[:lane] == before[:lane]:
            return False
        changed, low = int.from_bytes(data) ^ int.from_bytes(before), self._low
        # Adding all ones to a value's low bits carries into its top bit exactly if one of them is set.
        return ((changed & low) + low | changed) & self._high == self._high


@functools.lru_cache(maxsize=1024)
def _lanes(count: int, lane_bytes: int) -> Lanes:
    return Lanes(count, lane_bytes)


def build_lanes(fields: Sequence[Field], *, starts: Sequence[int]) -> Lanes | None:
    """Return `Lanes` for the fields, or None unless they are contiguous, equally sized integers.

    `starts` are the fields' addresses within the block. Raw bytes and decoded values must also correspond
    one to one.
    """
    lane_bytes = _BYTES.get(fields[0].type, 0) if fields else 0
    address = 0
    for field, start in zip(fields, starts, strict=True):
        is_one_to_one = field.bits is None and _is_injective(field.scale)
        if _BYTES.get(field.type) != lane_bytes or start != address or not is_one_to_one:
            return None
        address += lane_bytes // 2
    return _lanes(len(fields), lane_bytes) if fields else None


def _is_injective(scale: AnyScale | None) -> bool:
    """Return whether distinct raw values always scale to distinct floats. A huge offset prevents this."""
    return scale is None or (isinstance(scale, Scale) and abs(scale.shift) < abs(scale.numerator) << 50)
