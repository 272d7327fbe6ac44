"""Signal addresses: a database signal (`EEC1.EngineSpeed`) or a bit field in DBC notation (`0x123:24|16@1+`).

In a multiplexed message, the multiplexer's bits and value come first: `0x123:0|8@1+=2:24|16@1+`. Several
multiplexer values can be listed: `0x123:0|8@1+=1-3,7:24|16@1+`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from drivers.can.database.checks import BITS_MAX, FLOAT_LENGTHS
from drivers.can.database.model import Selection, Signal
from drivers.can.wire.frame import EXTENDED, EXTENDED_MASK, STANDARD_MASK, format_identifier
from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault

# long names may contain any character
_NAMED: Final = re.compile(r"([\w-]+(?: [\w-]+)*)\s*\.\s*([\w(%+-].*)")
_SIGNAL: Final = (
    r"(?P<start>[0-9]{1,5})\s*\|\s*(?P<length>[0-9]{1,5})\s*@\s*(?P<order>[01])\s*(?P<sign>[-+f])"
    r"(?:\s*\(\s*(?P<scale>[-+0-9.e]{1,30})\s*,\s*(?P<offset>[-+0-9.e]{1,30})\s*\))?"
)
_IDENTIFIER: Final = r"(?P<number>0x[0-9a-f]{1,9}|[0-9]{1,10})(?P<long>x?)"
_ONE_SIGNAL: Final = re.compile(_SIGNAL, re.ASCII | re.IGNORECASE)
_ONE_IDENTIFIER: Final = re.compile(_IDENTIFIER, re.ASCII | re.IGNORECASE)
_RANGE: Final = re.compile(r"\s*(-?[0-9]{1,20})\s*(?:-\s*(-?[0-9]{1,20})\s*)?")
_BITS: Final = re.compile(
    rf"(?:(?P<pgn>pgn)\s*:\s*)?{_IDENTIFIER}\s*:\s*(?P<pages>(?:[^:=]{{5,90}}=[-0-9,\s]{{1,4000}}:\s*){{0,8}}){_SIGNAL}",
    re.ASCII | re.IGNORECASE,
)
_BEGINS_AS_BITS: Final = re.compile(
    r"(?:pgn\s*:\s*)?(?:0x[0-9a-f]+|[0-9]+)x?\s*:.*\|", re.ASCII | re.IGNORECASE
)
_EXPECTED: Final = "an identifier and bits as in DBC files: 0x123:24|16@1+ (1: little-endian, -: signed)"
_PGN_MAX: Final = 0x3FFFF
_SHORT: Final = len("0x7ff")


class NamedSignal(msgspec.Struct, frozen=True):
    """A signal in one of the link's databases, addressed by message and signal name."""

    message: str
    signal: str

    def __str__(self) -> str:
        return f"{self.message}.{self.signal}"


class BitField(msgspec.Struct, frozen=True):
    """A bit field in a message that no database describes."""

    identifier: int  # includes the EXTENDED flag for 29 bits; the PGN if `is_pgn`
    is_pgn: bool
    signal: Signal  # named after its bit notation
    multiplexers: tuple[Signal, ...] = ()  # the multiplexers that select it, if any

    def __str__(self) -> str:
        message = f"pgn:{self.identifier}" if self.is_pgn else format_identifier(self.identifier)
        return f"{message}:{self.signal.name}"


SignalAddress = NamedSignal | BitField


def parse(text: str) -> SignalAddress | None:
    """Parse a signal address, or return None if the text is not one. Raises an error if it is malformed."""
    text = text.strip()
    if match := _NAMED.fullmatch(text):
        return NamedSignal(match[1], match[2])
    if match := _BITS.fullmatch(text):
        return _bit_field(text, match)
    if _BEGINS_AS_BITS.match(text):
        raise fault(format_value(text), _EXPECTED)
    return None


def parse_bits(text: str) -> Signal | None:
    """Parse bit notation such as `24|16@1+` into a signal, or return None if the text has another form.

    Raises an error if the length or scale is invalid.
    """
    match = _ONE_SIGNAL.fullmatch(text.strip())
    return None if match is None else _signal(match)


def parse_identifier(text: str) -> int | None:
    """Parse an identifier such as `0x123` or `0x18FEF100`, or return None if the text is not one.

    A 29-bit identifier gets the EXTENDED flag. Raises an error if it is out of range.
    """
    match = _ONE_IDENTIFIER.fullmatch(text.strip())
    return None if match is None else _identifier(match)


def _bit_field(text: str, match: re.Match[str]) -> BitField:
    if match["pgn"] is None:
        return BitField(_identifier(match), False, *_with_multiplexers(match))
    number = int(match["number"], 0)
    if number > _PGN_MAX or match["long"]:
        raise fault(format_value(text), f"a PGN from 0 to {_PGN_MAX}")
    return BitField(number, True, *_with_multiplexers(match))


def _with_multiplexers(match: re.Match[str]) -> tuple[Signal, tuple[Signal, ...]]:
    """Return the signal and its multiplexers. Each name is prefixed with the multiplexers that select it."""
    multiplexers: list[Signal] = []
    selection, prefix = None, ""
    for page in match["pages"].split(":")[:-1]:
        bits, _, value = page.partition("=")
        multiplexer = parse_bits(bits)
        if multiplexer is None or multiplexer.is_float or multiplexer.scale != 1 or multiplexer.offset:
            raise fault(format_value(page), "an unscaled integer bit field and its value, such as 0|8@1+=2")
        multiplexer = replace(
            multiplexer, name=prefix + multiplexer.name, selection=selection, is_multiplexer=True
        )
        multiplexers.append(multiplexer)
        selection = Selection(multiplexer.name, _ranges(value))
        prefix = f"{multiplexer.name}={format_ranges(selection.ranges)}:"
    signal = _signal(match)
    return replace(signal, name=prefix + signal.name, selection=selection), tuple(multiplexers)


def format_ranges(ranges: Iterable[range]) -> str:
    """Format multiplexer values as in an address: `1-3,7`."""
    return ",".join(
        str(span.start) if span.stop - span.start == 1 else f"{span.start}-{span.stop - 1}" for span in ranges
    )


def _ranges(text: str) -> tuple[range, ...]:
    ranges = []
    for part in text.split(","):
        match = _RANGE.fullmatch(part)
        span = range(int(match[1]), int(match[2] or match[1]) + 1) if match else range(0)
        if not span:
            raise fault(format_value(text), "multiplexer values such as 2 or 1-3,7")
        ranges.append(span)
    return tuple(ranges)


def _identifier(match: re.Match[str]) -> int:
    """Convert a matched identifier.

    It is extended if it exceeds 11 bits, has more than three hex digits or ends in x.
    """
    digits = match["number"].lower()
    number = int(digits, 16 if digits.startswith("0x") else 10)
    if match["long"] or number > STANDARD_MASK or (digits.startswith("0x") and len(digits) > _SHORT):
        if number > EXTENDED_MASK:
            raise fault(format_value(match["number"]), f"a 29-bit identifier up to 0x{EXTENDED_MASK:X}")
        number |= EXTENDED
    return number


def _signal(match: re.Match[str]) -> Signal:
    start, length = int(match["start"]), int(match["length"])
    kind = match["sign"].lower()
    if not length or start + length > BITS_MAX:
        raise fault(format_value(match[0]), f"a length of at least 1 bit, ending within {BITS_MAX} bits")
    if kind == "f" and length not in FLOAT_LENGTHS:
        raise fault(f"a floating-point number of {length} bits", "16, 32 or 64 bits")
    scale, offset = _number(match["scale"] or "1"), _number(match["offset"] or "0")
    if not scale:
        raise fault(f"a scale of {match['scale']}", "a number other than 0")
    scaled = "" if match["scale"] is None else f" ({scale},{offset})"
    return Signal(
        name=f"{start}|{length}@{match['order']}{kind}{scaled}",
        start=start,
        length=length,
        is_big_endian=match["order"] == "0",
        is_signed=kind == "-",
        is_float=kind == "f",
        scale=scale,
        offset=offset,
    )


def _number(text: str) -> int | float:
    try:
        number = float(text)
    except ValueError:
        raise fault(format_value(text), "a number such as 0.125") from None
    return int(number) if number.is_integer() and abs(number) < 1 << 53 else number
