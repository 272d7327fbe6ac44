"""Decodes and encodes the payloads of messages, within limits on size and nesting."""

from __future__ import annotations

import codecs
import contextlib
import io
import json
import re
from collections.abc import Callable, Mapping
from fractions import Fraction
from functools import cache, partial
from typing import Any, Final, Literal, NoReturn, TypeAlias

import cbor2
import msgspec

from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.kit.messages.paths import ABSENT

Format: TypeAlias = Literal["json", "plain", "cbor", "msgpack"]

# Limit (Messages): Size of a payload that a driver decodes.
# Beyond: The message is counted as unreadable.
PAYLOAD_BYTES_MAX: Final = 4 << 20
# Limit (Messages): Levels of nested objects and lists in a payload.
# Beyond: The message is counted as unreadable.
DEPTH_MAX: Final = 32
# Limit (Messages): Objects and lists in a payload.
# Beyond: The message is counted as unreadable.
CONTAINERS_MAX: Final = 200_000

_decode_json: Final = msgspec.json.Decoder().decode
_decode_msgpack: Final = msgspec.msgpack.Decoder().decode
_STRING: Final = r'"(?:[^"\\]++|\\.)*+"?'
# C's printf writes nan and inf, and firmware puts them into JSON as they are.
_NOT_FINITE: Final = re.compile(rf"({_STRING})|-?\b(?:nan|inf(?:inity)?)\b", re.IGNORECASE | re.DOTALL)
_CONTAINERS: Final[frozenset[type]] = frozenset({dict, list})
# Shared values and string references (RFC 8949 tag registry) let a small payload expand without bound.
_CBOR_REFERENCE_TAGS: Final = (25, 28, 29, 256)
# Tags whose Python objects are expensive to build and are no tag values: fraction, regex, MIME, set.
_CBOR_OPAQUE_TAGS: Final = (30, 35, 36, 258)


class PayloadError(GatewayError, ValueError):
    """A payload cannot be decoded. The message has the form "found …, expected …"."""


class DecodedPayload(bytes):
    """A payload with the results of decoders, by name: JSON, or the reason for a failure. See `decoders`."""

    results: Mapping[str, bytes | str]

    @classmethod
    def of(cls, payload: bytes, decoder: str, result: bytes | str) -> DecodedPayload:
        """Return a payload with one more result."""
        decoded = cls(payload)
        decoded.results = {**results_of(payload), decoder: result}
        return decoded


def results_of(payload: bytes) -> Mapping[str, bytes | str]:
    """Return the results of the decoders that have received a payload."""
    return payload.results if isinstance(payload, DecodedPayload) else {}


def decode_payload(payload: bytes, payload_format: str = "json") -> Any:
    """Return the content of a payload: text for `plain`, otherwise dicts, lists and scalars.

    Integers are exact. NaN and infinity are returned as floats, and bytes that are not UTF-8 in a JSON string
    as surrogates, so that they affect only their own field. Raises `PayloadError`.
    """
    return decoder_for(payload_format)(payload)


@cache
def decoder_for(payload_format: str) -> Callable[[bytes], Any]:
    """Return `decode_payload` for one format, or for the name of a decoder in a plug-in file.

    The content is `ABSENT` if a decoder ignores the payload.
    """
    decode_any_size = _DECODERS.get(payload_format) or partial(_decoder_result, payload_format)

    def decode(payload: bytes) -> Any:
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise PayloadError(f"found {len(payload):,} bytes, expected at most {PAYLOAD_BYTES_MAX:,}")
        return decode_any_size(payload)

    return decode


def encode_payload(content: Any, payload_format: str = "json") -> bytes:
    """Return the payload that has this content. In `plain`, text is not quoted."""
    if payload_format == "cbor":
        return cbor2.dumps(content)
    if payload_format == "msgpack":
        return msgspec.msgpack.encode(content)
    if payload_format == "plain" and isinstance(content, str):
        return content.encode()
    return json.dumps(content, ensure_ascii=False, separators=(",", ":")).encode()


def _decoder_result(name: str, payload: bytes) -> Any:
    if (result := results_of(payload).get(name)) is None:
        from gateway.kit.messages.blocking_decoder import decode_blocking

        result = decode_blocking(name, bytes(payload))
    if isinstance(result, str):
        raise PayloadError(result)
    return ABSENT if result == b"null" else _json(result)


def _json(payload: bytes) -> Any:
    try:
        content = _decode_json(payload)
    except DECODE_ERRORS:
        content = _lenient_json(payload)
    if len(payload) > 2 * DEPTH_MAX and payload.count(b"{") + payload.count(b"[") > DEPTH_MAX:
        _check_nesting(content)
    return content


def _lenient_json(payload: bytes) -> Any:
    """Decode JSON as devices write it: with a byte order mark, a final NUL, nan, or Latin-1 text."""
    text = _text(payload)
    if not text.strip():
        found = f"only the bytes {payload[:8].hex(' ').upper()}{' …' if len(payload) > 8 else ''}"
        raise PayloadError(f"found {found if payload else 'an empty payload'}, expected JSON")
    try:
        return json.loads(_NOT_FINITE.sub(lambda match: match[1] or "NaN", text), strict=False)
    except RecursionError:
        raise _too_deep() from None
    except json.JSONDecodeError as error:
        found = f"invalid JSON at character {error.pos + 1} of {_excerpt(text)}"
        hint = "" if text.lstrip()[0] in "{[" else "; for other payloads, set `format`"
        raise PayloadError(f"found {found}, expected JSON{hint}") from None
    except ValueError:
        raise PayloadError("found an integer with thousands of digits, expected at most 64 bits") from None


def _text(payload: bytes) -> str:
    if payload.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        try:
            return payload.decode("utf-16").rstrip("\0")
        except UnicodeDecodeError:
            raise PayloadError("found invalid UTF-16, expected text") from None
    return payload.removeprefix(codecs.BOM_UTF8).decode(errors="surrogateescape").rstrip("\0")


def _excerpt(text: str) -> str:
    return repr(text[:40]) + ("…" if len(text) > 40 else "")


def _refuse_reference(*_: object) -> NoReturn:
    raise ValueError("shared values are not supported")


def _opaque(*_: object) -> object:
    return cbor2.undefined


def _fraction(base: int, parts: Any, *_: object) -> object:
    """Return a decimal fraction or a bigfloat (RFC 8949 §3.4.4) as the nearest float."""
    match parts:
        case [int(exponent), int(mantissa)] if abs(exponent) <= 1100 and mantissa.bit_length() <= 1100:
            with contextlib.suppress(OverflowError):
                return float(mantissa * Fraction(base) ** exponent)
    return cbor2.undefined


_CBOR_TAGS: Final[Mapping[int, Any]] = {
    4: partial(_fraction, 10),
    5: partial(_fraction, 2),
    **dict.fromkeys(_CBOR_REFERENCE_TAGS, _refuse_reference),
    **dict.fromkeys(_CBOR_OPAQUE_TAGS, _opaque),
}


def _cbor(payload: bytes) -> Any:
    stream = io.BytesIO(payload.removeprefix(b"\xd9\xd9\xf7"))  # self-described CBOR, RFC 8949 §3.4.6
    try:
        content = cbor2.CBORDecoder(stream, semantic_decoders=_CBOR_TAGS).decode()
    except (cbor2.CBORError, ValueError, OverflowError, RecursionError) as error:
        raise PayloadError(f"found invalid CBOR ({str(error)[:80]}), expected CBOR") from None
    if stream.read(1):
        raise PayloadError("found more bytes after a CBOR item, expected one item; check `format`")
    _check_nesting(content)
    return content


def _msgpack(payload: bytes) -> Any:
    try:
        content = _decode_msgpack(payload)
    except (*DECODE_ERRORS, TypeError, ValueError) as error:
        raise PayloadError(f"found invalid MessagePack ({str(error)[:80]}), expected MessagePack") from None
    _check_nesting(content)
    return content


def _check_nesting(content: Any) -> None:
    level: list[Any] = [content] if content.__class__ in _CONTAINERS else []
    count = 0
    for _ in range(DEPTH_MAX):
        if not level:
            return
        count += len(level)
        if count > CONTAINERS_MAX:
            raise PayloadError(f"found more than {CONTAINERS_MAX:,} objects and lists, expected fewer")
        level = [
            child
            for parent in level
            for child in (parent.values() if parent.__class__ is dict else parent)
            if child.__class__ in _CONTAINERS
        ]
    if level:
        raise _too_deep()


def _too_deep() -> PayloadError:
    return PayloadError(f"found more than {DEPTH_MAX} levels of nesting, expected at most {DEPTH_MAX}")


_DECODERS: Final[Mapping[str, Callable[[bytes], Any]]] = {
    "json": _json,
    "plain": _text,
    "cbor": _cbor,
    "msgpack": _msgpack,
}
