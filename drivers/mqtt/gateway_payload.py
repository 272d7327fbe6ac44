"""Parses the default payloads of another Edge Gateway: one message for each scan, or for each value."""

from __future__ import annotations

import zlib
from datetime import UTC
from functools import lru_cache
from hashlib import blake2b
from typing import Any, Final

import msgspec

from gateway.core import quality as q
from gateway.core.quality import Quality
from gateway.kit.messages.paths import ABSENT, follow
from gateway.kit.messages.payloads import PAYLOAD_BYTES_MAX, PayloadError, decode_payload
from gateway.kit.messages.times import parse_time
from gateway.kit.messages.values import describe

GATEWAY: Final = "gateway"
"""The `format` of a device that another gateway publishes."""
ID_BYTES: Final = 8
_GZIP: Final = b"\x1f\x8b"
_MILLISECONDS_END: Final = (1 << 63) // 10**6  # a larger number is in nanoseconds
_MISSING_END: Final = 1 << 48  # leaves room for further thinning in the 64 bits that are stored
_REASONS: Final = {name: bit for bit, name in q.REASON_NAMES.items()}
_LEVELS: Final = {"good": q.GOOD, "uncertain": q.UNCERTAIN, "bad": q.BAD}
_TIME_QUALITIES: Final = {
    "gateway-unsynchronised": q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED,
    "gateway-dated": q.UNCERTAIN | q.DATED_LATER,
}


class GatewayMessage(msgspec.Struct, frozen=True):
    """The default fields of a publish rule, and the optional `historical`. See docs/send/publishing.md."""

    v: Any
    t: int | str | dict[str, int | str]
    e: int
    n: int
    q: str | dict[str, str] = {}
    ts: str | dict[str, str] = ""
    p: int = 0
    m: Any = 0  # validated for each tag, so that a wrong count does not discard the values
    historical: bool = False

    def identity(self, topic: str) -> bytes:
        """Return an ID that only a retransmission of this message shares.

        It includes the times, because a gateway that is restored from a disk image reuses its numbers.
        """
        text = f"{topic} {self.e} {self.n} {self.p} {self.t} {self.q} {self.v!r}"
        return blake2b(text.encode(errors="replace"), digest_size=ID_BYTES).digest()

    def field(self, name: str) -> Any:
        """Return the value of a tag, or `ABSENT`. A message for one value returns it for any name."""
        if isinstance(self.q, str):
            return self.v
        value = self.v.get(name, ABSENT)
        return follow(self.v, tuple(name.split("."))) if value is ABSENT and "." in name else value

    def quality(self, name: str) -> Quality:
        """Return the quality of a tag. Raises ValueError."""
        return _parse_quality(self.q if isinstance(self.q, str) else self.q.get(name, "good"))

    def missing(self, name: str) -> int:
        """Return how many values of a tag the sender removed before this one. Raises ValueError."""
        count = self.m.get(name, 0) if isinstance(self.m, dict) else self.m
        if type(count) is not int or not 0 <= count < _MISSING_END:
            raise ValueError(f"found {describe(count)} in `m`, expected the number of missing values")
        return count

    def time(self, name: str) -> tuple[int, Quality]:
        """Return the time of a tag in nanoseconds, and the quality of that time. Raises ValueError."""
        time = self.t.get(name) if isinstance(self.t, dict) else self.t
        origin = self.ts.get(name, "") if isinstance(self.ts, dict) else self.ts
        if isinstance(time, int) and 0 <= time < _MILLISECONDS_END:  # also from a clock that was never set
            return time * 10**6, _TIME_QUALITIES.get(origin, q.GOOD)
        return parse_time(time, UTC, 0), _TIME_QUALITIES.get(origin, q.GOOD)


def decode_message(payload: bytes) -> Any:
    """Decode JSON, MessagePack or CBOR, which may be compressed. Raises `PayloadError`."""
    if payload.startswith(_GZIP):
        stream = zlib.decompressobj(wbits=31)
        try:
            payload = stream.decompress(payload, PAYLOAD_BYTES_MAX + 1)
        except zlib.error as error:
            raise PayloadError(f"found corrupt data ({error}), expected gzip") from None
        if not stream.eof:
            raise PayloadError(
                f"found gzip data that does not end within {PAYLOAD_BYTES_MAX:,} bytes, expected less"
            )
    first = payload[0] if payload else 0  # the formats start an object with different bytes
    is_msgpack = 0x80 <= first <= 0x8F or first == 0xDE
    return decode_payload(payload, "msgpack" if is_msgpack else "cbor" if 0xA0 <= first <= 0xBF else "json")


def parse_message(decoded: Any, *, is_device_topic: bool) -> GatewayMessage:
    """Validate a decoded message. Raises `PayloadError`."""
    try:
        message = msgspec.convert(decoded, GatewayMessage)
    except (msgspec.ValidationError, UnicodeError) as error:
        expected = "the default `fields` of a gateway's publish rule"
        raise PayloadError(f"found another message ({error}), expected {expected}") from None
    if isinstance(message.q, str):
        if is_device_topic:
            expected = "the values of a scan: leave the tag's name out of the device's topic"
            raise PayloadError(f"found a single value, expected {expected}")
    elif not isinstance(message.v, dict):
        raise PayloadError(f"found {describe(message.v)} in `v` and no quality in `q`, expected a quality")
    return message


@lru_cache(maxsize=256)
def _parse_quality(text: str) -> Quality:
    """Parse a quality, ignoring reasons that a later version has added."""
    level, _, reasons = text.partition("/")
    if level not in _LEVELS:
        raise ValueError(f"found {describe(text)} as the quality, expected good, uncertain or bad")
    return _LEVELS[level] | sum({_REASONS.get(reason, 0) for reason in reasons.split("+")})


class Status(msgspec.Struct, frozen=True):
    """The fields of an `online` status that tell whether values are current. See operation.md."""

    epoch: int
    config: str
    committed: tuple[int, int]
    delivered: tuple[int, int]
    t: int


def parse_status(payload: bytes) -> Status | None:
    """Return the status of a gateway, or None for any other availability message."""
    try:
        return msgspec.json.decode(payload, type=Status)
    except (msgspec.DecodeError, UnicodeError, RecursionError):
        return None
