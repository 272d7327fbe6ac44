"""OPC UA engineering units (Part 8, 5.6.3): maps configured unit strings to UNECE Recommendation 20 codes."""

from __future__ import annotations

import functools
import unicodedata
from pathlib import Path
from typing import Final

from drivers.opcua import structures
from drivers.opcua.wire.values import LocalizedText

TABLE: Final = Path(__file__).with_name("units.tsv")
NAMESPACE: Final = "http://www.opcfoundation.org/UA/units/un/cefact"
UNKNOWN: Final = -1
_STRIP_SEPARATORS: Final = str.maketrans("", "", "·*. ")
_ALIASES: Final = {
    "pct": "%",
    "percent": "%",
    "degC": "°C",
    "degF": "°F",
    "rpm": "r/min",
    "1/min": "r/min",
    "sec": "s",
    "hr": "h",
    "Ohm": "Ω",
    "ohm": "Ω",
    "VAr": "var",
}


def unit_key(unit: str) -> str:
    """Normalise a unit so that equivalent spellings compare equal: `m³/h` and `m3/h`, `kWh` and `kW·h`."""
    return unicodedata.normalize("NFKC", unit).translate(_STRIP_SEPARATORS)


@functools.lru_cache(maxsize=128)
def engineering_units(unit: str) -> structures.EUInformation:
    """Return the EUInformation for a unit. A unit without a UNECE code gets only a display name."""
    symbol = _ALIASES.get(unit, unit)
    code, name = _find(unit_key(symbol)) or _find(unit_key(symbol.replace("L", "l"))) or ("", None)
    return structures.EUInformation(
        namespace_uri=NAMESPACE if code else None,
        unit_id=int.from_bytes(code.encode(), "big") if code else UNKNOWN,
        display_name=LocalizedText(unit),
        description=LocalizedText(name),
    )


def _find(key: str) -> tuple[str, str] | None:
    """Return the code and name of a unit, or None. The table is read for each lookup, not kept in memory."""
    if "\t" in key or "\n" in key:
        return None
    table = TABLE.read_bytes()
    start = table.find(f"\n{key}\t".encode())
    if start < 0:
        return None
    _, code, name = table[start + 1 : table.index(b"\n", start + 1)].decode().split("\t")
    return code, name
