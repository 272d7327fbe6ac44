"""Adapts a query to segments whose values have expired, and that keep only hourly aggregates."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gateway.core.history import HistoryQuery
from gateway.pipeline.journal.history import segment_metadata
from gateway.pipeline.journal.parts import IndexedSegments
from gateway.pipeline.journal.span_grid import HOUR_NS, Spans


def with_values(segments: IndexedSegments) -> IndexedSegments:
    """Return the segments that still have their values."""
    return [indexed for indexed in segments if indexed[1].has_values]


def expired_until_ns(lanes: Iterable[IndexedSegments], query: HistoryQuery, now_ns: int) -> int | None:
    """Return the time up to which only aggregates are kept, or None if the query needs none of them."""
    ends, is_needed = [], False
    for segments in lanes:
        expired = [indexed for indexed in segments if not indexed[1].has_values]
        if not expired:
            continue
        # A timestamp from a clock that was ahead must not coarsen all current trends. No expired value can be
        # newer than the running time since it was recorded allows.
        ends_ns = (run.last_ns for _, index in segments if index.has_values for run in index.runs)
        newest_ns = max(now_ns, *ends_ns, 0)  # the clock may be behind now
        latest_ns = newest_ns - (_sealed_ns(segments) - _sealed_ns(expired))
        for low_ns, high_ns in (index.bounds() for _, index in expired):
            ends.append(min(high_ns + 1, latest_ns))
            is_needed |= low_ns < query.to_ns and ends[-1] > query.from_ns
    return max(ends) if is_needed else None


def _sealed_ns(segments: IndexedSegments) -> int:
    """Return the running time at which the newest of the sealed segments was sealed."""
    notes = (segment_metadata(segment) for segment, _ in reversed(segments))
    return next((note.elapsed_ns for note in notes if note is not None), 0)


def without_expired_range(segments: IndexedSegments, query: HistoryQuery) -> IndexedSegments:
    """Omit the aggregates that reach into the query's range, and all older segments.

    Aggregates that end before it stay, because they have the last value of a tag that has not changed since.
    """
    reaching = [
        number
        for number, (_, index) in enumerate(segments)
        if not index.has_values and index.bounds()[1] >= query.from_ns
    ]
    return segments[reaching[-1] + 1 :] if reaching else segments


def hourly_spans(spans: Spans, expired_ns: int) -> Spans:
    """Return the nearest spans whose boundaries before `expired_ns` are all full hours."""
    if spans.to_ns < expired_ns:
        spans = msgspec.structs.replace(spans, to_ns=_next_hour(spans.to_ns))
    if spans.is_on_hours(spans.from_ns - 1, expired_ns):
        return spans
    from_ns = spans.from_ns - spans.from_ns % HOUR_NS
    if spans.calendar is not None:
        return Spans(from_ns, spans.to_ns, spans.every_ns, spans.calendar._replace(is_rounded=True))
    return Spans(from_ns, spans.to_ns, _next_hour(spans.every_ns))


def _next_hour(time_ns: int) -> int:
    return time_ns + -time_ns % HOUR_NS
