"""What of a document routes and people ask for: text at places of it, as its driver calls them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from gateway.core.document import (
    DOCUMENT_BYTES_MAX,
    AttachingKind,
    Document,
    DocumentKind,
    HeadedKind,
)
from gateway.core.document_places import compile_place
from gateway.core.errors import StorageError
from gateway.core.poison import isolated

LABEL_CHARACTERS_MAX: Final = 120


class FieldReader:
    """For documents of one type."""

    def __init__(self, kind: DocumentKind | None, paths: Iterable[str]) -> None:
        """`kind`: None where nobody knows what is in them. Raises `ValueError` for what is no place."""
        self.paths: Final = tuple(paths)
        self.kind: Final = kind
        self._head_bytes: Final = _head_bytes(kind)
        self._selects: Final = (
            {} if kind is None else {path: compile_place(kind, path) for path in self.paths}
        )

    def read(self, document: Document, load: Callable[[int], bytes]) -> tuple[str, Mapping[str, str]]:
        """(label, place → text there). `load(most)`: its bytes; the first `most` of them where that is not 0.

        It blocks where they are in the spool.

        Raises `ValueError`, for people, where there are places and it cannot be read.
        """
        if self.kind is None:
            return "", {}
        is_long = document.size_bytes > DOCUMENT_BYTES_MAX and not self._head_bytes
        if is_long and not (self.paths and isinstance(self.kind, AttachingKind)):
            if self.paths:
                found = f"{document.size_bytes} bytes"
                raise ValueError(f"found {found}, expected {DOCUMENT_BYTES_MAX} at most to look into it")
            return "", {}
        try:
            with isolated(ValueError, StorageError, OSError):
                data = load(self._head_bytes)
                if is_long and isinstance(self.kind, AttachingKind):
                    data = self.kind.without_attachments(data)
                part = self.kind.look(data)
                found_texts = {path: select(part, data) for path, select in self._selects.items()}
                label = shown_label(self.kind.title(part))
        except ValueError:
            if self.paths:
                raise
            return "", {}  # what it says decides nothing
        return label, {path: text for path, text in found_texts.items() if text is not None}


def _head_bytes(kind: object) -> int:
    return kind.head_bytes if isinstance(kind, HeadedKind) else 0


def shown_label(title: str) -> str:
    """Not too long, and without control characters."""
    if not title.isprintable():
        title = "".join(letter for letter in title if letter.isprintable())
    return title[:LABEL_CHARACTERS_MAX]
