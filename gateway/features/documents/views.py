"""Queues and documents as they are shown. Nothing of what is in documents."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from gateway.core.figures import duration, rfc3339
from gateway.features.documents.api import (
    DocumentList,
    DocumentQueueView,
    DocumentsView,
    DocumentView,
    OutcomeView,
    QueueState,
)
from gateway.features.documents.records import id_text
from gateway.features.documents.router import QueueStatus
from gateway.features.documents.search import FoundDocument

STILL_S: Final = 60.0  # a queue that stands still for less is nobody's concern yet


def queue_view(
    queue: QueueStatus, *, driver: str, now_ns: int, counters: Mapping[str, int]
) -> DocumentQueueView:
    """One destination."""
    state: QueueState = "waiting" if queue.trouble else "ok"
    reason = queue.trouble or (
        f"{queue.unconfirmed} are sent, not confirmed yet" if queue.unconfirmed else ""
    )
    if queue.held is not None:
        state, reason = "held", queue.held
    if not queue.is_configured:
        state, reason = "removed", "the configuration has no such destination now"
    return DocumentQueueView(
        name=queue.name,
        driver=driver,
        state=state,
        reason=reason,
        waiting=queue.waiting,
        waiting_bytes=queue.waiting_bytes,
        oldest_s=None if queue.oldest_ns is None else round(max(0, now_ns - queue.oldest_ns) / 1e9, 1),
        refused=queue.refused,
        delivered_total=queue.delivered,
        lost_total=queue.lost,
        counters=counters,
    )


def warnings_of(view: DocumentsView) -> Iterator[str]:
    """What somebody should see to: nothing arrives, a queue stands still, something was refused."""
    for source in view.sources:
        if source.trouble:
            yield source_warning(source.name, source.trouble)
    for queue in view.destinations:
        yield from queue_warnings(queue)


def source_warning(name: str, trouble: str) -> str:
    """Return the warning for a source that does not work."""
    return f"nothing arrives from {name}: {trouble}"


def queue_warnings(queue: DocumentQueueView) -> Iterator[str]:
    """Yield the warnings for one destination, the most serious first."""
    waits_s = queue.oldest_s or 0.0
    if queue.waiting and queue.state == "removed":
        yield (
            f"{queue.waiting} wait for {queue.name}: {queue.reason}; restore it, or find them with"
            f" `gateway documents list --for {queue.name} --outcome waiting`, send them with"
            f" `gateway documents replay DESTINATION ID…`, then run `gateway documents forget {queue.name}`"
        )
    elif queue.waiting and queue.state != "ok" and waits_s >= STILL_S:
        why = f"held: {queue.reason}" if queue.state == "held" else queue.reason
        yield f"{queue.waiting} wait for {queue.name} for {duration(waits_s)}: {why}"
    if queue.refused:
        yield f"{queue.refused} refused by {queue.name}: see `gateway documents list --outcome refused`"


def list_view(found: Sequence[FoundDocument], left_out: int) -> DocumentList:
    """Those that are shown, and how many more match."""
    return DocumentList(documents=tuple(map(document_view, found)), left_out=left_out)


def document_view(found: FoundDocument) -> DocumentView:
    """One, without its content."""
    return DocumentView(
        id=id_text(found.id),
        received=rfc3339(found.received_ns),
        source=found.source,
        type=found.type,
        label=found.label,
        size_bytes=found.size_bytes,
        outcomes={
            name: OutcomeView(state=outcome.state, reason=outcome.reason, maps=outcome.maps)
            for name, outcome in found.outcomes.items()
        },
    )
