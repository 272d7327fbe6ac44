"""SenML (RFC 8428) names and values for JSON (§5) and CBOR (§6), and parsing of a
record as a command (§4.9).
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Mapping
from typing import Any, Final

from gateway.core.point import Value
from gateway.pipeline.translate.command_value import InvalidPayloadError, describe_input, quote_input
from gateway.pipeline.translate.payload import encode

VERSION: Final = 10
ABSOLUTE_S: Final = 2**28  # §4.5.3: smaller times are relative to "now"
NAME: Final = re.compile(r"[A-Za-z0-9][-A-Za-z0-9:./_]*")  # §4.5.1
NAME_EXPECTED: Final = "only letters A to Z, digits and - : . / _, as SenML requires (see rename)"
LABELS: Final = {  # §6, table 4
    "bver": -1, "bn": -2, "bt": -3, "bu": -4, "bv": -5, "bs": -6,
    "n": 0, "u": 1, "v": 2, "vs": 3, "vb": 4, "s": 5, "t": 6, "ut": 7, "vd": 8,
}  # fmt: skip
_LABEL_BY_NUMBER: Final = {number: label for label, number in LABELS.items()}
_REGISTERED: Final = frozenset(  # §12.1, without "%", which SenML defines as a ratio (0.5 is one half)
    {
        "m", "kg", "g", "s", "A", "K", "cd", "mol", "Hz", "rad", "sr", "N", "Pa", "J", "W", "C", "V", "F",
        "Ohm", "S", "Wb", "T", "H", "Cel", "lm", "lx", "Bq", "Gy", "Sv", "kat", "m2", "m3", "l", "m/s",
        "m/s2", "m3/s", "l/s", "W/m2", "cd/m2", "bit", "bit/s", "lat", "lon", "pH", "dB", "dBW", "Bspl",
        "count", "/", "%RH", "%EL", "EL", "1/s", "1/min", "beat/min", "beats", "S/m",
    }
)  # fmt: skip
_SENML_UNIT_NAMES: Final = {
    "°C": "Cel", "Ω": "Ohm", "m²": "m2", "m³": "m3", "L": "l", "m/s²": "m/s2", "m³/s": "m3/s", "L/s": "l/s",
    "W/m²": "W/m2", "rpm": "1/min",
}  # fmt: skip
_VALUES: Final = ("v", "vs", "vb", "vd")
_KNOWN_LABELS: Final = frozenset({*LABELS, "id", "ttl"})


def unit_of(unit: str) -> str:
    """Return the registered SenML name of a unit, or an empty string. `u` allows only registered units."""
    unit = _SENML_UNIT_NAMES.get(unit, unit)
    return unit if unit in _REGISTERED else ""


def value_field(value: Value) -> tuple[str, Any]:
    """Return the SenML label and JSON content for a value that is not None."""
    if isinstance(value, bool):
        return "vb", value
    if isinstance(value, str):
        return "vs", value
    if isinstance(value, bytes):
        return "vd", base64.urlsafe_b64encode(value).rstrip(b"=").decode()
    if isinstance(value, list | dict):
        return "vs", encode(value).decode()
    return "v", value


def read_octets(text: str) -> bytes:
    """Decode a JSON `vd` value, which is URL-safe base64 without padding. Raises `InvalidPayloadError`."""
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except (binascii.Error, ValueError):
        raise InvalidPayloadError(f"found {quote_input(text)}, expected URL-safe base64") from None


def read_command(records: Any) -> dict[str, Any]:
    """Convert a pack with one record to command fields: v and, if present, n, t (ms), id and ttl.

    Raises `InvalidPayloadError`.
    """
    if not isinstance(records, list) or len(records) != 1 or not isinstance(records[0], dict):
        description = f"{len(records)} records" if isinstance(records, list) else describe_input(records)
        raise InvalidPayloadError(f"found {description}, expected a list of one SenML record")
    record: dict[Any, Any] = {
        _LABEL_BY_NUMBER.get(name, name) if type(name) is int else name: content
        for name, content in records[0].items()
    }
    if len(record) != len(records[0]):
        raise InvalidPayloadError("found a duplicate key, expected unique keys")
    _check_labels(record)
    value_labels = [label for label in _VALUES if label in record]
    if len(value_labels) != 1:
        raise InvalidPayloadError(
            f"found {' and '.join(value_labels) or 'no value'}, expected one of {', '.join(_VALUES)}"
        )
    fields: dict[str, Any] = {name: record[name] for name in ("id", "ttl") if name in record}
    fields["v"] = _value(value_labels[0], record)
    if name := _text(record, "bn") + _text(record, "n"):
        fields["n"] = name
    if time_s := _number(record, "bt") + _number(record, "t"):
        if time_s < ABSOLUTE_S:
            raise InvalidPayloadError(
                f"found the relative time {time_s:g}, expected seconds since 1970 or no time"
            )
        fields["t"] = time_s * 1000
    return fields


def _check_labels(record: Mapping[Any, Any]) -> None:
    """Reject unsupported versions, sums and unknown must-understand labels. Others are ignored (§4.4)."""
    for name in record:
        if not isinstance(name, str) or (name.endswith("_") and name not in _KNOWN_LABELS):
            raise InvalidPayloadError(f"found {describe_input(name)}, expected a SenML label")
    version = record.get("bver", VERSION)
    if type(version) is not int or not 0 < version <= VERSION:
        raise InvalidPayloadError(f"found SenML version {describe_input(version)}, expected {VERSION}")
    for name in ("s", "bs"):
        if name in record:
            raise InvalidPayloadError(f"found a sum ({name}), expected a value")


def _value(label: str, record: Mapping[str, Any]) -> Any:
    content = record[label]
    if label == "v":
        return _number(record, "v") + _number(record, "bv") if "bv" in record else _number(record, "v")
    if label == "vd" and isinstance(content, str):
        return read_octets(content)
    kind: type = {"vs": str, "vb": bool, "vd": bytes}[label]
    if not isinstance(content, kind):
        raise InvalidPayloadError(f"found {describe_input(content)} as {label}, expected {kind.__name__}")
    return content


def _number(record: Mapping[str, Any], label: str) -> Any:
    content = record.get(label, 0)
    if isinstance(content, bool) or not isinstance(content, int | float):
        raise InvalidPayloadError(f"found {describe_input(content)} as {label}, expected a number")
    return content


def _text(record: Mapping[str, Any], label: str) -> str:
    content = record.get(label, "")
    if not isinstance(content, str):
        raise InvalidPayloadError(f"found {describe_input(content)} as {label}, expected a string")
    return content
