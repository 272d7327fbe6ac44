"""Reads the top-level elements that precede a DICOM object's pixel data (PS3.10, chapter 7; PS3.5, chapter
7).
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Mapping
from typing import Final, NamedTuple

from drivers.dicom.wire.character_sets import ESCAPE, decode_extended, initial_codec

PREAMBLE_BYTES: Final = 128
MAGIC: Final = b"DICM"
IMPLICIT: Final = "1.2.840.10008.1.2"
BIG_ENDIAN: Final = "1.2.840.10008.1.2.2"
DEFLATED: Final = "1.2.840.10008.1.2.1.99"
TRANSFER_SYNTAX: Final = 0x0002_0010
CHARACTER_SET: Final = 0x0008_0005
PIXELS: Final = 0x7FE0_0000
NESTED_MAX: Final = 32
_UNDEFINED: Final = 0xFFFF_FFFF
_ITEM, _ITEM_END, _SEQUENCE_END = 0xFFFE_E000, 0xFFFE_E00D, 0xFFFE_E0DD
LONG_VRS: Final = frozenset(
    {b"OB", b"OD", b"OF", b"OL", b"OV", b"OW", b"SQ", b"SV", b"UC", b"UN", b"UR", b"UT", b"UV"}
)
_SHORT_VRS: Final = (
    "AE", "AS", "AT", "CS", "DA", "DS", "DT", "FD", "FL", "IS", "LO", "LT", "PN", "SH", "SL", "SS", "ST",
    "TM", "UI", "UL", "US",
)  # fmt: skip
_SHORT: Final = {vr.encode(): vr for vr in _SHORT_VRS}  # VRs with a 16-bit length field
NUMBERS: Final = {"US": "H", "SS": "h", "UL": "I", "SL": "i", "FL": "f", "FD": "d", "UV": "Q", "SV": "q"}
_SINGLE: Final = frozenset({"LT", "ST", "UT", "UR"})  # single-valued: backslash is not a separator


class Element(NamedTuple):
    """An undecoded data element. `vr` is empty if the object uses implicit VR."""

    vr: str
    value: bytes
    is_little: bool = True


class DataSet(NamedTuple):
    """The elements of an object, keyed by tag: (group << 16) + element."""

    elements: Mapping[int, Element]
    codec: str

    def values(self, tag: int, vr: str = "") -> tuple[str | int | float, ...]:
        """Return an element's decoded values, or an empty tuple.

        `vr` is used if the element has no explicit VR.
        """
        element = self.elements.get(tag)
        if element is None or not element.value:
            return ()
        kind = element.vr or vr
        if (code := NUMBERS.get(kind)) is not None:
            size = struct.calcsize(code)
            complete = element.value[: len(element.value) // size * size]
            order = "<" if element.is_little else ">"
            return struct.unpack(f"{order}{len(complete) // size}{code}", complete)
        if ESCAPE in element.value:
            text = decode_extended(element.value, self.codec, kind).rstrip("\0 ")
        else:
            text = element.value.decode(self.codec, "replace").rstrip("\0 ")
        return (text,) if kind in _SINGLE else tuple(part.strip() for part in text.split("\\"))


def read(data: bytes, *, below: int = PIXELS) -> DataSet:
    """Parse the elements with tags less than `below`, by default the pixel data.

    `data` may be truncated there.

    Raises ValueError if the data is not a DICOM file.
    """
    if data[PREAMBLE_BYTES : PREAMBLE_BYTES + 4] != MAGIC:
        raise ValueError("found no DICM after the preamble, expected a DICOM file")
    elements: dict[int, Element] = {}
    at = _Reader(data, is_explicit=True, is_little=True).read(PREAMBLE_BYTES + 4, elements, below=0x0003_0000)
    syntax = _text(elements, TRANSFER_SYNTAX)
    if syntax == DEFLATED:
        try:
            data, at = zlib.decompressobj(-zlib.MAX_WBITS).decompress(data[at:], 16 << 20), 0
        except zlib.error as error:
            raise ValueError(f"found corrupt data ({error}), expected a deflated data set") from None
    is_explicit = (
        syntax != IMPLICIT and data[at + 4 : at + 6].isalpha()
    )  # some files use implicit VR despite their transfer syntax
    reader = _Reader(data, is_explicit=is_explicit, is_little=syntax != BIG_ENDIAN)
    reader.read(at, elements, below=below)
    return DataSet(elements, initial_codec(_text(elements, CHARACTER_SET)))


def _text(elements: Mapping[int, Element], tag: int) -> str:
    element = elements.get(tag)
    return "" if element is None else element.value.rstrip(b"\0 ").decode("ascii", "replace")


class _Reader:
    """Reads elements in one transfer syntax. Stops without an error if the data is truncated."""

    def __init__(self, data: bytes, *, is_explicit: bool, is_little: bool) -> None:
        self._data: Final = data
        self._is_explicit: Final = is_explicit
        self._is_little: Final = is_little
        order = "<" if is_little else ">"
        self._tag: Final = struct.Struct(f"{order}HH")
        self._short: Final = struct.Struct(f"{order}H")
        self._long: Final = struct.Struct(f"{order}I")
        self._element: Final = struct.Struct(f"{order}HH2sH")

    def read(self, at: int, elements: dict[int, Element], *, below: int) -> int:
        """Read the elements with tags less than `below` into `elements`.

        Return the offset of the next element.
        """
        data, size, short = self._data, len(self._data), self._element.unpack_from
        while at + 8 <= size:
            group, number, code, length = short(data, at)
            kind = _SHORT.get(code) if self._is_explicit and group != 0xFFFE else None
            if kind is not None:  # fast path for most elements
                tag, end = (group << 16) + number, at + 8 + length
                if tag >= below:
                    return at
                if end > size:
                    break
                elements[tag] = Element(kind, data[at + 8 : end], self._is_little)
                at = end
                continue
            head = self._head(at)
            if head is None:
                break
            tag, vr, length, start = head
            if tag >= below:
                return at
            if length == _UNDEFINED:
                at = self._skip(start, 1)
                continue
            value = self._data[start : start + length]
            if len(value) < length:
                break
            if vr != "SQ":
                elements[tag] = Element(vr, value, self._is_little)
            at = start + length
        return len(self._data)

    def _head(self, at: int) -> tuple[int, str, int, int] | None:
        """Return (tag, VR, length, value offset) of the element at `at`, or None if it is truncated."""
        data = self._data
        if at + 8 > len(data):
            return None
        group, number = self._tag.unpack_from(data, at)
        tag = (group << 16) + number
        if not self._is_explicit or group == 0xFFFE:
            return tag, "", self._long.unpack_from(data, at + 4)[0], at + 8
        vr = data[at + 4 : at + 6]
        if vr in LONG_VRS:
            if at + 12 > len(data):
                return None
            return tag, vr.decode("ascii"), self._long.unpack_from(data, at + 8)[0], at + 12
        return tag, vr.decode("ascii", "replace"), self._short.unpack_from(data, at + 6)[0], at + 8

    def _skip(self, at: int, depth: int) -> int:
        """Return the offset after a sequence or item of undefined length."""
        while depth <= NESTED_MAX and (head := self._head(at)) is not None:
            tag, _, length, start = head
            if tag in {_SEQUENCE_END, _ITEM_END}:
                return start
            at = self._skip(start, depth + 1) if length == _UNDEFINED else start + length
        return len(self._data)
