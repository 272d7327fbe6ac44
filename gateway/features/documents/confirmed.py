"""Limits a queue action to what the user saw and confirmed."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.core.shown_state import is_outdated, state_version
from gateway.features.documents.api import DocumentRequest
from gateway.features.documents.operations import DocumentOperationError
from gateway.features.documents.storage.decisions import Decision
from gateway.features.documents.storage.queue import DocumentQueue


def queue_versions(queue: DocumentQueue) -> dict[str, str]:
    """Return, by action, the version of the state on which a user's decision for it rests."""
    hold, head = state_version(queue.held), state_version(queue.low)
    return {"hold": hold, "release": hold, "aside": head, "forget": state_version(queue.low, queue.waiting)}


def require_unchanged(request: DocumentRequest, queue: DocumentQueue) -> None:
    """Raise `DocumentOperationError` if the request is for another version of the queue."""
    version = queue_versions(queue).get(request.action)
    if version is None or not is_outdated(request.if_match, version):
        return
    if request.action not in {"hold", "release"}:
        change = "has another next document now" if request.action == "aside" else "has other documents now"
    else:
        change = "has been released meanwhile" if queue.held is None else f"is now held: {queue.held}"
    raise DocumentOperationError(f"nothing was done, because {queue.name} {change}")


def require_confirmed(decisions: Iterable[Decision], confirmed: Iterable[str]) -> None:
    """Raise `DocumentOperationError` if a document would be sent with an unconfirmed warning."""
    seen = set(confirmed)
    for decision in decisions:
        if decision.is_sent and decision.reason and decision.id not in seen:
            raise DocumentOperationError(f"nothing was sent, because {decision.id} has a new warning")
