"""Finds dead-lettered objects that would overwrite a later version at their destination."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.disk.record import Position
from gateway.features.documents.records import REFUSED, StoredDocument
from gateway.features.documents.repetitions import OBJECT_ID, Repetitions

# A field of a dead letter: a later version had already arrived. Retention may delete that version first.
HAD_LATER_VERSION: Final = "$had_later_version"
# A field of a dead letter: an import of another journal found a later version. IDs no longer show the order.
SUPERSEDED_AT_IMPORT: Final = "$superseded_at_import"
_PROCEDURE_STEP: Final = "1.2.840.10008.3.1.2.3.3"  # its messages share a UID, but add to each other


def versioned_object(stored: StoredDocument) -> str:
    """Return the ID of the object of which a document is a version, or an empty string."""
    return "" if stored.fields.get("SOPClassUID") == _PROCEDURE_STEP else stored.fields.get(OBJECT_ID, "")


def _candidate_object(stored: StoredDocument) -> str:
    """Return the ID of the object whose latest version a document may be, or an empty string."""
    return "" if SUPERSEDED_AT_IMPORT in stored.fields else versioned_object(stored)


def superseded_by_journal(
    name: str, dead_letters: Iterable[StoredDocument], journal: Iterable[StoredDocument]
) -> set[Position]:
    """Return the positions of the dead letters of which another journal has a later version. Blocks.

    `name` is their destination. The IDs of two journals are unrelated, so this compares times of arrival.
    """
    versions: dict[str, list[tuple[Position, int, str]]] = {}  # object → (position, arrival, digest)
    for stored in dead_letters:
        if object_id := _candidate_object(stored):
            document = stored.document
            versions.setdefault(object_id, []).append(
                (stored.position, document.received_ns, document.digest)
            )
    latest: dict[str, tuple[int, str]] = {}  # object → (arrival, digest)
    for stored in journal if versions else ():
        object_id, version = versioned_object(stored), (stored.document.received_ns, stored.document.digest)
        if object_id in versions and not {name, name + REFUSED}.isdisjoint(stored.destinations):
            latest[object_id] = max(version, latest.get(object_id, version))
    return {
        position
        for object_id, (latest_ns, latest_digest) in latest.items()
        for position, received_ns, digest in versions[object_id]
        if received_ns < latest_ns and digest != latest_digest
    }


class LatestVersions:
    """The latest version of each dead-lettered object among the documents routed to one destination."""

    def __init__(self, name: str, repetitions: Repetitions, end: Position) -> None:
        """`end` is the last committed position. Later arrivals are looked up in `repetitions`."""
        self._queues: Final = {name, name + REFUSED}
        self._repetitions: Final = repetitions
        self._end: Final = end
        self._latest: Final[dict[str, tuple[Position, str]]] = {}  # object → (document ID, digest)
        self._first_stored = end

    def read(self, dead_letters: Iterable[StoredDocument], journal: Iterable[StoredDocument]) -> None:
        """Find the latest versions. Blocks. `journal` is read only if a dead letter can have versions."""
        for stored in dead_letters:
            if object_id := _candidate_object(stored):
                self._latest[object_id] = stored.id, stored.document.digest
        for stored in journal if self._latest else ():
            self._first_stored = min(self._first_stored, stored.position)
            object_id = _candidate_object(stored)
            if object_id in self._latest and not self._queues.isdisjoint(stored.destinations):
                self._latest[object_id] = max(self._latest[object_id], (stored.id, stored.document.digest))

    def is_superseded(self, stored: StoredDocument) -> bool:
        """Return whether different content with the same object ID arrived after this dead letter."""
        if not (object_id := versioned_object(stored)):
            return False
        if SUPERSEDED_AT_IMPORT in stored.fields:
            return True
        latest = self._latest.get(object_id)
        if latest is None:  # dead-lettered since `read`
            return HAD_LATER_VERSION in stored.fields
        return (
            latest[1] != stored.document.digest
            or self._repetitions.has_other_version(stored.document, stored.fields, after=self._end)
            or (HAD_LATER_VERSION in stored.fields and stored.id < self._first_stored)
        )
