"""Finds documents by what they are and what became of them. Shows nothing of their contents."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Literal, TypeAlias

import msgspec

from gateway.core.document_places import DocumentFilter
from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument

State: TypeAlias = Literal["waiting", "delivered", "refused", "deleted"]
"""`deleted`: it was refused, and a person gave it up."""

Look: TypeAlias = Callable[[StoredDocument, frozenset[str]], Mapping[str, str]]
"""(document, places) → texts there; for places that routes did not ask for."""


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """What became of a document at one destination."""

    state: State
    reason: str = ""  # why it was refused
    maps: tuple[str, ...] = ()  # whose writing is sent instead of the document


class FoundDocument(msgspec.Struct, frozen=True, kw_only=True):
    """One document, however often it was sent."""

    id: Position
    position: Position  # where it can be read
    received_ns: int
    source: str
    type: str
    label: str
    size_bytes: int
    outcomes: dict[str, Outcome]  # by destination; empty: no route took it


class DocumentQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Which ones are wanted. Patterns as in routes; an empty tuple: all."""

    ids: tuple[Position, ...] = ()
    since_ns: int = 0
    until_ns: int = 1 << 63
    types: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    labels: tuple[str, ...] = ()
    where: Mapping[str, tuple[str, ...]] = {}  # place → patterns
    destination: str = ""
    state: State | None = None
    words: tuple[str, ...] = ()  # anywhere in the label, whatever their case
    before: Position | None = None  # older than this one


def matching(
    documents: Iterable[StoredDocument],
    candidates: set[Position],
    wanted: Mapping[str, tuple[str, ...]],
    look: Look,
) -> set[Position]:
    """Ids of the candidates that have such texts: place → patterns. Blocking.

    `documents` in their order; no more are read once all candidates were seen.
    """
    places, where = frozenset(wanted), DocumentFilter(wanted)
    left, found = set(candidates), set[Position]()
    for stored in documents:
        if stored.id in left:
            left.remove(stored.id)
            if where.matches(look(stored, places)):
                found.add(stored.id)
        if not left:
            break
    return found
