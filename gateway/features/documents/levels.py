"""What of the documents is bounded, and how full it is."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from gateway.core.bounded import Bound, Level
from gateway.features.documents.store import DocumentStore

WAITING: Final = Bound(
    noun="documents_waiting",
    unit="bytes",
    what="documents that a destination has not acknowledged",
    beyond="new ones for it are refused: their sender keeps them and tries again",
    lost="refused",
    lost_unit="documents",
    labels=("destination",),
)
KEPT: Final = Bound(
    noun="documents_kept",
    unit="bytes",
    what="documents on disk, delivered ones included",
    beyond="the oldest delivered ones are deleted before their time",
    lost="",
    holds=("references.References._known",),
)


def levels(store: DocumentStore) -> Iterator[Level]:
    """For the metrics: a driver with documents hands these out with its own."""
    for queue in store.queues.values():
        yield WAITING.at(queue.waiting_bytes, queue.max_bytes, queue.refused, queue.name)
    if store.settings.keep_ns:
        yield KEPT.at(store.size_bytes(), store.settings.max_bytes)
