"""Addresses and data types as STEP 7 writes them, and values as a controller holds them: big-endian."""

from __future__ import annotations

import enum
import math
import re
import struct
from typing import Final, NamedTuple

from gateway.core.point import Value, ValueType

CODES: Final = {  # of `struct`
    "bool": "B",
    "byte": "B",
    "usint": "B",
    "sint": "b",
    "word": "H",
    "uint": "H",
    "int": "h",
    "dword": "I",
    "udint": "I",
    "dint": "i",
    "time": "i",
    "real": "f",
    "ulint": "Q",
    "lint": "q",
    "lreal": "d",
    "string": "s",
}
CHARACTERS_MAX: Final = (
    200  # with its head, a string fits the smallest PDU: it is never read or written in parts
)
TEXT_ENCODING: Final = "cp1252"
_BYTE_MAX: Final = 65_535
_ADDRESS: Final = re.compile(
    r"%?(?:DB(?P<db>[0-9]{1,5})\.(?:DB(?P<db_width>[XBWD]))?|(?P<area>[IEQAMV])(?P<width>[XBWD])?)"
    r"(?P<byte>[0-9]{1,5})(?:\.(?P<bit>[0-7]))?"
)


class Area(enum.IntEnum):
    """With their numbers on the wire."""

    INPUTS = 0x81
    OUTPUTS = 0x82
    FLAGS = 0x83
    DATA_BLOCK = 0x84


_AREAS: Final = {"I": Area.INPUTS, "E": Area.INPUTS, "Q": Area.OUTPUTS, "A": Area.OUTPUTS, "M": Area.FLAGS}
_LETTERS: Final = {Area.INPUTS: "I", Area.OUTPUTS: "Q", Area.FLAGS: "M"}


class Address(NamedTuple):
    """`width`: X, B, W or D; empty for an offset as TIA Portal lists it, `DB10.4.0`."""

    area: Area
    db: int  # 0 outside data blocks
    byte: int
    bit: int
    width: str


def parse_address(text: str) -> Address | None:
    """English or German letters, with or without `%` and blanks. `V` is the first data block."""
    found = _ADDRESS.fullmatch("".join(text.upper().split()))
    if found is None:
        return None
    byte, bit, width = int(found["byte"]), found["bit"], found["db_width"] or found["width"] or ""
    db = int(found["db"] or found["area"] == "V")
    area = _AREAS.get(found["area"], Area.DATA_BLOCK)
    is_complete = (bit is None) == (width in {"B", "W", "D"})
    if not is_complete or byte > _BYTE_MAX or db > _BYTE_MAX or (area is Area.DATA_BLOCK and not db):
        return None
    return Address(area, db, byte, int(bit or 0), width)


class Variable(NamedTuple):
    """A place with its type. In order, they follow each other in the controller's memory."""

    area: Area
    db: int
    byte: int
    bit: int
    type: str
    characters: int = 0  # of a string: how many it may have

    def __str__(self) -> str:
        block = _LETTERS.get(self.area, f"DB{self.db}.")
        return f"{block}{self.byte}.{self.bit}"

    @property
    def code(self) -> str:
        """For `struct`. A string begins with its declared and its present length."""
        return f"{self.characters + 2}s" if self.type == "string" else CODES[self.type]

    @property
    def size(self) -> int:
        """In bytes."""
        return struct.calcsize(f">{self.code}")

    @property
    def value_type(self) -> ValueType:
        """Of the tag."""
        kinds = {"bool": ValueType.BOOL, "string": ValueType.STRING}
        return kinds.get(self.type, ValueType.FLOAT if self.code in "fd" else ValueType.INT)

    def encode(self, value: Value) -> bytes:
        """A bit is one byte. Raises `ValueError`, for people, where the value does not fit."""
        if self.type == "string":
            return self._encode_text(value)
        is_whole = self.value_type is not ValueType.FLOAT
        if not isinstance(value, int | float) or not math.isfinite(value) or (is_whole and value % 1):
            raise ValueError(f"found {value!r:.40}, expected a {'whole ' * is_whole}number")
        try:
            return struct.pack(f">{self.code}", int(value) if is_whole else value)
        except (struct.error, OverflowError):
            raise ValueError(f"found {value!r:.40}, which the type {self.type} cannot hold") from None

    def _encode_text(self, value: Value) -> bytes:
        try:
            text = str(value).encode(TEXT_ENCODING)
        except UnicodeEncodeError as error:
            raise ValueError(f"found {error.object[error.start]!r}, expected Windows-1252 text") from None
        if len(text) > self.characters:
            raise ValueError(f"found {len(text)} characters, expected at most {self.characters}")
        return bytes([self.characters, len(text)]) + text
