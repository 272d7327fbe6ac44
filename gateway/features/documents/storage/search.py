"""Queries for documents by metadata and delivery outcome. Results contain no document content."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Literal, TypeAlias

import msgspec

from gateway.core.documents.document_paths import DocumentFilter
from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument

State: TypeAlias = Literal["waiting", "delivered", "ignored", "refused", "missed", "deleted"]
"""Delivery state of a document at a destination.

`ignored`: it was accepted, but had no effect.
`deleted`: it was rejected, and an operator discarded it.
"""

ReadFields: TypeAlias = Callable[[StoredDocument, frozenset[str]], Mapping[str, str]]
"""A function that returns a document's texts at given field paths, including paths that routes
did not read.
"""


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """The delivery outcome of a document at one destination."""

    state: State
    reason: str = ""  # why it was rejected, or had no effect
    maps: tuple[str, ...] = ()  # maps whose output is sent instead of the document


class DocumentMatch(msgspec.Struct, frozen=True, kw_only=True):
    """One search result. A document appears once, however often it was resent."""

    id: Position
    position: Position  # position of its latest record, from which it can be read
    received_ns: int
    source: str
    type: str
    label: str
    size_bytes: int
    outcomes: dict[str, Outcome]  # by destination; empty if no route matched
    corrects: Position | None = None  # the original, if this is a corrected copy
    copies: tuple[Position, ...] = ()  # its corrected copies


class DocumentQuery(msgspec.Struct, frozen=True, kw_only=True):
    """A filter for documents. Patterns work as in routes, and an empty tuple matches everything."""

    ids: tuple[Position, ...] = ()
    since_ns: int = 0
    until_ns: int = 1 << 63
    types: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    labels: tuple[str, ...] = ()
    where: Mapping[str, tuple[str, ...]] = {}  # field path → patterns
    destination: str = ""
    state: State | None = None
    words: tuple[str, ...] = ()  # matched anywhere in the label, ignoring case
    text: str = ""  # matches the documents in `text_ids`, and those with all its words in the label
    text_ids: tuple[Position, ...] = ()
    before: Position | None = None  # only documents older than this ID


def matching(
    documents: Iterable[StoredDocument],
    candidates: set[Position],
    patterns: Mapping[str, tuple[str, ...]],
    read_fields: ReadFields,
) -> set[Position]:
    """Return the IDs of the candidates whose fields match `patterns` (field path → patterns). Blocks.

    `documents` must be in journal order. Reading stops once all candidates have been seen.
    """
    field_paths, field_filter = frozenset(patterns), DocumentFilter(patterns)
    left, matches = set(candidates), set[Position]()
    for stored in documents:
        if stored.id in left:
            left.remove(stored.id)
            if field_filter.matches(read_fields(stored, field_paths)):
                matches.add(stored.id)
        if not left:
            break
    return matches
