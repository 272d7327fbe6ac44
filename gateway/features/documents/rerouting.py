"""After a rollback, sends the documents accepted in the meantime to the destinations that they missed."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from itertools import islice, takewhile
from typing import Final, TypeAlias, TypeVar

from gateway.disk.record import Position
from gateway.features.documents.records import LANE, REFUSED, TAKEN_OVER, StoredDocument, excluded_by, id_text
from gateway.features.documents.renamed import Rename
from gateway.features.documents.router import DocumentService
from gateway.features.documents.sender import wait_committed
from gateway.features.documents.store import DocumentStore
from gateway.features.documents.superseded import versioned_object
from gateway.features.documents.translation import Translation

T = TypeVar("T")
RouteStored: TypeAlias = Callable[[DocumentStore, StoredDocument], Mapping[str, Translation]]
"""A function that returns what the restored routes send to each destination. May block."""

_log = logging.getLogger("gateway.documents")

_CHUNK: Final = 64  # documents read per batch before they are stored
_PASSES: Final = 10  # a fast sender must not delay the rollback forever


def next_chunk(items: Iterator[T]) -> list[T]:
    """Return the next few items. Blocks if the iterator does."""
    return list(islice(items, _CHUNK))


def _is_original(stored: StoredDocument) -> bool:
    """Return whether routes chose the record's destinations.

    A copy lists only the destination that lacked it.
    """
    is_dead_letter = any(name.endswith(REFUSED) for name in stored.destinations)
    return stored.origin is None and stored.note != TAKEN_OVER and not is_dead_letter


class Rerouting:
    """Reroutes documents by the restored routes.

    No destination gets one twice, so it can be repeated after a crash.
    """

    def __init__(
        self,
        service: DocumentService,
        route: RouteStored,
        *,
        after: Position,
        restored: Collection[str],
        undone: Collection[Rename],
    ) -> None:
        """`restored` has the names of the restored destinations.

        Each needs a queue, and no other may have a sender.
        """
        self._service: Final = service
        self._route: Final = route
        self._after = after
        self._restored: Final = restored
        self._old_names: Final = {rename.new: rename.old for rename in undone}

    async def catch_up(self) -> None:
        """Route the documents accepted so far, and those that arrive in the meantime.

        Raises `StorageError`.
        """
        store, _ = self._service.require_open()
        for _ in range(_PASSES):
            end = store.journal.end(LANE)
            if end <= self._after:
                return
            await wait_committed(
                store.journal.save_cursors(LANE), store
            )  # only committed records can be read
            await self._route_up_to(end)
            self._after = end

    async def _route_up_to(self, end: Position) -> None:
        store, worker = self._service.require_open()
        missed, replaced, count = self._missed_documents(store, end), dict[str, set[Position]](), 0
        while chunk := await worker.run(partial(next_chunk, missed)):
            for stored, translations in chunk:
                removed = [name for name in stored.destinations if self._name_of(name) not in self._restored]
                if not all(
                    name in store.queues and store.queues[name].is_waiting(stored.position)
                    for name in removed
                ):
                    commands = [
                        f"gateway documents replay {name} {id_text(stored.id)}" for name in translations
                    ]
                    _log.warning(
                        "document not rerouted after the rollback: a removed destination already has it",
                        extra={"removed": ", ".join(removed), "to_send_it": "; ".join(commands)},
                    )
                    continue
                for name, translation in translations.items():
                    await self._service.wait_for_capacity()
                    store.replay(stored, name, translation=translation)
                for name in removed:
                    replaced.setdefault(name, set()).add(stored.position)
                count += 1
        for name, positions in replaced.items():
            waiting = store.queues[name].each_waiting()
            while deliveries := await worker.run(partial(next_chunk, waiting)):
                for delivery in deliveries:
                    if delivery.stored.position in positions:
                        store.queues[name].acknowledge(delivery, has_arrived=False)
        if count:
            _log.warning(
                "documents were rerouted by the restored routes after the rollback",
                extra={"documents": count},
            )

    def _name_of(self, queue: str) -> str:
        name = queue.removesuffix(REFUSED)
        return self._old_names.get(name, name)

    def _missed_documents(
        self, store: DocumentStore, end: Position
    ) -> Iterator[tuple[StoredDocument, dict[str, Translation]]]:
        """Yield each document with the destinations that lack it and have no later version. Blocks."""
        resent: set[tuple[Position, str]] = set()
        latest: dict[tuple[str, str], Position] = {}  # (object, destination) → ID of the latest version
        for stored in store.documents(after=self._after):
            for name in map(self._name_of, stored.destinations):
                if stored.origin is not None:
                    resent.add((stored.origin, name))
                if object_id := versioned_object(stored):
                    latest[object_id, name] = max(stored.id, latest.get((object_id, name), stored.id))
        for stored in takewhile(lambda stored: stored.position <= end, store.documents(after=self._after)):
            if _is_original(stored):
                served = {*map(self._name_of, stored.destinations), *excluded_by(stored.note)}
                missing = {
                    name: translation
                    for name, translation in self._route(store, stored).items()
                    if name not in served
                    and (stored.id, name) not in resent
                    and latest.get((versioned_object(stored), name), stored.id) <= stored.id
                }
                if missing:
                    yield stored, missing
