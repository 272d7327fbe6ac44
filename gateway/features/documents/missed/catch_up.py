"""Operator actions on missed documents: send them through the gate, or dismiss them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from itertools import islice
from typing import Final

from gateway.core.errors import StorageError
from gateway.disk.record import Position
from gateway.features.documents.api import DocumentRequest, DocumentsDone
from gateway.features.documents.delivery.commit_wait import wait_readable
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.missed.transfer import save_ledger
from gateway.features.documents.operations import (
    DocumentOperationError,
    DocumentOperations,
    OnDiscarded,
    require_any,
)
from gateway.features.documents.records import id_text
from gateway.features.documents.resending.gate import BATCH_MAX
from gateway.features.documents.resending.reading import RecordFinder
from gateway.features.documents.storage.decisions import Resent
from gateway.features.documents.storage.queue import DocumentQueue

_QUEUE_SHARE: Final = 0.75  # of its `max`; the rest stays free, so that new documents are not missed instead


class MissedDocuments:
    """Executes `catch-up` and `dismiss`. Methods raise `DocumentOperationError` or `StorageError`."""

    def __init__(self, service: DocumentService, operations: DocumentOperations) -> None:
        self._service: Final = service
        self._operations: Final = operations
        self._lock: Final = asyncio.Lock()  # otherwise two users could send the same documents

    async def catch_up(self, request: DocumentRequest) -> DocumentsDone:
        """Pass the oldest missed documents to the gate, as many as fit into the queue.

        `request.query.destination` is the name under which they were missed, if that differs.
        """
        name, missed_by = request.destination, request.query.destination or request.destination
        async with self._lock:
            queue = self._operations.require_queue(name)
            if not queue.is_configured:
                raise DocumentOperationError(
                    f"{name} is no longer configured: use `catch-up NEW_NAME --missed-by {name}`"
                )
            if missed_by != name and self._operations.require_queue(missed_by).is_configured:
                raise DocumentOperationError(
                    f"{missed_by} is still configured, expected the former name of {name}"
                )
            resent, remaining = await self._send(queue, missed_by)
        rest = f"; {remaining} more must wait for space in the queue" if remaining else ""
        return DocumentsDone(
            done=resent.describe(name) + rest,
            documents=len(resent.queued),
            decisions=resent.decisions(),
            remaining=remaining,
        )

    async def _send(self, queue: DocumentQueue, missed_by: str) -> tuple[Resent, int]:
        """Return the gate's decisions, and the number of documents that it has not seen."""
        store, _ = self._service.require_open()
        remaining, missed = store.missed.count(missed_by), store.missed.ids(missed_by)
        ids = list(islice(missed, BATCH_MAX))
        await wait_readable(store)

        def on_settled(id_: Position) -> None:
            store.missed.remove(missed_by, [id_])

        resent = Resent()
        # Documents without a route stay listed, and must not keep the later ones from being sent.
        while not (resent.queued or resent.held):
            batch = await self._service.finder.run(partial(self._fitting, queue, ids))
            if not batch:
                break
            earlier, resent = resent, await self._operations.resend(queue.name, batch, on_settled=on_settled)
            store.missed.add_expired(missed_by, store.missed.remove(missed_by, resent.gone))
            resent.unrouted += earlier.unrouted
            resent.gone += earlier.gone
            ids = [*ids[len(batch) :], *islice(missed, len(batch))]
            remaining -= len(batch)
        await save_ledger(store)
        return resent, remaining

    def _fitting(self, queue: DocumentQueue, ids: Sequence[Position]) -> Sequence[Position]:
        """Return the first documents that fit into the queue, at least one if it is empty. Blocks."""
        finder, free = RecordFinder(self._service), queue.max_bytes * _QUEUE_SHARE - queue.waiting_bytes
        for count, id_ in enumerate(ids):
            stored = finder.find(id_)
            free -= 0 if stored is None else stored.document.size_bytes
            if free < 0 and (count or queue.waiting):
                return ids[:count]
        return ids

    async def dismiss(
        self, request: DocumentRequest, *, on_discarded: OnDiscarded = lambda _ids: None
    ) -> DocumentsDone:
        """Remove the selected misses from the list, or all up to `request.as_of`."""
        name, ids = request.destination, request.query.ids
        async with self._lock:
            self._operations.require_queue(name)
            store, _ = self._service.require_open()
            if unknown := [id_ for id_ in ids if not store.missed.has(name, id_)]:
                raise DocumentOperationError(
                    f"{id_text(unknown[0])} is not listed as missed by {name}. Nothing was dismissed"
                )
            if request.action == "dismiss-expired":
                count = store.missed.expired.pop(name, 0)
            else:
                last = request.as_of
                selected = ids or [id_ for id_ in store.missed.ids(name) if last is None or id_ <= last]
                count = store.missed.remove(name, selected) + (
                    0 if ids else store.missed.dismiss_expired(name, last)
                )
                require_any(count, last)
                on_discarded(selected)
            try:
                await save_ledger(store)
            except StorageError as error:
                raise StorageError(f"the documents may be listed again after a restart: {error}") from error
        return DocumentsDone(done=f"missed documents dismissed for {name}: {count}", documents=count)
