"""The keyword, VR and multiplicity of every standard attribute (PS3.6, chapter 6)."""

from __future__ import annotations

import importlib.util
import re
import sys
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from gateway.config.installing import install_instructions


class Definition(NamedTuple):
    """An entry of the data dictionary. `vr` may name alternatives, such as `US or SS`."""

    keyword: str = ""
    vr: str = ""
    multiplicity: str = "1-n"


_ENTRY: Final = re.compile(
    r" +(?:0x|')([0-9A-F]{2}(?:xx|[0-9A-F]{2})[0-9A-F]{4})'?: \('([^']*)', '([^']*)', .*'(\w*)'\)"
)
_UNKNOWN: Final = Definition()
_PRIVATE_CREATOR: Final = Definition("", "LO", "1")


@cache
def _definitions() -> dict[int, Definition]:
    """Read pydicom's table as text: importing the package, or only compiling the table, takes much memory."""
    package = importlib.util.find_spec("pydicom")
    if package is None or package.origin is None:
        raise ValueError(
            f"found no package pydicom, expected the extra dicom: {install_instructions('dicom')}"
        )
    definitions = {}
    with Path(package.origin).with_name("_dicom_dict.py").open(encoding="utf-8") as table:
        for entry in filter(None, map(_ENTRY.match, table)):
            digits, vr, multiplicity, keyword = entry.groups()
            definition = Definition(keyword, sys.intern(vr), sys.intern(multiplicity))
            definitions[int(digits.replace("xx", "00"), 16)] = definition
            for group in range(2, 32, 2) if "xx" in digits else ():  # repeating groups (PS3.5, 7.6)
                definitions[int(digits.replace("xx", f"{group:02X}"), 16)] = definition._replace(keyword="")
    if not definitions:
        raise ValueError("found a pydicom whose dictionary cannot be read, expected version 3")
    return definitions


@cache
def tags_by_keyword() -> dict[str, int]:
    """Return the tag of each keyword. Raises ValueError if pydicom is not installed."""
    return {definition.keyword: tag for tag, definition in _definitions().items() if definition.keyword}


def is_private(tag: int) -> bool:
    """Return whether a tag is in a private group (PS3.5, 7.8)."""
    return bool(tag >> 16 & 1)


def definition_of(tag: int) -> Definition:
    """Return the definition of a tag. The VR of a private or unknown attribute is empty."""
    if is_private(tag):
        return _PRIVATE_CREATOR if 0x10 <= tag & 0xFFFF <= 0xFF else _UNKNOWN
    return _definitions().get(tag, _UNKNOWN)


def name_of(tag: int) -> str:
    """Return the keyword of a tag, or its number such as `(0009,1001)`."""
    return definition_of(tag).keyword or f"({tag >> 16:04X},{tag & 0xFFFF:04X})"
