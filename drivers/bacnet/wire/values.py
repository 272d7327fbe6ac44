"""Tags and the values that they encode (clause 20.2)."""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import lru_cache
from typing import Final, TypeAlias

import msgspec

from drivers.bacnet.wire.names import ObjectType, name_of
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

INSTANCE_MAX: Final = 0x3FFFFF  # as a device instance, it means "whichever device receives this"
# Limit (BACnet): Nesting depth of a constructed value.
# Beyond: The response is rejected as malformed.
DEPTH_MAX: Final = 32
OPENING: Final = -1  # in place of a tag's length
CLOSING: Final = -2
_CHARACTER_SETS: Final = {0: "utf-8", 3: "utf-32-be", 4: "utf-16-be", 5: "latin-1"}
_REVERSED_BITS: Final = bytes(int(f"{octet:08b}"[::-1], 2) for octet in range(256))


class Unsigned(int):
    """An Unsigned Integer. A plain `int` is encoded the same way."""


class Signed(int):
    """A Signed Integer."""


class Enumerated(int):
    """An Enumerated value."""


class Double(float):
    """A Double. A plain `float` is a 32-bit Real."""


class ObjectId(msgspec.Struct, frozen=True, order=True):
    """An object identifier: a type of 10 bits and an instance of 22 bits."""

    type: int
    instance: int

    def __str__(self) -> str:
        return f"{name_of(ObjectType, self.type)}:{self.instance}"


class BitString(msgspec.Struct, frozen=True):
    """A Bit String of `length` bits. Bit n of the standard is `mask >> n & 1`."""

    mask: int
    length: int


class Date(msgspec.Struct, frozen=True):
    """A Date as encoded: `year` counts from 1900, Monday is 1, and 255 means unspecified."""

    year: int
    month: int
    day: int
    weekday: int


class Time(msgspec.Struct, frozen=True):
    """A Time as encoded: 255 means unspecified."""

    hour: int
    minute: int
    second: int
    hundredths: int


class Context(msgspec.Struct, frozen=True):
    """A context-tagged primitive. Its type depends on the property."""

    number: int
    data: bytes


class Constructed(msgspec.Struct, frozen=True):
    """The values between an opening and a closing tag."""

    number: int
    items: tuple[Value, ...]


class Undecodable(msgspec.Struct, frozen=True):
    """A value whose tag is intact but whose content is not. The values around it are unaffected."""

    reason: str


Primitive: TypeAlias = bool | int | float | str | bytes | BitString | Date | Time | ObjectId | None
Value: TypeAlias = Primitive | Context | Constructed | Undecodable | tuple["Value", ...]


def as_tuple(value: Value) -> tuple[Value, ...]:
    """Return the elements of an array or list. On the wire, one element looks like a single value."""
    return value if isinstance(value, tuple) else (value,)


def _tag(number: int, low_bits: int) -> bytes:
    return bytes([number << 4 | low_bits] if number < 15 else [0xF0 | low_bits, number])


def _tagged(number: int, content: bytes, class_bit: int = 0) -> bytes:
    size = len(content)
    if size < 5:
        return _tag(number, class_bit | size) + content
    if size < 254:
        length = bytes([size])
    else:
        length = b"\xfe" + size.to_bytes(2) if size < 65536 else b"\xff" + size.to_bytes(4)
    return _tag(number, class_bit | 5) + length + content


def _content(value: Value) -> tuple[int, bytes]:
    """Return the application tag number and the content octets of a primitive."""
    match value:
        case None:
            return 0, b""
        case Signed():
            return 3, value.to_bytes(max(value, ~value).bit_length() // 8 + 1, signed=True)
        case int():
            return 9 if isinstance(value, Enumerated) else 2, value.to_bytes(
                (value.bit_length() + 7) // 8 or 1
            )
        case float():
            return (
                (5, struct.pack(">d", value)) if isinstance(value, Double) else (4, struct.pack(">f", value))
            )
        case bytes():
            return 6, value
        case str():
            return 7, b"\0" + value.encode()
        case BitString(mask, length):
            return 8, bytes([-length % 8]) + mask.to_bytes((length + 7) // 8, "little").translate(
                _REVERSED_BITS
            )
        case Date() | Time():
            return 10 if isinstance(value, Date) else 11, bytes(msgspec.structs.astuple(value))
        case ObjectId(kind, instance) if 0 <= instance <= INSTANCE_MAX:
            return 12, (kind << 22 | instance).to_bytes(4)
    raise ValueError("it is not a valid primitive value")


def _checked_content(value: Value) -> tuple[int, bytes]:
    try:
        return _content(value)
    except (OverflowError, ValueError) as error:
        raise LocalProtocolError(f"cannot encode {value!r}: {error}") from None


def encode(value: Value) -> bytes:
    """Encode a value with application tags. Raises `LocalProtocolError` if it is out of its type's range."""
    match value:
        case bool():
            return _tag(1, value)
        case tuple():
            return b"".join(map(encode, value))
        case Context(number, data):
            return _tagged(number, data, 8)
        case Constructed(number, items):
            return enclose(number, encode(items))
    return _tagged(*_checked_content(value))


def context(number: int, value: Primitive) -> bytes:
    """Encode a primitive with a context tag. None is an omitted optional parameter."""
    return b"" if value is None else _tagged(number, _checked_content(value)[1], 8)


def enclose(number: int, encoded: bytes) -> bytes:
    """Put encoded values between an opening and a closing tag."""
    return _tag(number, 0x0E) + encoded + _tag(number, 0x0F)


def _text(content: bytes) -> Value:
    character_set, data = content[0], content[1:]
    codec = _CHARACTER_SETS.get(character_set)
    if character_set == 1:  # IBM/Microsoft DBCS: the code page comes first
        codec, data = f"cp{int.from_bytes(data[:2]):03}", data[2:]
    if codec is None:
        return Undecodable(f"text in character set {character_set}, which is not supported")
    try:
        return data.decode(codec)
    except (UnicodeDecodeError, LookupError):
        if character_set == 0:  # it meant ASCII until 2008, and many older devices put Latin-1 there
            return data.decode("latin-1")
        return Undecodable(f"text that cannot be decoded as {codec}")


def _bits(content: bytes) -> Value:
    unused, length = content[0], 8 * len(content) - 8 - content[0]
    if unused > 7 or length < 0:
        return Undecodable(f"a bit string of {len(content) - 1} bytes with {unused} unused bits")
    mask = int.from_bytes(content[1:].translate(_REVERSED_BITS), "little")
    return BitString(mask & (1 << length) - 1, length)


def _object_id(content: bytes) -> ObjectId:
    number = int.from_bytes(content)
    return ObjectId(number >> 22, number & INSTANCE_MAX)


_short_bits: Final = lru_cache(maxsize=256)(_bits)  # status flags accompany almost every value
_ANY: Final = 1 << 32
# application tag number: name, minimum and maximum length, decoder
_TYPES: Final[dict[int, tuple[str, int, int, Callable[[bytes], Value]]]] = {
    0: ("Null", 0, 0, lambda _: None),
    2: ("Unsigned", 1, 8, Unsigned.from_bytes),
    3: ("Signed", 1, 8, lambda content: Signed.from_bytes(content, signed=True)),
    4: ("Real", 4, 4, lambda content: struct.unpack(">f", content)[0]),
    5: ("Double", 8, 8, lambda content: Double(struct.unpack(">d", content)[0])),
    6: ("Octet String", 0, _ANY, bytes),
    7: ("Character String", 1, _ANY, _text),
    8: ("Bit String", 1, _ANY, _bits),
    9: ("Enumerated", 1, 8, Enumerated.from_bytes),
    10: ("Date", 4, 4, lambda content: Date(*content)),
    11: ("Time", 4, 4, lambda content: Time(*content)),
    12: ("Object Identifier", 4, 4, _object_id),
}


def decoder(number: int, length: int) -> Callable[[bytes], Value]:
    """Return the function that decodes the content of an application tag other than Boolean."""
    if number not in _TYPES:
        return lambda _: Undecodable(f"a value with the reserved application tag {number}")
    name, shortest, longest, function = _TYPES[number]
    if not shortest <= length <= longest:
        return lambda _: Undecodable(f"a value of type {name} with the invalid length {length}")
    return _short_bits if number == 8 and length == 2 else function


class Reader:
    """Reads tags in order. Every method raises `RemoteProtocolError` if the data is malformed."""

    def __init__(self, data: bytes, position: int = 0) -> None:
        self.data: Final = data
        self.position = position

    @property
    def at_end(self) -> bool:
        """Whether all data has been read."""
        return self.position >= len(self.data)

    def peek(self) -> tuple[int, bool, int, int]:
        """Return the next tag's number, whether it is a context tag, its length and its content's offset."""
        data, at = self.data, self.position + 1
        try:
            first = data[at - 1]
            number, is_context, length = first >> 4, bool(first & 8), first & 7
            if number == 15:
                number, at = data[at], at + 1
            if number == 1 and not is_context:  # a Boolean has no content
                return number, False, 0, at
            if length == 5:
                length, at = data[at], at + 1
                if length >= 254:
                    size = 2 if length == 254 else 4
                    length, at = int.from_bytes(data[at : at + size]), at + size
            elif length > 5:
                if not is_context:
                    raise self.unexpected("a valid tag")
                return number, True, OPENING if length == 6 else CLOSING, at
        except IndexError:
            raise self.unexpected("a complete tag") from None
        if at + length > len(data):
            raise self.unexpected(f"a complete value of {length} bytes")
        return number, is_context, length, at

    def unexpected(self, expected: str) -> RemoteProtocolError:
        """Return the error for the current position."""
        found = self.data[self.position : self.position + 4].hex(" ") or "the end of the data"
        return RemoteProtocolError(
            f"malformed data at byte {self.position}: found {found}, expected {expected}"
        )

    def optional(self, number: int) -> int | None:
        """Read an unsigned number with this context tag, or return None if something else is next."""
        if self.at_end:
            return None
        found, is_context, length, at = self.peek()
        if found != number or not is_context or not 1 <= length <= 4:
            return None
        self.position = at + length
        return int.from_bytes(self.data[at : at + length])

    def unsigned(self, number: int) -> int:
        """Read an unsigned number with this context tag."""
        if (value := self.optional(number)) is None:
            raise self.unexpected(f"context tag {number}")
        return value

    def object_id(self, number: int) -> ObjectId:
        """Read an object identifier with this context tag."""
        value = self.unsigned(number)
        return ObjectId(value >> 22, value & INSTANCE_MAX)

    def accept(self, number: int, kind: int) -> bool:
        """Read this `OPENING` or `CLOSING` tag if it is next, and return whether it was."""
        if self.data[self.position : self.position + len(tag := _tag(number, 13 - kind))] != tag:
            return False
        self.position += len(tag)
        return True

    def expect(self, number: int, kind: int) -> None:
        """Read this `OPENING` or `CLOSING` tag."""
        if not self.accept(number, kind):
            raise self.unexpected(f"{'opening' if kind == OPENING else 'closing'} tag {number}")

    def value(self, depth: int = 0) -> Value:
        """Read one value."""
        number, is_context, length, at = self.peek()
        if length == CLOSING:
            raise self.unexpected("a value")
        if length == OPENING:
            if depth >= DEPTH_MAX:
                raise self.unexpected(f"at most {DEPTH_MAX} levels of nesting")
            self.position = at
            return Constructed(number, self._until_closing(number, depth + 1))
        low_bits, self.position = self.data[self.position] & 7, at + length
        if is_context:
            return Context(number, self.data[at : at + length])
        if number == 1:
            return bool(low_bits) if low_bits < 2 else Undecodable(f"a Boolean with the value {low_bits}")
        return decoder(number, length)(self.data[at : at + length])

    def enclosed(self, number: int) -> Value:
        """Read a property value between these tags: a single value, or else a tuple."""
        self.expect(number, OPENING)
        items = self._until_closing(number, 0)
        return items[0] if len(items) == 1 else items

    def _until_closing(self, number: int, depth: int) -> tuple[Value, ...]:
        items = []
        while not self.accept(number, CLOSING):
            items.append(self.value(depth))
        return tuple(items)


def decode(data: bytes) -> Value:
    """Decode a single value, or else a tuple of values. Raises `RemoteProtocolError`."""
    reader, items = Reader(data), []
    while not reader.at_end:
        items.append(reader.value())
    return items[0] if len(items) == 1 else tuple(items)
