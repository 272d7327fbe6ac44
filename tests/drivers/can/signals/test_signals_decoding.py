"""Tests for decoding frames: short frames, reserved values and multiplexed signals."""

import struct

import pytest

from drivers.can.database.model import Message, Selection, Signal
from drivers.can.signals.decoding import NOT_AVAILABLE, NOT_SELECTED, SENDER_ERROR, TOO_SHORT, compile_decoder
from gateway.core.point import ValueType


def signal(name, start, length, **more):
    return Signal(name=name, start=start, length=length, **more)


def message(*signals, length=8, **more):
    return Message(name="Engine", identifier=0x123, length=length, signals=signals, **more)


def decode_signals(definition, data, kinds=None):
    names = [part.name for part in definition.signals]
    values, quality = compile_decoder(definition, names, kinds)(data)
    return dict(
        zip(names, zip(values, [quality] * len(names) if quality == 0 else quality, strict=True), strict=True)
    )


def test_short_frame_yields_signals_that_fit_and_long_frame_yields_all():
    engine = message(signal("A", 0, 16), signal("B", 23, 16, is_big_endian=True), signal("C", 40, 8))
    data = bytes.fromhex("3412 5678 00 09")
    assert decode_signals(engine, data) == {"A": (0x1234, 0), "B": (0x5678, 0), "C": (9, 0)}
    assert decode_signals(engine, data + b"\xff" * 58) == decode_signals(engine, data)
    assert decode_signals(engine, data[:4]) == {"A": (0x1234, 0), "B": (0x5678, 0), "C": (None, TOO_SHORT)}
    assert decode_signals(engine, data[:3]) == {
        "A": (0x1234, 0),
        "B": (None, TOO_SHORT),
        "C": (None, TOO_SHORT),
    }
    assert {quality for _, quality in decode_signals(engine, b"").values()} == {TOO_SHORT}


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
def test_j1939_reserved_values_give_bad_quality(length, raw, expected):
    data = raw.to_bytes(8, "little")
    assert decode_signals(message(signal("A", 0, length), is_j1939=True), data)["A"] == expected
    assert decode_signals(message(signal("A", 0, length)), data)["A"] == (raw, 0)


def test_labelled_state_overrides_j1939_reserved_value():
    named = signal("Mode", 0, 2, labels=((2, "Speed control"), (3, "Not available")))
    assert decode_signals(message(named, is_j1939=True), b"\x02")["Mode"] == (2, 0)
    assert decode_signals(message(named, is_j1939=True), b"\x03")["Mode"] == (None, NOT_AVAILABLE)


def test_labelled_values_outside_the_range_give_bad_quality():
    level = signal("Level", 0, 7, low=0, high=100, labels=((126, "Init"), (127, "Fehler"), (50, "half")))
    tank = message(level, signal("Speed", 8, 10, scale=0.5, low=0, high=600, labels=((1023, "SPEED_SNA"),)))
    assert decode_signals(tank, bytes((50, 10, 0))) == {"Level": (50, 0), "Speed": (5.0, 0)}
    assert decode_signals(tank, bytes((126, 0xFF, 3))) == {
        "Level": (None, NOT_AVAILABLE),
        "Speed": (None, NOT_AVAILABLE),
    }
    assert decode_signals(tank, bytes((127, 10, 0))) == {"Level": (None, SENDER_ERROR), "Speed": (5.0, 0)}
    assert decode_signals(tank, bytes((110, 10, 0)))["Level"] == (
        110,
        0,
    )  # the range in the database may be wrong


def test_state_labelled_error_is_a_valid_value():
    door = signal("Door", 0, 2, labels=((0, "closed"), (1, "open"), (2, "error"), (3, "invalid")))
    assert decode_signals(message(door), b"\x02")["Door"] == (2, 0)
    assert decode_signals(message(door), b"\x03")["Door"] == (None, NOT_AVAILABLE)


def test_nan_and_infinity_give_bad_quality():
    level = message(signal("Level", 0, 32, is_float=True), signal("Rest", 32, 32, is_float=True))
    data = struct.pack("<ff", float("nan"), 1.5)
    assert decode_signals(level, data) == {"Level": (None, NOT_AVAILABLE), "Rest": (1.5, 0)}
    assert decode_signals(level, struct.pack("<ff", 2.5, float("inf")))["Rest"] == (None, NOT_AVAILABLE)


def test_scaled_values_are_rounded_once():
    definition = message(
        signal("A", 0, 16, scale=0.1), signal("B", 16, 16, scale=0.01, offset=-40.05, is_signed=True)
    )
    result = decode_signals(definition, struct.pack("<Hh", 3, -7))
    assert result == {"A": (0.3, 0), "B": (-40.12, 0)}


def test_values_have_the_type_of_their_tag():
    mode = signal("Mode", 0, 8, labels=((1, "on"),))
    definition = message(
        mode, signal("Count", 8, 8), signal("Flag", 16, 1), signal("Raw", 24, 16), signal("Text", 40, 24)
    )
    kinds = [ValueType.STRING, ValueType.FLOAT, ValueType.BOOL, ValueType.BYTES, ValueType.STRING]
    result = decode_signals(definition, b"\x01\x05\x01\x0a\x0bAB\x00", kinds)
    values = {name: value for name, (value, _) in result.items()}
    assert values == {"Mode": "on", "Count": 5.0, "Flag": True, "Raw": b"\x0a\x0b", "Text": "AB"}
    assert isinstance(values["Count"], float)
    assert values["Flag"] is True


def multiplexed_message():
    """Return a message with two nested multiplexers, located after the signals that they select."""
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
def test_multiplexers_select_the_signals_in_a_frame(frame, there):
    result = decode_signals(multiplexed_message(), bytes.fromhex(frame))
    assert {name: value for name, (value, quality) in result.items() if quality != NOT_SELECTED} == there


def test_frame_ending_before_multiplexer_has_no_multiplexed_signals():
    result = decode_signals(multiplexed_message(), bytes.fromhex("05060700000000"))
    assert result["Always"] == (0, 0)
    assert {result[name][1] for name in ("A", "B", "C", "Below", "Top")} == {TOO_SHORT}


def test_equal_messages_share_a_decoder_unless_they_decode_differently():
    def decoder(scale):
        return compile_decoder(message(signal("Speed", 0, 64, scale=scale)), ["Speed"], [ValueType.FLOAT])

    assert decoder(3) is decoder(3)
    assert decoder(3) is not decoder(3.0)
