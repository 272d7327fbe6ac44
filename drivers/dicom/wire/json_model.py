"""Encodes attributes in the DICOM JSON model (PS3.18, annex F)."""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from typing import Final

_NAME_GROUPS: Final = ("Alphabetic", "Ideographic", "Phonetic")
_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,15}")
_DECIMAL: Final = re.compile(r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?")


def json_attribute(vr: str, values: Sequence[object]) -> dict[str, object]:
    """Return an attribute with decoded values, or with items that are already in this model."""
    converted = [_value(vr, value) for value in values]
    return {"vr": vr} if converted in ([], [None]) else {"vr": vr, "Value": converted}


def _value(vr: str, value: object) -> object:
    if isinstance(value, float) and not math.isfinite(value):  # JSON has no such numbers
        return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    if not isinstance(value, str):
        return value
    if vr == "PN":
        groups = zip(_NAME_GROUPS, value.split("=", 2), strict=False)
        return {name: group for name, group in groups if group} or None
    if vr in {"DS", "IS"} and len(value) <= 32:  # anything but a number stays text
        if _INTEGER.fullmatch(value):
            return int(value)
        if _DECIMAL.fullmatch(value) and math.isfinite(float(value)):
            return float(value)
    return value or None
