"""Data types, and the conversion between a variable's bits and its value."""

from __future__ import annotations

import math
import re
import struct
from typing import Final, NamedTuple

from drivers.slmp.wire.devices import NUMBER_MAX, Address, Series
from drivers.slmp.wire.frames import BITS_MAX, WORDS_MAX
from gateway.kit import driver as kit
from gateway.kit.driver import Value, ValueType

CODES: Final = {
    "INT": "h", "WORD": "H", "DINT": "i", "DWORD": "I", "TIME": "i", "REAL": "f", "LREAL": "d",
}  # fmt: skip
_TEXTS: Final = {"STRING": 1, "WSTRING": 2}  # bytes for a character
_ALIASES: Final = {  # without spaces; GX Works shows these names, and exports the short ones
    "BIT": "BOOL", "UINT": "WORD", "UDINT": "DWORD", "WORD[SIGNED]": "INT", "DOUBLEWORD[SIGNED]": "DINT",
    "WORD[UNSIGNED]": "WORD", "WORD[UNSIGNED]/BITSTRING[16-BIT]": "WORD", "DOUBLEWORD[UNSIGNED]": "DWORD",
    "DOUBLEWORD[UNSIGNED]/BITSTRING[32-BIT]": "DWORD", "FLOAT[SINGLEPRECISION]": "REAL",
    "FLOAT(SINGLEPRECISION)": "REAL", "FLOAT[DOUBLEPRECISION]": "LREAL", "FLOAT(DOUBLEPRECISION)": "LREAL",
    "STRING[UNICODE]": "WSTRING",
}  # fmt: skip
_BOUNDS: Final = r"(?P<low>-?[0-9]{1,9})\.\.(?P<high>-?[0-9]{1,9})"
_SIZED: Final = tuple(
    re.compile(pattern)
    for pattern in (
        r"(?P<name>.+)[\[(](?P<length>[0-9]{1,9})[\])]",
        rf"(?P<name>.+)[\[(]{_BOUNDS}[\])]",
        rf"ARRAY\[{_BOUNDS}\]OF(?P<name>.+)",
    )
)


class DataType(NamedTuple):
    """A type, with the characters of a text or the elements of an array."""

    name: str
    length: int = 0

    def __str__(self) -> str:
        if not self.length:
            return self.name
        return f"{self.name}({self.length})" if self.is_text else f"{self.name}[{self.length}]"

    @property
    def is_text(self) -> bool:
        """Whether it is STRING or WSTRING."""
        return self.name in _TEXTS

    @property
    def shape(self) -> tuple[int, ...]:
        """The length of an array, or nothing."""
        return (self.length,) if self.length and not self.is_text else ()

    @property
    def element(self) -> ValueType:
        """The type of the value, or of each element."""
        if self.name not in CODES:
            return ValueType.STRING if self.is_text else ValueType.BOOL
        return ValueType.FLOAT if self.name.endswith("REAL") else ValueType.INT

    @property
    def bits(self) -> int:
        """The size. A text has whole words, but none for a terminator: that may be another variable."""
        if self.is_text:
            return 16 * math.ceil(self.length * _TEXTS[self.name] / 2)
        return (self.length or 1) * (8 * struct.calcsize(CODES[self.name]) if self.name in CODES else 1)


BOOL: Final = DataType("BOOL")


def parse_type(value: object) -> DataType:
    """Parse `DINT`, `STRING(20)` or `INT[10]`. Raises `ValueError`, which says what was expected."""
    name, length, is_range = "".join(str(value)[:200].upper().split()), None, False
    if match := next(filter(None, (pattern.fullmatch(name) for pattern in _SIZED)), None):
        name, is_range = match["name"], "low" in match.groupdict()
        length = int(match["high"]) - int(match["low"]) + 1 if is_range else int(match["length"])
    name = _ALIASES.get(name, name)
    is_known = (length is not None and not is_range) if name in _TEXTS else name in {"BOOL", *CODES}
    if not is_known or (length is not None and length < 1):
        raise ValueError(
            f"BOOL, {', '.join(CODES)}, an array of them with one dimension such as INT[10], or a text with "
            "its length: STRING(20), WSTRING(20)"
        )
    return DataType(name, length or 0)


class Variable(NamedTuple):
    """Consecutive bits of one device. Its data are these bits, starting with the lowest of the first byte."""

    at: Address
    type: DataType = BOOL
    encoding: str | None = None

    @property
    def bit_count(self) -> int:
        """The number of bits in the controller."""
        return 4 * self.at.digits or self.type.bits

    @property
    def is_part_of_word(self) -> bool:
        """Whether a write has to carry other bits."""
        return self.at.bit is not None

    @property
    def integers(self) -> range | None:
        """The values of an integer, or of each element of an array of them."""
        if self.type.element is not ValueType.INT:
            return None
        bits = DataType(self.type.name).bits
        if self.bit_count < bits or CODES[self.type.name].isupper():
            return range(1 << min(bits, self.bit_count))
        return range(-(1 << bits - 1), 1 << bits - 1)

    def bits(self, series: Series = "q") -> range:
        """Return the positions in the device's memory. The series matters only for X and Y."""
        first = self.at.point(series) * self.at.device.point_bits + (self.at.bit or 0)
        return range(first, first + self.bit_count)

    def words(self, series: Series) -> range:
        """Return the 16-bit words of the device's memory that contain the variable."""
        bits = self.bits(series)
        return range(bits.start // 16, (bits.stop + 15) // 16)

    def conflict(self) -> str | None:
        """Return what is expected instead, if the type does not fit the address."""
        at, data_type = self.at, self.type
        if at.digits:
            if data_type.element is not ValueType.INT or data_type.length or data_type.bits < self.bit_count:
                return "INT or WORD" if at.digits <= 4 else "DINT or DWORD"
        elif data_type.name == "BOOL":
            if at.device.point_bits > 1 and at.bit is None:
                return f"a bit of the word, such as {at}.0, or another type"
        elif at.bit is not None or at.device.point_bits == 1:
            return "BOOL" if at.bit is not None else f"BOOL, or several bits as a number: K4{at}"
        if self.bit_count > (BITS_MAX if data_type.name == "BOOL" else 16 * WORDS_MAX):
            return f"at most {WORDS_MAX} words or {BITS_MAX} bits, which fit one request: use several tags"
        if self.bits().stop > (NUMBER_MAX + 1) * at.device.point_bits:
            return f"a variable that ends by {Address(at.device, NUMBER_MAX)}"
        return None

    def data_in(self, memory: bytes | bytearray, first_bit: int) -> bytes:
        """Return the variable's data, which start at `first_bit` of `memory`."""
        (start, shift), count = divmod(first_bit, 8), self.bit_count
        bits = int.from_bytes(memory[start : start + (shift + count + 7) // 8], "little")
        return (bits >> shift & (1 << count) - 1).to_bytes((self.type.bits + 7) // 8, "little")

    def decode(self, data: bytes) -> Value:
        """Return the value. Raises `ValueError` if it is invalid; an invalid element of an array is None."""
        name, length = self.type
        if name == "WSTRING":
            units = [data[at : at + 2] for at in range(0, len(data), 2)] + [b"\0\0"]
            return kit.decode_text(data[: 2 * units.index(b"\0\0")], "utf-16-le")
        if name == "STRING":
            return kit.decode_text(data[:length].partition(b"\0")[0], self.encoding or "ascii")
        values: list[Value]
        if name == "BOOL":
            values = [bool(data[at >> 3] >> (at & 7) & 1) for at in range(length or 1)]
        else:
            numbers = struct.unpack(f"<{length or 1}{CODES[name]}", data)
            short = kit.shortest_singles(numbers) if name == "REAL" else numbers
            values = [
                value if math.isfinite(raw) else None for raw, value in zip(numbers, short, strict=True)
            ]
        if not length and values[0] is None:
            raise ValueError("found NaN or infinity, expected a number")
        return values if length else values[0]

    def encode(self, value: Value) -> bytes:
        """Return the data for a value. Raises `ValueError` if the type cannot hold it."""
        name, length = self.type
        if self.type.is_text:
            if not isinstance(value, str) or "\0" in value:
                raise ValueError(f"found {value!r:.40}, expected a text without the character 0")
            data = kit.encode_text(value, "utf-16-le" if name == "WSTRING" else self.encoding or "ascii")
            if len(data) > (size := length * _TEXTS[name]):
                raise ValueError(f"found a text of {len(data)} bytes, expected at most {size}")
            return data.ljust(self.type.bits // 8, b"\0")
        values = value if length else [value]
        if not isinstance(values, list) or len(values) != (length or 1):
            raise ValueError(f"found {value!r:.40}, expected a list of {length} values")
        numbers = [self._number(element) for element in values]
        if name == "BOOL":
            bits = sum(int(number) << at for at, number in enumerate(numbers))
            return bits.to_bytes((len(numbers) + 7) // 8, "little")
        try:
            return struct.pack(f"<{len(numbers)}{CODES[name]}", *numbers)
        except (OverflowError, struct.error):
            raise ValueError(f"found {value!r:.40}, expected a number that fits a {name}") from None

    def _number(self, value: Value) -> float:
        if self.type.name == "BOOL":
            if not isinstance(value, int) or value not in {0, 1}:
                raise ValueError(f"found {value!r:.40}, expected true or false")
            return value
        if isinstance(value, bool) or not isinstance(value, int | float) or not -math.inf < value < math.inf:
            raise ValueError(f"found {value!r:.40}, expected a number")
        if (integers := self.integers) is None:
            return value
        if value % 1 or int(value) not in integers:
            raise ValueError(f"found {value!r:.40}, expected an integer from {integers[0]} to {integers[-1]}")
        return int(value)


def with_bits(memory: bytes | bytearray, first_bit: int, count: int, data: bytes) -> bytes:
    """Return `memory` with `count` bits from `first_bit` on replaced by the lowest bits of `data`."""
    mask, bits = (1 << count) - 1, int.from_bytes(data, "little")
    mask, bits = (n << first_bit if first_bit >= 0 else n >> -first_bit for n in (mask, bits & mask))
    changed = int.from_bytes(memory, "little") & ~mask | bits
    return (changed & (1 << 8 * len(memory)) - 1).to_bytes(len(memory), "little")
