"""Converts between a driver's raw values and a tag's values: the keys `encoding`, `invalid` and `scale`."""

from __future__ import annotations

import math
from fractions import Fraction
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from gateway.core import quality as q
from gateway.core.encoding.float32 import SINGLE_OVER, as_singles
from gateway.core.encoding.text_codec import decode_text, encode_text
from gateway.core.native_type import Element, NativeType
from gateway.core.point import Value, ValueType
from gateway.core.quality import Quality
from gateway.core.values.dates import DateForm, format_date, parse_date_ns
from gateway.core.values.limit import Limit, apply_limit
from gateway.core.values.scale import Scale, ScaleTable, is_finite

INTEGER_MIN: Final = -(2**63)  # range of integers that the journal and payloads represent exactly
INTEGER_MAX: Final = 2**64 - 1
INCOMPLETE: Final = q.UNCERTAIN | q.INVALID
"""The quality of an array or structure in which an element or member has no value."""
_NO_VALUE: Final = None, q.BAD | q.INVALID
_OVERFLOW: Final = None, q.BAD | q.OVERFLOW
_EXACT_FLOATS: Final = 2**53  # a float of this magnitude or more may be a rounded integer
_FLOAT: Final = ValueType.FLOAT
_STRUCTURE: Final = ValueType.STRUCTURE


class ValueForm(NamedTuple):
    """The type of a single value, or of the elements of an array."""

    type: ValueType
    shape: tuple[int, ...] = ()  # length of each dimension of an array; 0 if it varies
    integers: range | None = None  # the values of the integer type that is written, if known

    def native_type(self) -> NativeType | None:
        """Return the native type of an array of simple values, or of an unsigned 64-bit integer."""
        if self.type is ValueType.STRUCTURE:
            return None
        is_unsigned = self.integers == range(INTEGER_MAX + 1)
        return NativeType.of_shape(Element.UINT64 if is_unsigned else Element(self.type.value), self.shape)


def integers_of(bits: int, *, is_signed: bool) -> range:
    """Return the values of an integer type."""
    return range(-(1 << bits - 1), 1 << bits - 1) if is_signed else range(1 << bits)


def as_element(element: Element, value: Value) -> Value:
    """Return a value in the form of `element`, or None if that type cannot hold it exactly."""
    if element is Element.DATETIME:
        try:
            return format_date(parse_date_ns(value))
        except ValueError:
            return None
    if element is Element.STRING or element is Element.BYTES:  # messages give bytes as text
        return value if isinstance(value, str if element is Element.STRING else str | bytes) else None
    if not isinstance(value, int | float) or not is_finite(value):
        return None
    if element is Element.FLOAT or element is Element.BOOL:
        converted = float(value) if element is Element.FLOAT else bool(value)
        return converted if converted == value else None
    is_exact = isinstance(value, int) or (value.is_integer() and abs(value) < _EXACT_FLOATS)
    return int(value) if is_exact and (value >= 0 or element is Element.INT) else None


def has_null(array: list[Any]) -> bool:
    """Return whether an element of an array, or of one of its rows, is None."""
    if array and array[0].__class__ is list:
        return any(row.__class__ is not list or has_null(row) for row in array)
    return None in array


def _has_null_member(value: Value) -> bool:
    if isinstance(value, dict | list):
        return any(map(_has_null_member, value.values() if isinstance(value, dict) else value))
    return value is None


def array_quality(value: Value, quality: Quality) -> Quality:
    """Add `INCOMPLETE` to the quality of an array that has a null element.

    An array that is already uncertain keeps its quality, so that `element_quality` cannot make it good.
    """
    is_incomplete = isinstance(value, list) and has_null(value)
    return q.worst(quality, INCOMPLETE) if is_incomplete and q.is_good(q.of_value(quality)) else quality


def element_quality(value: Value, quality: Quality) -> Quality:
    """Return the quality of an array's valid elements, or else `quality`."""
    if quality != INCOMPLETE or not isinstance(value, list) or not has_null(value):
        return quality
    has_lost_characters = "\N{REPLACEMENT CHARACTER}".encode() in msgspec.json.encode(value)
    return quality if has_lost_characters else q.GOOD  # drivers give damaged text the same quality


class RawConversion(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The conversion of one tag, in both directions. It applies to each element of an array."""

    raw: ValueForm
    type: ValueType  # of a converted value or element
    encoding: str | None = None
    invalid: frozenset[float | str] = frozenset()
    scale: Scale | ScaleTable | None = None
    date: DateForm | None = None
    stated: Element | None = None  # the type that `native` names, if the driver does not guarantee it
    limit: Limit | None = None  # the tag's range, unless an expression follows

    @property
    def changes_values(self) -> bool:
        """Whether any key is set. Otherwise the conversion only checks values."""
        return bool(self.scale or self.invalid or self.encoding or self.date)

    def read(self, raw: Value, quality: Quality = q.GOOD) -> tuple[Value, Quality]:
        """Return the value and quality for a raw value. An invalid element of an array becomes None."""
        if raw is None or quality & q.BAD:
            return None, quality
        if self.type is _STRUCTURE:  # encoding is much faster than visiting every member
            is_incomplete = b"null" in msgspec.json.encode(raw) and _has_null_member(raw)
            return raw, q.worst(quality, INCOMPLETE) if is_incomplete else quality
        if not self.raw.shape:
            value, added = (
                self._read_element(raw) if self.stated is None else self._read_stated(self.stated, raw)
            )
            if self.limit is not None:
                value, added = apply_limit(value, added, self.limit)
        elif isinstance(raw, list):
            elements = self._read_array(raw) if self.changes_values or self.stated else raw
            return elements, array_quality(elements, quality)
        else:
            value, added = _NO_VALUE
        return value, q.worst(quality, added) if added else quality

    def write(self, value: Value) -> Value:
        """Return the nearest raw value. Raises `ValueError` if there is none, or if it is in `invalid`."""
        if not (self.changes_values or self.stated) or value is None:
            return value
        if self.raw.shape and isinstance(value, list):
            return [self.write(element) for element in value]
        raw = value if self.scale is None else self._unscale(self.scale, value)
        if self.date is not None:
            raw = self.date.write(value)
        elif self.stated is Element.DATETIME:
            parse_date_ns(value)
        self.check_written(value, raw)
        if self.encoding is None:
            return raw
        if not isinstance(raw, str):
            raise ValueError(f"found {value!r:.40}, expected text")
        return encode_text(raw, self.encoding)

    def check_written(self, value: Value, raw: Value) -> None:
        """Raise `ValueError` if `raw`, which a device would store for `value`, is in `invalid`."""
        if self._may_read_as_invalid(raw):
            raise ValueError(f"found {value!r:.40}, whose raw value is in `invalid`, expected another value")

    def _may_read_as_invalid(self, raw: Value) -> bool:
        if not self.invalid or not isinstance(raw, int | float | str):
            return False
        if isinstance(raw, str) or self.raw.type is not _FLOAT or not abs(raw) < SINGLE_OVER:
            return raw in self.invalid
        return not self.invalid.isdisjoint((raw, *as_singles([float(raw)])))  # the device may store 32 bits

    def _read_array(self, array: list[Any]) -> list[Value]:
        read = self._read_element if self.stated is None else partial(self._read_stated, self.stated)
        return [self._read_array(raw) if raw.__class__ is list else read(raw)[0] for raw in array]

    def _read_stated(self, element: Element, raw: Value) -> tuple[Value, Quality]:
        value, quality = self._read_element(raw) if self.changes_values else (raw, q.GOOD)
        if not quality and (value := as_element(element, value)) is None:
            return _NO_VALUE
        return value, quality

    def _read_element(self, raw: Any) -> tuple[Value, Quality]:
        if self.date is not None:
            return self._read_date(self.date, raw)
        kind = raw.__class__
        if kind is not int and not (kind is float and math.isfinite(raw)):
            return self._read_text(raw) if self.type is ValueType.STRING else _NO_VALUE
        if raw in self.invalid:
            return _NO_VALUE
        if self.scale is None:
            return raw, q.GOOD
        try:
            number = self.scale.apply(raw)
            if self.type is _FLOAT:
                return float(number), q.GOOD
        except OverflowError:
            return _OVERFLOW
        except ValueError:
            return None, q.BAD | q.OUT_OF_RANGE
        return (number, q.GOOD) if INTEGER_MIN <= number <= INTEGER_MAX else _OVERFLOW

    def _read_date(self, form: DateForm, raw: Value) -> tuple[Value, Quality]:
        try:
            date = form.read(raw)
        except ValueError:
            return _NO_VALUE
        return _NO_VALUE if raw in self.invalid else (date, q.GOOD)

    def _read_text(self, raw: Value) -> tuple[Value, Quality]:
        if self.encoding is not None and isinstance(raw, bytes):
            try:
                raw = decode_text(raw, self.encoding).rstrip("\0")
            except ValueError:
                return _NO_VALUE
        return (raw, q.GOOD) if isinstance(raw, str) and raw not in self.invalid else _NO_VALUE

    def _unscale(self, scale: Scale | ScaleTable, value: Value) -> float:
        if not isinstance(value, int | float) or not is_finite(value):
            raise ValueError(f"found {value!r:.40}, expected a number")
        exact = scale.inverse(Fraction(repr(value + 0)))  # the decimal number as written; True becomes 1
        integer, integers = round(exact), self.raw.integers
        if not is_finite(integer) or (integers is not None and integer not in integers):
            raise ValueError(f"found {value!r:.40}, which the tag's type cannot hold with this scale")
        return integer if self.raw.type is ValueType.INT else float(exact if integers is None else integer)
