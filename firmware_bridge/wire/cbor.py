"""CBOR (RFC 8949) as boards use it, on top of cbor2.

Decoding returns only plain values: tags are ignored, `undefined` is None, and integer keys become strings.
Encoding uses definite lengths, the shortest integers and 64-bit floats, which every board can read.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping, Sequence
from io import BytesIO
from typing import Any, Final, TypeAlias

import cbor2

Value: TypeAlias = "bool | int | float | str | bytes | Sequence[Value] | Mapping[str, Value] | None"

# Limit (RTOS): Nesting depth of a message from a board.
# Beyond: The message is ignored and counted.
DEPTH_MAX: Final = 16  # nested maps, lists and tags
_LIST: Final = 4  # major types, RFC 8949 §3.1
_MAP: Final = 5
_TAG: Final = 6
_INDEFINITE: Final = 31
_BREAK: Final = 0xFF


class CborError(ValueError):
    """The data is not CBOR, or exceeds what a board may send."""


class RepeatedKeys(dict[str, Value]):
    """A map with duplicate keys, such as Zephyr sends for unnamed tasks. `pairs` has all entries."""

    def __init__(self, pairs: list[tuple[str, Value]]) -> None:
        super().__init__(pairs)
        self.pairs: Final = pairs


class _IgnoredTags(dict[int, Callable[[Any, bool], Any]]):
    """Overrides the decoder of every tag, so that a board cannot make cbor2 build patterns or cycles."""

    def __missing__(self, tag: int) -> Callable[[Any, bool], Any]:
        return lambda content, _immutable: content


def map_entries(mapping: Mapping[str, Value]) -> list[tuple[str, Value]]:
    """Return all entries of a map, including duplicates, in the order in which the board sent them."""
    return mapping.pairs if isinstance(mapping, RepeatedKeys) else list(mapping.items())


def decode(data: bytes) -> Value:
    """Parse data that contains exactly one value. Raises `CborError`."""
    stream = BytesIO(data)
    try:
        value = _read(stream, data)
    except cbor2.CBORDecodeEOF:
        raise CborError("unexpected end of data") from None
    except cbor2.CBORDecodeError as error:
        is_too_deep = "nesting depth" in str(error)  # cbor2 has no exception class for it
        raise CborError(f"more than {DEPTH_MAX} levels of nesting" if is_too_deep else str(error)) from None
    if stream.tell() != len(data):
        raise CborError(f"{len(data) - stream.tell()} trailing bytes")
    return value


def encode(value: Value) -> bytes:
    """Return the value as CBOR. Raises `CborError` for an integer beyond 64 bits."""
    return cbor2.dumps(value, encoders={int: _encode_int, float: _encode_float})


def _encode_int(encoder: cbor2.CBOREncoder, value: int) -> None:
    size = value if value >= 0 else -1 - value
    if size >= 1 << 64:  # cbor2 would write a bignum
        raise CborError(f"{size} does not fit into 64 bits")
    encoder.encode_int(value)


def _encode_float(encoder: cbor2.CBOREncoder, value: float) -> None:
    encoder.write(struct.pack(">Bd", 0xFB, value))  # cbor2 would write NaN and infinity in half precision


def _decoder(stream: BytesIO, *, allow_duplicate_keys: bool, read_size: int = 4096) -> cbor2.CBORDecoder:
    return cbor2.CBORDecoder(
        stream,
        semantic_decoders=_IgnoredTags(),
        str_errors="replace",
        read_size=read_size,
        max_depth=DEPTH_MAX,
        allow_duplicate_keys=allow_duplicate_keys,
    )


def _read(stream: BytesIO, data: bytes) -> Value:
    """Read the first value from a stream of `data`."""
    try:
        return _convert_item(_decoder(stream, allow_duplicate_keys=False).decode())
    except cbor2.CBORDecodeError:
        stream.seek(0)
    _decoder(stream, allow_duplicate_keys=True).decode()  # raises unless duplicates were the only problem
    stream.seek(0)
    return _read_with_duplicates(_decoder(stream, allow_duplicate_keys=True, read_size=1), data)


def _read_with_duplicates(decoder: cbor2.CBORDecoder, data: bytes) -> Value:
    """Read a well-formed value item by item, because cbor2 cannot keep duplicate keys."""
    stream = decoder.fp
    major_type, count = divmod(data[stream.tell()], 32)
    if major_type not in {_LIST, _MAP, _TAG}:
        return _convert_item(decoder.decode())
    stream.read(1)
    items = []
    if count == _INDEFINITE:
        while data[stream.tell()] != _BREAK:
            items.append(_read_with_duplicates(decoder, data))
        stream.read(1)
    else:
        if count >= 24:
            count = int.from_bytes(stream.read(1 << (count - 24)))
        if major_type == _TAG:
            return _read_with_duplicates(decoder, data)
        count *= 2 if major_type == _MAP else 1
        items = [_read_with_duplicates(decoder, data) for _ in range(count)]
    if major_type == _LIST:
        return items
    return _build_map([(_key(key), value) for key, value in zip(items[::2], items[1::2], strict=True)])


def _convert_item(item: object) -> Value:
    if isinstance(item, (int, str, bytes, float)):
        return item
    if isinstance(item, list):
        return [_convert_item(element) for element in item]
    if isinstance(item, dict):
        return _build_map([(_key(key), _convert_item(value)) for key, value in item.items()])
    if isinstance(item, cbor2.CBORSimpleValue):
        raise CborError(f"unsupported simple value {item.value}")
    return None  # null or undefined


def _build_map(pairs: list[tuple[str, Value]]) -> Mapping[str, Value]:
    mapping = dict(pairs)
    return mapping if len(mapping) == len(pairs) else RepeatedKeys(pairs)


def _key(key: object) -> str:
    if isinstance(key, (str, int)):  # some firmware numbers its keys
        return str(key)
    raise CborError("a key that is neither a string nor an integer")
