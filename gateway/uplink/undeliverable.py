"""Counts and logs undeliverable records, which are skipped so that they do not block later ones."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

from gateway.core.health.accounting import DropReason
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.uplink import Counters, Route

_log = logging.getLogger("gateway.uplink")

_LOGGED_MAX: Final = 100  # maximum number of distinct reasons to log, once each


class UndeliverableRecords:
    """Marks every undeliverable record as dropped, and logs the first of each kind."""

    def __init__(self, uplink: str, counters: Counters) -> None:
        self._uplink = uplink
        self._counters = counters
        self._logged: set[tuple[object, str]] = set()

    def rejected(self, entry: DeliveryEntry, reason: str, **context: object) -> None:
        """Count a record that the peer rejected.

        Keyword arguments, such as the rule, are added to the log. Reasons are compared up to their first
        colon.
        """
        entry.drop_part(DropReason.REJECTED)
        if self._is_new((tuple(context.values()), reason.split(":", maxsplit=1)[0])):
            _log.error(
                "broker permanently rejected a record, skipping it; similar records are only counted",
                extra={"uplink": self._uplink, **context, **_log_context(entry), "reason": reason},
            )

    def count(self) -> None:
        """Count a message that goes to the store of rejected messages, which logs its topic."""
        self._counters.quarantined += 1

    def encoding_failed(self, entry: DeliveryEntry, error: Exception) -> None:
        """Count a record that could not be encoded according to its rule, which is an internal error."""
        entry.drop_part(DropReason.UNENCODABLE)
        if self._is_new((None, type(error).__name__)):
            _log.error(
                "cannot encode a record according to its rule, skipping it; similar records are only counted",
                extra={"uplink": self._uplink, "stream": entry.stream, **_log_context(entry)},
                exc_info=error,
            )

    def _is_new(self, fact: tuple[object, str]) -> bool:
        self._counters.quarantined += 1
        if fact in self._logged or len(self._logged) >= _LOGGED_MAX:
            return False
        self._logged.add(fact)
        return True


def drop_unrouted(entry: DeliveryEntry, routes: Sequence[Route]) -> None:
    """Mark a record as dropped if it has no route.

    A value may still yield no message, such as a bad one in the format `raw`. That is no drop.
    """
    if not routes:
        entry.drop_part(DropReason.NOT_CONFIGURED)


def _log_context(entry: DeliveryEntry) -> dict[str, str]:
    epoch, seq = entry.position
    return {"device": entry.batch.layout.device, "position": f"{epoch}/{seq}"}
