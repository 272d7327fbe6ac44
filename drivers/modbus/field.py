"""The definition of a Modbus value: type, address, byte order, scale and validity rules."""

from __future__ import annotations

import enum
import struct
from typing import Final, NamedTuple

import msgspec

from drivers.modbus.scale import AnyScale, ScalePower
from gateway.core.errors import FoundExpectedError
from gateway.core.point import ValueType
from gateway.core.values.float_markers import exact_markers
from gateway.core.values.scale import format_number, is_finite

# the write limit of one request, so that any readable string is also writable
STRING_REGISTERS_MAX: Final = 123
BITS_MAX: Final = 64  # maximum length of a packed bit array


class Family(enum.Enum):
    """A group of data types that are decoded in the same way."""

    __hash__ = object.__hash__  # members are singletons; loading a tag table takes a million lookups

    BOOL = enum.auto()
    WHOLE = enum.auto()  # two's complement or unsigned
    FLOAT = enum.auto()  # IEEE 754
    BCD = enum.auto()  # one decimal digit in each nibble
    MOD10K = enum.auto()  # four decimal digits per register; low digits first with word: little
    BITS = enum.auto()  # a bit array as an integer, with the first bit least significant
    TIME = enum.auto()
    STRING = enum.auto()


class DataType(enum.Enum):
    """The data type of a value in registers or bits."""

    __hash__ = object.__hash__  # members are singletons; loading a tag table takes a million lookups

    BOOL = "bool"  # a coil, a discrete input or one bit of a register
    INT8 = "int8"
    UINT8 = "uint8"
    INT16 = "int16"
    UINT16 = "uint16"
    INT24 = "int24"  # the low three bytes of two registers
    UINT24 = "uint24"
    INT32 = "int32"
    UINT32 = "uint32"
    INT48 = "int48"
    UINT48 = "uint48"
    INT64 = "int64"
    UINT64 = "uint64"
    FLOAT16 = "float16"
    FLOAT32 = "float32"
    FLOAT64 = "float64"
    BCD16 = "bcd16"
    BCD32 = "bcd32"
    BCD64 = "bcd64"
    MOD10K32 = "mod10k32"
    MOD10K48 = "mod10k48"
    MOD10K64 = "mod10k64"
    BITS = "bits"
    UNIX32 = "unix32"  # seconds since 1970 UTC
    TI081 = "ti081"  # IEC 870-5-4 time in four registers, as in Schneider Electric meters
    YMDHMS = "ymdhms"  # year, month, day, hour, minute, second: one register each
    STRING = "string"

    @property
    def family(self) -> Family:
        """The family that determines how this type is decoded."""
        return _FAMILIES[self]

    @property
    def is_float(self) -> bool:
        """Whether this is an IEEE 754 floating-point type."""
        return self.family is Family.FLOAT

    @property
    def is_bcd(self) -> bool:
        """Whether this is a binary-coded decimal type."""
        return self.family is Family.BCD

    @property
    def is_number(self) -> bool:
        """Whether this type is numeric, so that it can be scaled and range-checked."""
        return self.family in {Family.WHOLE, Family.FLOAT, Family.BCD, Family.MOD10K}


class Shape(NamedTuple):
    """The storage format of a data type.

    `code` is the `struct` format, or None for raw bytes. `low` and `high` are the limits of raw values.
    """

    code: str | None
    registers: int
    low: int = 0
    high: int = 0


def _signed_range(bits: int) -> tuple[int, int]:
    return -(1 << (bits - 1)), (1 << (bits - 1)) - 1


def _unsigned_range(bits: int) -> tuple[int, int]:
    return 0, (1 << bits) - 1


SHAPES: Final = {
    DataType.BOOL: Shape("H", 1, 0, 1),
    DataType.INT8: Shape("b", 1, *_signed_range(8)),
    DataType.UINT8: Shape("B", 1, *_unsigned_range(8)),
    DataType.INT16: Shape("h", 1, *_signed_range(16)),
    DataType.UINT16: Shape("H", 1, *_unsigned_range(16)),
    DataType.INT24: Shape("I", 2, *_signed_range(24)),
    DataType.UINT24: Shape("I", 2, *_unsigned_range(24)),
    DataType.INT32: Shape("i", 2, *_signed_range(32)),
    DataType.UINT32: Shape("I", 2, *_unsigned_range(32)),
    DataType.INT48: Shape(None, 3, *_signed_range(48)),
    DataType.UINT48: Shape(None, 3, *_unsigned_range(48)),
    DataType.INT64: Shape("q", 4, *_signed_range(64)),
    DataType.UINT64: Shape("Q", 4, *_unsigned_range(64)),
    DataType.FLOAT16: Shape("e", 1),
    DataType.FLOAT32: Shape("f", 2),
    DataType.FLOAT64: Shape("d", 4),
    DataType.BCD16: Shape("H", 1, 0, 10**4 - 1),
    DataType.BCD32: Shape("I", 2, 0, 10**8 - 1),
    DataType.BCD64: Shape("Q", 4, 0, 10**16 - 1),
    DataType.MOD10K32: Shape(None, 2, -(10**8) + 1, 10**8 - 1),
    DataType.MOD10K48: Shape(None, 3, -(10**12) + 1, 10**12 - 1),
    DataType.MOD10K64: Shape(None, 4, -(10**16) + 1, 10**16 - 1),
    DataType.UNIX32: Shape("I", 2, *_unsigned_range(32)),
    DataType.TI081: Shape(None, 4),
    DataType.YMDHMS: Shape(None, 6),
}

_FAMILIES: Final = {
    kind: Family.FLOAT
    if kind.value.startswith("float")
    else Family.BCD
    if kind.value.startswith("bcd")
    else Family.MOD10K
    if kind.value.startswith("mod10k")
    else Family.TIME
    if kind in {DataType.UNIX32, DataType.TI081, DataType.YMDHMS}
    else Family.WHOLE
    for kind in DataType
} | {
    DataType.BOOL: Family.BOOL,
    DataType.BITS: Family.BITS,
    DataType.STRING: Family.STRING,
}

# SunSpec sentinel values for points that a device does not implement
NOT_IMPLEMENTED: Final = {
    DataType.INT16: 0x8000,
    DataType.UINT16: 0xFFFF,
    DataType.INT32: 0x8000_0000,
    DataType.UINT32: 0xFFFF_FFFF,
    DataType.INT64: 0x8000_0000_0000_0000,
    DataType.UINT64: 0xFFFF_FFFF_FFFF_FFFF,
}


class Endian(enum.Enum):
    """Whether the most significant (big) or least significant (little) part comes first."""

    BIG = "big"
    LITTLE = "little"


class Order(NamedTuple):
    """Order of the words in a value and of the bytes in a word."""

    word: Endian = Endian.BIG
    byte: Endian = Endian.BIG


ORDERS: Final = {
    "ABCD": Order(Endian.BIG, Endian.BIG),
    "CDAB": Order(Endian.LITTLE, Endian.BIG),
    "BADC": Order(Endian.BIG, Endian.LITTLE),
    "DCBA": Order(Endian.LITTLE, Endian.LITTLE),
}
ABCD: Final = ORDERS["ABCD"]


class Padding(enum.Enum):
    """The character used to pad a string when writing."""

    NUL = "nul"
    SPACE = "space"


class Half(enum.Enum):
    """The byte of a register that holds an 8-bit value."""

    LOW = "low"
    HIGH = "high"


class OutOfRangeRule(enum.Enum):
    """The quality given to an out-of-range value. With `bad`, the value is dropped."""

    GOOD = "good"
    UNCERTAIN = "uncertain"
    BAD = "bad"


class Field(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One value in a Modbus table.

    The constructor raises ValueError with a user-facing message if invalid.
    """

    type: DataType
    start: int  # protocol address of its first register or bit, from 0
    length: int = 1  # registers of a string or bits of an array; other types have a fixed size
    of_coils: bool = False  # a bit array stored in coils or discrete inputs
    # bit number in a register, 0 is the least significant; None for a coil or discrete input
    bit: int | None = None
    bits: tuple[int, int] | None = None  # lowest and highest bit to extract from an unsigned number
    half: Half = Half.LOW
    order: Order = ABCD  # word order does not apply to strings and times
    scale: AnyScale | None = None
    # raw values that mean "no value"; signed integers may be given unsigned, as in 0x8000
    invalid: tuple[float, ...] = ()
    invalid_from: int | None = None  # this raw value and all higher ones mean "no value"
    empty_is_invalid: bool = False  # whether an empty string means "no value"
    low: float | None = None  # lower limit in engineering units
    high: float | None = None
    below: OutOfRangeRule = OutOfRangeRule.UNCERTAIN  # quality of a value below `low`
    above: OutOfRangeRule = OutOfRangeRule.UNCERTAIN
    charset: str = "utf-8"  # as in `gateway.core.encoding.text_codec`
    padding: Padding = Padding.NUL

    def __post_init__(self) -> None:
        """Reject invalid combinations of settings."""
        self._check_size_and_bits()
        if not self.type.is_number and (
            self.scale or self.invalid or self.low is not None or self.high is not None
        ):
            raise ValueError(f"scale, invalid or range with type {self.type.value}: expected on numbers only")
        for name, limit in (("low", self.low), ("high", self.high)):
            if limit is not None and not is_finite(limit):
                raise ValueError(f"{name}: found {format_number(limit)}, expected a finite number")
        if self.low is not None and self.high is not None and self.low > self.high:
            raise FoundExpectedError(
                f"{self.low:g} to {self.high:g}", "the lower end first", position="range"
            )
        self.sentinels()

    def _check_size_and_bits(self) -> None:
        if self.bit is not None and (self.type is not DataType.BOOL or not 0 <= self.bit <= 15):
            raise FoundExpectedError(
                f"{self.bit} with type {self.type.value}", "bool and 0..15", position="bit"
            )
        if self.type is DataType.STRING and not 1 <= self.length <= STRING_REGISTERS_MAX:
            raise FoundExpectedError(
                str(self.length), f"1..{STRING_REGISTERS_MAX} registers", position="length"
            )
        if self.type is DataType.BITS and not 1 <= self.length <= BITS_MAX:
            raise FoundExpectedError(str(self.length), f"1..{BITS_MAX} bits", position="length")
        if self.type not in {DataType.STRING, DataType.BITS} and self.length != 1:
            raise FoundExpectedError(
                f"{self.length} with {self.type.value}", "on strings and bits only", position="length"
            )
        if self.bits is not None:
            shape = SHAPES.get(self.type)
            is_unsigned = self.type.family is Family.WHOLE and shape is not None and not shape.low
            if not is_unsigned or shape is None or not 0 <= self.bits[0] <= self.bits[1] < _width(shape):
                description = f"{self.bits[0]}-{self.bits[1]} with type {self.type.value}"
                raise FoundExpectedError(description, "bits of an unsigned integer", position="bits")

    @property
    def count(self) -> int:
        """The number of registers, coils or discrete inputs that the value occupies."""
        if self.type is DataType.STRING:
            return self.length
        if self.type is DataType.BITS:
            return self.length if self.of_coils else (self.length + 15) // 16
        return SHAPES[self.type].registers

    @property
    def first(self) -> int:
        """The lowest address to read for this value, including its scale factor."""
        return min(self.start, self.scale.register) if isinstance(self.scale, ScalePower) else self.start

    @property
    def extent(self) -> int:
        """The number of registers or bits from `first` to the end of the value or its scale factor."""
        end = self.start + self.count
        if isinstance(self.scale, ScalePower):
            end = max(end, self.scale.register + 1)
        return end - self.first

    @property
    def mask(self) -> int:
        """The mask of the bits that the value occupies in its register, or 0 if it
        occupies whole registers.
        """
        if self.bit is not None:
            return 1 << self.bit
        mask = 0
        if self.type in {DataType.INT8, DataType.UINT8}:
            mask = 0xFF
        if self.bits is not None:
            mask = (1 << (self.bits[1] + 1)) - (1 << self.bits[0])
        return mask << 8 if self.half is Half.HIGH else mask

    @property
    def value_type(self) -> ValueType:
        """The type of the field's engineering values."""
        if self.type is DataType.BOOL:
            return ValueType.BOOL
        if self.type.family in {Family.STRING, Family.TIME}:
            return ValueType.STRING
        is_integer = not self.type.is_float and (self.scale is None or self.scale.is_integral)
        return ValueType.INT if is_integer else ValueType.FLOAT

    def sentinels(self) -> tuple[float, ...]:
        """Return the `invalid` values as this type decodes them.

        Raises ValueError if one does not fit the type.
        """
        numbers = [self._sentinel(number) for number in self.invalid]
        if numbers and self.type.is_float:
            bits = 16 * SHAPES[self.type].registers
            numbers += [marker for number in self.invalid for marker in exact_markers(number, bits)]
        return tuple(numbers)

    def _sentinel(self, number: float) -> float:
        if self.type.is_float:
            if isinstance(number, bool) or not is_finite(number):
                raise FoundExpectedError(
                    format_number(number), "a finite number (NaN is always invalid)", position="invalid"
                )
            return round_to_type(self.type, float(number))
        shape = SHAPES[self.type]
        is_wrapped = self.type.family is Family.WHOLE  # 0x8000 for -32768
        low, limit = shape.low, shape.high
        if is_wrapped:
            limit = (1 << _width(shape)) - 1
        elif self.type.is_bcd:  # as stored in the registers, such as 0x9999; need not be valid BCD
            limit = (1 << 16 * shape.registers) - 1
        if isinstance(number, bool) or not isinstance(number, int) or not low <= number <= limit:
            top = str(limit) if self.type.family is Family.MOD10K else f"0x{limit:x}"
            raise FoundExpectedError(format_number(number), f"an integer {low}..{top}", position="invalid")
        return number - limit - 1 if is_wrapped and number > shape.high else number


def _width(shape: Shape) -> int:
    """Return the width of an integer type in bits."""
    return (shape.high - shape.low).bit_length()


def round_to_type(data_type: DataType, number: float) -> float:
    """Round a number to the precision of a float type. Raises ValueError if it is too large."""
    code = f">{SHAPES[data_type].code}"
    try:
        result: float = struct.unpack(code, struct.pack(code, number))[0]
    except OverflowError:
        raise FoundExpectedError(repr(number), f"a number that fits {data_type.value}") from None
    return result
