"""Read and write a large MessagePack map of items in batches, since msgspec only handles whole messages."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.cluster.wire.changes import Item

BATCH_KEYS: Final = 1024  # maximum number of keys decoded at a time
BATCH_BYTES: Final = 1 << 20  # approximate maximum number of bytes decoded at a time
_FIXMAP, _FIXARRAY, _BIN8, _MAP16, _MAP32 = 0x80, 0x90, 0xC4, 0xDE, 0xDF
_LENGTH_BYTES: Final = {0xC4: 1, 0xC5: 2, 0xC6: 4}  # bin 8, 16 and 32
_INTEGER_BYTES: Final = tuple(1 + (1 << (first & 3)) if 0xCC <= first <= 0xD3 else 1 for first in range(256))
_decode: Final = msgspec.msgpack.Decoder(dict[bytes, Item]).decode


def map_header(count: int) -> bytes:
    """Return the shortest header of a map with `count` entries."""
    if count < 16:
        return bytes((_FIXMAP | count,))
    if count < 1 << 16:
        return bytes((_MAP16,)) + count.to_bytes(2, "big")
    return bytes((_MAP32,)) + count.to_bytes(4, "big")


def read_items(data: bytes | memoryview, at: int, consume: Callable[[dict[bytes, Item]], None]) -> int:
    """Pass the entries of the map at offset `at` to `consume`, in batches. Return the offset after the map.

    Raises `msgspec.DecodeError`.
    """
    try:
        left, at = _read_header(data, at)
        while left:
            count, end = _skip_entries(data, at, min(left, BATCH_KEYS))
            consume(_decode(map_header(count) + data[at:end]))
            left, at = left - count, end
    except (IndexError, KeyError) as error:
        raise msgspec.DecodeError(f"the keys after byte {at} are truncated or malformed") from error
    return at


def _read_header(data: bytes | memoryview, at: int) -> tuple[int, int]:
    """Return the number of entries of a map, and the offset of the first."""
    if data[at] & 0xF0 == _FIXMAP:
        return data[at] & 0x0F, at + 1
    end = at + {_MAP16: 3, _MAP32: 5}[data[at]]
    return int.from_bytes(data[at + 1 : end], "big"), end


def _skip_entries(data: bytes | memoryview, at: int, count_max: int) -> tuple[int, int]:
    """Return how many entries make a batch, and where they end. The decoder checks their types."""
    count, limit = 0, at + BATCH_BYTES
    while count < count_max and at < limit:
        at = at + 2 + data[at + 1] if data[at] == _BIN8 else _skip_bytes(data, at)  # the key
        numbers = data[at] - _FIXARRAY - 1
        at = at + 3 + data[at + 2] if data[at + 1] == _BIN8 else _skip_bytes(data, at + 1)  # the value
        for _ in range(numbers):
            at += _INTEGER_BYTES[data[at]]
        count += 1
    return count, at


def _skip_bytes(data: bytes | memoryview, at: int) -> int:
    start = at + 1 + _LENGTH_BYTES[data[at]]
    return start + int.from_bytes(data[at + 1 : start], "big")
