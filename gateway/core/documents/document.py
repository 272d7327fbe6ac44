"""Documents: messages, records or files that are forwarded as a unit. Their content is never logged."""

from __future__ import annotations

import enum
import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, Protocol, TypeAlias, runtime_checkable

import msgspec

# Limit (Documents): Size of a document that a map or `where` reads. In segmented messages, an attachment
# counts as 64 KiB.
# Beyond: The source rejects it if `where` needs it, or if all its routes have a map. Otherwise it is
# dead-lettered for the destinations that use a map.
DOCUMENT_BYTES_MAX: Final = 16 << 20
# Limit (Documents): Size of a segmented message with its attachments that a map reads, and of one document
# in a file with `split: true`. The file itself may have any size.
# Beyond: As for other documents that a map cannot read. A file with `split: true` is rejected.
ATTACHED_BYTES_MAX: Final = 64 << 20


class DocumentTooLargeError(ValueError):
    """A document exceeds a limit on its size or on the number of its parts."""


class SingleDocumentError(Exception):
    """Raised by `StreamingKind.split_chunks` when the file turns out to be a single document."""


class Document(msgspec.Struct, frozen=True, kw_only=True, repr_omit_defaults=True):
    """One document as it arrived, or as it will be sent. Logs may name it by its digest."""

    type: str  # json, or a type that a driver provides
    digest: str  # SHA-256 of its bytes, hexadecimal
    size_bytes: int
    data: bytes | None = None  # None if the content is in the spool
    spool: str = ""  # its name in the spool
    received_ns: int = 0  # by the gateway's wall clock; 0 if the gateway created the document

    @classmethod
    def of(cls, type_: str, data: bytes, *, received_ns: int = 0) -> Document:
        """Create a document from its bytes."""
        digest = hashlib.sha256(data).hexdigest()
        return cls(type=type_, digest=digest, size_bytes=len(data), data=data, received_ns=received_ns)

    def __repr__(self) -> str:
        """Omit the content, so that patient data is not logged by accident."""
        return f"Document({self.type}, {self.size_bytes} bytes, {self.digest[:12]})"


class Absent(enum.Enum):
    """Marker for a field that the document does not contain.

    In contrast, `None` means that the sender deleted the value.
    """

    ABSENT = "absent"


ABSENT: Final = Absent.ABSENT
Leaf: TypeAlias = str | bool | int | Decimal | None
"""The value of one document field. Numbers keep their digits: 25.50 is not 25.5."""
Select: TypeAlias = Callable[[Any], Leaf | Absent]
"""A function that returns the value of one field from a parsed document part."""


@runtime_checkable
class HeadedKind(Protocol):
    """A `DocumentKind` whose `look` needs only the beginning of a document, which may be of any size."""

    @property
    def head_bytes(self) -> int:
        """The number of leading bytes that `look` needs."""
        ...


@runtime_checkable
class AttachingKind(Protocol):
    """A `DocumentKind` whose documents are large only because of embedded attachments."""

    def without_attachments(self, data: bytes) -> bytes:
        """Return the document with each long text truncated and its structure unchanged."""
        ...


@runtime_checkable
class StreamingKind(Protocol):
    """A `DocumentKind` that can split a file without holding all of it in memory."""

    def split_chunks(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the documents that `DocumentKind.split` would return.

        For a file that is to be stored unchanged, yield nothing or all of it, or raise `SingleDocumentError`.
        May raise `DocumentTooLargeError`.
        """
        ...


@runtime_checkable
class IndexedKind(Protocol):
    """A `DocumentKind` with fields that are always stored alongside the document, for queries."""

    @property
    def indexed_paths(self) -> Sequence[str]:
        """The paths of the indexed fields."""
        ...


@runtime_checkable
class BinaryKind(Protocol):
    """A binary `DocumentKind`.

    Test cases of maps describe its documents as a mapping from field path to text.
    """

    def example(self, texts: Mapping[str, str]) -> bytes:
        """Build a document with these field values. Raises ValueError for an unknown field path."""
        ...


def own_node(node: Any) -> Sequence[Any]:
    """Select the node itself. Maps run faster if `NodeKind.nodes` returns this function for the path `.`."""
    return (node,)


@runtime_checkable
class NodeKind(Protocol):
    """A `DocumentKind` whose nodes can be selected in the body of a map: see `translate/body.py`.

    A node is the whole document, a segment, one repetition of a field, or a list item. Errors are raised as
    for `DocumentKind`.
    """

    def parse_nodes(self, data: bytes, each: str) -> Sequence[Any]:
        """Return a node for each result of `DocumentKind.parts`, in the same order."""
        ...

    def nodes(self, path: str) -> Callable[[Any], Sequence[Any]]:
        """Compile a path to a function that finds its nodes: `PID-3` the first one, `PID-3[*]` all.

        A path that starts with a dot is relative to the node; any other is relative to its document.
        """
        ...

    def value(self, node: Any) -> Leaf | Absent:
        """Return the value of a leaf node."""
        ...


ANY_NULL: Final = "null"
"""The input of `SparseKind` that is populated if `NodeKind.value` may be None for any node."""


@runtime_checkable
class SparseKind(Protocol):
    """A `NodeKind` whose documents leave most fields empty. Maps skip their parts that need only those."""

    def input_of(self, path: str) -> str | None:
        """Return a name for what must be populated for a valid path to find a node, or None if unknown."""
        ...

    def populated(self, node: Any) -> frozenset[str]:
        """Return the inputs of all paths that find something from this node. It may include others."""
        ...


@runtime_checkable
class BodyKind(Protocol):
    """A `DocumentKind` that is written from nested objects and lists."""

    def write_body(self, template: Any) -> Callable[[Any], bytes]:
        """Validate a template and compile it to a function that builds a document from the filled-in
        template.
        """
        ...


Conversion: TypeAlias = Callable[[str], "Leaf | Absent"]
"""A function that converts a text to the output value.

Raises ValueError with the expected format; the caller adds the field path.
"""


@runtime_checkable
class ConvertingKind(Protocol):
    """A `DocumentKind` with conversions that maps may name, besides those that all types have."""

    @property
    def conversions(self) -> Mapping[str, Conversion]:
        """The conversion functions by name."""
        ...


class ShownField(msgspec.Struct, frozen=True, omit_defaults=True):
    """One field of a document, formatted for display."""

    place: str  # field path as used in maps and routes, such as `PID-5`
    text: str
    name: str = ""  # descriptive name if known, such as `Patient name`


class ShownPart(msgspec.Struct, frozen=True, omit_defaults=True):
    """A group of related fields for display, such as a segment."""

    fields: tuple[ShownField, ...]
    title: str = ""  # `PID`
    name: str = ""  # `Patient identification`


@runtime_checkable
class ReadableKind(Protocol):
    """A `DocumentKind` whose documents are displayed as named fields instead of raw text."""

    def readable(self, data: bytes) -> Sequence[ShownPart]:
        """Split a possibly truncated document into named fields for display. May block. Raises ValueError."""
        ...


class DocumentKind(Protocol):
    """Reads and writes one document type, so that routes and maps are independent of the protocol.

    All methods raise ValueError with a human-readable message. It names the field path and the expected
    value, never the actual value, which may be patient data.
    """

    def parts(self, data: bytes, each: str) -> Sequence[Any]:
        """Parse a document into one part per occurrence of the segment or list `each`, or a single part if it
        is empty.
        """
        ...

    def split(self, data: bytes) -> Sequence[bytes]:
        """Split a file into its documents, in order. Unrecognised content is returned unsplit."""
        ...

    def look(self, data: bytes) -> Any:
        """Parse a document leniently as one part for `select`. Used for routing; tolerates some errors."""
        ...

    def title(self, part: Any) -> str:
        """Return a short description without patient data, such as `ADT^A01 4711 from LAB`."""
        ...

    def select(self, path: str) -> Select:
        """Compile a path to a function that finds the value in any part."""
        ...

    def write(self, paths: Sequence[str]) -> Callable[[Sequence[Leaf | Absent]], bytes]:
        """Compile paths to a function that makes a document from their values, in the same order."""
        ...

    def time_from(self, text: str) -> str:
        """Convert a time from this type's format to ISO 8601 with the same precision: 2026-01-31,
        2026-01-31T08:00Z.
        """
        ...

    def time_to(self, text: str) -> str:
        """Convert an ISO 8601 time to this document type's format."""
        ...


def join_chunks(chunks: Iterable[bytes], bytes_min: int) -> bytes:
    """Join chunks until there are at least `bytes_min` bytes, or all of them if it is 0."""
    parts, size = [], 0
    for chunk in chunks:
        parts.append(chunk)
        size += len(chunk)
        if bytes_min and size >= bytes_min:
            break
    return b"".join(parts)  # unlike other copies, a large join releases the GIL
