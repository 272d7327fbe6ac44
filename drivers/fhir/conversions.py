"""String conversions that maps can use for FHIR, such as `{PV1-44 | instant}` and `{PID-3 | search}`.

A time in an identifier is the local time as the sender wrote it. Its zone may come from the message header or
from the configuration, and both can differ between two versions of one result.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from itertools import pairwise
from types import MappingProxyType
from typing import Final

from drivers.fhir.definitions.resource import ID
from drivers.fhir.durations import DURATIONS
from gateway.core.documents.document import ABSENT, Absent, Conversion, Leaf
from gateway.pipeline.translate.steps import ZERO_TIME, percent_encoded

_INSTANT: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)", re.ASCII)
_CLOCK: Final = re.compile(r"([01]\d|2[0-3]):?([0-5]\d)(?::?([0-5]\d)(\.\d+)?)?(?:[+-]\d{4})?", re.ASCII)
_UNSIGNED: Final = re.compile(r"\+?\d{1,12}", re.ASCII)
_UNSIGNED_MAX: Final = 2**31 - 1
_URI: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:\S+", re.ASCII)
_OID: Final = re.compile(r"[0-2](\.(0|[1-9]\d*))+", re.ASCII)
_UUID: Final = re.compile(r"[0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}", re.ASCII)
# left unescaped, in addition to the characters that `percent_encoded` keeps
_SEARCH_UNESCAPED: Final = frozenset("/:@")
_SEARCH_SPECIAL: Final = re.compile(r"([\\,$|])")
_BLOCK: Final = 12 << 15  # a multiple of 3 and 4; one call for a whole attachment would block the event loop
PDF_START: Final = "JVBERi"  # `%PDF` in Base64

_LOCAL: Final = re.compile(r"(\d{1,14})(?:\.(\d*?)0*)?(?:[+-]\d{4})?", re.ASCII)
_AT_NIGHT: Final = re.compile(r"[\d-]+T0[0-3]:[\d:.]+(Z|[+-]\d\d:\d\d)", re.ASCII)
_DATE_DIGITS: Final = 8
_ALL_DIGITS: Final = 14


def _local_digits(text: str) -> str | Absent:
    """Normalise an HL7 v2 time and drop its zone, so that 0750 and 075000.0 are equal.

    All zeros means no time.
    """
    if ZERO_TIME.fullmatch(text):
        return ABSENT
    match = _LOCAL.fullmatch(text)
    if match is None:
        return text
    digits = match[1].ljust(_ALL_DIGITS, "0") if len(match[1]) > _DATE_DIGITS else match[1]
    return f"{digits}.{match[2]}" if match[2] else digits


def _night_offset(text: str) -> str | Absent:
    """Return the offset of a FHIR dateTime in the hours that occur twice when clocks are set back."""
    match = _AT_NIGHT.fullmatch(text)
    return match[1] if match else ABSENT


TIME_KEYS: Final[Mapping[str, Conversion]] = MappingProxyType(
    {"local-digits": _local_digits, "night-offset": _night_offset}
)


def _code(text: str) -> Leaf | Absent:
    """Convert to an R4 "code": strip the ends and collapse inner whitespace to single spaces."""
    return " ".join(text.split()) or ABSENT


def _to_unsigned_int(text: str) -> int:
    """Convert to an R4 "unsignedInt"."""
    if not _UNSIGNED.fullmatch(text) or int(text) > _UNSIGNED_MAX:
        raise ValueError("expected a non-negative integer")
    return int(text)


def _uri(text: str) -> str:
    if not _URI.fullmatch(text):
        raise ValueError("expected a URI such as https://clinic.example/patients or urn:oid:1.2.3")
    return text


def _oid(text: str) -> str:
    if not _OID.fullmatch(text):
        raise ValueError("expected an object identifier such as 1.2.840.10008")
    return f"urn:oid:{text}"


def _uuid(text: str) -> str:
    if not _UUID.fullmatch(text):
        raise ValueError("expected a UUID such as 6ba7b812-9dad-11d1-80b4-00c04fd430c8")
    return f"urn:uuid:{text.lower()}"


def _id(text: str) -> str:
    if not ID.fullmatch(text):
        raise ValueError("expected at most 64 letters, digits, - and .")
    return text


def _search(text: str) -> str:
    """Escape a search parameter value (R4, "Escaping Search Parameters") and percent-encode it for a URL."""
    escaped = _SEARCH_SPECIAL.sub(r"\\\1", text)
    return "".join(char if char in _SEARCH_UNESCAPED else percent_encoded(char) for char in escaped)


def _without_space(text: str) -> str:
    blocks = ("".join(text[start : start + _BLOCK].split()) for start in range(0, len(text), _BLOCK))
    return "".join(blocks)


def _encode_base64(data: bytes) -> str:
    blocks = (base64.b64encode(data[start : start + _BLOCK]) for start in range(0, len(data), _BLOCK))
    return "".join([block.decode() for block in blocks])


def _base64(text: str) -> str:
    packed = _without_space(text)
    last = max(0, len(packed) - _BLOCK) // _BLOCK * _BLOCK  # where the block with the padding starts
    try:
        if packed.find("=", 0, last) >= 0:
            raise ValueError
        for start in range(0, last, _BLOCK):
            base64.b64decode(packed[start : start + _BLOCK], validate=True)
        base64.b64decode(packed[last:], validate=True)
    except ValueError:
        raise ValueError("expected base64") from None
    return packed


def joined_pdf(text: str) -> str | Absent:
    """Join `|PART|PART` in Base64, if these are the parts of one PDF. Whole files give nothing."""
    parts = [part.strip() for part in text.split("|")[1:]]
    starts = [part.startswith(PDF_START) for part in parts]
    if all(starts) or not any(starts):
        return ABSENT
    if any(starts[1:]):
        raise ValueError("expected whole PDF files in OBX-5, or the parts of one file in their order")
    if any(part.endswith("=") for part in parts[:-1]):  # each part was encoded separately
        return _encode_base64(b"".join(base64.b64decode(_base64(part)) for part in parts))
    return _base64("".join(parts))


def _pieces_note(text: str) -> str | Absent:
    """Return a note if `|TYPE^DATA|TYPE^DATA` may be pieces: whole files of one type start alike."""
    files = [(type_, data[:3]) for type_, _, data in (part.partition("^") for part in text.split("|")[1:])]
    is_divided = any(first[0] == second[0] and first != second for first, second in pairwise(files))
    return "These attachments may be the pieces of one file, in their order" if is_divided else ABSENT


def _instant(text: str) -> str:
    """Validate an R4 "instant". A date alone, or a time without a time zone, is rejected."""
    if not _INSTANT.fullmatch(text):
        raise ValueError("expected a timestamp with seconds and a time zone")
    return text


def _time_of_day(text: str) -> str:
    """Convert an HL7 v2 or DICOM TM value (hours, minutes and optional seconds) to an R4 "time"."""
    match = _CLOCK.fullmatch(text)
    if match is None:
        raise ValueError("expected a time of day such as 0830")
    hour, minute, second, fraction = match.groups()
    return f"{hour}:{minute}:{second or '00'}{fraction or ''}"


def _from_text(text: str) -> str:
    return _encode_base64(text.encode())


def _from_hex(text: str) -> str:
    """Convert hexadecimal bytes (HL7 v2, table 0299: Hex) to Base64."""
    try:
        return _encode_base64(bytes.fromhex(text))
    except ValueError:
        raise ValueError("expected bytes in hexadecimal") from None


CONVERSIONS: Final[Mapping[str, Conversion]] = MappingProxyType(
    {
        "code": _code,
        "unsigned": _to_unsigned_int,
        "uri": _uri,
        "oid": _oid,
        "uuid": _uuid,
        "id": _id,
        "search": _search,
        "base64": _base64,
        "joined-pdf": joined_pdf,
        "pieces-note": _pieces_note,
        "hex-as-base64": _from_hex,
        "text-as-base64": _from_text,
        "moment": _instant,
        "clock": _time_of_day,
        **TIME_KEYS,
        **DURATIONS,
    }
)
