"""Messages out of nested objects, as maps write them: [{MSH: {9: {1: ORU, 2: R01}}}, {PID: {3: 4711}}]."""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

from drivers.hl7.units import UNIT_CONVERSIONS
from drivers.hl7.wire.message import DEFAULT, DELIMITER_FIELDS, END, codec_of, escape
from gateway.core.document import Conversion
from gateway.pipeline.translate.steps import plain_text

_NAME: Final = re.compile(r"[A-Z][A-Z0-9]{2}")
_NUMBER_MAX: Final = 999  # of a field or a component
_CONTROL_ID_MAX: Final = 20
_NUMBERED: Final = frozenset({"OBR", "OBX", "NTE", "NK1", "AL1", "DG1", "SPM"})
"""Their first field is their number, which starts anew behind each OBR."""
_EXPECTED: Final = "expected segments such as - PID: {5: {1: Doe}}"
_LEVELS: Final = (DEFAULT.component, DEFAULT.subcomponent)


def _control_id(text: str) -> str:
    """For MSH-10, which has 20 characters up to version 2.6: a longer one becomes a number made of it."""
    if len(text) <= _CONTROL_ID_MAX:
        return text
    return hashlib.sha256(text.encode()).hexdigest()[:_CONTROL_ID_MAX].upper()


CONVERSIONS: Final[Mapping[str, Conversion]] = MappingProxyType(
    {"control-id": _control_id, **UNIT_CONVERSIONS}
)
"""What maps may make of a text, besides what is there for all documents."""


def writer(template: Any) -> Callable[[Any], bytes]:
    """Check what can be known before there is a message. Raises ValueError, for people."""
    if isinstance(template, Mapping) and "$then" in template:
        return writer(template["$then"])
    if not isinstance(template, list):
        raise ValueError(f"found no list, {_EXPECTED}")
    header = template[0]
    if not isinstance(header, Mapping) or "MSH" not in header:
        raise ValueError("found another segment in front, expected MSH")
    for one in template:
        if isinstance(one, Mapping) and not any(str(key).startswith("$") for key in one):
            _check(one)
    return _write


def _check(segment: Any) -> None:
    if not isinstance(segment, Mapping) or len(segment) != 1:
        raise ValueError(f"found no segment, {_EXPECTED}")
    (name, fields), *_ = segment.items()
    if not _NAME.fullmatch(str(name)):
        raise ValueError(f"found {name!r}, expected the name of a segment, such as PID")
    if isinstance(fields, Mapping) and not any(str(key).startswith("$") for key in fields):
        _ordered(fields, name)
        if name == "MSH" and any(int(number) in DELIMITER_FIELDS for number in fields):
            raise ValueError("found MSH-1 or MSH-2, which are made here, expected fields from 3 on")


def _write(segments: Any) -> bytes:
    """Raises ValueError where there is no MSH, or no character set for what is written."""
    if not segments or "MSH" not in segments[0]:
        raise ValueError("expected something at one place at least of those that MSH names")
    lines = []
    count = Counter[str]()
    for segment in segments:
        _check(segment)
        (name, fields), *_ = segment.items()
        found = _ordered(fields, name)
        if name in _NUMBERED:
            if name == "OBR":
                count = Counter(OBR=count[name])
            count[name] += 1
            found.setdefault(1, count[name])
        last = max(found, default=0)
        if name == "MSH":
            texts = [DEFAULT.encoding, *(_field(found.get(number)) for number in range(3, last + 1))]
        else:
            texts = [_field(found.get(number)) for number in range(1, last + 1)]
        lines.append(DEFAULT.field.join([name, *texts]).rstrip(DEFAULT.field) + END)
    header = _ordered(segments[0]["MSH"], "MSH")
    try:
        return "".join(lines).encode(codec_of(str(header.get(18, ""))))
    except UnicodeEncodeError:
        raise ValueError("MSH-18: expected a character set that has all characters") from None


def _field(value: Any) -> str:
    return DEFAULT.repetition.join(
        _piece(one, _LEVELS) for one in (value if isinstance(value, list) else [value])
    )


def _piece(value: Any, levels: Sequence[str]) -> str:
    if isinstance(value, Mapping):
        if not levels:
            raise ValueError(f"found pieces of a subcomponent, {_EXPECTED}")
        found = _ordered(value, "a field")
        pieces = [_piece(found.get(number), levels[1:]) for number in range(1, max(found, default=0) + 1)]
        return levels[0].join(pieces).rstrip(levels[0])
    if value is None:
        return ""
    return escape("Y" if value is True else "N" if value is False else plain_text(value))


def _ordered(pieces: Mapping[Any, Any], name: str) -> dict[int, Any]:
    found: dict[int, Any] = {}
    for key, one in pieces.items():
        text = str(key)
        if not text.isdecimal() or not 0 < int(text) <= _NUMBER_MAX:
            raise ValueError(f"found {text!r} in {name}, expected numbers of fields, from 1 on")
        found[int(text)] = one
    return found
