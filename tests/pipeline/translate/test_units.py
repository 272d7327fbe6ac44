"""Unit conversions: a round trip for every pair, and reference values from pint 0.25."""

from __future__ import annotations

import math

import pytest

from gateway.core.point import ValueType
from gateway.pipeline.translate.expressions.expression import Kind, compile_expression
from gateway.pipeline.translate.expressions.expression_inverse import invert
from gateway.pipeline.translate.units import QUANTITIES, UnitError, conversion, standard_unit


@pytest.mark.parametrize(
    ("value", "source", "target", "result"),
    [
        (14.7, "psi", "bar", 1.0135293220957495),
        (98.6, "°F", "°C", 37.00000000000006),
        (-40.0, "°C", "°F", -40.000000000000064),
        (300.0, "K", "°F", 80.32999999999997),
        (1.0, "atm", "psi", 14.695948775513447),
        (2.5, "kgf/cm²", "bar", 2.4516625000000003),
        (10.0, "gal", "L", 37.85411783999999),
        (100.0, "gal/min", "m³/h", 22.712470703999994),
        (500.0, "ft³/min", "L/s", 235.97372159999992),
        (6.0, "ft", "m", 1.8287999999999998),
        (3.0, "lb", "g", 1360.7771100000002),
        (50.0, "lbf", "N", 222.41108076302504),
        (1.5, "kWh", "MJ", 5.3999999999999995),
        (60.0, "mi/h", "km/h", 96.56064),
        (7.0, "oz", "kg", 0.19844666187500004),
    ],
)
def test_conversions_match_pint(value: float, source: str, target: str, result: float) -> None:
    expression = compile_expression(conversion(source, target), value=Kind.FLOAT)
    assert math.isclose(expression.call(value), result, rel_tol=1e-13)


def test_every_pair_round_trips() -> None:
    for units in QUANTITIES.values():
        for source in units:
            for target in units:
                forward = compile_expression(conversion(source, target), value=Kind.FLOAT)
                back = invert(forward, into=ValueType.FLOAT)
                assert back is not None
                for value in (0.0, -40.0, 123.456):
                    actual = back(forward.call(value))
                    assert isinstance(actual, float)
                    assert math.isclose(actual, value, rel_tol=1e-12, abs_tol=1e-9), (source, target)


def test_exact_reference_points_convert_exactly() -> None:
    for value, source, target, result in (
        (212.0, "°F", "°C", 100.0), (-40.0, "°F", "°C", -40.0), (25.0, "°C", "K", 298.15),
        (1.0, "in", "mm", 25.4), (90.0, "rpm", "Hz", 1.5), (1.0, "bar", "kPa", 100.0),
        (3.6, "km/h", "m/s", 1.0),
    ):  # fmt: skip
        actual = compile_expression(conversion(source, target), value=Kind.FLOAT).call(value)
        assert math.isclose(actual, result, rel_tol=1e-15), (source, target, actual)
    assert conversion("bar", "bar") == "value"
    celsius = compile_expression(conversion("°F", "°C"), value=Kind.INT)
    assert [celsius.call(32 + 9 * tenth) for tenth in range(-40, 200)] == [5 * n for n in range(-40, 200)]


def test_unknown_or_incompatible_units_are_rejected() -> None:
    with pytest.raises(UnitError, match="did you mean 'bar'"):
        conversion("psi", "baar")
    with pytest.raises(UnitError, match="from: found the unit 'cal'"):
        conversion("cal", "J")
    with pytest.raises(UnitError, match="to: found 'm' for 'psi', expected one of Pa"):
        conversion("psi", "m")


@pytest.mark.parametrize(
    ("unit", "spellings"),
    [
        ("kWh", ["KWH", "kwh", "kW h", "kW·h", "kWhr", "Kilowatt-hours"]),
        ("A", ["Amps", "AMPERE", "amp"]),
        ("kvarh", ["kVArh", "KVARH"]),
        ("kVA", ["KVA", "kva"]),
        ("MWh", ["MWH", "megawatt hours"]),
        ("mA", ["milliamps"]),
        ("", ["mW", "mw", "mwh", "MA", "MV", "mvar", "Ah", "a", "mPa"]),
    ],
)
def test_spellings_are_understood_and_milli_is_never_mega(unit: str, spellings: list[str]) -> None:
    assert {standard_unit(spelling) for spelling in spellings} == {unit}


def test_every_standard_unit_is_its_own_spelling() -> None:
    units = [unit for units in QUANTITIES.values() for unit in units]
    assert [standard_unit(unit) for unit in units] == units
