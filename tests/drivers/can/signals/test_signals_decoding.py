"""Frames to values: what is short, reserved, or belongs to another multiplexer value."""

import struct

import pytest

from drivers.can.database.model import Message, Selection, Signal
from drivers.can.signals.decoding import ELSEWHERE, NOT_AVAILABLE, SENDER_ERROR, TOO_SHORT, compile_decoder
from gateway.core.point import ValueType


def signal(name, start, length, **more):
    return Signal(name=name, start=start, length=length, **more)


def message(*signals, length=8, **more):
    return Message(name="Engine", identifier=0x123, length=length, signals=signals, **more)


def decoded(one, data, kinds=None):
    names = [part.name for part in one.signals]
    values, quality = compile_decoder(one, names, kinds)(data)
    return dict(
        zip(names, zip(values, [quality] * len(names) if quality == 0 else quality, strict=True), strict=True)
    )


def test_a_short_frame_has_the_signals_that_fit_and_a_long_one_has_all():
    engine = message(signal("A", 0, 16), signal("B", 23, 16, is_big_endian=True), signal("C", 40, 8))
    data = bytes.fromhex("3412 5678 00 09")
    assert decoded(engine, data) == {"A": (0x1234, 0), "B": (0x5678, 0), "C": (9, 0)}
    assert decoded(engine, data + b"\xff" * 58) == decoded(engine, data)
    assert decoded(engine, data[:4]) == {"A": (0x1234, 0), "B": (0x5678, 0), "C": (None, TOO_SHORT)}
    assert decoded(engine, data[:3]) == {"A": (0x1234, 0), "B": (None, TOO_SHORT), "C": (None, TOO_SHORT)}
    assert {one for _, one in decoded(engine, b"").values()} == {TOO_SHORT}


@pytest.mark.parametrize(
    ("length", "raw", "expected"),
    [
        (8, 0xFA, (0xFA, 0)),
        (8, 0xFB, (None, NOT_AVAILABLE)),
        (8, 0xFE, (None, SENDER_ERROR)),
        (8, 0xFF, (None, NOT_AVAILABLE)),
        (16, 0xFAFF, (0xFAFF, 0)),
        (16, 0xFE01, (None, SENDER_ERROR)),
        (16, 0xFF00, (None, NOT_AVAILABLE)),
        (32, 0xFAFFFFFF, (0xFAFFFFFF, 0)),
        (32, 0xFE000000, (None, SENDER_ERROR)),
        (2, 1, (1, 0)),
        (2, 2, (None, SENDER_ERROR)),
        (2, 3, (None, NOT_AVAILABLE)),
        (4, 13, (13, 0)),
        (1, 1, (1, 0)),
    ],
)
def test_reserved_values_of_j1939_are_no_numbers(length, raw, expected):
    data = raw.to_bytes(8, "little")
    assert decoded(message(signal("A", 0, length), is_j1939=True), data)["A"] == expected
    assert decoded(message(signal("A", 0, length)), data)["A"] == (raw, 0)


def test_a_state_that_the_database_names_is_one_on_j1939_too():
    named = signal("Mode", 0, 2, labels=((2, "Speed control"), (3, "Not available")))
    assert decoded(message(named, is_j1939=True), b"\x02")["Mode"] == (2, 0)
    assert decoded(message(named, is_j1939=True), b"\x03")["Mode"] == (None, NOT_AVAILABLE)


def test_named_values_beyond_the_range_are_no_measurements():
    level = signal("Level", 0, 7, low=0, high=100, labels=((126, "Init"), (127, "Fehler"), (50, "half")))
    tank = message(level, signal("Speed", 8, 10, scale=0.5, low=0, high=600, labels=((1023, "SPEED_SNA"),)))
    assert decoded(tank, bytes((50, 10, 0))) == {"Level": (50, 0), "Speed": (5.0, 0)}
    assert decoded(tank, bytes((126, 0xFF, 3))) == {
        "Level": (None, NOT_AVAILABLE),
        "Speed": (None, NOT_AVAILABLE),
    }
    assert decoded(tank, bytes((127, 10, 0))) == {"Level": (None, SENDER_ERROR), "Speed": (5.0, 0)}
    assert decoded(tank, bytes((110, 10, 0)))["Level"] == (
        110,
        0,
    )  # the database may be wrong about its range


def test_states_that_are_called_errors_are_states():
    door = signal("Door", 0, 2, labels=((0, "closed"), (1, "open"), (2, "error"), (3, "invalid")))
    assert decoded(message(door), b"\x02")["Door"] == (2, 0)
    assert decoded(message(door), b"\x03")["Door"] == (None, NOT_AVAILABLE)


def test_what_is_no_number_is_bad():
    level = message(signal("Level", 0, 32, is_float=True), signal("Rest", 32, 32, is_float=True))
    data = struct.pack("<ff", float("nan"), 1.5)
    assert decoded(level, data) == {"Level": (None, NOT_AVAILABLE), "Rest": (1.5, 0)}
    assert decoded(level, struct.pack("<ff", 2.5, float("inf")))["Rest"] == (None, NOT_AVAILABLE)


def test_scaled_values_are_rounded_once():
    one = message(
        signal("A", 0, 16, scale=0.1), signal("B", 16, 16, scale=0.01, offset=-40.05, is_signed=True)
    )
    found = decoded(one, struct.pack("<Hh", 3, -7))
    assert found == {"A": (0.3, 0), "B": (-40.12, 0)}


def test_values_have_the_type_of_their_tag():
    mode = signal("Mode", 0, 8, labels=((1, "on"),))
    one = message(
        mode, signal("Count", 8, 8), signal("Flag", 16, 1), signal("Raw", 24, 16), signal("Text", 40, 24)
    )
    kinds = [ValueType.STRING, ValueType.FLOAT, ValueType.BOOL, ValueType.BYTES, ValueType.STRING]
    found = decoded(one, b"\x01\x05\x01\x0a\x0bAB\x00", kinds)
    values = {name: value for name, (value, _) in found.items()}
    assert values == {"Mode": "on", "Count": 5.0, "Flag": True, "Raw": b"\x0a\x0b", "Text": "AB"}
    assert isinstance(values["Count"], float)
    assert values["Flag"] is True


def multiplexed():
    """The multiplexer stands behind what it selects; a second one is below it."""
    first, second = Selection("Top", (range(1, 2),)), Selection("Top", (range(2, 5), range(9, 10)))
    return message(
        signal("A", 0, 8, selection=first),
        signal("B", 0, 8, selection=second),
        signal("C", 8, 8, selection=Selection("Below", (range(7, 8),))),
        signal("Below", 16, 8, selection=second, is_multiplexer=True),
        signal("Top", 56, 8, is_multiplexer=True),
        signal("Always", 48, 8),
    )


@pytest.mark.parametrize(
    ("frame", "there"),
    [
        ("05 06 07 00 00 00 08 01", {"A": 5, "Top": 1, "Always": 8}),
        ("05 06 07 00 00 00 08 02", {"B": 5, "C": 6, "Below": 7, "Top": 2, "Always": 8}),
        ("05 06 01 00 00 00 08 09", {"B": 5, "Below": 1, "Top": 9, "Always": 8}),
        ("05 06 07 00 00 00 08 63", {"Top": 0x63, "Always": 8}),
    ],
)
def test_multiplexers_say_what_is_in_the_frame(frame, there):
    found = decoded(multiplexed(), bytes.fromhex(frame))
    assert {name: value for name, (value, one) in found.items() if one != ELSEWHERE} == there


def test_a_frame_that_ends_before_its_multiplexer_has_none_of_its_signals():
    found = decoded(multiplexed(), bytes.fromhex("05060700000000"))
    assert found["Always"] == (0, 0)
    assert {found[name][1] for name in ("A", "B", "C", "Below", "Top")} == {TOO_SHORT}
