"""Tests for encoding values into frames. The values of the other signals are never guessed."""

import pytest

from drivers.can.database.model import Message, Selection, Signal
from drivers.can.signals.encoding import compose


def signal(name, start, length, **more):
    return Signal(name=name, start=start, length=length, **more)


SPEED = signal("Speed", 0, 16, scale=0.5, low=0, high=3000, unit="rpm")
MODE = signal("Mode", 23, 4, is_big_endian=True, labels=((0, "off"), (3, "auto")))
PUMP = Message(name="Pump", identifier=0x200, length=4, signals=(SPEED, MODE))


def test_writing_one_signal_preserves_all_other_bits():
    last = bytes.fromhex("00005a99")
    assert compose(PUMP, {"Speed": 1200}, last) == bytes.fromhex("60095a99")
    assert compose(PUMP, {"Mode": "auto"}, last) == bytes.fromhex("00003a99")
    assert compose(PUMP, {"Mode": 15}, last) == bytes.fromhex("0000fa99")


def test_other_signals_need_start_values_without_a_previous_frame():
    with pytest.raises(ValueError, match=r"no frame of Pump \(0x200\) yet and no start value of Mode"):
        compose(PUMP, {"Speed": 1200}, None)
    started = Message(
        name="Pump", identifier=0x200, length=4, signals=(SPEED, signal("Mode", 16, 4, start_value=2))
    )
    assert compose(started, {"Speed": 1200}, None) == bytes.fromhex("60090200")


def test_unwritten_j1939_signals_are_sent_as_not_available():
    control = Message(
        name="TSC1", identifier=0, length=4, signals=(SPEED, signal("Mode", 16, 2)), is_j1939=True
    )
    assert compose(control, {"Speed": 1200}, None) == bytes.fromhex("6009ffff")


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"Speed": 3001}, "found 3001 for Speed, expected 0 to 3000 rpm, as defined in the database"),
        ({"Speed": float("nan")}, "expected a number"),
        ({"Speed": None}, "expected a number"),
        ({"Mode": 16}, "found 16 for Mode, expected 0 to 15, the range of its bits"),
        ({"Mode": "fast"}, "found 'fast' for Mode, expected off or auto"),
    ],
)
def test_invalid_values_are_rejected(values, expected):
    with pytest.raises(ValueError, match=expected):
        compose(PUMP, values, bytes(4))


def test_range_may_have_only_one_limit():
    message = Message(
        name="X",
        identifier=0,
        length=2,
        signals=(signal("A", 0, 8, low=10), signal("B", 8, 8, high=100, unit="%")),
    )
    with pytest.raises(ValueError, match="found 9 for A, expected at least 10, as"):
        compose(message, {"A": 9}, bytes(2))
    with pytest.raises(ValueError, match="found 101 for B, expected at most 100 %, as"):
        compose(message, {"B": 101}, bytes(2))
    assert compose(message, {"A": 200, "B": 0}, b"\0\7") == b"\xc8\0"


def test_reserved_j1939_value_is_rejected():
    control = Message(name="X", identifier=0, length=1, signals=(signal("A", 0, 8),), is_j1939=True)
    assert compose(control, {"A": 250}, None) == b"\xfa"
    with pytest.raises(ValueError, match="this one is reserved to mean no valid value"):
        compose(control, {"A": 255}, None)


MOTOR = Message(
    name="Motor",
    identifier=0x300,
    length=3,
    signals=(
        signal("Which", 0, 8, is_multiplexer=True),
        signal("Left", 8, 8, selection=Selection("Which", (range(1, 2),))),
        signal("Right", 8, 8, selection=Selection("Which", (range(2, 3), range(5, 8)))),
        signal("Trim", 16, 8, selection=Selection("Which", (range(2, 3), range(5, 8)))),
    ),
)


def test_signal_is_sent_with_its_multiplexer_value():
    assert compose(MOTOR, {"Left": 9}, b"\x01\x05\x77") == b"\x01\x09\x77"
    # the multiplexer already selects it
    assert compose(MOTOR, {"Right": 9}, b"\x06\x05\x77") == b"\x06\x09\x77"
    with pytest.raises(ValueError, match="found Which = 1 with Right, expected 2 or 5 to 7"):
        compose(MOTOR, {"Right": 9, "Which": 1}, b"\x01\x05\x77")


def test_switching_multiplexer_takes_other_signals_from_earlier_frame():
    with pytest.raises(ValueError, match="no start value of Trim"):
        compose(MOTOR, {"Right": 9}, b"\x01\x05\x77")
    assert (
        compose(MOTOR, {"Right": 9}, b"\x01\x05\x77", [b"\x01\x00\x00", b"\x05\x01\x33"]) == b"\x02\x09\x33"
    )


def test_bit_field_without_database_requires_a_previous_frame():
    partial = Message(
        name="0x400", identifier=0x400, length=2, signals=(signal("8|8@1+", 8, 8),), is_partial=True
    )
    with pytest.raises(ValueError, match="found no frame of 0x400 yet"):
        compose(partial, {"8|8@1+": 1}, None)
    assert compose(partial, {"8|8@1+": 1}, b"\xaa\xbb\xcc") == b"\xaa\x01\xcc"
