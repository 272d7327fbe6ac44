"""The conversion between points and wire forms. The codes are those of IEC 60870-5-101 §7.2.6."""

from __future__ import annotations

import math
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gateway.core import quality as q
from gateway.core.command import SET, Action, Operation
from gateway.core.point import Value, ValueType
from gateway.core.values.conversion import Conversion, ConversionError, WireForm
from gateway.core.values.point_kind import PointKind, PointTraits

BOOL, INT, FLOAT = map(PointTraits.of_type, (ValueType.BOOL, ValueType.INT, ValueType.FLOAT))
DOUBLE, STEP, COUNTER = (
    PointTraits(type=ValueType.INT, kind=kind, command_kind=kind)
    for kind in (PointKind.DOUBLE, PointKind.STEP, PointKind.COUNTER)
)
AS_SWITCH, AS_INT, AS_FLOAT, AS_DOUBLE, AS_STEP = (
    WireForm(kind=traits.kind, type=traits.type) for traits in (BOOL, INT, FLOAT, DOUBLE, STEP)
)
AS_SINGLE = replace(AS_FLOAT, is_single=True)
AS_PERCENT = replace(AS_INT, scale=100 / 32768, full_scale=32768)
AS_UNSIGNED = replace(AS_INT, kind=PointKind.COUNTER, is_unsigned=True)
SCALES = st.sampled_from([1.0, 0.1, 0.01, 0.3, 10.0, -0.5])


@pytest.mark.parametrize(
    ("point", "wire", "shown"),
    [
        (DOUBLE, AS_SWITCH, {0: None, 1: False, 2: True, 3: None}),
        (DOUBLE, AS_DOUBLE, {0: 0, 1: 1, 2: 2, 3: 3}),
        (DOUBLE, AS_INT, {0: 0, 1: 1, 2: 2, 3: 3}),
        (BOOL, AS_DOUBLE, {False: 1, True: 2}),
        (INT, AS_DOUBLE, {2: 2, 4: None}),
        (INT, replace(AS_DOUBLE, is_strict=True), {2: 2, 3: 3}),
        (INT, AS_SWITCH, {0: False, 7: True}),
        (INT, replace(AS_SWITCH, is_strict=True), {1: True, 2: None}),
        (STEP, AS_SWITCH, {1: None}),
        (INT, AS_PERCENT, {50: 16384, 100: 32767, -100: -32768}),
        (COUNTER, AS_UNSIGNED, {2**31 - 1: 2**31 - 1, -(2**31): 2**31, -1: 2**32 - 1}),
        (INT, AS_UNSIGNED, {-1: None}),
        (FLOAT, replace(AS_INT, scale=0.1), {0.3: 3, math.inf: None}),
    ],
)
def test_values_are_shown_by_kind(point: PointTraits, wire: WireForm, shown: dict[float, Value]) -> None:
    conversion, uncertain = Conversion(point=point, wire=wire), q.UNCERTAIN | q.STALE
    for value, expected in shown.items():
        actual, quality = conversion.to_wire(value, uncertain)
        assert (actual, type(actual)) == (expected, type(expected))
        assert q.is_bad(quality) if expected is None else quality == uncertain


@pytest.mark.parametrize(
    ("point", "wire", "written", "rejected"),
    [
        (DOUBLE, AS_SWITCH, {False: 1, True: 2}, []),
        (BOOL, AS_DOUBLE, {1: False, 2: True}, [0, 3]),
        (BOOL, AS_INT, {0: False, 1: True}, [2]),
        (STEP, AS_STEP, {1: 1, 2: 2}, [0, 3]),
        (STEP, replace(AS_INT, has_codes=True), {2: 2}, []),
        (STEP, AS_INT, {}, [1, 2]),
        (INT, AS_STEP, {}, [1, 2]),
        (INT, AS_PERCENT, {9830: 30, 19660: 60, 19661: 60, 32767: 100}, [9994]),
        (INT, AS_SINGLE, {1500.0: 1500}, [1500.5, math.nan]),
        (INT, replace(AS_INT, scale=0.1), {210: 21}, [211, 215]),
        (FLOAT, replace(AS_INT, scale=0.01), {95: 0.95}, []),
        (FLOAT, AS_SINGLE, {21.100000381469727: 21.1}, [math.inf]),
    ],
)
def test_commands_are_exact_or_rejected(
    point: PointTraits, wire: WireForm, written: dict[float, Value], rejected: list[float]
) -> None:
    conversion = Conversion(point=point, wire=wire)
    assert repr({sent: conversion.from_wire(sent) for sent in written}) == repr(written)
    for sent in rejected:
        with pytest.raises(ConversionError):
            conversion.from_wire(sent)


def test_only_the_wire_form_of_a_limit_becomes_the_limit() -> None:
    conversion = Conversion(point=FLOAT, wire=AS_INT, low=0.9, high=9.6)
    assert [conversion.from_wire(sent) for sent in (0, 10, 11)] == [0, 9.6, 11]


def test_write_expression_receives_the_code_of_a_step() -> None:
    conversion, action = Conversion(point=INT, wire=AS_STEP, takes_codes=True), Action(Operation.RAISE)
    assert (conversion.from_wire(2, action), conversion.action_from_wire(action)) == (2, SET)


def transmit(conversion: Conversion, value: Value) -> Value:
    shown, quality = conversion.to_wire(value, q.GOOD)
    assert quality == q.GOOD
    return struct.unpack("f", struct.pack("f", shown))[0] if conversion.wire.is_single else shown


@given(
    value=st.integers(-30_000, 30_000) | st.integers(-(10**7), 10**7).map(lambda number: number / 1000),
    wire=st.builds(
        replace, st.sampled_from([AS_INT, AS_SINGLE]), scale=SCALES, offset=st.sampled_from([0.0, -40.0])
    ),
    margin=st.sampled_from([0, 100]),
)
def test_value_that_was_read_can_be_written_back(value: float, wire: WireForm, margin: int) -> None:
    point = INT if isinstance(value, int) else FLOAT
    conversion = Conversion(point=point, wire=wire, low=value - margin, high=value + margin)
    shown = transmit(conversion, value)
    written = conversion.from_wire(shown)
    assert isinstance(written, type(value))
    assert conversion.low <= written <= conversion.high
    assert transmit(conversion, written) == shown


def test_every_percentage_survives_a_normalized_value() -> None:
    conversion = Conversion(point=INT, wire=AS_PERCENT)
    for percent in range(-100, 101):
        assert conversion.from_wire(transmit(conversion, percent)) == percent


@given(st.integers(-30_000, 30_000), SCALES)
def test_fast_path_gives_the_same_number(value: int, scale: float) -> None:
    conversion = Conversion(point=INT, wire=replace(AS_INT, scale=scale))
    divisor = conversion.divisor()
    assert divisor is not None
    assert round(value / divisor) == transmit(conversion, value)
