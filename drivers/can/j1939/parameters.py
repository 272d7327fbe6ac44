"""Loads the built-in table of common J1939 parameters as a database."""

from __future__ import annotations

import functools
from pathlib import Path
from typing import Final

import gateway
from drivers.can.database.model import Database, Message, Signal
from drivers.can.wire.j1939.identifier import NULL, join
from gateway.config.values import duration_ns

TABLE: Final = Path("translation_maps", "can", "j1939-parameters.tsv")
ON_REQUEST: Final = "request"


@functools.cache
def common_parameters() -> Database:
    """Return the built-in messages, with the SPN of each signal. `cycle_ns` is 0 for on-request messages."""
    package = Path(gateway.__file__).parent
    candidates = (package.parent / TABLE, package / "share" / TABLE)  # source tree or installed package
    file = next(path for path in candidates if path.is_file())
    return read_table(file.read_text(encoding="utf-8"))


def read_table(text: str) -> Database:
    """Parse a tab-separated parameter table. The first line that is not a comment holds the column names."""
    lines = [line.split("\t") for line in text.splitlines() if line and not line.startswith("#")]
    columns, rows = lines[0], lines[1:]
    signals: dict[tuple[str, int, str], list[Signal]] = {}
    for row in rows:
        cell = dict(zip(columns, row, strict=True))
        start, length = cell["bits"].removesuffix("@1+").split("|")
        signal = Signal(
            name=cell["name"],
            start=int(start),
            length=int(length),
            scale=_number(cell["scale"]),
            offset=_number(cell["offset"]),
            unit=cell["unit"],
            spn=int(cell["spn"]) if cell["spn"] else None,
            comment=cell["description"],
        )
        signals.setdefault((cell["message"], int(cell["pgn"]), cell["cycle"]), []).append(signal)
    return Database(
        Message(
            name=name,
            identifier=join(pgn, source=NULL),
            length=8,
            signals=tuple(message_signals),
            is_j1939=True,
            cycle_ns=0 if cycle == ON_REQUEST else duration_ns(cycle),
            place=TABLE.name,
        )
        for (name, pgn, cycle), message_signals in signals.items()
    )


def _number(text: str) -> int | float:
    return float(text) if "." in text else int(text)
