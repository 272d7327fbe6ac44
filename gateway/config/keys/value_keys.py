"""The tag keys `scale`, `invalid` and `encoding`: their syntax, and the types to which they apply."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Annotated, Any, Final, NamedTuple

from pydantic import AfterValidator, PlainValidator, WithJsonSchema

from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault
from gateway.core.encoding.float32 import SINGLE_MAX, SINGLE_OVER, as_singles, shortest_singles
from gateway.core.encoding.text_codec import is_encoding, is_wide
from gateway.core.errors import Problem
from gateway.core.native_type import Element, NativeType
from gateway.core.point import ValueType
from gateway.core.values.dates import DateForm
from gateway.core.values.float_markers import markers
from gateway.core.values.limit import Limit
from gateway.core.values.raw_conversion import RawConversion, ValueForm
from gateway.core.values.scale import Scale, ScaleTable, is_finite

SCALE_FORMS: Final = (
    "a non-zero factor, {factor: 0.1, offset: -40}, {raw: [low, high], eu: [low, high]}, "
    "{table: [[raw, eu], …]}"
)
_SINGLE_MAX_PRINTED: Final = 3.402823e38  # as manuals print it; the nearest float32 is a smaller one
_NUMBERS: Final = frozenset({ValueType.INT, ValueType.FLOAT})


def parse_scale(
    value: object, expected: str = SCALE_FORMS, *, is_bounded: bool = False
) -> Scale | ScaleTable:
    """Parse the key `scale`. `expected` describes its forms in an error; see also `Scale.from_factor`."""
    if isinstance(value, Scale | ScaleTable):
        return value
    if isinstance(value, int | float) and not isinstance(value, bool) and value:
        return Scale.from_factor(value, is_bounded=is_bounded)
    if isinstance(value, dict) and (keys := set(value)):
        if keys == {"raw", "eu"}:
            return Scale.from_points(_pair(value["raw"], "raw"), _pair(value["eu"], "eu"))
        if keys <= {"factor", "offset"}:
            return Scale.from_factor(
                parse_number(value.get("factor", 1)),
                parse_number(value.get("offset", 0)),
                is_bounded=is_bounded,
            )
        if keys == {"table"} and isinstance(value["table"], list):
            return ScaleTable.from_points([_pair(point, "each point") for point in value["table"]])
    raise fault(format_value(value), expected)


def parse_number(value: object) -> int | float:
    """Return a configured value that must be a finite number."""
    if isinstance(value, int | float) and not isinstance(value, bool) and abs(value) < float("inf"):
        return value
    raise fault(format_value(value), "a number")


def _pair(value: object, name: str) -> tuple[float, float]:
    numbers = value if isinstance(value, list) else []
    if len(numbers) == 2 and all(isinstance(n, int | float) and not isinstance(n, bool) for n in numbers):
        return numbers[0], numbers[1]
    for number in numbers:
        parse_number(number)
    raise fault(f"{name} of scale is {format_value(value)}", f"{name}: [low, high]")


def _invalid(value: object) -> tuple[float | str, ...]:
    if not isinstance(value, list | tuple):
        raise fault(format_value(value), "a list of raw values such as [32767, -32768]")
    return tuple([entry if isinstance(entry, str) else parse_number(entry) for entry in value])


def _encoding(name: str) -> str:
    if not is_encoding(name):
        raise fault(format_value(name), "an encoding such as utf-8, windows-1252, latin-1, gbk or cp932")
    return name


def _object(*, is_complete: bool = True, **properties: object) -> dict[str, Any]:
    needed = {"required": list(properties)} if is_complete else {}
    return {"type": "object", "properties": properties, **needed, "additionalProperties": False}


_NUMBER: Final = {"type": "number"}
PAIR_SCHEMA: Final = {"type": "array", "items": _NUMBER, "minItems": 2, "maxItems": 2}
SCALE_SCHEMAS: Final[list[Any]] = [
    {"type": "number", "not": {"const": 0}},
    _object(raw=PAIR_SCHEMA, eu=PAIR_SCHEMA),
    _object(factor=_NUMBER, offset=_NUMBER, is_complete=False),
    _object(table={"type": "array", "items": PAIR_SCHEMA, "minItems": 2}),
]
ScaleKey = Annotated[
    Scale | ScaleTable, PlainValidator(parse_scale), WithJsonSchema({"anyOf": SCALE_SCHEMAS})
]
InvalidKey = Annotated[
    tuple[float | str, ...],
    PlainValidator(_invalid),
    WithJsonSchema({"type": "array", "items": {"anyOf": [{"type": "number"}, {"type": "string"}]}}),
]
EncodingKey = Annotated[str, AfterValidator(_encoding)]


class ValueKeys(NamedTuple):
    """The keys of a tag that the gateway applies to the driver's raw values."""

    scale: Scale | ScaleTable | None = None
    invalid: tuple[float | str, ...] = ()
    encoding: str | None = None
    date: DateForm | None = None  # selected by `native`

    def converted_type(self, raw: ValueType) -> ValueType:
        """Return the type of a converted value or element."""
        if self.date is not None and raw is not ValueType.STRUCTURE:
            return ValueType.STRING
        if raw is ValueType.INT and self.scale is not None and not self.scale.is_integral:
            return ValueType.FLOAT
        return ValueType.STRING if raw is ValueType.BYTES and self.encoding else raw

    def converted_native_type(self, raw: NativeType) -> NativeType | None:
        """Return the exact type of converted values, or None if they are ordinary numbers."""
        element, scale = raw.element, self.scale
        if element is Element.BYTES and self.encoding:
            element = Element.STRING
        elif element in {Element.INT, Element.UINT64} and scale is not None:
            if not (isinstance(scale, Scale) and scale.is_integral):
                element = Element.FLOAT
            elif min(scale.numerator, scale.shift) < 0:
                element = Element.INT
        if raw.length is None and element is not raw.element:
            return None
        return NativeType(element, raw.length, raw.inner)

    def conversion(self, raw: ValueForm, limit: Limit | None, stated: Element | None = None) -> RawConversion:
        """Return the conversion for valid keys."""
        return RawConversion(
            raw=raw,
            type=self.converted_type(raw.type),
            encoding=self.encoding,
            invalid=frozenset(value for entry in self.invalid for value in _raw_values(entry, raw)),
            scale=self.scale,
            date=self.date,
            stated=stated,
            limit=limit,
        )

    def problems(self, raw: ValueForm) -> Iterator[Problem]:
        """Yield an error for each key that could have no effect."""
        where = f"on {'an array' if raw.shape else 'a tag'} of type {raw.type.value}"
        is_untyped = raw.type is ValueType.STRUCTURE and not raw.shape
        hint = "; for an array, state its type, such as native: float-array" if is_untyped else ""
        if self.scale is not None and raw.type not in _NUMBERS:
            yield Problem(("scale",), f"scale {where}", f"no scale, because it only applies to numbers{hint}")
        elif self.scale is not None and self.date is not None:
            yield Problem(("scale",), "both scale and native on a date", "only one of them")
        if self.encoding is not None and raw.type is not ValueType.BYTES:
            expected = "no encoding, because it only applies to text"
            if raw.type is ValueType.STRING:
                expected = (
                    "no encoding, because the protocol defines it; or a tag that reads the text as bytes"
                )
            yield Problem(("encoding",), f"encoding {where}", expected)
        is_text = self._replace(date=None).converted_type(raw.type) is ValueType.STRING
        if self.invalid and not is_text and raw.type not in _NUMBERS:
            expected = f"no invalid, because it only applies to numbers and text{hint}"
            yield Problem(("invalid",), f"invalid {where}", expected)
            return
        for position, entry in enumerate(self.invalid):
            if isinstance(entry, str) != is_text or not _raw_values(entry, raw):
                kind = (
                    "text in quotes" if is_text else "an integer" if raw.type is ValueType.INT else "a number"
                )
                span = "" if raw.integers is None else f" from {raw.integers[0]} to {raw.integers[-1]}"
                yield Problem(("invalid", position), format_value(entry), f"a raw value: {kind}{span}")


VALUE_KEYS: Final = frozenset({"scale", "invalid", "encoding"})


def wide_encoding_problems(encoding: str | None) -> Iterator[Problem]:
    """Yield an error for UTF-16, for drivers whose strings consist of single bytes."""
    if encoding is not None and is_wide(encoding):
        yield Problem(("encoding",), f"{encoding} for a string of single bytes", "utf-8 or a code page")


def _raw_values(entry: float | str, raw: ValueForm) -> tuple[float | str, ...]:
    """Return the raw values that an entry of `invalid` stands for."""
    if isinstance(entry, str):
        return (entry,)
    if not is_finite(entry):
        return ()
    if raw.type is not ValueType.INT:
        if not 1 / SINGLE_OVER < abs(entry) < SINGLE_OVER:
            return (entry,)
        single = tuple(as_singles([float(entry)]))  # the device may hold the number as a 32-bit float
        if abs(entry) == _SINGLE_MAX_PRINTED:
            single = (*single, math.copysign(SINGLE_MAX, entry))
        patterns = markers(entry) if raw.integers is None else ()
        return entry, *single, *shortest_singles(single), *patterns
    number, integers = int(entry), raw.integers
    if number != entry:
        return ()
    if integers is None or number in integers:
        return (number,)
    count = integers.stop - integers.start
    return (number - count,) if 0 < number < count else ()  # a bit pattern such as 0x8000
