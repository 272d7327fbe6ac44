"""Follows which tags hold a device's state, and records when the gateway last knew that state to be true.

A tag holds a state once its driver has reported it with `Recurrence.STATE`. Other tags hold past occurrences,
such as messages and frozen totals, which a heartbeat repeats but does not confirm.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from gateway.core import quality as q
from gateway.core.batch import Batch, Recurrence, columns_of
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.reporting.batch_rows import expand_column, pack_column

_NOT_CURRENT: Final = q.BAD | q.COMM_LOST | q.STALE


def record_states(batch: Batch, snapshot: Snapshot, time_quality: q.Quality) -> None:
    """Remember the state tags of a driver's batch, and confirm their values at the time of arrival."""
    marks = expand_column(batch.recurrence, len(batch.values))
    pairs = zip(columns_of(batch), marks, strict=True)
    if states := {column for column, mark in pairs if mark is Recurrence.STATE}:
        if not states <= snapshot.state_columns:
            snapshot.state_columns |= states
        batch.confirmed = batch.received_ns, time_quality


def confirm_states(batch: Batch, snapshot: Snapshot, now_ns: int, time_quality: q.Quality) -> None:
    """Confirm the states in a heartbeat or a resend at the wall clock time `now_ns`."""
    if snapshot.state_columns:
        pairs = zip(columns_of(batch), batch.quality_column(), strict=True)
        marks = [
            Recurrence.STATE if column in snapshot.state_columns and is_current(quality) else Recurrence.PAST
            for column, quality in pairs
        ]
        batch.recurrence, batch.confirmed = pack_column(marks), (now_ns, time_quality)


def is_current(quality: q.Quality) -> bool:
    """Return whether a value with this quality is known to be what the device has now."""
    return not quality & _NOT_CURRENT


def with_recurrence_of(source: Batch, results: Iterable[Batch]) -> Iterator[Batch]:
    """Yield the calculated results of a batch, which recur only as far as all of its values do."""
    weakest = min(source.recurrence) if isinstance(source.recurrence, tuple) else source.recurrence
    for result in results:
        if not result.layout.is_of_spans:
            result.recurrence = weakest
        yield result
