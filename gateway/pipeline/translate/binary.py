"""Binary encoding of numbers for the `raw` format with a type, for receivers that accept nothing else."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final

from gateway.core.encoding.float32 import shortest_singles
from gateway.core.point import Point, Value, ValueType
from gateway.pipeline.translate.command_value import InvalidPayloadError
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
    """Return an encoder for numeric values. It yields an empty payload for a bad or unrepresentable value.

    Integers are encoded exactly or not at all; floats are rounded to the nearest representable value.
    """
    packer = FORMS[form]
    is_integer = not form.startswith("float")

    def write(value: Value) -> bytes:
        if value is None or isinstance(value, str | bytes | list | dict):
            return RAW_BAD
        try:
            payload = packer.pack(int(value) if is_integer else value)
        except (struct.error, OverflowError):
            return RAW_BAD
        is_exact = not (is_integer or isinstance(value, int)) or packer.unpack(payload)[0] == value
        return payload if is_exact else RAW_BAD

    return write


def read(form: str, point: Point, payload: bytes) -> Value:
    """Decode a binary number for `value_from_json`. Raises `InvalidPayloadError`."""
    packer = FORMS[form]
    if len(payload) != packer.size:
        raise InvalidPayloadError(f"found {len(payload)} bytes, expected {packer.size} for {form}")
    (number,) = packer.unpack(payload)
    if point.type is ValueType.FLOAT and form.startswith("float32"):
        return shortest_singles([number])[0]
    return number  # type: ignore[no-any-return]  # every format in FORMS unpacks to an int or a float
