"""Preserves the order of versions when documents are imported from another journal. All of it blocks."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import Final

from gateway.disk.record import Position
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.records import LANE, StoredDocument, id_text, parse_id
from gateway.features.documents.resending.ages import age_by_clock
from gateway.features.documents.resending.aliases import Aliases
from gateway.features.documents.resending.reading import RecordFinder
from gateway.features.documents.resending.receiver import ReceiverHistory
from gateway.features.documents.resending.subjects import VersionReader
from gateway.features.documents.resending.versions import LatestVersions
from gateway.features.documents.storage.decisions import (
    ARRIVED_AFTER,
    CHECKED_TO,
    CORRECTS,
    SUPERSEDED_AT_IMPORT,
)
from gateway.features.documents.storage.store import DocumentStore


def superseded_in(
    history: ReceiverHistory,
    history_reader: VersionReader,
    dead_letters: Iterable[StoredDocument],
    reader: VersionReader,
) -> set[Position]:
    """Return the positions of the unmarked dead letters that have a later version in `history`.

    `reader` reads the dead letters. It is `history_reader` if they belong to the same journal.
    """
    versions, doubtful = {}, set[Position]()
    for stored in dead_letters:
        version = reader.version(stored, age_by_clock(stored))
        if version.subjects and SUPERSEDED_AT_IMPORT not in stored.fields:
            versions[stored.position] = version
            if reader is history_reader and history.evidence_after(stored, version) < history.deleted_to():
                doubtful.add(stored.position)
    if not versions:
        return set()
    aliases = Aliases()
    history_reader.read_aliases(history.records(), aliases)
    latest = LatestVersions(versions.values(), aliases)
    for stored in history.documents((0, 0), lambda _stored: True):
        latest.add(history_reader.version(stored, age_by_clock(stored)))
    return doubtful | {position for position, version in versions.items() if latest.later(version)}


class ImportedAges:
    """Places the documents of `source` among those of `store`, by their times of arrival."""

    def __init__(self, store: DocumentStore, source: DocumentService) -> None:
        self._originals: Final = RecordFinder(source)
        self._ids: Final = [store.journal.segments(LANE)[0].after]
        self._times_ns: Final = [0]
        for stored in store.documents():
            if stored.origin is None and ARRIVED_AFTER not in stored.fields:
                self._ids.append(stored.id)
                self._times_ns.append(max(self._times_ns[-1], stored.document.received_ns))

    def fields(self, stored: StoredDocument) -> dict[str, str]:
        """Return the fields for the imported copy, without the IDs of the other journal."""
        fields, received_ns = dict(stored.fields), stored.document.received_ns
        fields.pop(CHECKED_TO, None)
        if corrected := fields.pop(CORRECTS, ""):
            original = self._originals.find(parse_id(corrected))
            received_ns = 1 if original is None else original.document.received_ns + 1
        anchor = self._ids[bisect_right(self._times_ns, received_ns) - 1]
        return fields | {ARRIVED_AFTER: f"{id_text(anchor)} {received_ns}"}
