"""Measures how much the cursors need of the sealed segments that a backlog keeps on disk."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from gateway.disk.segment import Segment
from gateway.pipeline.journal.backlog import compression_ratio
from gateway.pipeline.journal.backlog_recovery import row_totals, totals_of
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.history import segment_metadata

GAIN_SHARE_MIN: Final = 0.5  # a segment is trimmed if that frees this share of it
MERGED_SHARE: Final = 1 / 64  # a trimmed segment is merged if it is this small beside the next ones
CARRIED_SHARE_MAX: Final = 0.25  # segments are compacted if at most this share must also be copied as rows
THINNED_CARRIED_SHARE_MAX: Final = 1 / 16  # of a limit with `full: thin`; copied rows cannot be thinned
_PAIRS_PER_UPDATE: Final = 2000  # pairs of a segment and a cursor that are measured again at a time


class HeldSegment(msgspec.Struct, frozen=True, kw_only=True):
    """A sealed segment that cannot be deleted, because it or an older one has waiting records."""

    segment: Segment
    owed_bytes: int  # estimated size of its waiting records
    gain_bytes: int  # estimated space that trimming would free
    sealed_ns: int | None  # running time; None if the footer is damaged
    is_trimmed: bool
    is_columnar: bool
    may_be_thinned: bool


def measure(segment: Segment, cursors: Collection[Cursor]) -> HeldSegment:
    """Return how much of a segment the cursors need."""
    metadata = segment_metadata(segment)
    totals = {} if metadata is None else row_totals(segment, metadata)
    plain_bytes = sum(size for _, size in totals.values())
    ratio = compression_ratio(segment.size, plain_bytes)
    owed, owed_records, may_be_thinned = 0.0, 0, False
    for cursor in cursors:
        slices = cursor.backlog.between(segment.after, segment.last)
        if not (waiting := sum(part.records for part in slices)):
            continue
        count, size = totals_of(cursor, totals)
        owed += size * ratio * waiting / count if count else sum(part.size_bytes for part in slices)
        owed_records += waiting
        is_large = cursor.backlog.size_bytes > cursor.limit_bytes * THINNED_CARRIED_SHARE_MAX
        may_be_thinned |= cursor.full is OverflowPolicy.THIN and is_large
    is_trimmed = metadata is not None and metadata.is_trimmed
    is_columnar = metadata is not None and metadata.columnar is not None
    is_all_owed = not is_columnar and 0 < sum(count for count, _ in totals.values()) <= owed_records
    gain = 0 if is_all_owed else (plain_bytes * ratio if is_trimmed else segment.size) - owed
    return HeldSegment(
        segment=segment,
        owed_bytes=round(owed),
        gain_bytes=max(0, round(gain)),
        sealed_ns=None if metadata is None else metadata.elapsed_ns,
        is_trimmed=is_trimmed,
        is_columnar=is_columnar,
        may_be_thinned=may_be_thinned,
    )


class Measurements:
    """Measures held segments in turns, so that a long outage of many rules does not stall the event loop.

    An outdated measurement only delays a job: the waiting records of a sealed segment can only decrease.
    """

    def __init__(self) -> None:
        self._by_name: dict[str, HeldSegment] = {}  # the oldest measurement first

    def update(self, segments: Sequence[Segment], cursors: Collection[Cursor]) -> list[HeldSegment]:
        """Measure the new segments and some of the others, and return the results for all."""
        names = {segment.name for segment in segments}
        known = [(name, item) for name, item in self._by_name.items() if name in names]
        self._by_name = dict(known[1 + _PAIRS_PER_UPDATE // max(1, len(cursors)) :])
        for segment in segments:
            if segment.name not in self._by_name:
                self._by_name[segment.name] = measure(segment, cursors)
        return [self._by_name[segment.name] for segment in segments]


def compactable(held: Sequence[HeldSegment]) -> tuple[Segment, ...]:
    """Return the longest run of oldest segments whose waiting records are few enough to be copied."""
    owed = size = count = 0
    for number, item in enumerate(held, 1):
        if not item.is_columnar:
            if item.may_be_thinned:
                break
            owed, size = owed + item.owed_bytes, size + item.segment.size
        if owed <= size * CARRIED_SHARE_MAX:
            count = number
    return tuple(item.segment for item in held[:count])
