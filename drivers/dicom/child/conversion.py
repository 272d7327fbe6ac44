"""Converts a file between uncompressed transfer syntaxes in bounded memory (PS3.5, chapter 7 and annex A).

Values are copied without being decoded. Sequences and items are written with undefined length, and the
retired group lengths are omitted, so the output is written in one pass.
"""

from __future__ import annotations

import shutil
import struct
import zlib
from array import array
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import BinaryIO, Final

from pydicom.datadict import dictionary_VR
from pydicom.filebase import DicomBytesIO
from pydicom.filewriter import write_file_meta_info
from pydicom.uid import UID
from pydicom.valuerep import EXPLICIT_VR_LENGTH_32, STANDARD_VR
from pynetdicom.dsutils import split_dataset

from drivers.dicom.child.anonymising.clean_copy import (
    CHUNK_BYTES,
    INFLATED_BYTES_MAX,
    TRUNCATED,
    UNDEFINED,
    Encoding,
)
from drivers.dicom.wire import parser
from drivers.dicom.wire.parser import (
    DEFLATED,
    IMPLICIT,
    ITEM,
    ITEM_END,
    MAGIC,
    PREAMBLE_BYTES,
    SEQUENCE_END,
    format_tag,
)
from drivers.dicom.wire.streams import deflate

NESTED_MAX: Final = 64
_BITS_ALLOCATED, _PIXEL_REPRESENTATION, _PIXEL_DATA = 0x0028_0100, 0x0028_0103, 0x7FE0_0010
_SWAP_TYPE_CODES: Final = {  # the `array` type code of the units whose bytes are swapped (PS3.5, 7.3)
    **dict.fromkeys(("AT", "OW", "SS", "US"), "H"),
    **dict.fromkeys(("FL", "OF", "OL", "SL", "UL"), "I"),
    **dict.fromkeys(("FD", "OD", "OV", "SV", "UV"), "Q"),
}


class ConversionError(Exception):
    """The object cannot be converted. The message contains no patient data."""


def write_converted(source: Path, target: Path, syntax: str, *, needs_pixels: bool = True) -> None:
    """Write an uncompressed object in a little endian transfer syntax: implicit, explicit or deflated.

    Without `needs_pixels`, the pixel data of the copy may be wrong and must not be used.
    Blocks. Raises `ConversionError` for a malformed object, and `OSError`.
    """
    meta, start = split_dataset(source)
    original = str(meta.TransferSyntaxUID)
    meta.TransferSyntaxUID = UID(syntax)
    header = DicomBytesIO()
    header.is_implicit_VR, header.is_little_endian = False, True
    meta.add_new(0x0002_0000, "UL", 0)  # the writer fills in the group length
    write_file_meta_info(header, meta, enforce_standard=False)  # type: ignore[arg-type]  # any data set works
    with source.open("rb") as file, target.open("wb") as out:
        file.seek(start)
        reader = _Reader(
            _inflate(file) if original == DEFLATED else iter(lambda: file.read(CHUNK_BYTES), b"")
        )
        scope = _Scope(Encoding.from_syntax(original), syntax == IMPLICIT, needs_pixels)
        chunks = _data_set(reader, scope, None)
        out.write(bytes(PREAMBLE_BYTES) + MAGIC + header.getvalue())
        out.writelines(deflate(chunks) if syntax == DEFLATED else chunks)


def pad_to_even_length(path: Path, start: int) -> None:
    """Pad deflated data to an even length (PS3.5, A.5), or archives drop the connection. Raises `OSError`.

    The file may be a hard link to the stored object, so it is replaced by a padded copy.
    """
    if (path.stat().st_size - start) % 2:
        copy = path.with_suffix(".even")
        try:
            shutil.copyfile(path, copy)
            with copy.open("ab") as file:
                file.write(b"\0")
            copy.replace(path)
        finally:
            copy.unlink(missing_ok=True)


@dataclass
class _Scope:
    """The encodings of a data set, and the pixel attributes seen so far in it or in its parents."""

    source: Encoding
    is_target_implicit: bool
    needs_pixels: bool = True
    depth: int = 0
    bits_allocated: int = 0
    signed_or_unsigned: str = "UN"  # the VR for "US or SS", unknown before PixelRepresentation


class _Reader:
    """Reads exact byte counts from a stream of non-empty chunks."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks: Final = chunks
        self._buffer = memoryview(b"")
        self.position = 0

    def has_more(self) -> bool:
        if not self._buffer:
            self._buffer = memoryview(next(self._chunks, b""))
        return bool(self._buffer)

    def read(self, count: int) -> bytes:
        data = b""
        while missing := count - len(data):
            if not self.has_more():
                raise ConversionError(TRUNCATED)
            data += self._buffer[:missing]
            self._buffer = self._buffer[missing:]
        self.position += count
        return data

    def end_offset(self, length: int) -> int | None:
        return None if length == UNDEFINED else self.position + length

    def is_before(self, end: int | None) -> bool:
        if end is not None and self.position > end:
            raise ConversionError("an attribute extends beyond the end of its sequence or item")
        return self.position != end


def _data_set(reader: _Reader, scope: _Scope, end: int | None) -> Iterator[bytes]:
    """Convert the top-level data set or the content of one item."""
    while reader.is_before(end) if scope.depth else reader.has_more():
        tag, vr, length = _read_header(reader, scope.source)
        if tag == ITEM_END and scope.depth and end is None:
            return
        if tag >> 16 == 0xFFFE:
            raise ConversionError(f"found {format_tag(tag)}, expected an attribute")
        vr = vr or _implicit_vr(tag, length, scope)
        if vr == "SQ" or (vr == "UN" and length == UNDEFINED):
            yield _header(tag, vr, UNDEFINED, is_implicit=scope.is_target_implicit)
            inner = replace(scope, depth=scope.depth + 1)
            if vr == "UN":  # its content is always implicit VR little endian (PS3.5, 6.2.2)
                inner.source, inner.is_target_implicit = Encoding.from_syntax(IMPLICIT), True
            yield from _items(reader, inner, reader.end_offset(length))
        elif length == UNDEFINED:
            raise ConversionError(f"{format_tag(tag)} has undefined length, expected an uncompressed value")
        elif tag & 0xFFFF == 0 and length == 4:  # a group length, which would be wrong afterwards
            reader.read(length)
        else:
            yield _header(tag, vr, length, is_implicit=scope.is_target_implicit)
            yield from _value(reader, scope, tag, vr, length)


def _items(reader: _Reader, scope: _Scope, end: int | None) -> Iterator[bytes]:
    if scope.depth > NESTED_MAX:
        raise ConversionError(f"its sequences are nested more than {NESTED_MAX} deep")
    while reader.is_before(end):
        tag, _, length = _read_header(reader, scope.source)
        if tag == SEQUENCE_END and end is None:
            break
        if tag != ITEM:
            raise ConversionError("a sequence contains something other than items")
        yield _header(ITEM, "", UNDEFINED, is_implicit=True)
        yield from _data_set(reader, replace(scope), reader.end_offset(length))
        yield _header(ITEM_END, "", 0, is_implicit=True)
    yield _header(SEQUENCE_END, "", 0, is_implicit=True)


def _value(reader: _Reader, scope: _Scope, tag: int, vr: str, length: int) -> Iterator[bytes]:
    code = None if scope.source.is_little else _SWAP_TYPE_CODES.get(vr)
    if code and length % array(code).itemsize:
        raise ConversionError(f"the length of {format_tag(tag)} is not valid for {vr}")
    if code and tag == _PIXEL_DATA and scope.bits_allocated > 16 and scope.needs_pixels:
        # Some writers swap 16-bit words and others whole pixels. A wrong guess would corrupt the values.
        raise ConversionError(
            f"the byte order of big endian pixels of {scope.bits_allocated} bits is ambiguous"
        )
    for offset in range(0, length, CHUNK_BYTES):
        chunk = reader.read(min(CHUNK_BYTES, length - offset))
        if code:
            units = array(code, chunk)
            units.byteswap()
            chunk = units.tobytes()
        if tag == _BITS_ALLOCATED:
            scope.bits_allocated = int.from_bytes(chunk[:2], "little")
        elif tag == _PIXEL_REPRESENTATION:
            scope.signed_or_unsigned = "SS" if any(chunk) else "US"
        yield chunk


def read_strict_header(
    read: Callable[[int], bytes], *, is_implicit: bool, order: str
) -> tuple[int, str, int]:
    """Return the tag, VR and length like `parser.read_header`, but reject a missing or unknown VR."""
    tag, vr, length, _ = parser.read_header(read, parser.Encoding(not is_implicit, order))
    if not is_implicit and tag >> 16 != 0xFFFE and vr not in parser.VRS:
        raise ConversionError("its attributes are not encoded as its transfer syntax specifies")
    return tag, vr, length


def _read_header(reader: _Reader, encoding: Encoding) -> tuple[int, str, int]:
    return read_strict_header(reader.read, is_implicit=encoding.is_implicit, order=encoding.order)


def _header(tag: int, vr: str, length: int, *, is_implicit: bool) -> bytes:
    group, element = divmod(tag, 0x10000)
    if is_implicit:
        return struct.pack("<HHI", group, element, length)
    if vr in EXPLICIT_VR_LENGTH_32:
        return struct.pack("<HH2sxxI", group, element, vr.encode(), length)
    return struct.pack("<HH2sH", group, element, vr.encode(), length)


def look_up_vr(tag: int, signed_or_unsigned: str) -> str:
    """Return the VR of a tag in the dictionary, or UN if it is unknown."""
    if tag >> 16 & 1:
        return "LO" if 0x10 <= tag & 0xFFFF <= 0xFF else "UN"
    try:
        vr = dictionary_VR(tag)
    except KeyError:
        return "UN"
    return vr if vr in STANDARD_VR else "OW" if "OW" in vr else signed_or_unsigned


def _implicit_vr(tag: int, length: int, scope: _Scope) -> str:
    """Look up the VR of an attribute in implicit VR (PS3.5, 6.2.2 and A.1)."""
    if length == UNDEFINED and tag != _PIXEL_DATA:
        return "SQ"
    if scope.is_target_implicit:
        return "UN"
    vr = look_up_vr(tag, scope.signed_or_unsigned)
    return vr if vr in EXPLICIT_VR_LENGTH_32 or length < 0xFFFF else "UN"


def _inflate(file: BinaryIO) -> Iterator[bytes]:
    inflater, size = zlib.decompressobj(-zlib.MAX_WBITS), 0
    while not inflater.eof:
        chunk = inflater.unconsumed_tail or file.read(CHUNK_BYTES)
        try:
            data = inflater.decompress(chunk, CHUNK_BYTES)
        except zlib.error:
            raise ConversionError("its deflated data is corrupt") from None
        size += len(data)
        if size > INFLATED_BYTES_MAX:
            raise ConversionError(f"it inflates to more than {INFLATED_BYTES_MAX >> 30} GB")
        if data:
            yield data
        elif not chunk and not inflater.eof:
            raise ConversionError(TRUNCATED)
