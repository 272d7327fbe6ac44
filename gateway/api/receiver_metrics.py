"""The metrics of the receivers' accounts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from gateway.core.health.accounting import Account
from gateway.core.health.metrics import Family, Sample
from gateway.pipeline.views.source import Status

_TERMS: Final = (
    ("accepted", "records_total", "Records accepted for the receiver, including the backlog at startup"),
    ("delivered", "records_total", "Records that the receiver has"),
    ("waiting", "records", "Records that are queued or in flight"),
    ("set_aside", "records", "Records that are kept outside the queue for a later attempt"),
    ("dropped", "records_total", "Records that will never reach the receiver"),
)


def receiver_families(status: Status) -> Iterator[Family]:
    """Yield a family for each term of the accounts, one for the drop reasons, and one for the alarm."""
    for term, unit, text in _TERMS:
        yield Family(
            name=f"gateway_receiver_{term}_{unit}",
            help=text,
            kind="counter" if unit.endswith("_total") else "gauge",
            samples=tuple(Sample(getattr(account, term), _labels(account)) for account in status.receivers),
        )
    yield Family(
        name="gateway_receiver_drops_total",
        help="Dropped records by reason; a reason appears with its first drop",
        kind="counter",
        samples=tuple(
            Sample(records, (*_labels(account), ("reason", reason)))
            for account in status.receivers
            for reason, records in account.dropped_by.items()
        ),
    )
    yield Family(
        name="gateway_unacknowledged_losses",
        help="Data losses that no operator has acknowledged, one for each receiver and reason",
        kind="gauge",
        samples=(Sample(len(status.losses)),),
    )


def _labels(account: Account) -> tuple[tuple[str, str], ...]:
    return ("kind", account.kind.value), ("receiver", account.name)
