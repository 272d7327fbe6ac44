"""The register export of NIBE's S-series heat pumps, recognised by its column `Size of variable`.

Registers count from 0. Some firmware versions write the type as a number.
"""

from __future__ import annotations

from typing import Final

from drivers.modbus.tools.importing.table.column_titles import normalize_title

WORD_ORDER: Final = "CDAB"
_TYPE_CODES: Final = {"1": "s8", "2": "s16", "3": "s32", "4": "u8", "5": "u16", "6": "u32"}


def is_type_column(title: str) -> bool:
    """Return whether a title is that of the type column in NIBE's export."""
    return normalize_title(title) == "sizeofvariable"


def decode_type(text: str) -> str | None:
    """Return the type that a numeric code stands for, or None if the text is no such code."""
    return _TYPE_CODES.get(text.removesuffix(".0"))
