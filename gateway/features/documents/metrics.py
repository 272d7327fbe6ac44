"""Metrics of documents, made from what the service says of its queues."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, Literal, get_args

from gateway.core.metrics import Family, Sample
from gateway.features.documents.api import DocumentQueueView, DocumentsView, QueueState


def document_families(view: DocumentsView) -> Iterator[Family]:
    """Metrics that follow from it."""
    sources = [((("source", one.name),), one) for one in view.sources]
    queues = [((("destination", one.name),), one) for one in view.destinations]
    yield Family(
        name="gateway_documents_source_ok",
        help="1 while documents can arrive from the source",
        kind="gauge",
        samples=tuple(Sample(not one.trouble, labels) for labels, one in sources),
    )
    yield Family(
        name="gateway_documents_accepted_documents_total",
        help="Documents accepted from the source",
        kind="counter",
        samples=tuple(Sample(one.accepted_total, labels) for labels, one in sources),
    )
    yield Family(
        name="gateway_documents_queue_state",
        help="1 for the state the queue of a destination is in",
        kind="gauge",
        samples=tuple(
            Sample(one.state == state, (*labels, ("state", state)))
            for labels, one in queues
            for state in get_args(QueueState)
        ),
    )
    for name, kind, text, value in _QUEUE_METRICS:
        yield Family(
            name=f"gateway_documents_{name}",
            help=text,
            kind=kind,
            samples=tuple(Sample(value(one), labels) for labels, one in queues),
        )


_QUEUE_METRICS: Final[
    tuple[tuple[str, Literal["counter", "gauge"], str, Callable[[DocumentQueueView], float]], ...]
] = (
    ("waiting_documents", "gauge", "Documents that wait for the destination", lambda one: one.waiting),
    (
        "waiting_age_seconds",
        "gauge",
        "How long the oldest of them waits, 0 if there is none",
        lambda one: one.oldest_s or 0.0,
    ),
    (
        "aside_documents",
        "gauge",
        "Documents that the destination refused, or that were put aside",
        lambda one: one.refused,
    ),
    (
        "delivered_documents_total",
        "counter",
        "Documents that the destination has taken",
        lambda one: one.delivered_total,
    ),
)
