"""CBOR (RFC 8949), as far as boards use it.

Read are numbers in all sizes, half precision too, texts, bytes, lists, maps, with and without a length in
front. Written is the shortest form with lengths, which every board reads.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from typing import Final, TypeAlias

Value: TypeAlias = "bool | int | float | str | bytes | Sequence[Value] | Mapping[str, Value] | None"

# Limit (RTOS): Levels of nesting in a message of a board.
# Beyond: The message is ignored and counted.
DEPTH_MAX: Final = 16  # of maps and lists within each other
_FLOATS: Final = {25: struct.Struct(">e"), 26: struct.Struct(">f"), 27: struct.Struct(">d")}
_SIMPLE: Final[dict[int, bool | None]] = {20: False, 21: True, 22: None, 23: None}
_BREAK: Final = 0xFF
_ENDLESS: Final = 31


class CborError(ValueError):
    """No CBOR, or more of it than a board may send."""


class RepeatedKeys(dict[str, Value]):
    """A map in which a key stands more than once, as tasks without a name do. `pairs` has them all."""

    def __init__(self, pairs: list[tuple[str, Value]]) -> None:
        super().__init__(pairs)
        self.pairs: Final = pairs


def pairs_of(found: Mapping[str, Value]) -> list[tuple[str, Value]]:
    """All of a map, in the order in which the board sent it."""
    return found.pairs if isinstance(found, RepeatedKeys) else list(found.items())


def decode(data: bytes) -> Value:
    """The one value in these bytes. Raises `CborError`."""
    try:
        found, end = _read(data, 0, DEPTH_MAX)
    except IndexError:
        raise CborError("it ends early") from None
    if end != len(data):
        raise CborError(f"{len(data) - end} bytes behind its end")
    return found


def encode(value: Value) -> bytes:
    """As the shortest definite form."""
    out = bytearray()
    _write(out, value)
    return bytes(out)


def _read(data: bytes, at: int, depth: int) -> tuple[Value, int]:
    first = data[at]
    kind, size = first >> 5, first & 0x1F
    at += 1
    if kind == 7:
        return _read_simple(data, at, size)
    if size == _ENDLESS and 2 <= kind <= 5:
        return _read_endless(data, at, kind, depth)
    if size >= 24:
        if size > 27:
            raise CborError(f"an item that begins with {first:02X}")
        end = at + (1 << (size - 24))
        if end > len(data):
            raise CborError("it ends early")
        size, at = int.from_bytes(data[at:end]), end
    if kind == 0:
        return size, at
    if kind == 1:
        return -1 - size, at
    if kind <= 3:
        end = at + size
        if end > len(data):
            raise CborError(f"a text of {size} bytes, of which {len(data) - at} are there")
        return (data[at:end] if kind == 2 else data[at:end].decode(errors="replace")), end
    if kind == 6:  # a tag says more about the item behind it
        return _read(data, at, _deeper(depth))
    if size > len(data) - at:  # each item takes a byte at least
        raise CborError(f"{size} items in {len(data) - at} bytes")
    depth = _deeper(depth)
    items: list[Value] = []
    for _ in range(size if kind == 4 else 2 * size):
        item, at = _read(data, at, depth)
        items.append(item)
    return (items if kind == 4 else _map_of(items)), at


def _read_endless(data: bytes, at: int, kind: int, depth: int) -> tuple[Value, int]:
    depth = _deeper(depth)
    items: list[Value] = []
    while data[at] != _BREAK:
        if kind <= 3 and data[at] >> 5 != kind:
            raise CborError("a text in parts that are none")
        item, at = _read(data, at, depth)
        items.append(item)
    if kind == 2:
        return b"".join(item for item in items if isinstance(item, bytes)), at + 1
    if kind == 3:
        return "".join(item for item in items if isinstance(item, str)), at + 1
    return (items if kind == 4 else _map_of(items)), at + 1


def _read_simple(data: bytes, at: int, size: int) -> tuple[Value, int]:
    if size in _SIMPLE:
        return _SIMPLE[size], at
    form = _FLOATS.get(size)
    if form is None:
        raise CborError(f"a simple value {size}")
    if at + form.size > len(data):
        raise CborError("it ends early")
    return form.unpack_from(data, at)[0], at + form.size


def _map_of(items: list[Value]) -> Mapping[str, Value]:
    if len(items) % 2:
        raise CborError("a key without a value")
    keys = [key if isinstance(key, str) else _key(key) for key in items[::2]]
    found = dict(zip(keys, items[1::2], strict=True))
    return found if len(found) == len(keys) else RepeatedKeys(list(zip(keys, items[1::2], strict=True)))


def _key(key: Value) -> str:
    """Some firmware numbers its keys."""
    if isinstance(key, int):
        return str(key)
    raise CborError("a key that is neither text nor number")


def _deeper(depth: int) -> int:
    if not depth:
        raise CborError(f"more than {DEPTH_MAX} levels")
    return depth - 1


def _write(out: bytearray, value: Value) -> None:
    if value is None or isinstance(value, bool):
        out.append({False: 0xF4, True: 0xF5, None: 0xF6}[value])
    elif isinstance(value, int):
        _write_head(out, *((0, value) if value >= 0 else (1, -1 - value)))
    elif isinstance(value, float):
        out += b"\xfb" + struct.pack(">d", value)
    elif isinstance(value, bytes):
        _write_head(out, 2, len(value))
        out += value
    elif isinstance(value, str):
        text = value.encode()
        _write_head(out, 3, len(text))
        out += text
    elif isinstance(value, Mapping):
        _write_head(out, 5, len(value))
        for key, one in value.items():
            _write(out, key)
            _write(out, one)
    else:
        _write_head(out, 4, len(value))
        for one in value:
            _write(out, one)


def _write_head(out: bytearray, kind: int, size: int) -> None:
    if size < 24:
        out.append(kind << 5 | size)
        return
    for more, octets in enumerate((1, 2, 4, 8)):
        if size < 1 << (8 * octets):
            out.append(kind << 5 | 24 + more)
            out += size.to_bytes(octets)
            return
    raise CborError(f"{size} is more than 64 bits hold")
