"""Reads the spellings of units that lists and users write, such as `KWH`, `Amps` and `m3`."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

_PREFIXES: Final = {"": "", "milli": "m", "k": "k", "kilo": "k", "mega": "M", "g": "G", "giga": "G"}
_SYMBOLS: Final = {"amp": "A", "ampere": "A", "volt": "V", "watt": "W", "var": "var"}
_ELECTRICAL: Final = re.compile(
    r"(milli|kilo|mega|giga|[mkg]|) ?(?:(amp|ampere|volt|watt|var)s?|(va|[avw]))(?:[ ·*.-]?(h|hrs?|hours?))?",
    re.IGNORECASE,
)
_OTHERS: Final = {
    "m3": "m³", "m^3": "m³", "ft3": "ft³", "l": "L", "m3/h": "m³/h", "l/s": "L/s", "l/min": "L/min",
    "l/h": "L/h",
}  # fmt: skip


@lru_cache(maxsize=256)
def electrical_unit(text: str) -> tuple[str, str]:
    """Return the prefix and the symbol of a current, voltage, power or energy, or two empty strings.

    Case is ignored, except that `m` is milli and `M` is mega.
    """
    if not (match := _ELECTRICAL.fullmatch(text.strip())):
        return "", ""
    prefix, word, letters, hours = match.groups()
    symbol = _SYMBOLS[word.lower()] if word else letters.upper()
    return _PREFIXES.get(prefix.lower(), prefix), symbol + ("h" if hours else "")


def respelled(text: str) -> str:
    """Return an electrical unit in its standard spelling, and any other text as it is.

    `mwh` and `MA` stay too, because a list in one case does not tell milli from mega.
    """
    prefix, symbol = electrical_unit(text)
    is_unclear = (prefix == "m" and text.islower() and "milli" not in text) or prefix + symbol in {
        "MA",
        "MV",
        "MAh",
    }
    is_letter = len(text) == 1  # `a` is also a year
    return text if not symbol or is_unclear or is_letter else prefix + symbol


def standard_spelling(text: str) -> str:
    """Return the standard spelling of any unit, such as `m³` for `m3`. An unknown text stays as it is."""
    return _OTHERS.get(text) or respelled(text)
