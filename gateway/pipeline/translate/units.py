"""Exact conversions between units of measurement, as expressions over `value`.

Factors are derived from their definitions: an inch is 0.0254 m, a pound 0.45359237 kg, standard gravity
9.80665 m/s², a US gallon 231 cubic inches. Pairs that differ by more than a prefix were compared with
pint 0.25.
"""

from __future__ import annotations

import math
from fractions import Fraction
from typing import Final

from gateway.core.changes.past_points import Conversion
from gateway.core.values.unit_spellings import standard_spelling
from gateway.pipeline.translate.errors import did_you_mean

_INCH: Final = Fraction("0.0254")
_FOOT: Final = 12 * _INCH
_POUND: Final = Fraction("0.45359237")
_GRAVITY: Final = Fraction("9.80665")
_GALLON: Final = 231 * _INCH**3
_MINUTE: Final = Fraction(60)
_HOUR: Final = Fraction(3600)
_LITRE: Final = Fraction(1, 1000)

_FACTORS: Final[dict[str, dict[str, Fraction | int]]] = {
    "pressure": {
        "Pa": 1, "hPa": 100, "kPa": 1000, "MPa": 10**6, "mbar": 100, "bar": 10**5, "atm": 101325,
        "psi": _POUND * _GRAVITY / _INCH**2, "kgf/cm²": _GRAVITY * 10**4,
    },
    "length": {
        "m": 1, "mm": Fraction(1, 1000), "cm": Fraction(1, 100), "km": 1000, "in": _INCH, "ft": _FOOT,
        "yd": 3 * _FOOT, "mi": 5280 * _FOOT,
    },
    "volume": {"m³": 1, "L": _LITRE, "ft³": _FOOT**3, "gal": _GALLON},
    "flow": {
        "m³/s": 1, "m³/h": 1 / _HOUR, "m³/min": 1 / _MINUTE, "L/s": _LITRE, "L/min": _LITRE / _MINUTE,
        "L/h": _LITRE / _HOUR, "gal/min": _GALLON / _MINUTE, "ft³/min": _FOOT**3 / _MINUTE,
    },
    "mass": {"kg": 1, "g": Fraction(1, 1000), "t": 1000, "lb": _POUND, "oz": _POUND / 16},
    "force": {"N": 1, "kN": 1000, "kgf": _GRAVITY, "lbf": _POUND * _GRAVITY},
    "energy": {
        "J": 1, "kJ": 1000, "MJ": 10**6, "GJ": 10**9, "Wh": 3600, "kWh": 3600 * 1000, "MWh": 3600 * 10**6,
        "GWh": 3600 * 10**9,
    },
    "reactive energy": {"varh": 1, "kvarh": 1000, "Mvarh": 10**6},
    "apparent energy": {"VAh": 1, "kVAh": 1000, "MVAh": 10**6},
    "power": {"W": 1, "kW": 1000, "MW": 10**6},
    "reactive power": {"var": 1, "kvar": 1000, "Mvar": 10**6},
    "apparent power": {"VA": 1, "kVA": 1000, "MVA": 10**6},
    "speed": {
        "m/s": 1, "km/h": Fraction(1000, 3600), "ft/s": _FOOT, "mi/h": 5280 * _FOOT / _HOUR,
    },
    "frequency": {"Hz": 1, "kHz": 1000, "rpm": 1 / _MINUTE},
    "time": {"s": 1, "ms": Fraction(1, 1000), "min": _MINUTE, "h": _HOUR, "d": 24 * _HOUR},
    "voltage": {"V": 1, "mV": Fraction(1, 1000), "kV": 1000},
    "current": {"A": 1, "mA": Fraction(1, 1000), "kA": 1000},
}  # fmt: skip
# quantity → unit → (factor, offset) to the quantity's first unit: first = value * factor + offset
QUANTITIES: Final[dict[str, dict[str, tuple[Fraction, Fraction]]]] = {
    "temperature": {
        "K": (Fraction(1), Fraction(0)),
        "°C": (Fraction(1), Fraction("273.15")),
        "°F": (Fraction(5, 9), Fraction("273.15") - 32 * Fraction(5, 9)),
    },
    **{
        quantity: {unit: (Fraction(factor), Fraction(0)) for unit, factor in units.items()}
        for quantity, units in _FACTORS.items()
    },
}
_QUANTITY_OF: Final = {unit: quantity for quantity, units in QUANTITIES.items() for unit in units}


def standard_unit(unit: str) -> str:
    """Return the standard spelling of a known unit, such as `m³` for `m3`, or else an empty string."""
    return spelling if (spelling := standard_spelling(unit)) in _QUANTITY_OF else ""


def quantity_of(unit: str) -> str:
    """Return what a unit measures, such as `volume`, or an empty string if the unit is unknown."""
    return _QUANTITY_OF.get(standard_unit(unit), "")


class UnitError(ValueError):
    """Two units cannot be converted.

    `key` is the invalid setting, from or to, described by `found` and `expected`.
    """

    def __init__(self, key: str, found: str, expected: str) -> None:
        self.key = key
        self.found = found
        self.expected = expected
        super().__init__(f"{key}: found {found}, expected {expected}")


def linear_conversion(source: str, target: str) -> Conversion | None:
    """Return the conversion between two units, or None unless both are known units of one quantity."""
    source, target = standard_unit(source), standard_unit(target)
    units = next((units for units in QUANTITIES.values() if source in units), {})
    if target not in units:
        return None
    factor, offset = units[source]
    slope, shift = factor / units[target][0], (offset - units[target][1]) / units[target][0]
    divisor = math.lcm(slope.denominator, shift.denominator)
    return Conversion(int(slope * divisor), int(shift * divisor), divisor)


def conversion(source: str, target: str) -> str:
    """Return the expression that converts `value` from one unit to another. Raises `UnitError`."""
    units = _units_of_same_quantity("from", source)
    if (linear := linear_conversion(source, target)) is None:
        _units_of_same_quantity("to", target)
        raise UnitError("to", f"{target!r} for {source!r}", f"one of {', '.join(units)}")
    factor, shift, divisor = linear
    text = "value" if factor == 1 else f"value * {factor}"
    if shift:
        text += f" {'+' if shift > 0 else '-'} {abs(shift)}"
    if divisor == 1:
        return text
    return f"({text}) / {divisor}" if shift else f"{text} / {divisor}"


def _units_of_same_quantity(key: str, unit: str) -> dict[str, tuple[Fraction, Fraction]]:
    for units in QUANTITIES.values():
        if standard_unit(unit) in units:
            return units
    all_units = [name for units in QUANTITIES.values() for name in units]
    raise UnitError(
        key, f"the unit {unit!r}", f"one of {', '.join(all_units)}{did_you_mean(unit, all_units)}"
    )
