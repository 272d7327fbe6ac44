"""Extracts a document's label and the fields that routes and searches need, using its
driver's field paths.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from gateway.core.documents.document import (
    DOCUMENT_BYTES_MAX,
    AttachingKind,
    Document,
    DocumentKind,
    HeadedKind,
)
from gateway.core.documents.document_envelope import ENVELOPE_PATHS
from gateway.core.documents.document_head import load_head
from gateway.core.documents.document_paths import compile_field_path
from gateway.core.errors import StorageError
from gateway.core.poison import isolated

LABEL_CHARACTERS_MAX: Final = 120


class FieldReader:
    """Reads the label and selected fields from documents of one type."""

    def __init__(
        self, kind: DocumentKind | None, paths: Iterable[str], *, optional: Iterable[str] = ()
    ) -> None:
        """`kind` is None for a type that cannot be parsed. Raises `ValueError` for an invalid field path.

        Envelope paths are skipped, because their values are not in the content. An `optional` field that
        is unreadable is omitted, unless it is also in `paths`.
        """
        self._required: Final = tuple(path for path in paths if path not in ENVELOPE_PATHS)
        self.paths: Final = tuple(dict.fromkeys((*self._required, *optional)))
        self.kind: Final = kind
        self._head_bytes: Final = _head_bytes(kind)
        self._selects: Final = (
            {} if kind is None else {path: compile_field_path(kind, path) for path in self.paths}
        )

    def read(self, document: Document, load: Callable[[int], bytes]) -> tuple[str, Mapping[str, str]]:
        """Return (label, field path → text). Blocks if the document is in the spool.

        `load(n)` returns the first n bytes of the document, or all of them if n is 0. Raises `ValueError`
        with a user-facing message if fields are required and the document cannot be parsed.
        """
        if self.kind is None:
            return "", {}
        is_long = document.size_bytes > DOCUMENT_BYTES_MAX and not self._head_bytes
        if is_long and not (self.paths and isinstance(self.kind, AttachingKind)):
            if self.paths:
                size_text = f"{document.size_bytes} bytes"
                raise ValueError(
                    f"found {size_text}, expected at most {DOCUMENT_BYTES_MAX} for its fields to be read"
                )
            return "", {}
        try:
            with isolated(ValueError, StorageError, OSError):
                data = load_head(self.kind, document.size_bytes, load)
                if is_long and isinstance(self.kind, AttachingKind):
                    data = self.kind.without_attachments(data)
                part = self.kind.look(data)
                fields = self._select(part, data)
                label = sanitise_label(self.kind.title(part))
        except ValueError:
            if self.paths:
                raise
            return "", {}  # no field is required, so a parse error does not matter
        return label, fields

    def _select(self, part: object, data: bytes) -> dict[str, str]:
        fields = {}
        for path, select in self._selects.items():
            try:
                if (text := select(part, data)) is not None:
                    fields[path] = text
            except ValueError:
                if path in self._required:
                    raise
        return fields


def _head_bytes(kind: object) -> int:
    return kind.head_bytes if isinstance(kind, HeadedKind) else 0


def sanitise_label(title: str) -> str:
    """Return `title` without control characters, truncated to the maximum label length."""
    if not title.isprintable():
        title = "".join(letter for letter in title if letter.isprintable())
    return title[:LABEL_CHARACTERS_MAX]
