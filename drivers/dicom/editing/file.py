"""Reads a DICOM file into a tree of elements, and writes it back as a stream (PS3.10, chapter 7)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final

from drivers.dicom.editing.elements import Budget, Item, Piece, Span, size_of
from drivers.dicom.wire import parser
from drivers.dicom.wire.dataset import TRANSFER_SYNTAX
from drivers.dicom.wire.streams import Reader, deflate
from gateway.core.documents.document_editing import Content


class DicomFile:
    """The file meta information and the data set of a file. Methods block, and raise ValueError."""

    def __init__(self, content: Content) -> None:
        """Read the whole file once, so that a truncated one is noticed before anything is sent."""
        self._content: Final = content
        self._loader: Reader | None = None
        reader, budget = Reader(content.chunks()), Budget()
        self._preamble: Final = parser.read_preamble(reader)
        self.meta: Final = Item(parser.EXPLICIT_LITTLE, budget, self._read_span)

        def meta_headers() -> Iterator[parser.Header]:
            for tag, vr, length, header in parser.meta_headers(reader):
                budget.add_bytes(length)
                yield tag, vr, length, header

        self.meta.parse(reader, meta_headers())
        self.data_set_offset: Final = reader.position
        self.syntax: Final = ascii_value(self.meta, TRANSFER_SYNTAX)
        self._is_deflated: Final = self.syntax in parser.DEFLATED_SYNTAXES
        body, encoding = parser.open_data_set(reader, self.syntax)
        self.root: Final = Item(encoding, budget, self._read_span)
        self.root.parse(body, parser.top_level_headers(body, encoding), is_streamed=True)
        self._padding: Final = Span(body.position, parser.read_padding(body))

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
            yield from deflate(self.stream(pieces)) if self._is_deflated else self.stream(pieces)

        if self._is_deflated:
            return Content(sum(map(len, chunks())), chunks)
        if self._content.data is not None:
            return Content.of(b"".join(chunks()))
        return Content(len(header) + sum(map(size_of, pieces)), chunks)

    def _read_data_set(self) -> Reader:
        reader = Reader(self._content.chunks())
        reader.skip(self.data_set_offset)
        return parser.open_data_set(reader, self.syntax)[0]

    def _read_span(self, span: Span) -> bytes:
        if self._loader is None or self._loader.position > span.offset:
            self._loader = self._read_data_set()
        self._loader.skip(span.offset - self._loader.position)
        return self._loader.read(span.length)


def ascii_value(item: Item, tag: int) -> str:
    """Return the whole value of an attribute such as a UID without padding, or an empty string."""
    element = item.find(tag)
    return "" if element is None else item.load(element).strip(b"\0 ").decode("ascii", "replace")
