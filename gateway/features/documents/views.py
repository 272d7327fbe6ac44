"""Builds the API views and warnings for queues and documents. They contain no document content."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from gateway.core.formatting import duration, rfc3339
from gateway.features.documents.api import (
    DocumentList,
    DocumentQueueView,
    DocumentsView,
    DocumentView,
    OutcomeView,
    QueueState,
)
from gateway.features.documents.delivery.router import QueueStatus
from gateway.features.documents.records import id_text
from gateway.features.documents.storage.search import DocumentMatch, Outcome
from gateway.features.documents.translation import EDITED, map_name

STALLED_AFTER_S: Final = 60.0  # a queue is reported only after it has stalled for this long


def queue_view(
    queue: QueueStatus, *, driver: str, now_ns: int, counters: Mapping[str, int]
) -> DocumentQueueView:
    """Return the API view of one destination's queue."""
    state: QueueState = "waiting" if queue.last_error else "ok"
    pending = (
        (queue.unconfirmed - queue.held_back, "sent, awaiting confirmation"),
        (queue.held_back, "waiting for an earlier version"),
    )
    reason = queue.last_error or "; ".join(f"{count} {text}" for count, text in pending if count > 0)
    if queue.held is not None:
        state, reason = "held", queue.held
    if not queue.is_configured:
        state, reason = "removed", "this destination is no longer configured"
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
        is_optional=queue.is_optional,
        missed=queue.missed,
        missed_expired=queue.missed_expired,
        counters=counters,
    )


def warnings_of(view: DocumentsView) -> Iterator[str]:
    """Yield the warnings about failed sources, stalled queues and dead-lettered documents."""
    for source in view.sources:
        if source.trouble:
            yield source_warning(source.name, source.trouble)
    for queue in view.destinations:
        yield from queue_warnings(queue)


def source_warning(name: str, error: str) -> str:
    """Return the warning for a source that does not work."""
    return f"no documents are arriving from {name}: {error}"


def queue_warnings(queue: DocumentQueueView) -> Iterator[str]:
    """Yield the warnings for one destination, the most serious first."""
    waits_s = queue.oldest_s or 0.0
    if queue.waiting and queue.state == "removed":
        yield (
            f"{queue.waiting} waiting for {queue.name}: {queue.reason}; restore it, or find them with "
            f"`gateway documents list --for {queue.name} --outcome waiting`, send them with `gateway "
            f"documents replay DESTINATION --for {queue.name} --outcome waiting`, "
            f"then run `gateway documents forget {queue.name}`"
        )
    elif queue.waiting and queue.state != "ok" and waits_s >= STALLED_AFTER_S:
        reason = f"held: {queue.reason}" if queue.state == "held" else queue.reason
        yield f"{queue.waiting} waiting for {queue.name} for {duration(waits_s)}: {reason}"
    if queue.refused:
        yield f"{queue.refused} rejected by {queue.name}: see `gateway documents list --outcome refused`"
    yield from queue.missed_warnings()


def list_view(matches: Sequence[DocumentMatch], left_out: int) -> DocumentList:
    """Return the API view of search results. `left_out` is the number of further matches."""
    return DocumentList(documents=tuple(map(document_view, matches)), left_out=left_out)


def document_view(match: DocumentMatch) -> DocumentView:
    """Return the API view of one document, without its content."""
    return DocumentView(
        id=id_text(match.id),
        received=rfc3339(match.received_ns),
        source=match.source,
        type=match.type,
        label=match.label,
        size_bytes=match.size_bytes,
        outcomes={name: _outcome_view(outcome) for name, outcome in match.outcomes.items()},
        corrects=None if match.corrects is None else id_text(match.corrects),
        copies=tuple(map(id_text, match.copies)),
    )


def _outcome_view(outcome: Outcome) -> OutcomeView:
    maps = tuple(map_name(entry) for entry in outcome.maps if entry != EDITED)
    is_edited = any(EDITED in entry for entry in outcome.maps)
    return OutcomeView(state=outcome.state, reason=outcome.reason, maps=maps, is_edited=is_edited)
