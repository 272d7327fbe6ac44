"""The fields of a document as a tree, from which a preview finds what an edit changes."""

from __future__ import annotations

from typing import Final, Protocol, runtime_checkable

import msgspec

from gateway.core.documents.document import DocumentTooLargeError
from gateway.core.documents.document_editing import Content

# Limit (Documents): Fields of a document that the preview of an edit compares.
# Beyond: The preview shows whether the edit applies, but not the changed fields.
OUTLINE_FIELDS_MAX: Final = 200_000
# Limit (Documents): Size of a document that the preview of an edit compares, without pixel data.
# Beyond: The preview shows whether the edit applies, but not the changed fields.
OUTLINE_BYTES_MAX: Final = 64 << 20


class OutlineNode(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A value, or a segment, object, list or item that contains values."""

    key: str  # equal for siblings that repeat, such as the OBX segments or the items of a list
    step: str  # appended to the parent's field path: `OBX[2]`, `-5`, `.family`, `[0]`
    text: str = ""  # the value, if there are no children
    name: str = ""  # descriptive name if known, such as `Patient name`
    children: tuple[OutlineNode, ...] = ()


@runtime_checkable
class OutlinedKind(Protocol):
    """A `DocumentKind` that lists all fields of a document. JSON and XML are listed without it."""

    def outline(self, content: Content) -> tuple[OutlineNode, ...]:
        """Return the top-level nodes. Different values have different texts. May block. Raises ValueError."""
        ...


def check_outline_size(*, size_bytes: int = 0, fields: int = 0) -> None:
    """Raise `DocumentTooLargeError` if a document is too large to be compared."""
    if size_bytes > OUTLINE_BYTES_MAX:
        raise DocumentTooLargeError(f"found more than {OUTLINE_BYTES_MAX} bytes, expected at most that many")
    if fields > OUTLINE_FIELDS_MAX:
        raise DocumentTooLargeError(
            f"found more than {OUTLINE_FIELDS_MAX} fields, expected at most that many"
        )
