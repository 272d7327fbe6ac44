"""Chooses the message from which `spn:` reads, because a database can list one SPN in several."""

from __future__ import annotations

from typing import Final

from drivers.can.database.model import Database, Message, Signal
from drivers.can.j1939.parameters import common_parameters
from drivers.can.wire.frame import EXTENDED

FREEZE_FRAMES: Final = frozenset({65229, 64951})  # DM4 and DM25 have the values from the time of a fault


def _is_proprietary(pgn: int) -> bool:
    return pgn & 0xFF00 in {0xEF00, 0xFF00}


def is_known(spn: int, database: Database) -> bool:
    """Return whether the database or the built-in table has a parameter."""
    return spn in database.by_spn or spn in common_parameters().by_spn


def live_signals(spn: int, database: Database) -> list[tuple[Message, Signal]]:
    """Return the signals that can be a parameter's current value. More than one is an ambiguity.

    A built-in parameter is in its standard message, unless the database has it only in a maker's own.
    """
    listed = [
        (message, signal)
        for message, signal in database.all_by_spn.get(spn, ())
        if message.identifier & EXTENDED and message.pgn not in FREEZE_FRAMES
    ]
    if (common := common_parameters().by_spn.get(spn)) is not None:
        listed = (
            [entry for entry in listed if entry[0].pgn == common[0].pgn]
            or [entry for entry in listed if _is_proprietary(entry[0].pgn)]
            or [common]
        )
    first: dict[int, Message] = {}  # further messages of a PGN are those of other senders
    return [entry for entry in listed if first.setdefault(entry[0].pgn, entry[0]) is entry[0]]


def choose_signal(spn: int, database: Database, merged: Database) -> tuple[Message, Signal] | str:
    """Return a parameter's signal in `merged`, which adds the built-in messages, or why there is none."""
    signals = live_signals(spn, database)
    if len(signals) == 1:
        pgn = signals[0][0].pgn
        entry = next((entry for entry in merged.all_by_spn.get(spn, ()) if entry[0].pgn == pgn), None)
        return entry or f"whose bits in PGN {pgn} the database uses for another signal"
    entries = signals or merged.all_by_spn[spn]
    names = ", ".join(f"{message.name}.{signal.name}" for message, signal in entries)
    return f"which is in several signals: {names}" if signals else f"which is only in a freeze frame: {names}"
