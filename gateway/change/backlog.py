"""Decides whether the journal directory may change, which would abandon all undelivered data in it."""

from __future__ import annotations

from typing import Final

from gateway.change.snapshot import GatewaySnapshot
from gateway.core.formatting import format_count

IN_FLIGHT_S_MAX: Final = 5.0  # a connected uplink delivers a backlog younger than this during shutdown
RECHECKS: Final = 10  # further snapshots while documents are in flight
RECHECK_S: Final = 0.3


class JournalBacklog:
    """Evaluates successive snapshots, so that a document in flight does not block a change of the journal
    directory.
    """

    def __init__(self, first: GatewaySnapshot) -> None:
        self._documents = _waiting_documents(first)
        self._now = first

    @property
    def rejection_reason(self) -> str:
        """The reason why `journal: directory` cannot change; empty if nothing is undelivered."""
        return _rejection_reason([*_waiting_values(self._now), *self._documents.values()])

    @property
    def may_clear(self) -> bool:
        """Whether only documents are pending, so that another snapshot is worth taking."""
        return bool(self._documents) and not _waiting_values(self._now)

    def update(self, now: GatewaySnapshot) -> None:
        """Process the next snapshot. A destination that was idle once is not awaited again."""
        self._documents = {
            key: text for key, text in _waiting_documents(now).items() if key in self._documents
        }
        self._now = now


def _waiting_values(now: GatewaySnapshot) -> list[str]:
    return [
        f"{uplink.backlog} {'batch' if uplink.backlog == 1 else 'batches'} for uplink {name}"
        for name, uplink in now.uplinks.items()
        if uplink.backlog and (uplink.trouble or uplink.backlog_age_s > IN_FLIGHT_S_MAX)
    ]


def _waiting_documents(now: GatewaySnapshot) -> dict[str, str]:
    return {
        key: f"{format_count(component.pending, 'document') if component.pending else 'the documents'}"
        f" for destination {key.partition('/')[2]}"
        for key, component in now.components.items()
        # Paused or dead-lettered documents are not pending, but they make their destination unhealthy.
        if key.startswith("destination/") and (component.pending or component.state in {"down", "degraded"})
    }


def _rejection_reason(waiting: list[str]) -> str:
    if not waiting:
        return ""
    return (
        f"changing `journal: directory` would abandon {', '.join(waiting)}: wait for delivery to finish, or "
        "stop the gateway and move the directory"
    )
