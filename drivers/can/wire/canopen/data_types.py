"""CANopen data types and the encoding of their values (CiA 301 §7.1.4 and §7.4.7)."""

from __future__ import annotations

import math
import struct
from typing import Final, Literal, TypeAlias

import msgspec

Kind: TypeAlias = Literal["bool", "int", "uint", "float", "string", "unicode", "bytes"]


class DataType(msgspec.Struct, frozen=True):
    """A CANopen data type. `bits` is 0 for variable-length types."""

    name: str  # as written in the configuration
    code: int  # type index in the object dictionary and EDS files
    kind: Kind
    bits: int = 0

    @property
    def size(self) -> int:
        """The size of a value in an SDO, in bytes; 0 for variable-length types."""
        return (self.bits + 7) // 8

    @property
    def limits(self) -> tuple[int, int]:
        """The minimum and maximum value of an integer type."""
        if self.kind == "int":
            return -(1 << self.bits - 1), (1 << self.bits - 1) - 1
        return 0, (1 << self.bits) - 1

    def decode(self, data: bytes) -> bool | int | float | str | bytes:
        """Decode the data of an SDO. Raises ValueError if it does not match the type.

        Some devices respond with four bytes for a shorter type, so trailing zeros or sign extension are
        accepted.
        """
        if len(data) < self.size:
            raise ValueError(f"{len(data)} bytes for a {self.name}, which has {self.size}")
        if self.bits:
            if len(data) > self.size and not self._is_padded(data):
                raise ValueError(
                    f"{len(data)} bytes ({data.hex(' ')}) for a {self.name}, which has {self.size}"
                )
            return self.from_bits(int.from_bytes(data[: self.size], "little"))
        if self.kind == "string":
            return _text(data)
        if self.kind == "unicode":
            return data[: len(data) & ~1].decode("utf-16-le", "replace").rstrip("\0")
        return bytes(data)

    def _is_padded(self, data: bytes) -> bool:
        extra = set(data[self.size :])
        return extra == {0} or (extra == {0xFF} and self.kind == "int" and data[self.size - 1] >= 0x80)

    def from_bits(self, raw: int) -> bool | int | float:
        """Convert a raw unsigned integer of `bits` bits to a value. Higher bits must be 0."""
        if self.kind == "bool":
            return raw != 0
        if self.kind == "float":
            value: float = struct.unpack(
                "<f" if self.bits == 32 else "<d", raw.to_bytes(self.size, "little")
            )[0]
            return value
        if self.kind == "int" and raw >> self.bits - 1:
            return raw - (1 << self.bits)
        return raw

    def encode(self, value: object) -> bytes:
        """Encode a value for an SDO. Raises ValueError with a user-facing message if it does not fit."""
        if self.kind == "string" and isinstance(value, str):
            return _encode_latin1(value)
        if self.kind == "unicode" and isinstance(value, str):
            return value.encode("utf-16-le")
        if self.kind == "bytes" and isinstance(value, bytes):
            return value
        if not self.bits or not isinstance(value, bool | int | float):
            raise ValueError(f"found {value!r}, expected a value for {self.name}")
        return self.to_bits(value).to_bytes(self.size, "little")

    def to_bits(self, value: float) -> int:
        """Convert a value to its raw bits, the inverse of `from_bits`.

        Raises ValueError with a user-facing message.
        """
        if self.kind == "float":
            try:
                data = struct.pack("<f" if self.bits == 32 else "<d", value)
            except OverflowError:
                raise ValueError(f"found {value:g}, expected a number that fits {self.name}") from None
            return int.from_bytes(data, "little")
        if not math.isfinite(value) or value != int(value):
            raise ValueError(f"found {value:g}, expected an integer for {self.name}")
        low, high = self.limits
        if not low <= value <= high:
            raise ValueError(f"found {int(value)}, expected {low} to {high} for {self.name}")
        return int(value) & ((1 << self.bits) - 1)


def _text(data: bytes) -> str:
    """Decode a string.

    The standard requires printable ASCII, but devices also send UTF-8, Latin-1 and zero padding.
    """
    data = data.split(b"\0", 1)[0]
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.decode("latin-1")


def _encode_latin1(text: str) -> bytes:
    try:
        return text.encode("latin-1")
    except UnicodeEncodeError:
        raise ValueError(f"found {text!r}, expected only Latin-1 characters") from None


_INTEGER_CODES: Final = (
    ("int", {8: 0x02, 16: 0x03, 24: 0x10, 32: 0x04, 40: 0x12, 48: 0x13, 56: 0x14, 64: 0x15}),
    ("uint", {8: 0x05, 16: 0x06, 24: 0x16, 32: 0x07, 40: 0x18, 48: 0x19, 56: 0x1A, 64: 0x1B}),
)

DATA_TYPES: Final = {
    data_type.name: data_type
    for data_type in (
        DataType("bool", 0x01, "bool", 1),
        *(
            DataType(f"{kind}{bits}", code, kind, bits)  # type: ignore[arg-type] # "int" and "uint" are kinds
            for kind, codes in _INTEGER_CODES
            for bits, code in codes.items()
        ),
        DataType("float32", 0x08, "float", 32),
        DataType("float64", 0x11, "float", 64),
        DataType("string", 0x09, "string"),
        DataType("unicode", 0x0B, "unicode"),
        DataType("bytes", 0x0A, "bytes"),
        DataType("domain", 0x0F, "bytes"),
        DataType("time_of_day", 0x0C, "bytes"),
        DataType("time_difference", 0x0D, "bytes"),
    )
}
"""The data types by their name in the configuration."""

BY_CODE: Final = {data_type.code: data_type for data_type in DATA_TYPES.values()}
"""The data types by their index in the object dictionary."""
