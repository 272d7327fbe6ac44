"""STEP 7 addresses and data types, and the big-endian encoding of values in a controller."""

from __future__ import annotations

import enum
import math
import re
import struct
from typing import Final, NamedTuple

from gateway.core.point import Value, ValueType

CODES: Final = {  # `struct` format code of each type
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
CHARACTERS_MAX: Final = 254  # also the length of a `String` that is declared without one
TEXT_ENCODING: Final = "windows-1252"
_BYTE_MAX: Final = 65_535
_ADDRESS: Final = re.compile(
    r"%?(?:DB(?P<db>[0-9]{1,5})\.(?:DB(?P<db_width>[XBWD]))?|(?P<area>[IEQAMV])(?P<width>[XBWD])?)"
    r"(?P<byte>[0-9]{1,5})(?:\.(?P<bit>[0-7]))?"
)


class Area(enum.IntEnum):
    """The memory areas, with their codes on the wire."""

    INPUTS = 0x81
    OUTPUTS = 0x82
    FLAGS = 0x83
    DATA_BLOCK = 0x84


_AREAS: Final = {"I": Area.INPUTS, "E": Area.INPUTS, "Q": Area.OUTPUTS, "A": Area.OUTPUTS, "M": Area.FLAGS}
_LETTERS: Final = {Area.INPUTS: "I", Area.OUTPUTS: "Q", Area.FLAGS: "M"}


class Address(NamedTuple):
    """A parsed S7 address. `width` is X, B, W or D, or empty for a TIA Portal offset such as `DB10.4.0`."""

    area: Area
    db: int  # 0 outside data blocks
    byte: int
    bit: int
    width: str


def parse_address(text: str) -> Address | None:
    """Parse an S7 address, or return None if it is invalid.

    English and German area letters are accepted, with or without `%` and spaces. `V` means data block 1.
    """
    match = _ADDRESS.fullmatch("".join(text.upper().split()))
    if match is None:
        return None
    byte, bit, width = int(match["byte"]), match["bit"], match["db_width"] or match["width"] or ""
    db = int(match["db"] or match["area"] == "V")
    area = _AREAS.get(match["area"], Area.DATA_BLOCK)
    is_complete = (bit is None) == (width in {"B", "W", "D"})
    if not is_complete or byte > _BYTE_MAX or db > _BYTE_MAX or (area is Area.DATA_BLOCK and not db):
        return None
    return Address(area, db, byte, int(bit or 0), width)


class Variable(NamedTuple):
    """An address with its data type. Variables sort in the order of the controller's memory."""

    area: Area
    db: int
    byte: int
    bit: int
    type: str
    characters: int = 0  # declared length of a string
    encoding: str = ""  # encoding of a string; if empty, `TEXT_ENCODING` is used and UTF-8 text is invalid

    def __str__(self) -> str:
        block = _LETTERS.get(self.area, f"DB{self.db}.")
        return f"{block}{self.byte}.{self.bit}"

    @property
    def code(self) -> str:
        """The `struct` format code. A string starts with two bytes: its declared and its current length."""
        return f"{self.characters + 2}s" if self.type == "string" else CODES[self.type]

    @property
    def size(self) -> int:
        """The variable's size in bytes."""
        return struct.calcsize(f">{self.code}")

    @property
    def value_type(self) -> ValueType:
        """The value type of a tag that reads this variable."""
        kinds = {"bool": ValueType.BOOL, "string": ValueType.STRING}
        return kinds.get(self.type, ValueType.FLOAT if self.code in "fd" else ValueType.INT)

    def encode(self, value: Value) -> bytes:
        """Encode a value; a bit takes one byte.

        Raises `ValueError` with a human-readable message if the value does not fit.
        """
        if self.type == "string":
            return self._encode_text(value)
        is_integer = self.value_type is not ValueType.FLOAT
        is_number = isinstance(value, int) or (isinstance(value, float) and math.isfinite(value))
        if not isinstance(value, int | float) or not is_number or (is_integer and value % 1):
            raise ValueError(f"found {value!r:.40}, expected {'an integer' if is_integer else 'a number'}")
        try:
            return struct.pack(f">{self.code}", int(value) if is_integer else value)
        except (struct.error, OverflowError):
            raise ValueError(f"found {value!r:.40}, which the type {self.type} cannot hold") from None

    def decode_text(self, cell: bytes) -> str:
        """Decode a string with its two header bytes. Raises `ValueError` if it is not valid."""
        length, limit = cell[1], min(cell[0], self.characters)
        if length > limit:
            raise ValueError(f"found a string of {length} characters, expected at most {limit}")
        text, encoding = cell[2 : 2 + length], self.encoding or TEXT_ENCODING
        if not self.encoding and _is_multibyte_utf8(text):
            raise ValueError(f"found text in UTF-8, expected {encoding}: set `encoding` for this tag")
        try:
            return text.decode(encoding)
        except UnicodeDecodeError as error:
            invalid_byte = f"the byte {text[error.start]:#04x}"
            raise ValueError(
                f"found {invalid_byte}, expected {encoding}: set `encoding` for this tag"
            ) from None

    def _encode_text(self, value: Value) -> bytes:
        encoding = self.encoding or TEXT_ENCODING
        try:
            text = str(value).encode(encoding)
        except UnicodeEncodeError as error:
            raise ValueError(
                f"found {error.object[error.start]!r}, expected {encoding.title()} text"
            ) from None
        if len(text) > self.characters:
            unit = "characters" if len(text) == len(str(value)) else "bytes"
            raise ValueError(f"found {len(text)} {unit}, expected at most {self.characters}")
        return bytes([self.characters, len(text)]) + text


def _is_multibyte_utf8(text: bytes) -> bool:
    """Return whether `text` is UTF-8 beyond ASCII, which text in a code page hardly ever is by chance."""
    try:
        return len(text.decode("utf-8")) < len(text)
    except UnicodeDecodeError:
        return False
