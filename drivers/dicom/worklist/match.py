"""Matches worklist attributes against query keys (PS3.4, C.2.2.2)."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from typing import Final

from drivers.dicom.wire.names import is_name_match

_PERIOD: Final = re.compile(r"([\d.]*)-([\d.]*)")


def is_match(name: str, pattern: str, value: str) -> bool:
    """Return whether a value matches `pattern`, which may have wildcards or be a range or a list.

    Empty matches anything.
    """
    if not pattern.strip("* "):
        return True
    if name.endswith(("Date", "Time")):
        return _is_within(pattern.strip(), value)
    if name.endswith(("Name", "Physician")) and "Station" not in name:  # person names, in any component group
        return is_name_match(pattern, value)
    return any(
        _is_like(alternative.strip(), item)
        for alternative in pattern.split("\\")
        for item in value.split("\\")
    )


def _is_like(pattern: str, value: str) -> bool:
    return fnmatchcase(value, pattern.replace("[", "[[]"))


def _is_within(pattern: str, value: str) -> bool:
    period = _PERIOD.fullmatch(pattern)
    first, last = period.groups() if period else (pattern, pattern)
    return bool(value) and (not first or value >= first[: len(value)]) and (not last or value <= f"{last}~")
