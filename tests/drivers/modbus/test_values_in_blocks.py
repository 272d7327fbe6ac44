"""Block decoding of arbitrary fields matches a simple per-field reference decoder."""

from __future__ import annotations

import math
import struct
from datetime import UTC, datetime

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.cell import BAD_OUT_OF_RANGE, NOT_A_VALUE, UNCERTAIN_OUT_OF_RANGE
from drivers.modbus.decode import compile_block
from drivers.modbus.field import DataType, Endian, Field, Half, OutOfRangeRule
from drivers.modbus.scale import ScalePower
from drivers.modbus.wire.pdu import Table, pack_bits
from gateway.core.point import Value
from gateway.core.values.scale import Scale, ScaleTable
from tests.drivers.modbus.driver_rig import HOLDING, orders, swap_bytes


@st.composite
def any_field(draw: st.DrawFn) -> Field:
    data_type = draw(st.sampled_from(list(DataType)))
    start, order = draw(st.integers(100, 116)), draw(orders)
    if data_type is DataType.BOOL:
        return Field(type=data_type, start=start, bit=draw(st.integers(0, 15)), order=order)
    if data_type is DataType.STRING:
        charset = draw(st.sampled_from(["ascii", "utf-8", "latin-1", "utf-16"]))
        return Field(
            type=data_type, start=start, length=draw(st.integers(1, 4)), order=order, charset=charset
        )
    if data_type is DataType.BITS:
        return Field(type=data_type, start=start, length=draw(st.integers(1, 64)), order=order)
    if not data_type.is_number:
        return Field(type=data_type, start=start, order=order)
    scales = [None, Scale.from_factor(0.1, 5), Scale.from_factor(-3, 1), TABLE]
    scale = draw(st.sampled_from([*scales, ScalePower(draw(st.integers(100, 119)))]))
    invalid = draw(st.sampled_from([(), (0,), (1, 0x7F)]))
    low, high = draw(st.sampled_from([(None, None), (0, None), (None, 1000.5), (-10, 10)]))
    below, above = draw(st.sampled_from(OutOfRangeRule)), draw(st.sampled_from(OutOfRangeRule))
    is_unsigned = data_type.value.startswith("uint")
    bits = draw(st.sampled_from([None, (0, 3), (2, 7)])) if is_unsigned else None
    return Field(
        type=data_type,
        start=start,
        order=order,
        scale=scale,
        invalid=invalid,
        low=low,
        high=high,
        below=below,
        above=above,
        bits=bits,
        half=draw(st.sampled_from(Half)),
    )


TABLE = ScaleTable.from_points([(0, 0), (100, 50), (20_000, 1000)])


def reference(  # noqa: C901 - a deliberately straightforward reference
    field: Field, block: bytes
) -> tuple[Value, int]:
    """Decode one field with a slow, straightforward reference implementation."""
    data = registers(field, block, field.start, field.count)
    kind = field.type
    if kind is DataType.STRING:
        try:
            return data.decode(field.charset.replace("16", "16-be")).rstrip("\0 "), 0
        except UnicodeDecodeError:
            return None, NOT_A_VALUE
    words = [data[i : i + 2] for i in range(0, len(data), 2)]
    if kind is DataType.YMDHMS:
        return moment([int.from_bytes(word, "big") for word in words])
    if kind is DataType.TI081:
        return ti081([int.from_bytes(word, "big") for word in words])
    if field.order.word is Endian.LITTLE or kind is DataType.BITS:
        words.reverse()
    data = b"".join(words)
    if kind in {DataType.INT8, DataType.UINT8}:
        data = data[:1] if field.half is Half.HIGH else data[1:]
    if kind in {DataType.INT24, DataType.UINT24}:
        data = data[1:]
    raw: int | float = int.from_bytes(data, "big", signed=kind.value.startswith("int"))
    if field.bit is not None:
        return bool(int(raw) >> field.bit & 1), 0
    if kind is DataType.BITS:
        return int(raw) % 2**field.length, 0
    if kind is DataType.UNIX32:
        return datetime.fromtimestamp(raw, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"), 0
    if kind.is_float:
        raw = struct.unpack({2: ">e", 4: ">f", 8: ">d"}[len(data)], data)[0]
        if raw in field.invalid:
            return None, NOT_A_VALUE
        if not math.isfinite(raw):
            return None, NOT_A_VALUE
    if kind.is_bcd:
        if raw in field.invalid or any(digit > "9" for digit in data.hex()):
            return None, NOT_A_VALUE
        raw = int(data.hex())
    if kind.value.startswith("mod10k"):
        parts = [int.from_bytes(word, "big", signed=True) for word in words]
        if max(map(abs, parts)) > 9999 or (min(parts) < 0 < max(parts)):
            return None, NOT_A_VALUE
        raw = sum(part * 10_000**power for power, part in enumerate(reversed(parts)))
    if raw in field.invalid and not kind.is_bcd:
        return None, NOT_A_VALUE
    if field.bits is not None:
        raw = int(format(int(raw), "064b")[::-1][field.bits[0] : field.bits[1] + 1][::-1], 2)
    value, quality = scaled(field, raw, block)
    if value is None:
        return None, quality
    if not math.isfinite(value):
        return None, NOT_A_VALUE
    rule = OutOfRangeRule.GOOD
    if field.low is not None and value < field.low:
        rule = field.below
    elif field.high is not None and value > field.high:
        rule = field.above
    if rule is OutOfRangeRule.BAD:
        return None, BAD_OUT_OF_RANGE
    return value, UNCERTAIN_OUT_OF_RANGE if rule is OutOfRangeRule.UNCERTAIN else 0


def registers(field: Field, block: bytes, start: int, count: int) -> bytes:
    data = block[2 * (start - 100) :][: 2 * count]
    return swap_bytes(data) if field.order.byte is Endian.LITTLE else data


def scaled(field: Field, raw: float, block: bytes) -> tuple[float | None, int]:
    scale = field.scale
    if isinstance(scale, ScaleTable):
        if not 0 <= raw <= 20_000:
            return None, BAD_OUT_OF_RANGE
        return (raw * 50.0 / 100 if raw < 100 else 50 + (raw - 100) * (1000 - 50) / (20_000 - 100)), 0
    if isinstance(scale, ScalePower):
        power = int.from_bytes(registers(field, block, scale.register, 1), "big", signed=True)
        if not -10 <= power <= 10:
            return None, NOT_A_VALUE
        return float(raw * 10**power if power >= 0 else raw / 10**-power), 0
    if scale is None:
        return raw, 0
    parts = (scale.numerator, scale.shift, scale.denominator)
    n, k, m = map(float, parts) if field.type.is_float else parts
    return (raw * n + k if m == 1 else (raw * n + k) / m), 0


def moment(parts: list[int]) -> tuple[Value, int]:
    try:
        return datetime(*parts).isoformat(), 0  # noqa: DTZ001  # type: ignore[arg-type]  # six of them
    except ValueError:
        return None, NOT_A_VALUE


def ti081(words: list[int]) -> tuple[Value, int]:
    """Decode a TI081 timestamp bit by bit, following the table in the vendor's manual."""
    year, date, clock, milliseconds = (format(word, "016b") for word in words)
    try:
        timestamp = datetime(  # noqa: DTZ001
            2000 + int(year[9:], 2),
            int(date[4:8], 2),
            int(date[11:], 2),
            int(clock[3:8], 2),
            int(clock[10:], 2),
            int(milliseconds, 2) // 1000,
            int(milliseconds, 2) % 1000 * 1000,
        )
    except ValueError:
        return None, NOT_A_VALUE
    is_invalid = clock[8] == "1"
    return (None, NOT_A_VALUE) if is_invalid else (timestamp.isoformat(timespec="milliseconds"), 0)


small_words = st.sampled_from(
    [b"\0\0", b"\0\1", b"\x7f\xff", b"\x41\x20", b"\x12\x34", b"\x7f\xc0", b"\xff\xff"]
)


@settings(deadline=None)  # a shared machine may stall
@given(
    st.lists(any_field(), max_size=12),
    st.lists(st.one_of(small_words, st.binary(min_size=2, max_size=2)), min_size=22, max_size=22),
)
def test_any_block_decodes_like_the_reference(fields: list[Field], content: list[bytes]) -> None:
    block = b"".join(content)
    values, quality = compile_block(fields, table=HOLDING, start=100, count=22)(block)
    expected = [reference(field, block) for field in fields]
    assert values == tuple(value for value, _ in expected)
    assert [type(value) for value in values] == [type(value) for value, _ in expected]
    qualities = tuple(q for _, q in expected)
    assert quality == (qualities if any(qualities) else 0)


@settings(deadline=None)  # a shared machine may stall
@given(st.lists(st.integers(3, 40), max_size=20), st.binary(min_size=6, max_size=6))
def test_coils_anywhere_in_a_block(offsets: list[int], data: bytes) -> None:
    fields = [Field(type=DataType.BOOL, start=offset) for offset in offsets]
    values, quality = compile_block(fields, table=Table.COILS, start=3, count=45)(data)
    number = int.from_bytes(data, "little")
    assert values == tuple(bool(number >> (offset - 3) & 1) for offset in offsets)
    assert all(type(value) is bool for value in values)
    assert quality == 0


@settings(deadline=None)  # a shared machine may stall
@given(st.integers(0, 9), st.integers(1, 50), st.binary(min_size=8, max_size=8))
def test_consecutive_coils(first: int, size: int, data: bytes) -> None:
    fields = [Field(type=DataType.BOOL, start=first + i) for i in range(size)]
    values, _ = compile_block(fields, table=Table.DISCRETE_INPUTS, start=0, count=60)(data)
    assert pack_bits(values) == (int.from_bytes(data, "little") >> first & (1 << size) - 1).to_bytes(
        (size + 7) // 8, "little"
    )


def test_good_floats_whose_sum_overflows_are_good() -> None:
    fields = [Field(type=DataType.FLOAT64, start=4 * i) for i in range(3)]
    huge = struct.pack(">ddd", 1.7e308, 1.7e308, 1.0)
    assert compile_block(fields, table=HOLDING, start=0, count=12)(huge) == ((1.7e308, 1.7e308, 1.0), 0)


def test_data_of_the_wrong_length_is_rejected() -> None:
    decode = compile_block([Field(type=DataType.INT16, start=0)], table=HOLDING, start=0, count=2)
    for size in (0, 2, 3, 5, 6):
        with pytest.raises(ValueError, match=f"found {size} bytes, expected 4"):
            decode(bytes(size))
    coils = compile_block([Field(type=DataType.BOOL, start=0)], table=Table.COILS, start=0, count=9)
    with pytest.raises(ValueError, match="found 1 bytes, expected 2"):
        coils(b"\0")


@pytest.mark.parametrize(
    ("field", "table"),
    [
        (Field(type=DataType.INT16, start=9), HOLDING),
        (Field(type=DataType.INT32, start=13), HOLDING),
        (Field(type=DataType.BOOL, start=10), HOLDING),
        (Field(type=DataType.BOOL, start=10, bit=1), Table.COILS),
        (Field(type=DataType.UINT16, start=10), Table.DISCRETE_INPUTS),
    ],
)
def test_fields_that_do_not_fit_the_block_are_rejected(field: Field, table: Table) -> None:
    with pytest.raises(ValueError, match="expected"):
        compile_block([field], table=table, start=10, count=4)
