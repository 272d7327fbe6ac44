"""Passes events that are older than the current value to the consumers that must see every event.

Each consumer gets the events and then the current values again, so it ends in the state of the present.
"""

from __future__ import annotations

from gateway.core.batch import Batch, BatchKind, columns_of
from gateway.core.snapshot import Snapshot


def notify_watchers(snapshot: Snapshot, late: Batch) -> None:
    """Pass older events to alarms and to the subscriptions of servers, without changing the image."""
    if snapshot.watchers:
        for batch in (late, *snapshot.current_batches(dict.fromkeys(columns_of(late)))):
            batch.kind = BatchKind.EVENT
            for watch in snapshot.watchers:
                watch(batch)
