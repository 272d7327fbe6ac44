"""Numbers as bare bytes, for receivers that read nothing else: `raw` with a type."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final

from gateway.core.point import Point, Value, ValueType
from gateway.core.single import shortest_singles
from gateway.pipeline.translate.command_value import Refused
from gateway.pipeline.translate.payload import RAW_BAD

_CODES: Final = {
    "int8": "b", "uint8": "B", "int16": "h", "uint16": "H", "int32": "i", "uint32": "I", "int64": "q",
    "uint64": "Q", "float32": "f", "float64": "d",
}  # fmt: skip
FORMS: Final = {
    f"{name}{end}": struct.Struct(order + code)
    for name, code in _CODES.items()
    for end, order in ((("", ">"),) if code in "bB" else (("be", ">"), ("le", "<")))
}
NUMBERS: Final = frozenset({ValueType.BOOL, ValueType.INT, ValueType.FLOAT})


def writer(form: str) -> Callable[[Value], bytes]:
    """Writes an honest value of a number's point; empty where it is bad or the form cannot hold it.

    A whole number is written exactly or not at all; another one as near as the form comes to it.
    """
    one = FORMS[form]
    is_whole = not form.startswith("float")

    def write(value: Value) -> bytes:
        if value is None or isinstance(value, str | bytes | list | dict):
            return RAW_BAD
        try:
            payload = one.pack(int(value) if is_whole else value)
        except (struct.error, OverflowError):
            return RAW_BAD
        is_exact = not (is_whole or isinstance(value, int)) or one.unpack(payload)[0] == value
        return payload if is_exact else RAW_BAD

    return write


def read(form: str, point: Point, payload: bytes) -> Value:
    """The number that the bytes are, for `value_from_json`. Raises `Refused`."""
    one = FORMS[form]
    if len(payload) != one.size:
        raise Refused(f"found {len(payload)} bytes, expected the {one.size} of {form}")
    (number,) = one.unpack(payload)
    if point.type is ValueType.FLOAT and form.startswith("float32"):
        return shortest_singles([number])[0]
    return number  # type: ignore[no-any-return]  # an int or a float, as all of FORMS
