"""Generate `nodes/units.tsv` from the OPC Foundation's list of units.

git clone https://github.com/OPCFoundation/UA-Nodeset
python -m script.opcua.unit_table UA-Nodeset/Schema
"""

from __future__ import annotations

import csv
import sys
from pathlib import Path
from typing import Final

from drivers.opcua.nodes.units import TABLE, unit_key

SYMBOLS: Final = {
    "VLT": "V",
    "KVR": "kvar",
    "MAR": "Mvar",
    "MAW": "MW",
    "Q30": "pH",
    "RPM": "r/min",
    "C81": "rad",
    "P1": "%",
}
"""The symbol to use for each unit code whose symbol in the list is ambiguous or wrong."""


def main(folder: Path) -> None:
    """Write the table: one line per unit symbol, with its code and name."""
    with (folder / "UNECE_to_OPCUA.csv").open(encoding="utf-8-sig", newline="") as file:
        rows = [(row["UNECECode"], row["DisplayName"], row["Description"]) for row in csv.DictReader(file)]
    names = {code: name for code, _, name in rows}
    codes = {unit_key(symbol): code for code, symbol in SYMBOLS.items()}
    for code, symbol, name in rows:
        if symbol != name and code not in SYMBOLS:
            codes.setdefault(unit_key(symbol), code)
    lines = [f"{symbol}\t{code}\t{names[code]}\n" for symbol, code in sorted(codes.items())]
    TABLE.write_text("\n" + "".join(lines), encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
