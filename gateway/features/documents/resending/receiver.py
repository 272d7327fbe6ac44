"""Reads from the journal what a receiver has: documents that were delivered to it or are queued for it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import takewhile
from typing import Final

from gateway.core.documents.document_subjects import SubjectType
from gateway.disk.record import Position
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.records import LANE, REFUSED, StoredDocument, parse_id
from gateway.features.documents.resending.ages import age_of
from gateway.features.documents.resending.versions import Version
from gateway.features.documents.storage.decisions import CHECKED_TO, HAD_LATER_VERSION, HELD_BACK


class ReceiverHistory:
    """The journal up to its present end, as it concerns one destination.

    Create it on the event loop, and wait for a commit. Its methods block.
    """

    def __init__(self, service: DocumentService, name: str, *, configured: Collection[str]) -> None:
        """`configured` has the names of all current destinations."""
        self._service: Final = service
        self._store: Final = service.require_open()[0]
        self._name: Final = name
        self._configured: Final = {name, *configured}
        self._acknowledged: Final = {key: queue.acknowledged() for key, queue in self._store.queues.items()}
        self.end: Final = self._store.journal.end(LANE)
        self.restored_at: Final = self._store.restored_at
        self.dead_lettered: Final[set[Position]] = set()  # IDs; filled by `documents`

    def records(self, after: Position = (0, 0)) -> Iterator[StoredDocument]:
        """Yield the records for all destinations."""
        return takewhile(lambda stored: stored.position <= self.end, self._service.documents(after=after))

    def documents(
        self, after: Position, is_routed: Callable[[StoredDocument], bool]
    ) -> Iterator[StoredDocument]:
        """Yield the records after a position that the receiver has, wholly or in part.

        A removed destination may be the same receiver under another name, so its deliveries count if
        `is_routed` is true for them.
        """
        rejections = self._rejections(self.records(after))
        for stored in self.records(after):
            for name in stored.destinations:
                if name != self._name and not self._is_delivery_to_removed(stored, name):
                    continue
                later = [at for at in rejections.pop((stored.id, name), ()) if at > stored.position]
                if later:  # each rejection answers one attempt
                    rejections[stored.id, name] = later[1:]
                elif name == self._name or is_routed(stored):
                    yield stored

    def is_untried(self, id_: Position) -> bool:
        """Return whether a document that `documents` has not yielded is known to have no outcome here.

        Another destination's dead letter outlives the record that showed its delivery to this one.
        """
        is_known = id_ > self.deleted_to() or self._store.missed.has(self._name, id_)
        return is_known and id_ not in self.dead_lettered

    def deleted_to(self) -> Position:
        """Return the position up to which retention has deleted the records."""
        return self._store.journal.segments(LANE)[0].after

    def evidence_after(self, stored: StoredDocument, version: Version) -> Position:
        """Return the position after which all records are needed to rule out a later version."""
        if not version.subjects:
            return self.end
        if (
            self._name + REFUSED in stored.destinations
            and stored.relocation is None
            and HAD_LATER_VERSION not in stored.fields
            and all(subject.type is SubjectType.IMAGE for subject in version.subjects)
        ):
            return stored.position  # `DocumentStore.settle` has checked up to here
        position, _, name = stored.fields.get(CHECKED_TO, "").partition(" ")
        return parse_id(position) if name == self._name else age_of(stored).anchor

    def _rejections(self, records: Iterable[StoredDocument]) -> dict[tuple[Position, str], list[Position]]:
        """Return the positions of complete rejections, by document ID and destination."""
        rejections: dict[tuple[Position, str], list[Position]] = {}
        for stored in records:
            if stored.relocation is not None:  # likewise, the record that it replaces was not delivered
                rejections.setdefault((stored.id, stored.destinations[0]), []).append(stored.position)
            for name in (queue.removesuffix(REFUSED) for queue in stored.destinations if REFUSED in queue):
                if name == self._name:
                    self.dead_lettered.add(stored.id)
                translation = stored.translations.get(name)
                is_rejection = stored.relocation is None and not stored.note.startswith(HELD_BACK)
                if is_rejection and not (translation and translation.parts):
                    rejections.setdefault((stored.id, name), []).append(stored.position)
        return rejections

    def _is_delivery_to_removed(self, stored: StoredDocument, name: str) -> bool:
        return (
            name not in self._configured
            and not name.endswith(REFUSED)
            and stored.id not in self.dead_lettered
            and (name not in self._acknowledged or stored.position in self._acknowledged[name])
        )
