"""The limits on document storage, and their current usage."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from gateway.core.bounded import Bound, Level
from gateway.features.documents.storage.store import DocumentStore

WAITING: Final = Bound(
    noun="documents_waiting",
    unit="bytes",
    what="documents that a destination has not acknowledged",
    beyond="new documents for it are rejected; their sender keeps them and retries",
    lost="refused",
    lost_unit="documents",
    labels=("destination",),
)
KEPT: Final = Bound(
    noun="documents_kept",
    unit="bytes",
    what="documents on disk, including delivered ones",
    beyond="the oldest delivered documents are deleted early",
    lost="",
    holds=("references.References._known",),
)


def levels(store: DocumentStore) -> Iterator[Level]:
    """Yield the usage of each queue and of the whole store, for the metrics."""
    for queue in store.queues.values():
        yield WAITING.at(queue.waiting_bytes, queue.max_bytes, queue.refused, queue.name)
    if store.settings.keep_ns:
        yield KEPT.at(store.size_bytes(), store.settings.max_bytes)
