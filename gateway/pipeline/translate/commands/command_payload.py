"""Decodes command payloads for validation by `command_value`. Invalid input raises only
`InvalidPayloadError`.
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from io import BytesIO
from typing import Any, Final, NoReturn

import msgspec

from gateway.pipeline.translate.command_value import InvalidPayloadError, parse_json
from gateway.pipeline.translate.payload import Format
from gateway.pipeline.translate.senml import read_command

DEPTH_MAX: Final = 16  # CBOR and SenML nesting limit; an object of values needs two levels
# CBOR tags for types that are not point values: dates, bignums, references, regexes, addresses, sets.
_UNSUPPORTED_TAGS: Final = (
    0,
    1,
    2,
    3,
    5,
    25,
    28,
    29,
    30,
    35,
    36,
    37,
    52,
    54,
    100,
    256,
    258,
    260,
    261,
    1004,
    43000,
)


def parse_msgpack(payload: bytes) -> Any:
    """Decode exactly one MessagePack object. Raises `InvalidPayloadError`."""
    try:
        decoded = msgspec.msgpack.decode(payload)
    except (msgspec.MsgspecError, ValueError, RecursionError, TypeError) as error:
        raise InvalidPayloadError(
            f"found bytes that are not MessagePack ({error}), expected a value or a map"
        ) from None
    if isinstance(decoded, dict) and len(decoded) != _pairs(payload):
        raise InvalidPayloadError("found a duplicate key, expected unique keys")
    return decoded


def parse_cbor(payload: bytes) -> Any:
    """Decode exactly one CBOR data item (RFC 8949) without duplicate keys. Raises `InvalidPayloadError`.

    The only supported tag is the decimal fraction (§3.4.4), which is read as a float.
    """
    import cbor2

    stream = BytesIO(payload)
    try:
        decoded = cbor2.CBORDecoder(
            stream,
            semantic_decoders=dict.fromkeys(_UNSUPPORTED_TAGS, _reject_tag),
            max_depth=DEPTH_MAX,
            allow_duplicate_keys=False,
            strict_hashable_types=False,
        ).decode()
    except (cbor2.CBORError, ValueError, ArithmeticError, RecursionError, TypeError) as error:
        raise InvalidPayloadError(
            f"found bytes that are not CBOR ({error}), expected a value or a map"
        ) from None
    if stream.read(1):
        raise InvalidPayloadError("found extra bytes after the CBOR data item, expected a single item")
    return _to_builtin(decoded)


def _to_builtin(decoded: Any) -> Any:
    if isinstance(decoded, Decimal):
        return _float(decoded)
    if isinstance(decoded, list | tuple):
        return [_to_builtin(item) for item in decoded]
    if isinstance(decoded, dict):
        return {name: _to_builtin(item) for name, item in decoded.items()}
    if decoded is None or isinstance(decoded, bool | int | float | str | bytes):
        return decoded
    raise InvalidPayloadError(
        f"found a CBOR item of type {type(decoded).__name__}, expected a value or a map"
    )


def _float(number: Decimal) -> float:
    if not number.is_finite() or abs(number.adjusted()) > 400:
        raise InvalidPayloadError(
            "found a decimal fraction outside the 64-bit floating-point range, expected a finite number"
        )
    return float(number)


def _reject_tag(_decoder: object) -> NoReturn:
    raise ValueError("unsupported CBOR tag")


def _pairs(payload: bytes) -> int:
    """Return the number of key-value pairs in the MessagePack map at the start of the payload."""
    first = payload[0]
    size = {0xDE: 2, 0xDF: 4}.get(first)
    return first & 0x0F if size is None else int.from_bytes(payload[1 : 1 + size], "big")


PARSERS: Final[dict[Format, Callable[[bytes], Any]]] = {
    Format.JSON: parse_json,
    Format.MSGPACK: parse_msgpack,
    Format.CBOR: parse_cbor,
    Format.SENML: lambda payload: read_command(parse_json(payload)),
    Format.SENML_CBOR: lambda payload: read_command(parse_cbor(payload)),
}
