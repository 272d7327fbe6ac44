"""Determines which parts of a lane a time query must read, and when the gateway was running."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, TypeAlias

import msgspec
from msgspec.structs import replace

from gateway.core.clock import NS_PER_S
from gateway.core.samples import EPOCHS_SPARE, Gap, GapReason
from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.pipeline.journal.segment_index import (
    ANY_TIME,
    NO_TIME,
    SET_BACKS_MAX,
    Chunk,
    Run,
    SegmentIndex,
    Span,
)

IndexedSegments: TypeAlias = list[tuple[Segment, SegmentIndex]]
"""The segments of a lane, oldest first, each with its index."""

_AHEAD_S_MIN: Final = 3600  # a restore puts the epoch `EPOCHS_SPARE` ahead of the clock


class SegmentPart(msgspec.Struct, frozen=True):
    """Chunks [first, last) of a segment."""

    segment: Segment
    places: SegmentIndex
    first: int
    last: int

    @property
    def chunk(self) -> Chunk:
        """The first chunk of the part."""
        return self.places.chunks[self.first]

    @property
    def limit(self) -> int:
        """The approximate end offset of the part, never past the actual end."""
        chunks, committed = self.places.chunks, self.segment.committed
        return min(chunks[self.last].offset, committed) if self.last < len(chunks) else committed

    @property
    def upto(self) -> Position:
        """The highest position that the part can contain."""
        chunks = self.places.chunks
        return chunks[self.last].after if self.last < len(chunks) else (1 << 32, 0)


def parts_with_values(
    segments: IndexedSegments, from_ns: int, to_ns: int, after: Position = (0, 0)
) -> list[SegmentPart]:
    """Return each sequence of chunks with values in [from_ns, to_ns), skipping chunks that end before
    `after`.
    """
    return list(_group_chunks(segments, lambda chunk: _touches(chunk, from_ns, to_ns), after))


def recorded_since(segments: IndexedSegments, from_ns: int) -> IndexedSegments:
    """Return the segments written to at or after `from_ns` by the gateway's clock."""
    return [indexed for indexed in segments if not indexed[1].runs or indexed[1].runs[-1].last_ns >= from_ns]


def parts_spanning(
    segments: IndexedSegments, from_ns: int, to_ns: int, runs: Mapping[int, Run]
) -> list[SegmentPart]:
    """Return the consecutive parts that decide which values hold in a range, apart from the initial ones.

    An old event can be recorded after values that are beyond the range, so the parts reach from the first
    chunk that is not before the range to the last one that is not after it. Runs that are out of order only
    because the gateway's clock was wrong do not widen them.
    """
    started = max((run.epoch for run in runs.values() if run.first_ns < from_ns), default=0)
    lasting = {
        first_epoch(runs, from_ns - 1),
        *(run.epoch for run in runs.values() if run.first_ns >= from_ns),
    }
    firsts = (
        place
        for place, chunk in _touching(segments, from_ns, ANY_TIME[1], iter)
        if chunk.low_ns < to_ns or chunk.after[0] >= started
    )
    lasts = (
        place
        for place, chunk in _touching(segments, ANY_TIME[0], to_ns, reversed)
        if chunk.high_ns >= from_ns or chunk.after[0] in lasting
    )
    first, last = next(firsts, None), next(lasts, None)
    if first is None or last is None:
        return []
    # After the clock was set back, the following values hold in the range, or end those that do.
    epochs = {run.epoch for run in runs.values() if run.last_ns > from_ns}
    epochs.add(segments[last[0]][1].chunks[last[1]].after[0])
    for place, chunk in _following(segments, last):
        if chunk.high_ns >= from_ns or chunk.after[0] not in epochs:
            break
        last = place
    parts: list[SegmentPart] = []
    for number in range(first[0], last[0] + 1):
        segment, segment_index = segments[number]
        start = first[1] if number == first[0] else 0
        end = last[1] + 1 if number == last[0] else len(segment_index.chunks)
        if start < end:
            parts.append(SegmentPart(segment, segment_index, start, end))
    return parts


def _following(segments: IndexedSegments, place: tuple[int, int]) -> Iterator[tuple[tuple[int, int], Chunk]]:
    """Yield each chunk after the one with this segment and chunk number, after its own."""
    for number in range(place[0], len(segments)):
        chunks = segments[number][1].chunks
        for chunk_no in range(place[1] + 1 if number == place[0] else 0, len(chunks)):
            yield (number, chunk_no), chunks[chunk_no]


def _touching(
    segments: IndexedSegments, from_ns: int, to_ns: int, order: Callable[[range], Iterator[int]]
) -> Iterator[tuple[tuple[int, int], Chunk]]:
    """Yield each chunk with values in the range, after its segment and chunk number."""
    for number in order(range(len(segments))):
        segment_index = segments[number][1]
        low_ns, high_ns = segment_index.bounds()
        for chunk_no in (
            order(range(len(segment_index.chunks))) if high_ns >= from_ns and low_ns < to_ns else ()
        ):
            if _touches(segment_index.chunks[chunk_no], from_ns, to_ns):
                yield (number, chunk_no), segment_index.chunks[chunk_no]


def parts_before(
    segments: IndexedSegments, parts: list[SegmentPart], from_ns: int
) -> Iterator[tuple[SegmentPart, int]]:
    """Yield single chunks in reverse, starting before `parts`, or before `from_ns` if `parts` is empty.

    Each comes with the highest timestamp in that chunk or any earlier one.
    """
    end: tuple[int, int] | None  # segment and chunk number
    if parts:
        end = (
            next(n for n, (segment, _) in enumerate(segments) if segment is parts[0].segment),
            parts[0].first,
        )
    else:
        early = (
            (number, chunk_no + 1)
            for number in reversed(range(len(segments)))
            if segments[number][1].bounds()[0] < from_ns
            for chunk_no in reversed(range(len(segments[number][1].chunks)))
            if segments[number][1].chunks[chunk_no].high_ns < from_ns
        )
        if (end := next(early, None)) is None:
            return
    earlier = (segment_index.bounds()[1] for _, segment_index in segments[: end[0]])
    highest_before = list(itertools.accumulate(earlier, max, initial=NO_TIME[1]))
    for number in range(end[0], -1, -1):
        segment, segment_index = segments[number]
        chunks = segment_index.chunks[: end[1] if number == end[0] else None]
        highs = list(
            itertools.accumulate([chunk.high_ns for chunk in chunks], max, initial=highest_before[number])
        )
        for chunk_no in reversed(range(len(chunks))):
            yield SegmentPart(segment, segment_index, chunk_no, chunk_no + 1), highs[chunk_no + 1]


def merged_runs(every: Iterable[IndexedSegments]) -> dict[int, Run]:
    """Return each epoch's first and last activity time across all lanes, ordered by epoch."""
    runs: dict[int, Run] = {}
    for segments in every:
        lane_runs: dict[int, Run] = {}
        for _, segment_index in segments:
            # use the last time, not the highest: the clock may have been set back
            for run in segment_index.runs:
                if (before := lane_runs.get(run.epoch)) is None:
                    lane_runs[run.epoch] = run
                else:
                    steps = (before.set_backs + run.set_backs)[-SET_BACKS_MAX:]
                    lane_runs[run.epoch] = replace(run, first_ns=before.first_ns, set_backs=steps)
        for epoch, run in lane_runs.items():
            other = runs.get(epoch, run)
            if run.last_monotonic_ns and other.last_monotonic_ns:
                last = max(run, other, key=attrgetter("last_monotonic_ns", "last_ns"))
            else:
                last = max(run, other, key=attrgetter("last_ns"))
            steps = max(run.set_backs, other.set_backs, key=_precision)
            runs[epoch] = replace(last, first_ns=min(run.first_ns, other.first_ns), set_backs=steps)
    return dict(sorted(runs.items()))


def _precision(set_backs: Sequence[Span]) -> tuple[int, int]:
    """Prefer the busier lane, which has noticed more steps, and each sooner."""
    return len(set_backs), sum(low_ns - high_ns for low_ns, high_ns in set_backs)


def first_epoch(runs: Mapping[int, Run], time_ns: int) -> int | None:
    """Return the epoch of the first run that lasted beyond `time_ns`.

    Values of earlier runs have expired by then.
    """
    return next((run.epoch for run in runs.values() if run.last_ns > time_ns), None)


def downtime_gaps(runs: Mapping[int, Run]) -> list[Gap]:
    """Return the gaps between runs.

    If the clock was set back during a gap, its length is unknown and given as zero.
    """
    return [
        Gap(
            key=(new.epoch, 0, 0),
            from_ns=old.last_ns,
            to_ns=max(old.last_ns, new.first_ns),
            why=GapReason.RESTORED if _is_restored(old, new) else GapReason.OFF,
        )
        for old, new in itertools.pairwise(runs.values())
    ]


def _is_restored(old: Run, new: Run) -> bool:
    """Return whether the epoch jumped beyond the clock. An ordinary start only catches up with it."""
    return new.epoch - old.epoch >= EPOCHS_SPARE and new.epoch > new.first_ns // NS_PER_S + _AHEAD_S_MIN


def _touches(chunk: Chunk, from_ns: int, to_ns: int) -> bool:
    return chunk.high_ns >= from_ns and chunk.low_ns < to_ns


def _group_chunks(
    segments: IndexedSegments, include_chunk: Callable[[Chunk], bool], after: Position
) -> Iterator[SegmentPart]:
    for number, (segment, segment_index) in enumerate(segments):
        later = (segments[other][1].chunks for other in range(number + 1, len(segments)))
        following = next((more[0].after for more in later if more), None)
        chunks = segment_index.chunks
        start: int | None = None
        for chunk_no, chunk in enumerate(chunks):
            end = chunks[chunk_no + 1].after if chunk_no + 1 < len(chunks) else following
            is_in = include_chunk(chunk) and (end is None or end >= after)
            if is_in and start is None:
                start = chunk_no
            elif not is_in and start is not None:
                yield SegmentPart(segment, segment_index, start, chunk_no)
                start = None
        if start is not None:
            yield SegmentPart(segment, segment_index, start, len(chunks))
