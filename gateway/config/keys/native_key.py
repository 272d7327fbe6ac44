"""The tag key `native`, which selects the native form of a value in servers and uplinks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Final

from pydantic import PlainValidator, WithJsonSchema

from gateway.config.parsing.scalars import format_choices, format_value
from gateway.config.values import fault
from gateway.core.errors import Problem
from gateway.core.native_type import Element, NativeType
from gateway.core.point import ValueType

NAMED_TYPES: Final = {
    native.name: native
    for native in (
        NativeType(Element.UINT64),
        NativeType(Element.DATETIME),
        *(NativeType(element, 0) for element in Element),
    )
}
"""The types that `native` can name, for tags whose other keys do not determine one."""


def _parse(value: object) -> bool | str:
    if isinstance(value, bool) or (isinstance(value, str) and value in NAMED_TYPES):
        return value
    raise fault(format_value(value), format_choices(("true", "false", *NAMED_TYPES)))


NativeKey = Annotated[
    bool | str, PlainValidator(_parse), WithJsonSchema({"enum": [True, False, *NAMED_TYPES]})
]


def carrier_type(native: NativeType) -> ValueType:
    """Return the type of the points whose values can have a native type."""
    if native.length is not None:
        return ValueType.STRUCTURE
    if native.element is Element.UINT64:
        return ValueType.INT
    return ValueType.STRING if native.element is Element.DATETIME else ValueType(native.element.value)


def native_problems(key: object, known: NativeType | None, value_type: ValueType) -> Iterator[Problem]:
    """Yield the problems of a `native` key that is set. `known` is the type that the driver declares."""
    if known is not None:
        if key not in {True, known.name}:
            yield Problem(("native",), f"{key} on a tag of type {known.name}", "true")
        return
    names = [name for name, native in NAMED_TYPES.items() if carrier_type(native) is value_type]
    if not names:
        expected = "no native, because it only applies to arrays, unsigned 64-bit integers and dates"
        yield Problem(("native",), f"native on a {value_type.value} tag", expected)
    elif key not in names:
        found = f"{format_value(key)} on a tag of type {value_type.value} that has no known native type"
        yield Problem(("native",), found, f"no native, or the type of its values: {format_choices(names)}")
