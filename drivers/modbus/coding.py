"""The configuration model of a Modbus value: address, encoding and scaling."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field, PlainValidator, WithJsonSchema

from drivers.modbus import forms
from drivers.modbus.address import Address, leaves_table, parse
from drivers.modbus.field import (
    BITS_MAX,
    NOT_IMPLEMENTED,
    ORDERS,
    SHAPES,
    STRING_REGISTERS_MAX,
    DataType,
    Family,
    Half,
    OutOfRangeRule,
    Padding,
)
from drivers.modbus.field import Field as ValueField
from drivers.modbus.scale import AnyScale, ScalePower
from drivers.modbus.wire.pdu import ADDRESS_COUNT
from gateway.config.form_hints import FormHints
from gateway.config.keys.value_keys import SCALE_FORMS, SCALE_SCHEMAS, EncodingKey, parse_number, parse_scale
from gateway.config.model import Model
from gateway.config.parsing.scalars import format_choices, format_value
from gateway.config.values import fault
from gateway.core.encoding.text_codec import is_wide
from gateway.core.errors import FoundExpectedError, Problem
from gateway.core.point import ValueType
from gateway.core.values.scale import Scale, ScaleTable

STRING_LENGTH_MAX: Final = 2 * STRING_REGISTERS_MAX  # characters
_DATA_TYPES: Final = {kind.value: kind for kind in DataType}
TYPES: Final = tuple(_DATA_TYPES)
# Lookup by configured name: `Half("low")` is five times slower, and there may be 100,000 tags.
_HALVES: Final = {member.value: member for member in Half}
_PADDINGS: Final = {member.value: member for member in Padding}
TypeName = Literal[
    "bool", "int8", "uint8", "int16", "uint16", "int24", "uint24", "int32", "uint32", "int48", "uint48",
    "int64", "uint64", "float16", "float32", "float64", "bcd16", "bcd32", "bcd64", "mod10k32", "mod10k48",
    "mod10k64", "bits", "unix32", "ti081", "ymdhms", "string",
]  # fmt: skip


def _address(value: object) -> Address:
    return value if isinstance(value, Address) else parse(value)


def _order(value: object) -> str:
    if isinstance(value, str) and value in ORDERS:
        return value
    if isinstance(value, dict) and value and set(value) <= {"word", "byte"}:
        word, byte = value.get("word", "big"), value.get("byte", "big")
        if word in ("big", "little") and byte in ("big", "little"):
            return {("big", "big"): "ABCD", ("little", "big"): "CDAB", ("big", "little"): "BADC"}.get(
                (word, byte), "DCBA"
            )
    raise fault(format_value(value), f"{format_choices(ORDERS)}, or {{word: big|little, byte: big|little}}")


def _scale(value: object) -> Scale | ScaleTable | Address:
    if isinstance(value, Address):
        return value
    if isinstance(value, dict) and set(value) == {"power"}:
        return parse(value["power"])
    return parse_scale(
        value,
        f"{SCALE_FORMS} or {{power: address of the register that holds the power of ten}}",
        is_bounded=True,
    )


def _bits(value: object) -> tuple[int, int]:
    if isinstance(value, tuple):
        return value
    text = str(value) if isinstance(value, int) and not isinstance(value, bool) else value
    match = re.fullmatch(r"(\d{1,2})(?:-(\d{1,2}))?", text) if isinstance(text, str) else None
    if match is None or int(match[1]) > int(match[2] or match[1]):
        raise fault(
            format_value(value), "a bit range such as 4-7, lowest bit first; 0 is the least significant"
        )
    return int(match[1]), int(match[2] or match[1])


SUNSPEC: Final = "sunspec"
OVERFLOW: Final = "overflow"
_OVERFLOW_FROM: Final = 0x7FFF0000  # any int32 whose high word is 7FFFh


def _invalid(value: object) -> list[object]:
    if value == SUNSPEC:
        return [SUNSPEC]
    if isinstance(value, list):
        return value
    raise fault(format_value(value), "a list of raw values such as [0x8000], or sunspec")


def _sentinel(value: object) -> int | float | str:
    return str(value) if value in (SUNSPEC, OVERFLOW) else parse_number(value)


def _sentinels(kind: DataType) -> tuple[float, ...]:
    """Return the SunSpec "not implemented" values of a type. Floats use NaN, which is bad anyway."""
    return (NOT_IMPLEMENTED[kind],) if kind in NOT_IMPLEMENTED else ()


TEXT_OR_INT: Final = {"anyOf": [{"type": "string"}, {"type": "integer"}]}
_SCALE_SCHEMA: Final[dict[str, Any]] = {
    "anyOf": [
        *SCALE_SCHEMAS,
        {
            "type": "object",
            "properties": {"power": TEXT_OR_INT},
            "required": ["power"],
            "additionalProperties": False,
        },
    ]
}
_END: Final = {"enum": ["big", "little"]}
_ORDER_SCHEMA: Final[dict[str, Any]] = {
    "anyOf": [
        {"enum": list(ORDERS)},
        {"type": "object", "properties": {"word": _END, "byte": _END}, "additionalProperties": False},
    ]
}
At = Annotated[Address, PlainValidator(_address), WithJsonSchema(TEXT_OR_INT)]
_BITS_SCHEMA: Final = {"anyOf": [{"type": "string", "pattern": "^[0-9]+(-[0-9]+)?$"}, {"type": "integer"}]}
OrderName = Annotated[str, PlainValidator(_order), WithJsonSchema(_ORDER_SCHEMA)]
ScaleField = Annotated[Scale | ScaleTable | Address, PlainValidator(_scale), WithJsonSchema(_SCALE_SCHEMA)]
_SENTINEL_SCHEMA: Final = {"anyOf": [{"type": "number"}, {"const": SUNSPEC}, {"const": OVERFLOW}]}
Invalid = Annotated[
    tuple[Annotated[int | float | str, PlainValidator(_sentinel), WithJsonSchema(_SENTINEL_SCHEMA)], ...],
    BeforeValidator(_invalid),
    Field(strict=False),
    WithJsonSchema({"anyOf": [{"const": SUNSPEC}, {"type": "array", "items": _SENTINEL_SCHEMA}]}),
]
BitsField = Annotated[tuple[int, int], PlainValidator(_bits), WithJsonSchema(_BITS_SCHEMA)]


class Coding(Model):
    """The address of a value in a Modbus table, and its encoding."""

    form_hints: ClassVar[FormHints] = forms.CODING

    at: At = Field(description="40101 or 400101 (Modicon, one-based), or hr:100, ir:, co:, di: (zero-based).")
    type: TypeName | None = Field(
        None, description="Type of the value. Default: bool for coils, discrete inputs and with `bit`."
    )
    length: int | None = Field(
        None,
        ge=1,
        le=STRING_LENGTH_MAX,
        description="Number of characters of a string, or of bits with type bits.",
    )
    byte: Literal["low", "high"] | None = Field(
        None, description="Which half of the register an int8 or uint8 uses. Default: low."
    )
    bits: BitsField | None = Field(
        None,
        description="The bits of an unsigned number that contain the value: 4-7; 0 is the least significant.",
    )
    encoding: EncodingKey | None = Field(
        None, description="Encoding of a string; utf-16 has one character per register. Default: utf-8."
    )
    padding: Literal["nul", "space"] | None = Field(
        None,
        description="Character that pads a string when it is written. Default: nul. Both are stripped when "
        "reading.",
    )
    bit: int | None = Field(None, ge=0, le=15, description="Bit of a register; 0 is the least significant.")
    order: OrderName = Field(
        "ABCD",
        description="Byte order of a 32-bit value: ABCD, CDAB, BADC or DCBA; or, for any size, {word: "
        "little, byte: big}.",
    )
    scale: ScaleField | None = Field(
        None,
        description="Conversion from the raw to the engineering value: a factor, {factor: 0.1, offset: -40}, "
        "two points {raw: [low, high], eu: [low, high]}, linear interpolation {table: [[raw, eu], …]}, or "
        "{power: address} of a register that holds the power of ten (SunSpec).",
    )
    invalid: Invalid = Field(
        default_factory=tuple,
        description='Raw values that mean "no value". sunspec: the SunSpec "not implemented" values for '
        "the type. overflow, in the list: 7FFF0000h and all higher values.",
    )

    @classmethod
    def array_fault(cls, first: object, last: object) -> tuple[str, str] | None:
        """Report an array whose Modicon numbers cross into another table (the first digit changes)."""
        return ("in another table", "hr:, ir:, co:, di:") if leaves_table(first, last) else None

    @property
    def type_name(self) -> str:
        """The configured `type`, or bool if the address or `bit` implies it."""
        return self.type or "bool"

    @property
    def data_type(self) -> DataType:
        """The `DataType` that corresponds to `type_name`."""
        return _DATA_TYPES[self.type_name]

    @property
    def count(self) -> int:
        """The number of registers, coils or discrete inputs that the value occupies."""
        if self.data_type is DataType.STRING:
            length = self.length or 1
            return length if self.encoding and is_wide(self.encoding) else (length + 1) // 2
        if self.data_type is DataType.BITS:
            length = self.length or 1
            return length if self.at.table.has_bits else (length + 15) // 16
        return SHAPES[self.data_type].registers

    @property
    def is_part(self) -> bool:
        """Whether the value occupies only part of a register: a bit, a bit range or a byte."""
        return self.bit is not None or self.bits is not None or self.type_name in {"int8", "uint8"}

    @property
    def part_text(self) -> str:
        """A description of the part of the register that the value occupies, such as "bit 3"."""
        if self.bit is not None:
            return f"bit {self.bit}"
        return (
            f"bits {self.bits[0]}-{self.bits[1]}"
            if self.bits is not None
            else f"the {self.byte or 'low'} byte"
        )

    def value_type(self) -> ValueType:
        family = self.data_type.family
        if family is Family.BOOL:
            return ValueType.BOOL
        if family in {Family.STRING, Family.TIME}:
            return ValueType.STRING
        is_integer = family is not Family.FLOAT and (
            self.scale is None or (isinstance(self.scale, Scale) and self.scale.is_integral)
        )
        return ValueType.INT if is_integer else ValueType.FLOAT

    def field(self) -> ValueField:
        """Convert the settings to a codec field. Raises ValueError if they contradict each other."""
        kind = self.data_type
        low, high, below, above = self.limits()
        is_sunspec = SUNSPEC in self.invalid
        return ValueField(
            type=kind,
            start=self.at.offset,
            length=self.count if kind is DataType.STRING else (self.length or 1),
            of_coils=kind is DataType.BITS and self.at.table.has_bits,
            bit=self.bit,
            bits=self.bits,
            half=_HALVES[self.byte or "low"],
            order=ORDERS[self.order],
            scale=self._scale(),
            invalid=tuple(
                number
                for sentinel in self.invalid
                if sentinel != OVERFLOW
                for number in (_sentinels(kind) if isinstance(sentinel, str) else (sentinel,))
            ),
            invalid_from=_OVERFLOW_FROM if OVERFLOW in self.invalid else None,
            empty_is_invalid=is_sunspec and kind is DataType.STRING,
            low=low,
            high=high,
            below=below,
            above=above,
            charset=self.encoding or "utf-8",
            padding=_PADDINGS[self.padding or "nul"],
        )

    def limits(self) -> tuple[float | None, float | None, OutOfRangeRule, OutOfRangeRule]:
        """Return the low and high limits in engineering units, and the rules for values below and above."""
        return None, None, OutOfRangeRule.UNCERTAIN, OutOfRangeRule.UNCERTAIN

    @property
    def is_written(self) -> bool:
        """Whether the value is also written to this address."""
        return False

    def _scale(self) -> AnyScale | None:
        if isinstance(self.scale, Address):
            return ScalePower(self.scale.offset)
        return self.scale

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from self._type_problems()
        if self.at.offset + self.count > ADDRESS_COUNT:
            yield Problem(
                ("at",),
                f"{self.at} with {self.count} registers",
                f"a last address of at most {ADDRESS_COUNT - 1}",
            )
        yield from self._text_problems()
        if self.data_type.is_number:
            yield from self._invalid_problems()
            yield from self._scale_problems()
            return
        for key in ("scale", "invalid"):
            is_text = key == "invalid" and self.invalid == (SUNSPEC,) and self.data_type is DataType.STRING
            if getattr(self, key) and not is_text:
                yield Problem(
                    (key,), f"{key} with type {self.type_name}", f"no {key}: it applies only to numbers"
                )

    def _text_problems(self) -> Iterable[Problem]:
        for key in ("encoding", "padding"):
            if getattr(self, key) is not None and self.data_type is not DataType.STRING:
                yield Problem((key,), f"{key} with type {self.type_name}", f"type string, or no {key}")

    def _scale_problems(self) -> Iterable[Problem]:
        scale = self.scale
        if not isinstance(scale, Address):
            return
        if scale.table is not self.at.table:
            yield Problem(
                ("scale", "power"), f"{scale} for a value at {self.at}", "a register of the same table"
            )

    def _type_problems(self) -> Iterable[Problem]:
        if self.at.table.has_bits:
            if self.bit is not None:
                yield Problem(("bit",), f"bit of {self.at}", "no bit: the address is already a single bit")
            if self.type_name not in {"bool", "bits"}:
                yield Problem(
                    ("type",), f"type {self.type_name} at {self.at}", "bool or bits, or a register (hr:, ir:)"
                )
        elif self.type is None and self.bit is None:
            yield Problem(("type",), "no 'type'", f"type: {format_choices(TYPES)}")
        elif self.type == "bool" and self.bit is None:
            yield Problem(("type",), f"bool at register {self.at}", "bit: 0 to 15 as well")
        elif self.bit is not None and self.type_name != "bool":
            yield Problem(("bit",), f"bit with type {self.type_name}", "type bool, or no bit")
        if self.type_name == "string" and self.length is None:
            yield Problem(("length",), "no 'length'", "length: the number of characters")
        if self.type_name == "bits" and not 1 <= (self.length or 0) <= BITS_MAX:
            description = "no 'length'" if self.length is None else f"{self.length} bits"
            yield Problem(("length",), description, f"length: the number of bits, 1 to {BITS_MAX}")
        if self.length is not None and self.type_name not in {"string", "bits"}:
            yield Problem(
                ("length",), f"length with type {self.type_name}", "type string or bits, or no length"
            )
        if self.byte is not None and self.type_name not in {"int8", "uint8"}:
            yield Problem(("byte",), f"byte with type {self.type_name}", "type int8 or uint8, or no byte")
        if self.bits is not None:
            yield from self._bits_problems(self.bits)

    def _bits_problems(self, bits: tuple[int, int]) -> Iterable[Problem]:
        shape = SHAPES.get(self.data_type)
        if self.data_type.family is not Family.WHOLE or shape is None or shape.low:
            yield Problem(("bits",), f"bits with type {self.type_name}", "type uint8 to uint64, or no bits")
        elif bits[1] >= shape.high.bit_length():
            width = shape.high.bit_length()
            yield Problem(("bits",), f"bit {bits[1]} of a {self.type_name}", f"bits 0 to {width - 1}")
        elif self.is_written and self.count > 1:
            yield Problem(
                ("write",),
                f"write for a bit range in a value of {self.count} registers",
                "one register, or no write",
            )

    def _invalid_problems(self) -> Iterable[Problem]:
        kind = self.data_type
        for position, value in enumerate(self.invalid):
            if value == SUNSPEC and kind not in NOT_IMPLEMENTED and not kind.is_float:
                listed = format_choices([member.value for member in NOT_IMPLEMENTED])
                expected = f"{listed}, a float or a string; or an explicit list of values"
                yield Problem(("invalid", position), f"sunspec with type {self.type_name}", expected)
            if value == SUNSPEC:
                continue
            try:
                ValueField(type=kind, start=0, invalid=(_OVERFLOW_FROM if isinstance(value, str) else value,))
            except FoundExpectedError as error:
                yield Problem(("invalid", position), format_value(value), error.expected)
