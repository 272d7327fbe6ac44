"""The keyword, VR and multiplicity of every standard attribute (PS3.6, chapter 6)."""

from __future__ import annotations

import importlib.util
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from gateway.config.installing import install_instructions


class Definition(NamedTuple):
    """An entry of the data dictionary. `vr` may name alternatives, such as `US or SS`."""

    keyword: str = ""
    vr: str = ""
    multiplicity: str = "1-n"


_UNKNOWN: Final = Definition()
_PRIVATE_CREATOR: Final = Definition("", "LO", "1")


@cache
def _definitions() -> dict[int, Definition]:
    """Load only the table of pydicom, because importing the package takes 30 MB."""
    package = importlib.util.find_spec("pydicom")
    if package is None or package.origin is None:
        raise ValueError(
            f"found no package pydicom, expected the extra dicom: {install_instructions('dicom')}"
        )
    spec = importlib.util.spec_from_file_location("table", Path(package.origin).with_name("_dicom_dict.py"))
    assert spec is not None and spec.loader is not None  # noqa: PT018
    table = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(table)
    entries = dict(table.DicomDictionary)
    for mask, entry in table.RepeatersDictionary.items():
        if mask[2:4] == "xx" and "x" not in mask[4:]:  # repeating groups (PS3.5, 7.6)
            entries |= {int(mask.replace("xx", f"{group:02X}"), 16): entry for group in range(0, 32, 2)}
    return {
        tag: Definition(keyword if tag >> 24 not in {0x50, 0x60} or not tag >> 16 & 0xFF else "", vr, count)
        for tag, (vr, count, _, _, keyword) in entries.items()
    }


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
