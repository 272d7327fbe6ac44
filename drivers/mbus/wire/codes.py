"""Turns the DIB and VIB of a record into a name that says what it means (EN 13757-3, clauses 6.3 and 6.4).

A name is a quantity and its qualifiers, such as `energy-backward-tariff-2-storage-1`. It determines the type
and the unit, whatever encoding and resolution a meter uses. Names are stored in configurations.
"""

from __future__ import annotations

import enum
import re
from fractions import Fraction
from functools import lru_cache
from typing import Final, NamedTuple


class Kind(enum.Enum):
    """How the data of a record is read."""

    MEASUREMENT = enum.auto()  # signed and scaled
    DURATION = enum.auto()  # likewise, but it also has a meaning in the error state
    INTEGER = enum.auto()  # unsigned
    TEXT = enum.auto()
    DATE = enum.auto()


class Quantity(NamedTuple):
    """A row of a VIF table. `factors` convert to `unit`, by code; those of FD and FB have that prefix."""

    kind: Kind
    unit: str
    factors: dict[int, Fraction]


def _decades(first: int, count: int, exponent: int, factor: Fraction | int = 1) -> dict[int, Fraction]:
    return {first + n: Fraction(10) ** (exponent + n) * factor for n in range(count)}


def _measured(unit: str, *ranges: dict[int, Fraction]) -> Quantity:
    return Quantity(
        Kind.MEASUREMENT, unit, {code: factor for part in ranges for code, factor in part.items()}
    )


def _duration(unit: str, first: int, steps_s: tuple[int, ...] = (1, 60, 3600, 86400)) -> Quantity:
    unit_s = {"s": 1, "h": 3600, "d": 86400}[unit]
    return Quantity(Kind.DURATION, unit, {first + n: Fraction(s, unit_s) for n, s in enumerate(steps_s)})


def _plain(kind: Kind, codes: dict[str, int]) -> dict[str, Quantity]:
    return {name: Quantity(kind, "", {code: Fraction(1)}) for name, code in codes.items()}


_PER_HOUR: Final = Fraction(1, 3600)
QUANTITIES: Final = {
    "energy": _measured("kWh", _decades(0x00, 8, -6), _decades(0xFB00, 2, 2)),
    "energy-gj": _measured("GJ", _decades(0x08, 8, -9), _decades(0xFB08, 2, -1)),
    "energy-mcal": _measured("Mcal", _decades(0xFB0C, 4, -1)),
    "reactive-energy": _measured("kvarh", _decades(0xFB02, 2, 0)),
    "apparent-energy": _measured("kVAh", _decades(0xFB04, 2, 0)),
    "volume": _measured("m³", _decades(0x10, 8, -6), _decades(0xFB10, 2, 2)),
    "volume-ft3": _measured("ft³", _decades(0xFB20, 1, 0), _decades(0xFB21, 1, -1)),
    "volume-gal": _measured("gal", _decades(0xFB22, 2, -1)),
    "mass": _measured("kg", _decades(0x18, 8, -3), _decades(0xFB18, 2, 5)),
    "power": _measured(
        "kW", _decades(0x28, 8, -6), _decades(0x30, 8, -3, _PER_HOUR), _decades(0xFB28, 2, 2),
        _decades(0xFB30, 2, 5, _PER_HOUR),
    ),
    "reactive-power": _measured("kvar", _decades(0xFB14, 4, -3)),
    "apparent-power": _measured("kVA", _decades(0xFB34, 4, -3)),
    "volume-flow": _measured(
        "m³/h", _decades(0x38, 8, -6), _decades(0x40, 8, -7, 60), _decades(0x48, 8, -9, 3600)
    ),
    "mass-flow": _measured("kg/h", _decades(0x50, 8, -3)),
    "flow-temperature": _measured("°C", _decades(0x58, 4, -3)),
    "return-temperature": _measured("°C", _decades(0x5C, 4, -3)),
    "temperature-difference": _measured("K", _decades(0x60, 4, -3)),
    "external-temperature": _measured("°C", _decades(0x64, 4, -3)),
    "flow-temperature-f": _measured("°F", _decades(0xFB58, 4, -3)),
    "return-temperature-f": _measured("°F", _decades(0xFB5C, 4, -3)),
    "temperature-difference-f": _measured("°F", _decades(0xFB60, 4, -3)),
    "external-temperature-f": _measured("°F", _decades(0xFB64, 4, -3)),
    "temperature-limit": _measured("°C", _decades(0xFB74, 4, -3)),
    "pressure": _measured("bar", _decades(0x68, 4, -3)),
    "humidity": _measured("%", _decades(0xFB1A, 2, -1)),
    "voltage": _measured("V", _decades(0xFD40, 16, -9)),
    "current": _measured("A", _decades(0xFD50, 16, -12)),
    "frequency": _measured("Hz", _decades(0xFB2C, 4, -3)),
    "heat-cost-units": _measured("", _decades(0x6E, 1, 0)),
    "dimensionless": _measured("", _decades(0xFD3A, 1, 0)),
    "credit": _measured("", _decades(0xFD00, 4, -3)),
    "debit": _measured("", _decades(0xFD04, 4, -3)),
    "on-time": _duration("h", 0x20),
    "operating-time": _duration("h", 0x24),
    "averaging-duration": _duration("s", 0x70),
    "actuality-duration": _duration("s", 0x74),
    "storage-interval": _duration("s", 0xFD24),
    "since-readout": _duration("s", 0xFD2C),
    "battery-operating-time": _duration("h", 0xFD6C, (3600, 86400)),
    "battery-remaining": _duration("d", 0xFD74, (86400,)),
    **_plain(Kind.DATE, {"date": 0x6C, "time": 0x6D, "tariff-start": 0xFD30, "battery-change": 0xFD70}),
    **_plain(Kind.TEXT, {
        "fabrication-number": 0x78, "identification": 0x79, "parameter-set": 0xFD0B, "model": 0xFD0C,
        "hardware-version": 0xFD0D, "firmware-version": 0xFD0E, "software-version": 0xFD0F,
        "customer-location": 0xFD10, "customer": 0xFD11, "supplier-information": 0xFD67,
    }),
    **_plain(Kind.INTEGER, {
        "bus-address": 0x7A, "access-number": 0xFD08, "medium": 0xFD09, "manufacturer": 0xFD0A,
        "error-flags": 0xFD17, "error-mask": 0xFD18, "digital-output": 0xFD1A, "digital-input": 0xFD1B,
        "baud-rate": 0xFD1C, "response-delay": 0xFD1D, "retries": 0xFD1E, "first-storage": 0xFD20,
        "last-storage": 0xFD21, "storage-block-size": 0xFD22, "reset-counter": 0xFD60,
        "cumulation-counter": 0xFD61, "control-signal": 0xFD62, "day-of-week": 0xFD63, "week": 0xFD64,
    }),
    "status": Quantity(Kind.INTEGER, "", {}),  # this and the next come from the header
    "serial-number": Quantity(Kind.TEXT, "", {}),
}  # fmt: skip
_BY_CODE: Final = {code: (name, f) for name, row in QUANTITIES.items() for code, f in row.factors.items()}

# The combinable VIFEs that have names. Those of the second table have the prefix FC.
_DATE_QUALIFIERS: Final = {
    0x39: "start", 0x6A: "first-begin", 0x6B: "first-end", 0x6E: "last-begin", 0x6F: "last-end",
}  # fmt: skip
QUALIFIERS: Final = {
    0x28: "per-pulse", 0x3A: "uncorrected", 0x3B: "forward", 0x3C: "backward", 0x3E: "at-base-conditions",
    0x7E: "future", 0xFC01: "l1", 0xFC02: "l2", 0xFC03: "l3", 0xFC04: "neutral", 0xFC05: "l1-l2",
    0xFC06: "l2-l3", 0xFC07: "l3-l1", **_DATE_QUALIFIERS,
}  # fmt: skip
FUNCTIONS: Final = ("", "-max", "-min", "-error")
PLAIN_TEXT: Final = 0x7C
_VENDOR: Final = 0x7F
_CORRECTIONS: Final = _decades(0x70, 8, -6) | _decades(0x7D, 1, 3)
_NEUTRAL: Final = frozenset({0x00, 0x1D})  # "no error", and "the content follows the standard"
_RECORD_ERRORS: Final = frozenset((*range(0x01, 0x10), *range(0x15, 0x19), 0x1C))

_VENDOR_PART: Final = r"vendor(?:-[0-9a-f]{2,})?"
NAME: Final = re.compile(
    rf"(?P<quantity>{'|'.join(QUANTITIES)}|custom-\w*|code-[0-9a-f]+|{_VENDOR_PART})"
    rf"(?P<qualifiers>(?:-(?:{'|'.join(QUALIFIERS.values())})){{0,10}})(?P<vendor>-{_VENDOR_PART})?"
    r"(?P<function>-max|-min|-error)?(?:-tariff-(?P<tariff>[1-9]\d{0,6}))?"
    r"(?:-subunit-(?P<subunit>[1-9]\d{0,3}))?(?:-storage-(?P<storage>[1-9]\d{0,12}))?(?P<text>-text)?",
    re.ASCII,
)


@lru_cache(maxsize=4096)
def kind_and_unit(name: str) -> tuple[Kind, str]:
    """Return what a name implies. Raises `ValueError` if no record can have it."""
    if (match := NAME.fullmatch(name)) is None:
        raise ValueError(name)
    if match["text"]:
        return Kind.TEXT, ""
    if any(f"-{word}" in match["qualifiers"] for word in _DATE_QUALIFIERS.values()):
        return Kind.DATE, ""
    kind, unit, _ = QUANTITIES.get(match["quantity"], (Kind.MEASUREMENT, "", None))
    return kind, unit


class Meaning(NamedTuple):
    """What the header of a record says about its data."""

    name: str
    kind: Kind
    numerator: int
    denominator: int
    is_standard: bool  # otherwise a manufacturer's code or an unknown one can change the meaning
    error: str  # why the meter has no value


def _read_vib(vib: bytes, text: bytes) -> tuple[str, Fraction, bool, str]:
    """Return the start of the name, the factor, and `is_standard` and `error` of the meaning."""
    codes = iter([byte & 0x7F for byte in vib])
    code = next(codes)
    if code == _VENDOR:
        return f"vendor-{bytes(codes).hex()}".rstrip("-"), Fraction(1), False, ""
    unknown = f"code-{vib.hex()}{text[:16].hex()}", Fraction(1), False, ""
    if vib[0] in {0xFB, 0xFD}:
        code = vib[0] << 8 | next(codes)
    if code == PLAIN_TEXT:
        label = text[::-1].decode("latin-1").replace("%", "pct ")
        name, factor = "custom-" + "_".join(re.findall(r"[A-Za-z0-9]+", label))[:32], Fraction(1)
    elif code in _BY_CODE:
        name, factor = _BY_CODE[code]
    else:
        return unknown
    error = ""
    for code in codes:
        if code == _VENDOR:
            return f"{name}-vendor-{bytes(codes).hex()}".rstrip("-"), factor, False, error
        if code in _CORRECTIONS:
            factor *= _CORRECTIONS[code]
        elif code in _RECORD_ERRORS:
            error = f"the meter reports the record error {code:02X}h"
        elif qualifier := QUALIFIERS.get(0xFC00 | next(codes, 0) if code == 0x7C else code):
            name += f"-{qualifier}"
        elif code not in _NEUTRAL:
            return unknown
    return name, factor, True, error


@lru_cache(maxsize=4096)
def meaning_of(dib: bytes, vib: bytes, text: bytes, is_text: bool) -> Meaning:  # noqa: FBT001 - a cache key
    """Interpret a header. `text` is that of a plain-text VIF, and `is_text` whether the data is no number."""
    name, factor, is_standard, error = _read_vib(vib, text)
    kind = kind_and_unit(name)[0]
    storage, tariff, subunit, function = dib[0] >> 6 & 1, 0, 0, FUNCTIONS[dib[0] >> 4 & 3]
    for index, dife in enumerate(dib[1:]):
        storage |= (dife & 0x0F) << (1 + 4 * index)
        tariff |= (dife >> 4 & 3) << (2 * index)
        subunit |= (dife >> 6 & 1) << index
    if function == "-error" and kind is Kind.MEASUREMENT:  # meters send this in place of the value
        function, error = "", "the meter sends it in the error state"
    numbers = {"tariff": tariff, "subunit": subunit, "storage": storage}
    name += function + "".join([f"-{word}-{number}" for word, number in numbers.items() if number])
    if is_text and kind is not Kind.TEXT:
        name, kind = f"{name}-text", Kind.TEXT
    return Meaning(name, kind, factor.numerator, factor.denominator, is_standard, error)
