"""Builds the keys of a tag that decodes a database signal without needing the database."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from drivers.can.database.model import Message, Signal
from drivers.can.signals.address import format_ranges
from drivers.can.signals.multiplexing import multiplexers_above
from drivers.can.signals.reserved import Reserved, hidden_states, reserved_ranges
from drivers.can.wire.frame import format_identifier
from gateway.config.parsing.scalars import clip
from gateway.config.values import duration_text
from gateway.core.point import ValueType

UNIT_MAX: Final = 32
LABEL_MAX: Final = 128
TEXT_MAX: Final = 250
INVALID_MAX: Final = 32  # maximum length of a tag's `invalid` list
NUMBER_BITS_MAX: Final = 64


def signal_keys(message: Message, signal: Signal) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the keys of the signal's tag, and the reason for each guessed property."""
    keys: dict[str, Any] = {"at": address_of(message, signal)}
    guesses: dict[str, str] = {}
    is_raw = signal.type is ValueType.INT and signal.scale == 1 and not signal.offset
    if is_raw and signal.length > NUMBER_BITS_MAX and signal.length % 8 == 0 and not signal.is_signed:
        keys["type"] = "bytes"
        guesses["type"] = (
            f"bytes, because {signal.length} bits are too many for a number; use type: string for text"
        )
    elif signal.type is ValueType.INT:
        keys["type"] = "bool" if is_raw and signal.length == 1 and not signal.is_signed else "int"
    if signal.unit.strip():
        keys["unit"] = " ".join(signal.unit.split())[:UNIT_MAX]
    kind = ValueType(keys.get("type", "float"))
    reserve = partial(reserved_ranges, is_j1939=message.is_j1939, kind=kind, pgn=message.pgn)
    reserved = reserve(signal)
    states = tuple(
        (raw, " ".join(text.split())[:LABEL_MAX])
        for raw, text in signal.labels
        if kind in {ValueType.INT, ValueType.BOOL} and text.strip() and not _is_reserved(raw, reserved)
    )
    as_tag = replace(
        signal, unit="", low=None, high=None, invalid=(), labels=states if message.is_j1939 else ()
    )
    reserved_keys = _reserved_keys(signal, reserved, reserve(as_tag))
    if reserved_keys is None:
        guesses["reserved values"] = (
            "its value table labels raw values that J1939 reserves; they make the tag bad"
        )
    elif hidden := hidden_states(signal, kind):
        guesses["reserved values"] = (
            f"'{clip(hidden[0])}' is outside the signal's range, so it is treated as invalid"
        )
    keys |= reserved_keys or {}
    if states:
        keys["enum"] = {int(raw * signal.scale + signal.offset): text for raw, text in states}
    if message.cycle_ns:
        keys["cycle"] = duration_text(message.cycle_ns)
    if signal.comment.strip():
        keys["description"] = " ".join(signal.comment.split())[:TEXT_MAX]
    return keys, guesses


def _reserved_keys(signal: Signal, desired: Reserved, implied: Reserved) -> dict[str, Any] | None:
    """Return the keys that make a tag reserve exactly the `desired` raw values, or None if that is
    impossible.

    `implied` are the values that the tag reserves without these keys.
    """
    named = {*signal.invalid, *dict(signal.labels)}
    if not any(_is_reserved(raw, implied) and not _is_reserved(raw, desired) for raw in named):
        return _invalid(
            {raw for raw in named if _is_reserved(raw, desired) and not _is_reserved(raw, implied)}
        )
    if sum(span.stop - span.start for span, _ in desired) > INVALID_MAX:
        return None
    return {"reserved": False, **_invalid({raw for span, _ in desired for raw in span})}


def _invalid(raws: set[int]) -> dict[str, Any]:
    return {"invalid": sorted(raws)} if raws else {}


def _is_reserved(raw: int, reserved: Reserved) -> bool:
    return any(raw in span for span, _ in reserved)


def address_of(message: Message, signal: Signal) -> str:
    """Return the tag's `at` address: the signal's bits, preceded by those of its multiplexers."""
    pages, below = "", signal
    for multiplexer in multiplexers_above(message, signal):
        assert below.selection is not None  # a signal with a multiplexer has a selection
        pages = f"{_bits(multiplexer)}={format_ranges(below.selection.ranges)}:{pages}"
        below = multiplexer
    scaled = "" if signal.scale == 1 and not signal.offset else f" ({signal.scale!r},{signal.offset!r})"
    message_id = f"pgn:{message.pgn}" if message.is_j1939 else format_identifier(message.identifier)
    return f"{message_id}:{pages}{_bits(signal)}{scaled}"


def _bits(signal: Signal) -> str:
    kind = "f" if signal.is_float else "-" if signal.is_signed else "+"
    return f"{signal.start}|{signal.length}@{0 if signal.is_big_endian else 1}{kind}"
