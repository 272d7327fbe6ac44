"""Detects documents that a sender resends, so that only the destinations that lack them
receive them again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from gateway.core.documents.document import Document
from gateway.core.documents.document_envelope import CALLED_AE
from gateway.disk.record import Position
from gateway.features.documents.records import REFUSED, destinations_of, stream_name

RECENT_MAX: Final = 10_000  # documents remembered; a duplicate of an older one is stored again
OBJECT_ID: Final = "SOPInstanceUID"  # the indexed field that all versions of one object share


def _identity(document: Document, fields: Mapping[str, str]) -> str:
    """Return the digest, extended by the called AE title: sending to another title is a new request."""
    return f"{document.digest} {fields[CALLED_AE]}" if CALLED_AE in fields else document.digest


class Repetitions:
    """The most recent records of the journal, indexed by content and destinations.

    A rejection is a record in the stream `NAME (refused)`. It is remembered until the next record with the
    same content for `NAME`. It is newer than the rejected record, so it is never evicted first.
    """

    def __init__(self) -> None:
        self.count = 0  # duplicates detected since the start
        # (identity, stream) → (time of arrival, position), oldest first
        self._recent: dict[tuple[str, str], tuple[int, Position]] = {}
        # object → (digest of its latest version, position since which that is the latest), oldest first
        self._versions: Final[dict[str, tuple[str, Position]]] = {}

    def missing_at(
        self, document: Document, stream: str, *, fields: Mapping[str, str], within_ns: int, now_ns: int
    ) -> tuple[str, ...] | None:
        """Return the destinations that rejected or discarded a repeated document, or None if the document is
        new. An object that returns to an earlier version is new.
        """
        identity = _identity(document, fields)
        entry = self._recent.get((identity, stream))
        if entry is None or not 0 <= now_ns - entry[0] < within_ns:
            return None
        version = self._versions.get(fields.get(OBJECT_ID, ""))
        if version is not None and (version[0] != document.digest or entry[1] < version[1]):
            return None
        names = tuple(name for name in destinations_of(stream) if (identity, name + REFUSED) in self._recent)
        self.count += not names
        return names

    def is_deleted_object(
        self, document: Document, stream: str, *, fields: Mapping[str, str], deleted_upto: Position
    ) -> bool:
        """Return whether a duplicate is an object, which queries can retrieve, whose record is deleted."""
        identity = _identity(document, fields)
        entries = (self._recent.get((identity, name)) for name in (stream, stream_name(())))
        return OBJECT_ID in fields and not any(entry and entry[1] > deleted_upto for entry in entries)

    def rejected_id(self, document: Document, name: str, *, fields: Mapping[str, str]) -> Position | None:
        """Return the ID under which a destination last rejected the same document, or None."""
        entry = self._recent.get((_identity(document, fields), name + REFUSED))
        return None if entry is None else entry[1]

    def has_other_version(self, document: Document, fields: Mapping[str, str], *, after: Position) -> bool:
        """Return whether the object's latest version is different and was queued after a position."""
        version = self._versions.get(fields.get(OBJECT_ID, ""))
        return version is not None and version[0] != document.digest and version[1] > after

    def is_missing(self, digest: str, names: Iterable[str]) -> bool:
        """Return whether one of these destinations rejected or discarded a document and still lacks it."""
        return any((digest, name + REFUSED) in self._recent for name in names)

    def add(
        self, document: Document, names: tuple[str, ...], position: Position, *, fields: Mapping[str, str]
    ) -> None:
        """Remember a record for these streams. For a dead letter, `position` is its ID."""
        identity = _identity(document, fields)
        for name in names:
            self._recent.pop((identity, name + REFUSED), None)
        self._remember((identity, stream_name(names)), (document.received_ns, position))
        if (object_id := fields.get(OBJECT_ID)) and not any(name.endswith(REFUSED) for name in names):
            digest, since = self._versions.pop(object_id, ("", position))
            self._versions[object_id] = document.digest, since if digest == document.digest else position
            if len(self._versions) > RECENT_MAX:
                del self._versions[next(iter(self._versions))]

    def discard(self, name: str, is_discarded: Callable[[Position], bool]) -> None:
        """Record that a destination will never receive the records at some positions."""
        latest = {
            digest: entry
            for (digest, stream), entry in self._recent.items()
            if name in destinations_of(stream)
        }
        for digest, entry in latest.items():
            if is_discarded(entry[1]):
                self._remember((digest, name + REFUSED), entry)

    def _remember(self, key: tuple[str, str], entry: tuple[int, Position]) -> None:
        self._recent.pop(key, None)
        self._recent[key] = entry
        if len(self._recent) > RECENT_MAX:
            del self._recent[next(iter(self._recent))]
