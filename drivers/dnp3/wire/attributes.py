"""Device attributes (group 0), by which a device describes itself. The variation selects the attribute."""

from __future__ import annotations

import enum
import struct
from types import MappingProxyType
from typing import Any, Final, TypeAlias

from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Qualifier
from gateway.core.errors import LocalProtocolError

ALL: Final = 254  # requests all attributes
LIST: Final = 255  # requests the list of supported attributes
_SIZE_MAX: Final = 255
Value: TypeAlias = str | int | float | bytes


class Kind(enum.IntEnum):
    """An attribute's data type. The comments give the names used by Wireshark and opendnp3."""

    TEXT = 1  # VSTR
    UNSIGNED = 2  # UINT
    SIGNED = 3  # INT
    FLOAT = 4  # FLT: four or eight octets
    OCTETS = 5  # OSTR
    BITS = 6  # BSTR
    TIME = 7  # ms since 1970
    UNICODE = 8  # UNCD
    VARIATIONS = 254  # pairs of variation and writable flag


NAMES: Final = MappingProxyType(
    {
        196: "configuration id", 197: "configuration version", 198: "configuration build date",
        199: "configuration last change date", 200: "configuration signature",
        201: "configuration signature algorithm", 202: "master resource id", 203: "altitude",
        204: "longitude", 205: "latitude", 206: "secondary operator", 207: "primary operator",
        208: "system name", 209: "secure authentication version",
        210: "security statistics per association", 211: "user-specific attributes",
        216: "binary outputs per request", 217: "timing accuracy", 218: "duration of timing accuracy",
        219: "analog output events", 220: "last analog output", 221: "analog outputs",
        222: "binary output events", 223: "last binary output", 224: "binary outputs",
        225: "frozen counter events", 226: "frozen counters", 227: "counter events", 228: "last counter",
        229: "counters", 230: "frozen analog inputs", 231: "analog input events", 232: "last analog input",
        233: "analog inputs", 234: "double-bit input events", 235: "last double-bit input",
        236: "double-bit inputs", 237: "binary input events", 238: "last binary input",
        239: "binary inputs", 240: "transmit fragment size", 241: "receive fragment size",
        242: "software version", 243: "hardware version", 245: "location", 246: "id code",
        247: "device name", 248: "serial number", 249: "subset and conformance",
        250: "product name and model", 252: "manufacturer", ALL: "all attributes",
        LIST: "list of attributes",
    }
)  # fmt: skip


def attribute(variation: int, value: Value) -> Objects:
    """Build an object for a standard attribute. Raises LocalProtocolError if the value exceeds 255 octets."""
    kind, octets = _encode(value)
    if len(octets) > _SIZE_MAX:
        raise LocalProtocolError(f"g0v{variation}: found {len(octets)} octets, expected at most {_SIZE_MAX}")
    return Objects(0, variation, Qualifier.RANGE_8, range(1), ((int(kind),), (octets,)))


def decode_value(kind: int, octets: bytes) -> Value:
    """Decode an attribute value. Return the raw octets for other data types or an invalid length."""
    if kind in (Kind.TEXT, Kind.UNICODE):
        return octets.decode("utf-16-le" if kind == Kind.UNICODE else "utf-8", errors="replace")
    if kind in (Kind.UNSIGNED, Kind.SIGNED, Kind.TIME) and 0 < len(octets) <= 8:
        return int.from_bytes(octets, "little", signed=kind == Kind.SIGNED)
    if kind == Kind.FLOAT and len(octets) in (4, 8):
        number: tuple[Any, ...] = struct.unpack("<f" if len(octets) == 4 else "<d", octets)
        return float(number[0])
    return octets


def _encode(value: Value) -> tuple[Kind, bytes]:
    if isinstance(value, str):
        return Kind.TEXT, value.encode()
    if isinstance(value, float):
        return Kind.FLOAT, struct.pack("<d", value)
    if isinstance(value, bytes):
        return Kind.OCTETS, value
    signed = value < 0
    size = next((size for size in (1, 2, 4) if -(1 << 8 * size - 1) <= value < 1 << 8 * size - signed), 8)
    try:
        return Kind.SIGNED if signed else Kind.UNSIGNED, value.to_bytes(size, "little", signed=signed)
    except OverflowError as error:
        raise LocalProtocolError(f"attribute {value}: {error}") from error
