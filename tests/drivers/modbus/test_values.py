"""Decoding and encoding of single values: round trips, and comparison with pymodbus' register conversion."""

from __future__ import annotations

import math
import struct
from fractions import Fraction
from typing import Any

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from pymodbus.client import ModbusTcpClient

from drivers.modbus.cell import NOT_A_VALUE, UNCERTAIN_OUT_OF_RANGE
from drivers.modbus.decode import compile_block
from drivers.modbus.encode import encode, wire_mask
from drivers.modbus.field import ABCD, ORDERS, DataType, Endian, Field, Order
from gateway.core.point import Value, ValueType
from gateway.core.values.scale import Scale
from tests.drivers.modbus.driver_rig import HOLDING, orders, swap_bytes

pytestmark = pytest.mark.slow

JUDGE = {
    DataType.INT16: ModbusTcpClient.DATATYPE.INT16,
    DataType.UINT16: ModbusTcpClient.DATATYPE.UINT16,
    DataType.INT32: ModbusTcpClient.DATATYPE.INT32,
    DataType.UINT32: ModbusTcpClient.DATATYPE.UINT32,
    DataType.INT64: ModbusTcpClient.DATATYPE.INT64,
    DataType.UINT64: ModbusTcpClient.DATATYPE.UINT64,
    DataType.FLOAT32: ModbusTcpClient.DATATYPE.FLOAT32,
    DataType.FLOAT64: ModbusTcpClient.DATATYPE.FLOAT64,
}
NUMBERS = [*JUDGE, DataType.BCD16, DataType.BCD32]


def decode_one(field: Field, data: bytes) -> tuple[Value, int]:
    decode = compile_block([field], table=HOLDING, start=field.start, count=field.count)
    (value,), quality = decode(data)
    return value, quality if isinstance(quality, int) else quality[0]


def unpack_registers(data: bytes) -> list[int]:
    return list(struct.unpack(f">{len(data) // 2}H", data))


def in_judges_terms(order: Order, data: bytes) -> tuple[list[int], Any]:
    """Return the registers and word order for pymodbus, undoing the byte order, which it does not support."""
    return unpack_registers(data if order.byte is Endian.BIG else swap_bytes(data)), order.word.value


@st.composite
def values(draw: st.DrawFn, data_type: DataType) -> Value:
    match data_type:
        case DataType.FLOAT32:
            return draw(st.floats(width=32, allow_nan=False, allow_infinity=False))
        case DataType.FLOAT64:
            return draw(st.floats(allow_nan=False, allow_infinity=False))
        case DataType.BCD16:
            return draw(st.integers(0, 9999))
        case DataType.BCD32:
            return draw(st.integers(0, 99_999_999))
        case _:
            bits = int(data_type.value.strip("uint"))
            low = 0 if data_type.value.startswith("u") else -(1 << (bits - 1))
            return draw(st.integers(low, low + (1 << bits) - 1))


# --- one value ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("data_type", NUMBERS)
@settings(deadline=None)  # a shared machine may stall
@given(data=st.data())
def test_numbers_round_trip(data_type: DataType, data: st.DataObject) -> None:
    field = Field(type=data_type, start=7, order=data.draw(orders))
    value = data.draw(values(data_type))
    registers = encode(field, value)
    assert len(registers) == 2 * field.count
    read, quality = decode_one(field, registers)
    assert (read, quality) == (value, 0)
    assert type(read) is type(value)
    assert field.value_type is (ValueType.FLOAT if data_type.is_float else ValueType.INT)


@pytest.mark.parametrize("data_type", JUDGE)
@settings(deadline=None)  # a shared machine may stall
@given(data=st.data())
def test_numbers_match_pymodbus(data_type: DataType, data: st.DataObject) -> None:
    order = data.draw(orders)
    field = Field(type=data_type, start=0, order=order)
    value = data.draw(values(data_type))
    registers, word_order = in_judges_terms(order, encode(field, value))
    assert registers == ModbusTcpClient.convert_to_registers(value, JUDGE[data_type], word_order)
    raw = data.draw(st.binary(min_size=2 * field.count, max_size=2 * field.count))
    registers, word_order = in_judges_terms(order, raw)
    reference = ModbusTcpClient.convert_from_registers(registers, JUDGE[data_type], word_order)
    assert isinstance(reference, int | float)
    assert decode_one(field, raw) == ((reference, 0) if math.isfinite(reference) else (None, NOT_A_VALUE))


@settings(deadline=None)  # a shared machine may stall
@given(
    st.text(st.characters(codec="utf-8", exclude_characters="\0"), max_size=12), st.integers(1, 30), orders
)
def test_strings_round_trip_trimmed_and_match_pymodbus(text: str, length: int, order: Order) -> None:
    field = Field(type=DataType.STRING, start=0, length=length, order=order)
    if len(text.encode()) > 2 * length:
        with pytest.raises(ValueError, match=f"expected at most {2 * length}"):
            encode(field, text)
        return
    registers = encode(field, text)
    assert decode_one(field, registers) == (text.rstrip(" "), 0)
    big_endian = unpack_registers(registers if order.byte is Endian.BIG else swap_bytes(registers))
    assert ModbusTcpClient.convert_from_registers(big_endian, ModbusTcpClient.DATATYPE.STRING) == text


@pytest.mark.parametrize(
    ("charset", "data", "text"),
    [
        ("utf-8", "Pumpe\0", "Pumpe"),
        ("utf-8", b"\xb0C", None),
        ("latin-1", b"\xb0C", "°C"),
        ("ascii", b"\xc2\xb0", None),
        ("ascii", b"  ", ""),
        ("ascii", b"A \0\0", "A"),
        ("ascii", b"A\0B\0", "A\0B"),
    ],
)
def test_string_decoding_by_charset(charset: str, data: bytes | str, text: str | None) -> None:
    data = data.encode() if isinstance(data, str) else data
    field = Field(type=DataType.STRING, start=0, length=len(data) // 2, charset=charset)
    assert decode_one(field, data) == (text, 0 if text is not None else NOT_A_VALUE)


def test_order_names_match_their_byte_layouts() -> None:
    # 123456.0 as float32 is 47 F1 20 00: A B C D.
    layouts = {"ABCD": "47F12000", "CDAB": "200047F1", "BADC": "F1470020", "DCBA": "0020F147"}
    for name, layout in layouts.items():
        field = Field(type=DataType.FLOAT32, start=0, order=ORDERS[name])
        assert decode_one(field, bytes.fromhex(layout)) == (123456.0, 0)
        assert encode(field, 123456.0) == bytes.fromhex(layout)
    # The same rule applies to four registers: reverse the words, or the bytes in each word.
    number = 0x0102030405060708
    layouts = {"ABCD": "0102030405060708", "CDAB": "0708050603040102"}
    layouts |= {"BADC": "0201040306050807", "DCBA": "0807060504030201"}
    for name, layout in layouts.items():
        assert encode(Field(type=DataType.UINT64, start=0, order=ORDERS[name]), number) == bytes.fromhex(
            layout
        )


@pytest.mark.parametrize(
    ("data_type", "data", "value"),
    [
        (DataType.BCD16, "1234", 1234),
        (DataType.BCD16, "0009", 9),
        (DataType.BCD16, "123a", None),
        (DataType.BCD16, "1e30", None),
        (DataType.BCD32, "12345678", 12345678),
        (DataType.BCD32, "f0000000", None),
    ],
)
def test_bcd(data_type: DataType, data: str, value: int | None) -> None:
    expected = (value, 0 if value is not None else NOT_A_VALUE)
    assert decode_one(Field(type=data_type, start=0), bytes.fromhex(data)) == expected


@settings(deadline=None)  # a shared machine may stall
@given(st.integers(0, 15), st.booleans(), orders, st.integers(0, 0xFFFF))
def test_bits_of_a_register_are_read_and_written_by_mask(
    bit: int, on: bool, order: Order, content: int
) -> None:
    field = Field(type=DataType.BOOL, start=0, bit=bit, order=order)
    and_mask, or_mask = 0xFFFF & ~wire_mask(field), int.from_bytes(encode(field, on), "big")
    written = (content & and_mask) | (or_mask & ~and_mask)  # clause 6.16
    assert decode_one(field, written.to_bytes(2, "big")) == (on, 0)
    assert (written ^ content).bit_count() <= 1, "no other bit is touched"
    value = content if order.byte is Endian.BIG else int.from_bytes(content.to_bytes(2, "big"), "little")
    assert decode_one(field, content.to_bytes(2, "big")) == (bool(value >> bit & 1), 0)


def test_bit_0_is_the_least_significant() -> None:
    assert decode_one(Field(type=DataType.BOOL, start=0, bit=0), b"\x00\x01") == (True, 0)
    field = Field(type=DataType.BOOL, start=0, bit=3)
    assert (wire_mask(field), encode(field, True), encode(field, False)) == (8, b"\0\x08", b"\0\0")


# --- scale, sentinels, range -------------------------------------------------------------------------------


def test_two_point_scale_maps_its_end_points() -> None:
    field = Field(type=DataType.INT16, start=0, scale=Scale.from_points((0, 27648), (0, 3000)))
    assert decode_one(field, (27648).to_bytes(2, "big")) == (3000.0, 0)
    assert decode_one(field, (0).to_bytes(2, "big")) == (0.0, 0)
    assert encode(field, 3000) == (27648).to_bytes(2, "big")
    assert encode(field, 1500.05) == (13824).to_bytes(2, "big")  # 13824.46 raw
    four_to_twenty = Field(type=DataType.UINT16, start=0, scale=Scale.from_points((4000, 20000), (-50, 150)))
    assert decode_one(four_to_twenty, (12000).to_bytes(2, "big")) == (50.0, 0)


def test_scale_factor_gives_exact_decimal_values() -> None:
    field = Field(type=DataType.INT16, start=0, scale=Scale.from_factor(0.1, -40))
    assert decode_one(field, (403).to_bytes(2, "big")) == (0.3, 0)
    assert encode(field, 0.3) == (403).to_bytes(2, "big")
    assert encode(field, 0.35) == (404).to_bytes(2, "big")  # half away from zero
    assert encode(Field(type=DataType.INT16, start=0, scale=Scale.from_factor(0.1)), -0.35) == struct.pack(
        ">h", -4
    )
    integer_field = Field(type=DataType.UINT16, start=0, scale=Scale.from_factor(10))
    assert integer_field.value_type is ValueType.INT
    assert decode_one(integer_field, b"\0\7") == (70, 0)
    assert Field(type=DataType.UINT16, start=0, scale=Scale.from_factor(0.5)).value_type is ValueType.FLOAT


factors = st.one_of(
    st.sampled_from([0.1, 0.01, 1e-3, 10.0, -0.1, 2.5, 1 / 3]),
    st.floats(1e-6, 1e6).map(lambda number: float(f"{number:.6g}")),
)
offsets = st.one_of(st.just(0.0), st.floats(-1e6, 1e6).map(lambda number: float(f"{number:.4f}")))


@settings(deadline=None)  # a shared machine may stall
@given(st.data(), factors, offsets)
def test_scaled_values_are_rounded_once_and_round_trip(
    data: st.DataObject, factor: float, offset: float
) -> None:
    data_type = data.draw(st.sampled_from([DataType.INT16, DataType.UINT16, DataType.INT32, DataType.BCD16]))
    field = Field(type=data_type, start=0, scale=Scale.from_factor(factor, offset), order=data.draw(orders))
    raw = data.draw(values(data_type))
    assert isinstance(raw, int)
    registers = encode(Field(type=data_type, start=0, order=field.order), raw)
    value, quality = decode_one(field, registers)
    assert quality == 0
    assert value == float(raw * Fraction(repr(factor)) + Fraction(repr(offset)))
    assume(abs(factor) > 1e-9 * abs(offset))  # otherwise a float cannot distinguish adjacent raw values
    assert encode(field, value) == registers


@settings(deadline=None)  # a shared machine may stall
@given(st.floats(width=32, allow_nan=False, allow_infinity=False), factors, offsets)
def test_scaled_floats(raw: float, factor: float, offset: float) -> None:
    field = Field(type=DataType.FLOAT32, start=0, scale=Scale.from_factor(factor, offset))
    value, quality = decode_one(field, struct.pack(">f", raw))
    assert quality == 0
    assert value == pytest.approx(raw * factor + offset, rel=1e-12, abs=1e-9 * max(1.0, abs(offset)))


def test_overflowing_scaled_float_is_invalid() -> None:
    field = Field(type=DataType.FLOAT64, start=0, scale=Scale.from_factor(1e30))
    assert decode_one(field, struct.pack(">d", 1e300)) == (None, NOT_A_VALUE)


@pytest.mark.parametrize(
    ("data_type", "invalid", "raw", "value"),
    [
        (DataType.INT16, 0x8000, "8000", None),
        (DataType.INT16, -32768, "8000", None),
        (DataType.INT16, 0x8000, "8001", -32767),
        (DataType.UINT16, 0xFFFF, "ffff", None),
        (DataType.INT32, 0x80000000, "80000000", None),
        (DataType.BCD16, 0xFFFF, "ffff", None),
        (DataType.BCD16, 0x9999, "9999", None),  # BCD sentinels are raw register contents
        (DataType.FLOAT32, -9999.9, "c61c3f9a", None),
        (DataType.FLOAT32, -9999, "c61c3c00", None),
    ],
)
def test_sentinels_are_invalid(data_type: DataType, invalid: float, raw: str, value: Value) -> None:
    field = Field(type=data_type, start=0, invalid=(invalid,))
    assert decode_one(field, bytes.fromhex(raw)) == (value, 0 if value is not None else NOT_A_VALUE)


def test_a_sentinel_is_raw_and_a_range_is_in_engineering_units() -> None:
    scale = Scale.from_factor(0.1)
    field = Field(type=DataType.INT16, start=0, scale=scale, invalid=(500,), low=0, high=100.5)
    decoded = {raw: decode_one(field, struct.pack(">h", raw)) for raw in (500, 0, 1005, 1006, -1)}
    assert decoded == {
        500: (None, NOT_A_VALUE),
        0: (0.0, 0),
        1005: (100.5, 0),
        1006: (100.6, UNCERTAIN_OUT_OF_RANGE),
        -1: (-0.1, UNCERTAIN_OUT_OF_RANGE),
    }


@pytest.mark.parametrize("raw", ["7fc00000", "ff800000", "7f800000", "7f800001", "ffffffff"])
def test_nan_and_infinity_are_invalid(raw: str) -> None:
    for low in (None, 0.0):
        field = Field(type=DataType.FLOAT32, start=0, low=low)
        assert decode_one(field, bytes.fromhex(raw)) == (None, NOT_A_VALUE)


# --- rejected values ---


INT16, FLOAT32 = Field(type=DataType.INT16, start=0), Field(type=DataType.FLOAT32, start=0)
SCALED = Field(type=DataType.INT16, start=0, scale=Scale.from_factor(0.1))


@pytest.mark.parametrize(
    ("field", "value", "message"),
    [
        (INT16, True, "found True, expected a number"),
        (INT16, "7", "found '7', expected a number"),
        (INT16, None, "found None, expected a number"),
        (INT16, 32768, r"found 32768, expected raw -32768\.\.32767 \(int16\)"),
        (INT16, 1.5, "found 1.5, expected an integer: int16 has no scale"),
        (INT16, math.nan, "found nan, expected a finite number"),
        (INT16, math.inf, "found inf, expected a finite number"),
        (SCALED, 3276.8, r"found 3276.8, raw 32768, expected raw -32768\.\.32767"),
        (Field(type=DataType.UINT16, start=0), -1, "found -1, expected raw 0"),
        (Field(type=DataType.BCD16, start=0), 10_000, r"expected raw 0\.\.9999 \(bcd16\)"),
        (Field(type=DataType.BCD16, start=0), -1, "found -1"),
        (FLOAT32, 1e39, "expected a number that fits float32"),
        (FLOAT32, 10**300, "expected a number that fits float32"),
        (FLOAT32, 10**320, "an integer of 309 digits"),
        (INT16, -(10**320), "an integer of 309 digits"),
        (FLOAT32, True, "expected a number"),
        (FLOAT32, math.nan, "expected a finite number"),
        (Field(type=DataType.INT16, start=0, invalid=(0x8000,)), -32768, "not listed as invalid"),
        (Field(type=DataType.BCD16, start=0, invalid=(0x9999,)), 9999, "not listed as invalid"),
        (Field(type=DataType.BOOL, start=0), 2, "expected true or false"),
        (Field(type=DataType.BOOL, start=0), "on", "expected true or false"),
        (Field(type=DataType.BOOL, start=0), 1.0, "expected true or false"),
        (
            Field(type=DataType.STRING, start=0, length=2),
            "12345",
            "found 5 bytes of text, expected at most 4",
        ),
        (Field(type=DataType.STRING, start=0, length=2), 12, "found 12, expected a string"),
        (Field(type=DataType.STRING, start=0, length=2), "a\0b", "NUL"),
        (Field(type=DataType.STRING, start=0, charset="ascii"), "°", "expected characters of ascii"),
        (Field(type=DataType.STRING, start=0), "\ud800", "expected characters of utf-8"),
    ],
)
def test_unwritable_values_are_rejected_with_a_reason(field: Field, value: Value, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        encode(field, value)


def test_integer_too_long_to_print_is_rejected() -> None:
    with pytest.raises(ValueError, match="an integer of 309 digits"):
        encode(INT16, 10**5000)


def test_scaled_value_that_overflows_float_is_rejected() -> None:
    field = Field(type=DataType.FLOAT64, start=0, scale=Scale.from_factor(1e-20))
    with pytest.raises(ValueError, match="expected a number that fits float64"):
        encode(field, 1e300)


def test_bounds_of_a_write() -> None:
    assert encode(INT16, 5, low=5, high=5) == b"\0\5"
    for low, high, expected in ((0, 3, "0 to 3"), (None, 3, "at most 3"), (6, None, "at least 6")):
        with pytest.raises(ValueError, match=f"found 5, expected {expected}"):
            encode(INT16, 5, low=low, high=high)


def test_coils_are_written_as_one_byte() -> None:
    coil = Field(type=DataType.BOOL, start=0)
    assert [encode(coil, value) for value in (True, False, 1, 0)] == [b"\1", b"\0", b"\1", b"\0"]


def test_writing_zero_works() -> None:
    for data_type in NUMBERS:
        assert encode(Field(type=data_type, start=0), 0).count(0) == 2 * Field(type=data_type, start=0).count


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        ({"type": DataType.BOOL, "bit": 16}, "bit: found 16"),
        ({"type": DataType.INT16, "bit": 1}, "with type int16"),
        ({"type": DataType.STRING, "length": 0}, "length: found 0"),
        ({"type": DataType.STRING, "length": 124}, "length: found 124"),
        ({"type": DataType.INT16, "length": 2}, "on strings and bits only"),
        ({"type": DataType.STRING, "low": 0}, "on numbers only"),
        ({"type": DataType.BOOL, "scale": Scale(1, 0, 10)}, "on numbers only"),
        ({"type": DataType.INT16, "low": 2, "high": 1}, "lower end first"),
        ({"type": DataType.INT16, "low": math.nan}, "finite"),
        ({"type": DataType.INT16, "low": 10**5000}, "309 digits"),
        ({"type": DataType.FLOAT32, "invalid": (10**5000,)}, "309 digits"),
        ({"type": DataType.INT16, "invalid": (10**5000,)}, "309 digits"),
        ({"type": DataType.INT16, "invalid": (0x10000,)}, "invalid: found 65536"),
        ({"type": DataType.INT16, "invalid": (-32769,)}, "invalid: found -32769"),
        ({"type": DataType.UINT16, "invalid": (-1,)}, "invalid: found -1"),
        ({"type": DataType.UINT16, "invalid": (1.5,)}, "invalid: found 1.5"),
        ({"type": DataType.UINT16, "invalid": (True,)}, "invalid: found True"),
        ({"type": DataType.FLOAT32, "invalid": (math.nan,)}, "NaN is always invalid"),
        ({"type": DataType.FLOAT32, "invalid": (1e39,)}, "fits float32"),
    ],
)
def test_invalid_fields_are_rejected(wrong: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        Field(start=0, **wrong)


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda: Scale.from_factor(0), "factor 0"),
        (lambda: Scale.from_factor(math.inf), "finite"),
        (lambda: Scale.from_factor(True), "finite"),
        (lambda: Scale.from_factor(1e-40), "1e-30 to 1e30"),
        (lambda: Scale.from_factor(1, 1.5e30), "1e-30 to 1e30"),
        (lambda: Scale.from_factor(1, 1e31), "1e-30 to 1e30"),
        (lambda: Scale.from_factor(10**5000), "309 digits"),
        (lambda: Scale.from_factor(1, 2.2e-311), "1e-30 to 1e30"),
        (lambda: Scale.from_points((0, 1e30), (0, 1e-29)), "1e-30 to 1e30"),
        (lambda: Scale.from_points((1, 1), (0, 5)), "two different end points"),
        (lambda: Scale.from_points((1, 2), (5, 5)), "two different end points"),
    ],
)
def test_invalid_scales_are_rejected(make: Any, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        make()


def test_types_of_engineering_values() -> None:
    assert Field(type=DataType.BOOL, start=0).value_type is ValueType.BOOL
    assert Field(type=DataType.STRING, start=0).value_type is ValueType.STRING
    assert Field(type=DataType.FLOAT32, start=0, scale=Scale.from_factor(10)).value_type is ValueType.FLOAT


def test_word_order_is_ignored_for_a_single_register() -> None:
    assert Order() == ABCD
    for name in ("ABCD", "CDAB"):
        assert encode(Field(type=DataType.INT16, start=0, order=ORDERS[name]), 1) == b"\0\1"
