"""After a rollback, sends the documents accepted in the meantime to the destinations that they missed."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from itertools import takewhile
from typing import Final

from gateway.core.errors import StorageFull
from gateway.core.health.accounting import DropReason
from gateway.disk.record import Position
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.delivery.sender import wait_committed
from gateway.features.documents.records import LANE, REFUSED, TAKEN_OVER, StoredDocument, excluded_by, id_text
from gateway.features.documents.rerouted.renamed import Rename
from gateway.features.documents.resending.gate import Gate
from gateway.features.documents.resending.reading import ResendEntry, entry_of, next_chunk
from gateway.features.documents.resending.routing import ResendRules
from gateway.features.documents.storage.decisions import CORRECTS
from gateway.features.documents.storage.store import DocumentStore

_log = logging.getLogger("gateway.documents")

_PASSES: Final = 10  # a fast sender must not delay the rollback forever


def _is_original(stored: StoredDocument) -> bool:
    """Return whether routes chose the record's destinations.

    A copy lists only the destination that lacked it.
    """
    is_dead_letter = any(name.endswith(REFUSED) for name in stored.destinations)
    is_copy = stored.origin is not None or stored.note == TAKEN_OVER or CORRECTS in stored.fields
    return not is_copy and not is_dead_letter


class Rerouting:
    """Reroutes documents by the restored routes.

    No destination gets one twice, so it can be repeated after a crash.
    """

    def __init__(
        self,
        service: DocumentService,
        rules: ResendRules,
        *,
        after: Position,
        undone: Collection[Rename],
    ) -> None:
        """`rules` are those of the restored configuration.

        Each of its destinations needs a queue, and no other may have a sender.
        """
        self._service: Final = service
        self._rules: Final = rules
        self._after = after
        self._restored: Final = rules.destinations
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
            # only committed records can be read
            await wait_committed(store.journal.save_cursors(LANE), store)
            await self._route_up_to(end)
            self._after = end

    async def _route_up_to(self, end: Position) -> None:
        store, worker = self._service.require_open()
        missed, replaced = self._missed_documents(store, end), dict[str, set[Position]]()
        entries: dict[str, list[ResendEntry]] = {}
        while chunk := await worker.run(partial(next_chunk, missed)):
            for stored, names in chunk:
                removed = [name for name in stored.destinations if self._name_of(name) not in self._restored]
                if not all(
                    name in store.queues and store.queues[name].is_waiting(stored.position)
                    for name in removed
                ):
                    commands = [f"gateway documents replay {name} {id_text(stored.id)}" for name in names]
                    _log.warning(
                        "document not rerouted after the rollback: a removed destination already has it",
                        extra={"removed": ", ".join(removed), "to_send_it": "; ".join(commands)},
                    )
                    for name in names:
                        self._service.on_loss(name, DropReason.ROLLED_BACK, 1)
                    continue
                for name in names:
                    entries.setdefault(name, []).append(entry_of(stored))
                for name in removed:
                    replaced.setdefault(name, set()).add(stored.position)
        await self._send(entries)
        for name, positions in replaced.items():
            waiting = store.queues[name].each_waiting()
            while deliveries := await worker.run(partial(next_chunk, waiting)):
                for delivery in deliveries:
                    if delivery.stored.position in positions:
                        store.queues[name].acknowledge(delivery, has_arrived=False)

    async def _send(self, entries: Mapping[str, list[ResendEntry]]) -> None:
        """Pass the documents of each destination to the gate. A full queue does not stop the others."""
        errors, queued = [], set[Position]()
        for name, missed in entries.items():
            gate = Gate(self._service, name, self._rules, may_miss=True)
            try:
                await gate.send(missed)
            except StorageFull as error:
                errors.append(error)
            queued.update(gate.result.queued)
            if gate.result.held or gate.result.gone or gate.result.unreadable:
                _log.warning(
                    "check the documents of the rollback", extra={"result": gate.result.describe(name)}
                )
        if queued:
            _log.warning(
                "documents were rerouted by the restored routes after the rollback",
                extra={"documents": len(queued)},
            )
        if errors:
            raise errors[0]

    def _name_of(self, queue: str) -> str:
        name = queue.removesuffix(REFUSED)
        return self._old_names.get(name, name)

    def _missed_documents(
        self, store: DocumentStore, end: Position
    ) -> Iterator[tuple[StoredDocument, list[str]]]:
        """Yield each document with the destinations that lack it. Blocks."""
        resent = {
            (stored.origin, self._name_of(queue))
            for stored in store.documents(after=self._after)
            if stored.origin is not None
            for queue in stored.destinations + stored.missed
        }
        for stored in takewhile(lambda stored: stored.position <= end, store.documents(after=self._after)):
            if _is_original(stored):
                served = {*map(self._name_of, stored.destinations + stored.missed), *excluded_by(stored.note)}
                routed = self._rules.route(store, stored)
                missing = [name for name in routed if name not in served and (stored.id, name) not in resent]
                if missing:
                    yield stored, missing
