"""Tests for parsing signal addresses."""

import pytest
from pydantic_core import PydanticCustomError

from drivers.can.signals.address import BitField, NamedSignal, parse
from drivers.can.wire.frame import EXTENDED


@pytest.mark.parametrize(
    ("text", "identifier", "bits"),
    [
        ("0x123:24|16@1+", 0x123, "24|16@1+"),
        (" 0x7FF : 7|8@0- ", 0x7FF, "7|8@0-"),
        ("291:24|16@1+", 0x123, "24|16@1+"),
        ("0x123x:24|16@1+", 0x123 | EXTENDED, "24|16@1+"),
        ("0x0123:24|16@1+", 0x123 | EXTENDED, "24|16@1+"),
        ("0x18FEF100:8|16@1+(0.00390625,0)", 0x18FEF100 | EXTENDED, "8|16@1+ (0.00390625,0)"),
        ("0x123:0|32@1f", 0x123, "0|32@1f"),
        ("0x123:0|8@1+=2:24|16@1+", 0x123, "0|8@1+=2:24|16@1+"),
        ("0x123:0|4@1+=2:8|4@1+ = 1:24|16@1+", 0x123, "0|4@1+=2:8|4@1+=1:24|16@1+"),
    ],
)
def test_bit_field_addresses_are_parsed(text, identifier, bits):
    parsed = parse(text)
    assert isinstance(parsed, BitField)
    assert (parsed.identifier, parsed.signal.name) == (identifier, bits)
    assert parse(str(parsed)) == parsed


def test_pgn_and_named_addresses_are_parsed():
    pgn = parse("pgn:61444:24|16@1+ (0.125,0)")
    assert (pgn.identifier, pgn.is_pgn, pgn.signal.scale) == (61444, True, 0.125)
    assert parse("EEC1.EngineSpeed") == NamedSignal("EEC1", "EngineSpeed")
    assert parse("2nd Gear.ABS-1") == NamedSignal("2nd Gear", "ABS-1")
    for text in ("spn:100", "0x6041/0", "speed", ""):
        assert parse(text) is None


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0x123:24|16", "an identifier and bits as in DBC files"),
        ("0x123:24|0@1+", "a length of at least 1 bit"),
        ("0x123:0|24@1f", "16, 32 or 64 bits"),
        ("0x123:0|8@1+ (0,5)", "a number other than 0"),
        ("0x123:0|8@1+ (1..2,5)", "a number such as 0.125"),
        ("0x20000000:0|8@1+", "a 29-bit identifier up to 0x1FFFFFFF"),
        ("pgn:300000:0|8@1+", "a PGN from 0 to 262143"),
        ("0x123:hello=2:0|8@1+", "an unscaled integer bit field and its value, such as 0|8@1+=2"),
    ],
)
def test_invalid_addresses_are_rejected(text, expected):
    with pytest.raises(PydanticCustomError) as raised:
        parse(text)
    assert expected in raised.value.message()
