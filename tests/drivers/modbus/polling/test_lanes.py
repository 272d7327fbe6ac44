"""Change detection on the raw bytes of a block agrees with comparing the decoded values."""

from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.modbus.decode import compile_block
from drivers.modbus.field import ORDERS, DataType, Field
from drivers.modbus.polling.lanes import build_lanes
from drivers.modbus.polling.scan import BlockRead
from drivers.modbus.wire.pdu import Table
from gateway.core.values.scale import Scale

SCALE = Scale.from_factor(0.1, -40.0)


def fields_of(kind, count, **rest):
    size = 2 if kind in {DataType.UINT32, DataType.INT32} else 1
    return [Field(type=kind, start=7 + size * number, **rest) for number in range(count)]


def block_of(fields):
    last = fields[-1]
    count = last.start + last.extent - 7
    decode = compile_block(fields, table=Table.HOLDING_REGISTERS, start=7, count=count)
    columns = tuple(range(len(fields)))
    lanes = build_lanes(fields, starts=[field.start - 7 for field in fields])
    return BlockRead(block=None, pdu=b"", decode=decode, columns=columns, lanes=lanes), 2 * count


@given(
    kind=st.sampled_from([DataType.UINT16, DataType.INT16, DataType.UINT32, DataType.INT32]),
    order=st.sampled_from(["ABCD", "CDAB", "DCBA"]),
    scale=st.sampled_from([None, SCALE]),
    data=st.data(),
)
def test_unlike_is_set_exactly_when_every_value_changed(kind, order, scale, data):
    read, size = block_of(fields_of(kind, 5, order=ORDERS[order], scale=scale))
    register = st.sampled_from([b"\x00\x00", b"\x00\x01", b"\x80\x00", b"\xff\xff"])
    scans = data.draw(st.lists(st.lists(register, min_size=size // 2, max_size=size // 2), min_size=2))
    for registers in scans:
        before, raw = read.values, read.raw
        read.decode_response(b"".join(registers))
        if read.raw == raw:
            continue
        differs = bool(before) and all(new != old for new, old in zip(read.values, before, strict=True))
        assert (read.unlike is before) is differs
        assert read.unlike in (None, before)


def test_unlike_is_unset_after_a_failure_or_a_bad_value():
    read, _size = block_of(fields_of(DataType.UINT16, 2, invalid=(0xFFFF,)))
    read.decode_response(b"\0\1\0\2")
    read.decode_response(b"\0\3\xff\xff")
    assert read.unlike is None
    read.decode_response(b"\0\4\0\5")
    assert read.unlike is None
    read.decode_response(b"\0\6\0\7")
    assert read.unlike == (4, 5)
    read.fail(2 << 16)
    assert read.unlike is None
    read.decode_response(b"\0\1\0\1")
    assert read.unlike is None


@pytest.mark.parametrize(
    "fields",
    [
        [],
        fields_of(DataType.FLOAT32, 2),  # 0.0 and -0.0 are equal
        [*fields_of(DataType.UINT16, 1), Field(type=DataType.UINT32, start=8)],
        [Field(type=DataType.UINT16, start=8)],  # a gap before it
        fields_of(DataType.UINT16, 2, bits=(0, 3)),
        fields_of(DataType.UINT16, 2, scale=Scale(1, 10**30, 3)),
    ],
)
def test_other_blocks_are_compared_by_value(fields):
    assert build_lanes(fields, starts=[field.start - 7 for field in fields]) is None
    assert Fraction(SCALE.shift, SCALE.denominator) == -40
