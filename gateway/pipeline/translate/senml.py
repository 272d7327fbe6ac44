"""The words of SenML (RFC 8428) in JSON (§5) and CBOR (§6), and a record read as a command (§4.9)."""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Mapping
from typing import Any, Final

from gateway.core.point import Value
from gateway.pipeline.translate.command_value import Refused, described, shown
from gateway.pipeline.translate.payload import encode

VERSION: Final = 10
ABSOLUTE_S: Final = 2**28  # §4.5.3: below it a time is relative to "now"
NAME: Final = re.compile(r"[A-Za-z0-9][-A-Za-z0-9:./_]*")  # §4.5.1
NAME_EXPECTED: Final = "letters A to Z, digits and - : . / _ alone, as SenML wants (see rename)"
LABELS: Final = {  # §6, table 4
    "bver": -1, "bn": -2, "bt": -3, "bu": -4, "bv": -5, "bs": -6,
    "n": 0, "u": 1, "v": 2, "vs": 3, "vb": 4, "s": 5, "t": 6, "ut": 7, "vd": 8,
}  # fmt: skip
_OF_LABEL: Final = {number: label for label, number in LABELS.items()}
_REGISTERED: Final = frozenset(  # §12.1; without "%", which there is a ratio: 0.5 for one half
    {
        "m", "kg", "g", "s", "A", "K", "cd", "mol", "Hz", "rad", "sr", "N", "Pa", "J", "W", "C", "V", "F",
        "Ohm", "S", "Wb", "T", "H", "Cel", "lm", "lx", "Bq", "Gy", "Sv", "kat", "m2", "m3", "l", "m/s",
        "m/s2", "m3/s", "l/s", "W/m2", "cd/m2", "bit", "bit/s", "lat", "lon", "pH", "dB", "dBW", "Bspl",
        "count", "/", "%RH", "%EL", "EL", "1/s", "1/min", "beat/min", "beats", "S/m",
    }
)  # fmt: skip
_CALLED: Final = {
    "°C": "Cel", "Ω": "Ohm", "m²": "m2", "m³": "m3", "L": "l", "m/s²": "m/s2", "m³/s": "m3/s", "L/s": "l/s",
    "W/m²": "W/m2", "rpm": "1/min",
}  # fmt: skip
_VALUES: Final = ("v", "vs", "vb", "vd")
_KNOWN: Final = frozenset({*LABELS, "id", "ttl"})


def unit_of(unit: str) -> str:
    """What a unit is called in the registry; empty where it has none: `u` may be nothing else."""
    unit = _CALLED.get(unit, unit)
    return unit if unit in _REGISTERED else ""


def value_field(value: Value) -> tuple[str, Any]:
    """Label and content of a value that is there, as JSON has them."""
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
    """What `vd` means in JSON: base64 of the URL alphabet without padding. Raises `Refused`."""
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except (binascii.Error, ValueError):
        raise Refused(f"found {shown(text)}, expected base64 of the URL alphabet") from None


def read_command(records: Any) -> dict[str, Any]:
    """One record as the fields of a command: v, and n, t (ms), id, ttl where they are there.

    Raises `Refused`.
    """
    if not isinstance(records, list) or len(records) != 1 or not isinstance(records[0], dict):
        found = f"{len(records)} records" if isinstance(records, list) else described(records)
        raise Refused(f"found {found}, expected a list of one SenML record")
    record: dict[Any, Any] = {
        _OF_LABEL.get(name, name) if type(name) is int else name: one for name, one in records[0].items()
    }
    if len(record) != len(records[0]):
        raise Refused("found a name twice, expected each name once")
    _check_labels(record)
    given = [label for label in _VALUES if label in record]
    if len(given) != 1:
        raise Refused(f"found {' and '.join(given) or 'no value'}, expected one of {', '.join(_VALUES)}")
    fields: dict[str, Any] = {name: record[name] for name in ("id", "ttl") if name in record}
    fields["v"] = _value(given[0], record)
    if name := _text(record, "bn") + _text(record, "n"):
        fields["n"] = name
    if time_s := _number(record, "bt") + _number(record, "t"):
        if time_s < ABSOLUTE_S:
            raise Refused(f"found the time {time_s:g}, relative to now, expected seconds since 1970 or none")
        fields["t"] = time_s * 1000
    return fields


def _check_labels(record: Mapping[Any, Any]) -> None:
    """§4.4: what is not known is ignored, unless it says that it must not be."""
    for name in record:
        if not isinstance(name, str) or (name.endswith("_") and name not in _KNOWN):
            raise Refused(f"found {described(name)}, expected fields of SenML")
    version = record.get("bver", VERSION)
    if type(version) is not int or not 0 < version <= VERSION:
        raise Refused(f"found SenML of version {described(version)}, expected {VERSION}")
    for name in ("s", "bs"):
        if name in record:
            raise Refused(f"found a sum ({name}), expected a value")


def _value(label: str, record: Mapping[str, Any]) -> Any:
    found = record[label]
    if label == "v":
        return _number(record, "v") + _number(record, "bv") if "bv" in record else _number(record, "v")
    if label == "vd" and isinstance(found, str):
        return read_octets(found)
    kind: type = {"vs": str, "vb": bool, "vd": bytes}[label]
    if not isinstance(found, kind):
        raise Refused(f"found {described(found)} as {label}, expected {kind.__name__}")
    return found


def _number(record: Mapping[str, Any], label: str) -> Any:
    found = record.get(label, 0)
    if isinstance(found, bool) or not isinstance(found, int | float):
        raise Refused(f"found {described(found)} as {label}, expected a number")
    return found


def _text(record: Mapping[str, Any], label: str) -> str:
    found = record.get(label, "")
    if not isinstance(found, str):
        raise Refused(f"found {described(found)} as {label}, expected a text")
    return found
