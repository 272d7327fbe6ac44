"""Parser for UCUM 2.1 unit codes.

It covers the units of medicine and measuring devices, not all UCUM tables.
"""

from __future__ import annotations

import re
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from typing import Final, NamedTuple

from drivers.fhir.fhirpath.errors import ExpressionError


class Unit(NamedTuple):
    """A unit as an exact `factor` times powers of the base units, so that 60 /h equals 1 /min."""

    factor: Fraction
    dimensions: tuple[tuple[str, int], ...] = ()
    offset: Fraction = Fraction(0)  # for scales with a different zero point

    def in_base(self, value: Fraction | Decimal) -> Fraction:
        """Convert a value in this unit to base units."""
        return Fraction(value) * self.factor + self.offset


CODE_LENGTH_MAX: Final = 200
_EXPONENT_MAX: Final = 30
_PREFIXES: Final = {
    "Y": 24, "Z": 21, "E": 18, "P": 15, "T": 12, "G": 9, "M": 6, "k": 3, "h": 2, "da": 1, "d": -1, "c": -2,
    "m": -3, "u": -6, "n": -9, "p": -12, "f": -15, "a": -18, "z": -21, "y": -24,
}  # fmt: skip
# mol is also a base unit here, so that an amount of substance is never compared with a cell count
_BASE: Final = ("m", "s", "g", "rad", "K", "C", "cd", "mol")
# Units that take a metric prefix, then those that do not, each defined in terms of other units
_METRIC: Final = {
    "sr": "1 rad2", "Hz": "1 /s", "N": "1 kg.m/s2", "Pa": "1 N/m2", "J": "1 N.m",
    "W": "1 J/s", "A": "1 C/s", "V": "1 J/C", "F": "1 C/V", "Ohm": "1 V/A", "S": "1 /Ohm", "Wb": "1 V.s",
    "T": "1 Wb/m2", "H": "1 Wb/A", "lm": "1 cd.sr", "lx": "1 lm/m2", "Bq": "1 /s", "Gy": "1 J/kg",
    "Sv": "1 J/kg", "kat": "1 mol/s", "U": "1 umol/min", "l": "1 dm3", "L": "1 dm3", "bar": "100000 Pa",
    "m[Hg]": "133322 Pa", "m[H2O]": "9806.65 Pa", "eq": "1 mol", "osm": "1 mol", "cal": "4.184 J",
    "eV": "1.60217733 aJ",
    "t": "1000 kg", "[iU]": "1 [iU]", "[IU]": "1 [iU]", "g%": "1 g/dl",
}  # fmt: skip
_OTHER: Final = {
    "10*": "10 1", "10^": "10 1", "%": "0.01 1", "[ppth]": "0.001 1", "[ppm]": "0.000001 1", "min": "60 s",
    "h": "60 min", "d": "24 h", "wk": "7 d", "mo": "30.4375 d", "a": "365.25 d",
    "deg": "0.0174532925199432957692 rad",
    "[in_i]": "2.54 cm", "[ft_i]": "12 [in_i]", "[yd_i]": "3 [ft_i]", "[mi_i]": "5280 [ft_i]",
    "[lb_av]": "453.59237 g", "[oz_av]": "28.349523125 g", "[gr]": "64.79891 mg",
    "[psi]": "6894.757293168 Pa",
    "[gal_us]": "3.785411784 l", "[foz_us]": "29.5735295625 ml", "[drp]": "0.05 ml", "atm": "101325 Pa",
    "[car_m]": "0.2 g",
}  # fmt: skip
# Units with an offset, which cannot be part of a compound unit
_SCALES: Final = {
    "Cel": Unit(Fraction(1), (("K", 1),), Fraction("273.15")),
    "[degF]": Unit(Fraction(5, 9), (("K", 1),), Fraction("459.67") * Fraction(5, 9)),
}
_ATOM: Final = re.compile(r"(10[*^]|[A-Za-z%]*(?:\[[^\]]*\])?[A-Za-z%]*)([+-]?\d+)?(?:\{[^{}]*\})?", re.ASCII)
_SPLIT: Final = re.compile(r"([./()])")
_IN_BRACES: Final = re.compile(r"\{[^{}]*\}")


@lru_cache(maxsize=1024)
def read_unit(code: str) -> Unit | None:
    """Parse a UCUM code. Return None if it is invalid or unsupported."""
    if code in _SCALES:
        return _SCALES[code]
    if len(code) > CODE_LENGTH_MAX:
        return None
    tokens = [token for token in _SPLIT.split(_IN_BRACES.sub("", code).replace(" ", "")) if token]
    try:
        unit, rest = _product(tokens, 0) if tokens else (Unit(Fraction(1)), 0)
    except (ExpressionError, ZeroDivisionError):
        return None
    return unit if rest == len(tokens) else None


def _product(tokens: list[str], at: int) -> tuple[Unit, int]:
    """Parse from index `at` to the end or the closing parenthesis.

    Operators are left-associative (UCUM §7).
    """
    product, sign = Unit(Fraction(1)), 1
    while at < len(tokens) and tokens[at] != ")":
        lexeme = tokens[at]
        at += 1
        if lexeme in "./":
            sign = -1 if lexeme == "/" else 1
            continue
        if lexeme == "(":
            inner, at = _product(tokens, at)
            if at == len(tokens):
                raise ExpressionError(f"missing ) in {''.join(tokens)!r}")
            at += 1
        else:
            inner = _atom(lexeme)
        product = _times(product, inner, sign)
    return product, at


def _times(left: Unit, right: Unit, exponent: int) -> Unit:
    exponents = dict(left.dimensions)
    for name, power in right.dimensions:
        exponents[name] = exponents.get(name, 0) + power * exponent
    dimensions = tuple(sorted((name, power) for name, power in exponents.items() if power))
    return Unit(left.factor * right.factor**exponent, dimensions)


def _atom(token: str) -> Unit:
    if token.isdecimal():
        return Unit(Fraction(token))
    match = _ATOM.fullmatch(token)
    exponent = int(match[2] or 1) if match else 0
    if match is None or not match[1] or abs(exponent) > _EXPONENT_MAX:
        raise ExpressionError(f"found {token!r}, expected a unit")
    return _times(Unit(Fraction(1)), _lookup_unit(match[1]), exponent)


@lru_cache(maxsize=512)
def _lookup_unit(name: str) -> Unit:
    if name in _BASE or name == "[iU]":
        return Unit(Fraction(1), ((name, 1),))
    text = _OTHER.get(name) or _METRIC.get(name)
    if text is not None:
        number, _, rest = text.partition(" ")
        tokens = [token for token in _SPLIT.split(rest) if token]
        return _times(Unit(Fraction(number)), _product(tokens, 0)[0], 1)
    for length in (1, 2):
        prefix, rest = name[:length], name[length:]
        if prefix in _PREFIXES and (rest in _BASE or rest in _METRIC):
            return _times(Unit(Fraction(10) ** _PREFIXES[prefix]), _lookup_unit(rest), 1)
    raise ExpressionError(f"found {name!r}, expected a unit")
