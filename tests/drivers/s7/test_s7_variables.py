"""Parsing of S7 addresses, and blocks that decode to the same values as their individual variables."""

from __future__ import annotations

import math
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.s7.blocks import plan_blocks
from drivers.s7.variable import CODES, Area, Variable
from gateway.core.errors import ConfigError
from tests.drivers.s7.s7_site import parts_of


@pytest.mark.parametrize(
    ("at", "kind", "place"),
    [
        ("DB10.DBD4", "Real", "DB10.4.0 real"),
        ("%db10.dbx 0.3", None, "DB10.0.3 bool"),
        ("DB10.4.0", "float32", "DB10.4.0 real"),
        ("DB10.DBX8.0", "STRING [20]", "DB10.8.0 string"),
        ("E1.7", None, "I1.7 bool"),
        ("AB2", None, "Q2.0 byte"),
        ("%MW20", "Int", "M20.0 int"),
        ("VW100", "word", "DB1.100.0 word"),
    ],
)
def test_addresses(tmp_path, at, kind, place):
    [[variable]] = parts_of(
        tmp_path, {"t": {"at": at, **({"type": kind} if kind else {})}}
    ).variables.values()
    assert f"{variable} {variable.type}" == place


@pytest.mark.parametrize(
    ("tag", "fault"),
    [
        ({"at": "DB10.DBW4"}, "an address without a type"),
        ({"at": "DB10.4.0"}, "an address without a type"),
        ({"at": "DB10.DBW4", "type": "real"}, "real of 4 bytes, expected a type of 2 bytes"),
        ({"at": "DB10.DBW4", "type": "bool"}, "bool at an address without a bit"),
        ({"at": "M0.3", "type": "int"}, "int at bit 3"),
        ({"at": "M0.8"}, "expected an address such as"),
        ({"at": "DB0.DBB0"}, "expected an address such as"),
        ({"at": 40001}, "expected an address such as"),
        ({"at": "MD0", "type": "rael"}, "real"),
        ({"at": "DB1.0.0", "type": "String[255]"}, "with its declared length"),
        ({"at": "MB0", "encoding": "utf-8"}, "only for a string"),
        ({"at": "I0.0", "write": {}}, "write: for an input"),
    ],
)
def test_errors_include_line_number(tmp_path, tag, fault):
    with pytest.raises(ConfigError, match=rf"gateway\.yaml:\d+:\d+.*{fault}"):
        parts_of(tmp_path, {"t": tag})


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        *[
            (kind, "a supported type")
            for kind in ("S5Time", "WString", "WString[10]", "WChar", "DT", "Timer")
        ],
        ("LTime", "LInt, which reads it as nanoseconds"),
        ("LWord", "ULInt"),
        ("LWrod", "bool, byte"),
        ("S5Tim", "bool, byte"),
    ],
)
def test_an_unsupported_type_gets_no_hint_that_would_give_wrong_values(tmp_path, kind, expected):
    with pytest.raises(ConfigError, match=f"expected {expected}") as error:
        parts_of(tmp_path, {"t": {"at": "DB1.0.0", "type": kind}})
    assert "did you mean" not in str(error.value)


VARIABLES = st.builds(
    lambda db, byte, bit, kind: Variable(Area.DATA_BLOCK, db, byte, bit * (kind == "bool"), kind),
    st.integers(1, 2),
    st.integers(0, 600),
    st.integers(0, 7),
    st.sampled_from(sorted(CODES.keys() - {"string"})),
)


@given(st.lists(VARIABLES, min_size=1, max_size=60), st.binary(min_size=608, max_size=608))
def test_a_block_decodes_as_each_variable_would_alone(variables, memory):
    decoded = {}
    for block in plan_blocks(variables, 222):
        assert block.size <= 222
        assert len({variable.db for variable, _ in block.members}) == 1
        data = memory[block.first.byte : block.first.byte + block.size]
        decoded.update(zip(block.columns, block.decode(data), strict=True))
    for column, variable in enumerate(variables):
        [alone] = struct.unpack_from(f">{variable.code}", memory, variable.byte)
        if variable.type == "bool":
            assert decoded[column] is bool(alone >> variable.bit & 1)
        elif not math.isfinite(alone):
            assert decoded[column] is None
        else:
            assert variable.encode(decoded[column]) == memory[variable.byte : variable.byte + variable.size]


def test_a_thousand_reals_take_few_requests():
    reals = [Variable(Area.DATA_BLOCK, 1, 4 * number, 0, "real") for number in range(1000)]
    assert len(plan_blocks(reals, 462)) == 9
