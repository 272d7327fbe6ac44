"""A variable in a controller's memory, and the big-endian encoding of its value."""

from __future__ import annotations

import enum
import math
import struct
from typing import Final, NamedTuple

from drivers.s7.data_types import CODES, DataType
from drivers.s7.texts import UNIT_BYTES, decode_text, encode_characters, encode_text
from drivers.s7.times import CODECS
from gateway.core.encoding.float32 import shortest_singles
from gateway.core.point import Value, ValueType


class Area(enum.IntEnum):
    """The memory areas, with their codes on the wire."""

    COUNTERS = 0x1C
    TIMERS = 0x1D
    PERIPHERALS = 0x80  # reads go to the input modules directly
    INPUTS = 0x81
    OUTPUTS = 0x82
    FLAGS = 0x83
    DATA_BLOCK = 0x84


NUMBERED_AREAS: Final = {Area.COUNTERS: "counter", Area.TIMERS: "timer"}  # with the type of their elements
_LETTERS: Final = {
    Area.COUNTERS: "C",
    Area.TIMERS: "T",
    Area.PERIPHERALS: "PI",
    Area.INPUTS: "I",
    Area.OUTPUTS: "Q",
    Area.FLAGS: "M",
}


def format_address(area: Area, db: int, byte: int, bit: int = 0) -> str:
    """Return an address in a form that the key `at` accepts."""
    prefix = _LETTERS.get(area, f"DB{db}.")
    return f"{prefix}{byte // 2}" if area in NUMBERED_AREAS else f"{prefix}{byte}.{bit}"


class Variable(NamedTuple):
    """An address with its data type. Variables sort in the order of the controller's memory."""

    area: Area
    db: int
    byte: int  # for a timer or a counter, twice its number
    bit: int
    type: str  # of an element, for an array
    characters: int = 0  # declared length of a string
    encoding: str = ""  # if empty, text is Windows-1252, and text in UTF-8 is invalid
    shape: tuple[int, ...] = ()  # number of elements in each dimension of an array
    is_text: bool = False  # an array of Char or Byte whose value is one text

    def __str__(self) -> str:
        return format_address(self.area, self.db, self.byte, self.bit)

    @property
    def data_type(self) -> DataType:
        """The declared type."""
        return DataType(self.type, self.characters, self.shape)

    @property
    def is_plain(self) -> bool:
        """Whether the variable is one bit or number, which `struct` can decode."""
        return not self.shape and not CODES[self.type].endswith("s")

    @property
    def code(self) -> str:
        """The `struct` format code. It yields bytes unless the variable is plain."""
        return CODES[self.type] if self.is_plain else f"{self.size}s"

    @property
    def stride(self) -> int:
        """The size of one element in bytes. In an array, each string starts at an even offset."""
        if not self.characters:
            return struct.calcsize(f">{CODES[self.type]}")
        size = (self.characters + 2) * UNIT_BYTES[self.type]
        return size + size % 2 if self.shape else size

    @property
    def size(self) -> int:
        """The variable's size in bytes."""
        if not self.shape:
            return self.stride
        count = math.prod(self.shape)
        return (self.bit + count + 7) // 8 if self.type == "bool" else count * self.stride

    @property
    def value_type(self) -> ValueType:
        """The value type of a tag that reads this variable."""
        if self.shape:
            return ValueType.STRING if self.is_text else ValueType.STRUCTURE
        if self.type in CODECS:
            return CODECS[self.type].value_type
        if self.type in UNIT_BYTES:
            return ValueType.STRING
        if self.type in {"real", "lreal"}:
            return ValueType.FLOAT
        return ValueType.BOOL if self.type == "bool" else ValueType.INT

    def elements(self) -> list[Variable]:
        """Return the elements of an array in memory order, or else the variable itself."""
        step, start = 1 if self.type == "bool" else 8 * self.stride, 8 * self.byte + self.bit
        return [
            self._replace(byte=at // 8, bit=at % 8, shape=())
            for at in range(start, start + step * math.prod(self.shape), step)
        ]

    def decode(self, data: bytes) -> Value:
        """Decode the variable's `size` bytes.

        Raises `ValueError` if they hold no valid value. An invalid element of an array becomes None instead.
        """
        if not self.shape:
            return self._decode_element(data)
        if self.is_text:
            return decode_text(data.partition(b"\0")[0], unit=1, characters=0, encoding=self.encoding)
        values: list[Value]
        if self.type == "bool":
            return [bool(data[at // 8] >> at % 8 & 1) for at in range(self.bit, self.bit + self.shape[0])]
        if CODES[self.type] in "BbHhIiQq":
            values = list(struct.unpack(f">{math.prod(self.shape)}{CODES[self.type]}", data))
        else:
            stride = self.stride
            values = [self._decode_or_none(data[at : at + stride]) for at in range(0, len(data), stride)]
        for count in reversed(self.shape[1:]):
            values = [values[at : at + count] for at in range(0, len(values), count)]
        return values

    def header_mismatch(self, data: bytes) -> str:
        """Describe the first string in `data` whose header declares another length, or return ""."""
        if not self.characters:
            return ""
        unit = UNIT_BYTES[self.type]
        for at in range(0, len(data), self.stride):
            if (declared := int.from_bytes(data[at : at + unit])) != self.characters:
                name = "String" if unit == 1 else "WString"
                return f"found {name}[{declared}], expected {name}[{self.characters}]"
        return ""

    def _decode_or_none(self, data: bytes) -> Value:
        try:
            return self._decode_element(data)
        except ValueError:
            return None

    def _decode_element(self, data: bytes) -> Value:
        if self.type in CODECS:
            return CODECS[self.type].decode(data)
        if unit := UNIT_BYTES.get(self.type):
            return decode_text(data, unit=unit, characters=self.characters, encoding=self.encoding)
        if self.type == "bool":
            return bool(data[0] >> self.bit & 1)
        number: float = struct.unpack(f">{CODES[self.type]}", data)[0]
        if not math.isfinite(number):
            raise ValueError(f"found {number}, expected a finite number")
        return shortest_singles([number])[0] if self.type == "real" else number

    def encode(self, value: Value) -> bytes:
        """Encode a value. Raises `ValueError` with a human-readable message if it does not fit.

        A single bit takes one byte, 0 or 1, and a single string only its used part. An array takes `size`
        bytes, as in memory.
        """
        if not self.shape:
            return self._encode_element(value)
        if self.is_text:
            return encode_characters(str(value), unit=1, limit=self.size, encoding=self.encoding).ljust(
                self.size, b"\0"
            )
        values = [value]
        for count in self.shape:
            rows, values = values, []
            for row in rows:
                if not isinstance(row, list) or len(row) != count:
                    found = f"a list of {len(row)}" if isinstance(row, list) else f"{row!r:.40}"
                    raise ValueError(f"found {found}, expected a list of {count} values")
                values += row
        parts = [self._encode_element(element) for element in values]
        if self.type == "bool":
            return sum(part[0] << at for at, part in enumerate(parts, self.bit)).to_bytes(self.size, "little")
        return b"".join(part.ljust(self.stride, b"\0") for part in parts)

    def _encode_element(self, value: Value) -> bytes:
        if self.type in CODECS:
            return CODECS[self.type].encode(value)
        if unit := UNIT_BYTES.get(self.type):
            if self.shape and not isinstance(value, str):
                raise ValueError(f"found {value!r:.40}, expected text")
            return encode_text(str(value), unit=unit, characters=self.characters, encoding=self.encoding)
        if self.type == "bool" and value not in (0, 1):
            raise ValueError(f"found {value!r:.40}, expected true or false")
        needs_integer = self.type not in {"real", "lreal"}
        is_number = isinstance(value, int) or (isinstance(value, float) and math.isfinite(value))
        if not isinstance(value, int | float) or not is_number or (needs_integer and value % 1):
            raise ValueError(f"found {value!r:.40}, expected {'an integer' if needs_integer else 'a number'}")
        try:
            return struct.pack(f">{CODES[self.type]}", round(value) if needs_integer else float(value))
        except (struct.error, OverflowError):
            raise ValueError(f"found {value!r:.40}, which the type {self.type} cannot hold") from None

    def stored(self, value: Value) -> Value:
        """Return the value that a read gives after `value` was written. Raises `ValueError`."""
        data = self.encode(value)
        return bool(data[0]) if self.type == "bool" and not self.shape else self.decode(data)
