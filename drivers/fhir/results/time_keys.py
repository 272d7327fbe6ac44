"""Conversions for maps that turn an observation time into a part of an identifier.

The zone of a time may come from the message header or from the configuration, and both can differ between
two versions of one result. An identifier therefore uses the local time as the sender wrote it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from gateway.core.documents.document import ABSENT, Absent, Conversion
from gateway.pipeline.translate.steps import ZERO_TIME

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
