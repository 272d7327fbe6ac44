"""Reads a DICOM file into a tree of elements, and writes it back as a stream (PS3.10, chapter 7)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final

from drivers.dicom.editing.elements import (
    Budget,
    Encoding,
    Item,
    Piece,
    Span,
    has_explicit_vr,
    peek_length,
    size_of,
)
from drivers.dicom.editing.streams import Reader, deflate, inflate
from drivers.dicom.wire.dataset import BIG_ENDIAN, DEFLATED, MAGIC, PREAMBLE_BYTES, TRANSFER_SYNTAX
from gateway.core.document_editing import Content

_DEFLATED: Final = frozenset({DEFLATED, "1.2.840.10008.1.2.4.95", "1.2.840.10008.1.2.4.205"})  # and JPIP


class DicomFile:
    """The file meta information and the data set of a file. Methods block, and raise ValueError."""

    def __init__(self, content: Content) -> None:
        """Read the whole file once, so that a truncated one is noticed before anything is sent."""
        self._content: Final = content
        self._loader: Reader | None = None
        reader, budget = Reader(content.chunks()), Budget()
        if reader.peek(PREAMBLE_BYTES + 4)[PREAMBLE_BYTES:] != MAGIC:
            raise ValueError("found no DICM after the preamble, expected a DICOM file")
        self._preamble: Final = reader.read(PREAMBLE_BYTES + 4)
        self.meta: Final = Item(Encoding(is_explicit=True), budget, self._read_span)

        def is_after_meta() -> bool:
            if reader.peek(2) != b"\2\0":
                return True
            budget.add_bytes(peek_length(reader, self.meta.encoding))
            return False

        self.meta.parse(reader, is_at_end=is_after_meta)
        self.data_set_offset: Final = reader.position
        self.syntax: Final = ascii_value(self.meta, TRANSFER_SYNTAX)
        body = self._read_data_set()
        encoding = Encoding(has_explicit_vr(body.peek(6)), ">" if self.syntax == BIG_ENDIAN else "<")
        self.root: Final = Item(encoding, budget, self._read_span)

        def is_at_padding() -> bool:  # some writers fill the last block of the file
            start = body.peek(8)
            return not any(start) or (len(start) < 8 and not start.strip(b"\0 \r\n"))

        self.root.parse(body, is_at_end=is_at_padding, is_streamed=True)
        self._padding: Final = Span(body.position, sum(map(_check_padding, body.rest())))

    def header(self) -> bytes:
        """Return the preamble and the file meta information."""
        return self._preamble + b"".join(piece for piece in self.meta.pieces() if isinstance(piece, bytes))

    def stream(self, pieces: Iterable[Piece]) -> Iterator[bytes]:
        """Yield pieces of the data set. Their spans must be in the order of the file."""
        reader = self._read_data_set()
        for kind, run in groupby(pieces, type):
            if kind is bytes:
                yield b"".join(piece for piece in run if isinstance(piece, bytes))
                continue
            for span in (piece for piece in run if isinstance(piece, Span)):
                reader.skip(span.offset - reader.position)
                yield from reader.stream(span.length)
        for _ in reader.rest():
            """The store verifies a file only when it is read to its end."""

    def encode(self) -> Content:
        """Return the file with all changes to `meta` and `root`."""
        self._loader = None
        header, pieces = self.header(), [*self.root.pieces(), self._padding]

        def chunks() -> Iterator[bytes]:
            yield header
            yield from deflate(self.stream(pieces)) if self.syntax in _DEFLATED else self.stream(pieces)

        if self.syntax in _DEFLATED:
            return Content(sum(map(len, chunks())), chunks)
        if self._content.data is not None:
            return Content.of(b"".join(chunks()))
        return Content(len(header) + sum(map(size_of, pieces)), chunks)

    def _read_data_set(self) -> Reader:
        reader = Reader(self._content.chunks())
        reader.skip(self.data_set_offset)
        return Reader(inflate(reader.rest()) if self.syntax in _DEFLATED else reader.rest())

    def _read_span(self, span: Span) -> bytes:
        if self._loader is None or self._loader.position > span.offset:
            self._loader = self._read_data_set()
        self._loader.skip(span.offset - self._loader.position)
        return self._loader.read(span.length)


def ascii_value(item: Item, tag: int) -> str:
    """Return the whole value of an attribute such as a UID without padding, or an empty string."""
    element = item.find(tag)
    return "" if element is None else item.load(element).strip(b"\0 ").decode("ascii", "replace")


def _check_padding(chunk: bytes) -> int:
    if chunk.strip(b"\0 \r\n"):  # it could hold an attribute that the edit should have changed
        raise ValueError("found data after the end of the data set, expected only attributes")
    return len(chunk)
