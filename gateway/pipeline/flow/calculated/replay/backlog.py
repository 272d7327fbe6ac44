"""Dates buffered events that have no time, so that they can be combined in the order of their arrival."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from gateway.core.batch import Batch
from gateway.pipeline.flow.calculated.replay.graph import Leaf
from gateway.pipeline.flow.calculated.replay.tracks import ARRIVAL_TIME, Origin
from gateway.pipeline.flow.reporting.batch_rows import expand_column

_LEAD_NS: Final = 10_000_000  # the current values, which come last, may arrive in the same response
_STEP_NS: Final = 1000


def date_by_arrival(batch: Batch, rows: Mapping[int, Leaf], origin: Origin) -> Batch:
    """Return a copy in which these rows have rising times that are marked as substituted."""
    times = list(expand_column(batch.source_time_ns, len(batch.values)))
    doubts = list(expand_column(batch.time_quality, len(batch.values)))
    origin.arrival_ns = max(batch.received_ns - _LEAD_NS, min(origin.arrival_ns, batch.received_ns))
    for leaf in set(rows.values()):
        if leaf.track.is_out:
            leaf.track.skip_to(origin.arrival_ns)
    for row in rows:
        origin.arrival_ns += _STEP_NS
        times[row], doubts[row] = origin.arrival_ns, doubts[row] | ARRIVAL_TIME
    return replace(batch, source_time_ns=tuple(times), time_quality=tuple(doubts))
