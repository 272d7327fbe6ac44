"""Walks the elements of a little endian file without reading their values (PS3.5, chapter 7)."""

from __future__ import annotations

import enum
import os
import struct
from collections.abc import Iterator
from typing import BinaryIO, Final, NamedTuple

from pydicom.valuerep import STANDARD_VR

from drivers.dicom.child.anonymising.clean_copy import TRUNCATED, UNDEFINED
from drivers.dicom.child.conversion import NESTED_MAX, ConversionError, look_up_vr, read_strict_header
from drivers.dicom.wire.parser import ITEM, ITEM_END, SEQUENCE_END

PIXEL_DATA: Final = 0x7FE0_0010
_PIXEL_REPRESENTATION: Final = 0x0028_0103


class Span(NamedTuple):
    """A range of bytes in a file."""

    offset: int
    length: int


class Located(NamedTuple):
    """An element and the position of its value. Encapsulated pixel data has the length `UNDEFINED`."""

    path: tuple[int, ...]  # tags, each but the last followed by the number of an item, from 1
    vr: str
    offset: int
    length: int


class Mark(enum.Enum):
    """The structure that follows an element with the VR SQ."""

    ITEM = enum.auto()
    ITEM_END = enum.auto()
    SEQUENCE_END = enum.auto()


class ElementWalk:
    """Reads one open file. Its methods raise `ConversionError` if the file is malformed."""

    def __init__(self, file: BinaryIO, start: int) -> None:
        """`start` is the offset of the data set."""
        self._file: Final = file
        self._start: Final = start
        self._size: Final = os.fstat(file.fileno()).st_size
        self._at = start

    def read(self, offset: int, length: int) -> bytes:
        """Return a range of the file."""
        self._file.seek(offset)
        data = self._file.read(length)
        if len(data) < length:
            raise ConversionError(TRUNCATED)
        return data

    def elements(self) -> Iterator[Located | Mark]:
        """Yield all elements in the order of the file, including those within sequences."""
        self._at = self._start
        # Some files use implicit VR despite their transfer syntax.
        is_implicit = self.read(self._start + 4, 2).decode("latin-1") not in STANDARD_VR
        return self._data_set((), self._size, "US", is_implicit=is_implicit)

    def fragments(self, offset: int) -> Iterator[Span]:
        """Yield the items of encapsulated pixel data. The first is the basic offset table (PS3.5, A.4)."""
        while True:
            group, element, length = struct.unpack("<HHI", self.read(offset, 8))
            if group << 16 | element == SEQUENCE_END:
                return
            if group << 16 | element != ITEM or offset + 8 + length > self._size:
                raise ConversionError("its encapsulated pixel data is malformed")
            yield Span(offset + 8, length)
            offset += 8 + length

    def _data_set(
        self, path: tuple[int, ...], end: int | None, signed_or_unsigned: str, *, is_implicit: bool
    ) -> Iterator[Located | Mark]:
        while self._is_before(end):
            tag, vr, length = self._header(is_implicit=is_implicit)
            if tag == ITEM_END and end is None:
                return
            if tag >> 16 == 0xFFFE:
                raise ConversionError("found an item or a delimiter, expected an attribute")
            offset, has_implicit_items = self._at, is_implicit or vr == "UN"
            if length == UNDEFINED and tag == PIXEL_DATA:
                yield Located((*path, tag), "OB", offset, length)
                self._at = max(map(sum, self.fragments(offset)), default=offset) + 8
                continue
            if vr in {"", "UN"}:
                vr = "SQ" if length == UNDEFINED else look_up_vr(tag, signed_or_unsigned)
            if length != UNDEFINED and offset + length > self._size:
                raise ConversionError(TRUNCATED)
            yield Located((*path, tag), vr, offset, length)
            if vr == "SQ":
                yield from self._items(
                    (*path, tag), self._end(length), signed_or_unsigned, is_implicit=has_implicit_items
                )
                continue
            if length == UNDEFINED:
                raise ConversionError("an attribute that is not a sequence has undefined length")
            if tag == _PIXEL_REPRESENTATION:
                signed_or_unsigned = "SS" if any(self.read(offset, min(length, 2))) else "US"
            self._at += length

    def _items(
        self, path: tuple[int, ...], end: int | None, signed_or_unsigned: str, *, is_implicit: bool
    ) -> Iterator[Located | Mark]:
        if len(path) > 2 * NESTED_MAX:
            raise ConversionError(f"its sequences are nested more than {NESTED_MAX} deep")
        number = 0
        while self._is_before(end):
            tag, _, length = self._header(is_implicit=True)
            if tag == SEQUENCE_END and end is None:
                break
            if tag != ITEM:
                raise ConversionError("a sequence contains something other than items")
            number += 1
            yield Mark.ITEM
            yield from self._data_set(
                (*path, number), self._end(length), signed_or_unsigned, is_implicit=is_implicit
            )
            yield Mark.ITEM_END
        yield Mark.SEQUENCE_END

    def _end(self, length: int) -> int | None:
        return None if length == UNDEFINED else self._at + length

    def _is_before(self, end: int | None) -> bool:
        if end is not None and self._at > end:
            raise ConversionError("an attribute extends beyond the end of its sequence or item")
        return self._at != end

    def _header(self, *, is_implicit: bool) -> tuple[int, str, int]:
        return read_strict_header(self._consume, is_implicit=is_implicit, order="<")

    def _consume(self, count: int) -> bytes:
        self._at += count
        return self.read(self._at - count, count)
