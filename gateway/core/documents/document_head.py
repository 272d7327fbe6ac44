"""Reads only as much of a large document as its fields require."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, Protocol, runtime_checkable

from gateway.core.documents.document import DocumentTooLargeError

if TYPE_CHECKING:
    from gateway.core.documents.document_subjects import Subject

# Limit (Documents): How far into an image a route or map looks for an attribute.
# Beyond: The attribute is unreadable. The source rejects the image if `where` needs it, and a map fails.
HEAD_BYTES_MAX: Final = 64 << 20
_CHUNK_BYTES: Final = 1 << 20


class Head(bytes):
    """The beginning of a longer document. A field that is not in it may still be in the document."""

    chunks: Callable[[], Iterator[bytes]]
    """Yields the whole document. Blocks, and raises `DocumentTooLargeError` at `HEAD_BYTES_MAX`."""


@runtime_checkable
class FieldSubjectKind(Protocol):
    """An `IndexedKind` whose indexed fields say what a document is about."""

    def subjects_of_fields(self, fields: Mapping[str, str]) -> Sequence[Subject] | None:
        """Return the subjects without secondary numbers, or None if the document itself must be read."""
        ...


def load_head(kind: object, size_bytes: int, load: Callable[[int], bytes]) -> bytes:
    """Return the bytes that `kind` parses: a `Head` if it is a `HeadedKind`, or else the whole document.

    `load(n)` returns at least the first n bytes of the document, or all of them if n is 0.
    """
    head_bytes: int = getattr(kind, "head_bytes", 0)  # a protocol check is too slow for every document
    data = load(head_bytes)
    if not head_bytes or len(data) >= size_bytes:
        return data

    def chunks() -> Iterator[bytes]:
        position = 0
        while position < size_bytes:
            if position >= HEAD_BYTES_MAX:
                raise DocumentTooLargeError(
                    f"found more than {HEAD_BYTES_MAX >> 20} MiB before it, expected less"
                )
            longer = load(min(4 * max(position, head_bytes), HEAD_BYTES_MAX))
            if len(longer) <= position:
                raise ValueError(f"found {len(longer)} bytes, expected {size_bytes}")
            for start in range(position, len(longer), _CHUNK_BYTES):
                yield longer[start : start + _CHUNK_BYTES]
            position = len(longer)

    head = Head(data)
    head.chunks = chunks
    return head
