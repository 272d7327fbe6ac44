"""Recognises documents that a sender repeats, so that only the destinations that lack them get them again."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from gateway.core.document import Document
from gateway.disk.record import Position
from gateway.features.documents.records import REFUSED, destinations_of, stream_of

KNOWN_MAX: Final = 10_000  # documents remembered; an older one is stored again


class Repetitions:
    """The most recent records of the journal, by content and destinations.

    A refusal is a record for the queue `NAME (refused)`. It is remembered until the next record with the same
    content for `NAME`. It is newer than the record that was refused, so it is never evicted first.
    """

    def __init__(self) -> None:
        self.count = 0  # recognised since start
        # (digest, stream) → (time of arrival, position), oldest first
        self._known: dict[tuple[str, str], tuple[int, Position]] = {}

    def missing_at(
        self, document: Document, stream: str, *, within_ns: int, now_ns: int
    ) -> tuple[str, ...] | None:
        """Return the destinations that refused or discarded a repeated document; None if it is new."""
        known = self._known.get((document.digest, stream))
        if known is None or not 0 <= now_ns - known[0] < within_ns:
            return None
        names = tuple(
            one for one in destinations_of(stream) if (document.digest, one + REFUSED) in self._known
        )
        self.count += not names
        return names

    def is_missing(self, digest: str, names: Iterable[str]) -> bool:
        """Return whether one of these destinations refused or discarded a document, and still lacks it."""
        return any((digest, name + REFUSED) in self._known for name in names)

    def add(self, document: Document, names: tuple[str, ...], position: Position) -> None:
        """Remember a record for these queues."""
        for name in names:
            self._known.pop((document.digest, name + REFUSED), None)
        self._remember((document.digest, stream_of(names)), (document.received_ns, position))

    def discard(self, name: str, is_discarded: Callable[[Position], bool]) -> None:
        """Note that a destination will never get the records at some positions."""
        latest = {
            digest: known
            for (digest, stream), known in self._known.items()
            if name in destinations_of(stream)
        }
        for digest, known in latest.items():
            if is_discarded(known[1]):
                self._remember((digest, name + REFUSED), known)

    def _remember(self, key: tuple[str, str], known: tuple[int, Position]) -> None:
        self._known.pop(key, None)
        self._known[key] = known
        if len(self._known) > KNOWN_MAX:
            del self._known[next(iter(self._known))]
