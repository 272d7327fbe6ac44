"""Adapts a query to segments whose values have expired, and that keep only hourly aggregates."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gateway.core.history import HistoryQuery
from gateway.pipeline.journal.parts import IndexedSegments
from gateway.pipeline.journal.segment_index import ANY_TIME
from gateway.pipeline.journal.span_grid import HOUR_NS, Spans


def with_values(segments: IndexedSegments) -> IndexedSegments:
    """Return the segments that still have their values."""
    return [indexed for indexed in segments if indexed[1].has_values]


def expired_until_ns(lanes: Iterable[IndexedSegments], query: HistoryQuery) -> int | None:
    """Return the time up to which only aggregates are kept, or None if the query needs none of them.

    A timestamp from a clock that was ahead does not count: it would coarsen all current trends.
    """
    ends, is_needed = [], False
    for segments in lanes:
        starts = (index.runs[0].first_ns for _, index in segments if index.has_values and index.runs)
        values_ns = min(starts, default=ANY_TIME[1])
        for low_ns, high_ns in (index.bounds() for _, index in segments if not index.has_values):
            ends.append(min(high_ns + 1, values_ns))
            is_needed |= low_ns < query.to_ns and ends[-1] > query.from_ns
    return max(ends) if is_needed else None


def without_expired_range(segments: IndexedSegments, query: HistoryQuery) -> IndexedSegments:
    """Omit the aggregates that reach into the query's range, and all older ones.

    Those that end before it stay, because they have the last value of a tag that has not changed since.
    """
    reaching = [
        segment.index
        for segment, index in segments
        if not index.has_values and index.bounds()[1] >= query.from_ns
    ]
    if not reaching:
        return segments
    return [
        (segment, index) for segment, index in segments if index.has_values or segment.index > reaching[-1]
    ]


def hourly_spans(spans: Spans, expired_ns: int) -> Spans:
    """Return the nearest spans whose boundaries before `expired_ns` are all full hours."""
    if spans.to_ns < expired_ns:
        spans = msgspec.structs.replace(spans, to_ns=_next_hour(spans.to_ns))
    if spans.is_on_hours(spans.from_ns - 1, expired_ns):
        return spans
    return Spans(spans.from_ns - spans.from_ns % HOUR_NS, spans.to_ns, _next_hour(spans.every_ns))


def _next_hour(time_ns: int) -> int:
    return time_ns + -time_ns % HOUR_NS
