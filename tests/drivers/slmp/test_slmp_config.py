"""Addresses and types as users copy them from GX Works, and the errors for those that do not fit."""

import re

import pytest

from drivers.slmp.variable import parse_type
from gateway.core.errors import ConfigError
from tests.drivers.slmp.slmp_rig import plan_of, tag_keys, variable
from tests.support.declared_limits import reaches


@pytest.mark.parametrize(
    ("text", "series", "device", "first_bit", "shown"),
    [
        ("X17", "iq-f", "X", 15, "X17"),
        ("X17", "iq-r", "X", 23, "X17"),
        ("x010", "iq-f", "X", 8, "X10"),
        ("Y0A0", "l", "Y", 160, "Y0A0"),
        ("B10", "iq-f", "B", 16, "B10"),
        ("BA", "q", "B", 10, "B0A"),
        ("SB1F", "q", "SB", 31, "SB1F"),
        ("W10.F", "iq-f", "W", 271, "W10.F"),
        ("ZR10 INT", "q", "ZR", 160, "ZR10"),
        ("SN2 INT", "q", "STN", 32, "STN2"),
        ("K4X20 WORD", "iq-f", "X", 16, "K4X20"),
    ],
)
def test_addresses(text, series, device, first_bit, shown):
    parsed = variable(text)
    assert (parsed.at.device.name, parsed.bits(series).start, str(parsed.at)) == (device, first_bit, shown)
    assert variable(shown).at == parsed.at


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Word [Signed]", "INT"),
        ("Double Word [Unsigned]/Bit String [32-bit]", "DWORD"),
        ("FLOAT [Single Precision](0..3)", "REAL[4]"),
        ("ARRAY [-1..1] OF INT", "INT[3]"),
        ("Bit(0..15)", "BOOL[16]"),
        ("string[32]", "STRING(32)"),
        ("String [Unicode](8)", "WSTRING(8)"),
    ],
)
def test_types(text, expected):
    assert str(parse_type(text)) == expected


@reaches("drivers.slmp.wire.frames.WORDS_MAX")
@pytest.mark.parametrize(
    ("text", "keys", "error"),
    [
        ("D0", {}, "a word without a type"),
        ("T5 INT", {}, "TN5 for its current value, or TS5 for its contact"),
        ("D1A INT", {}, "a decimal number after D"),
        ("D1.10", {}, "D100.A for bit 10"),
        ("M1.2", {}, "after a word device"),
        ("D16777216 INT", {}, "up to D16777215"),
        ("D16777215 DINT", {}, "ends by D16777215"),
        ("M0 INT", {}, "K4M0"),
        ("D0 BOOL", {}, "such as D0.0"),
        ("D0.1 INT", {}, "expected BOOL"),
        ("K5M0 INT", {}, "DINT or DWORD"),
        ("D0 STRING", {}, "a text with its length"),
        ("D0 INT[2,2]", {}, "one dimension"),
        ("D0 INT[961]", {}, "at most 960 words"),
        ("M0 BOOL[3585]", {}, "3584 bits"),
        ("D0 STRING(4) utf-16", {}, "the type WSTRING"),
        ("D0 INT ascii", {}, "only for a STRING"),
        ("X18", {}, "X and Y are octal"),
        ("X1", {"write": {}}, "write: for an input"),
        ("K2Y0 WORD", {"write": {}}, "each bit of Y"),
        ("D0.1", {"write": {}}, "bit_write: rmw on the device"),
        ("D0 INT", {"write": {"pulse": "1s"}}, "pulse for type INT"),
    ],
)
def test_a_tag_that_does_not_fit_is_rejected(tmp_path, text, keys, error):
    with pytest.raises(ConfigError, match=re.escape(error)):
        plan_of(tmp_path, {"t": tag_keys(text) | keys}, series="iq-f")


@pytest.mark.parametrize(("keys", "error"), [({"series": None}, "series"), ({"host": "127.0.0.1"}, "port")])
def test_the_series_and_the_port_are_never_guessed(tmp_path, keys, error):
    with pytest.raises(ConfigError, match=error):
        plan_of(tmp_path, {"t": "M0"}, **keys)
