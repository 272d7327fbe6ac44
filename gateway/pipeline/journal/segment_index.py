"""The index in a segment's footer: chunks with their time ranges, definition offsets, and runs.

It lets a reader seek into a segment, and a time query read only the relevant chunks.
"""

from __future__ import annotations

import enum
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch, Times
from gateway.core.clock import NS_PER_S
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, SPAN_START, UNCERTAIN, Quality
from gateway.disk import record
from gateway.disk.filesystem import File
from gateway.disk.record import Position, SegmentRecord
from gateway.disk.segment import Scanner, Segment

CHUNK_BYTES: Final = 1 << 18  # 64 chunks in a segment of the default size
STEP_NS: Final = NS_PER_S  # a larger gap between wall clock and monotonic time means that the clock was set
SET_BACKS_MAX: Final = (
    32  # the last steps of one run; a query notices earlier ones in the records that it reads
)
_ENTRY_READ_BYTES: Final = 4096  # enough for most definitions in one read
_DEFINITION_SEARCH_BYTES: Final = 1 << 18  # how far to search for a definition in a compressed segment

Span: TypeAlias = tuple[int, int]
"""(lowest, highest) time of values, ns since 1970."""

ANY_TIME: Final[Span] = (-(1 << 63), (1 << 63) - 1)
"""The span of values recorded with an unreliable clock, whose corrected times could be anything."""
NO_TIME: Final[Span] = (ANY_TIME[1], ANY_TIME[0])
# time quality while the clock is unsynchronised
_UNSYNCHRONISED_QUALITY: Final = UNCERTAIN | CLOCK_NOT_SYNCHRONISED


class UndatedTimes(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Time ranges of values, some of which are corrected once the clock is synchronised. See
    `Boots.correct_time`.
    """

    epoch: int
    fixed: Span  # values that need no correction
    received: Span  # uncorrected times of the other values
    running: Span  # the same values, in time since boot


class Chunk(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A block of records that starts at `offset`. All its data records have positions above `after`."""

    offset: int
    after: Position
    low_ns: int  # lowest value timestamp: device time if available, otherwise gateway time
    high_ns: int  # or the time from which the clock was set back
    # if set, the bounds are `ANY_TIME` until `SegmentIndex.with_corrected_times` narrows them
    doubt: UndatedTimes | None = None


class Run(msgspec.Struct, array_like=True, frozen=True, gc=False, omit_defaults=True):
    """The wall-clock times of the first and last activity of one epoch in one segment."""

    epoch: int
    first_ns: int
    last_ns: int
    last_monotonic_ns: int = 0  # the same moment as `last_ns`; 0 if unknown, as in older segments
    set_backs: tuple[Span, ...] = ()  # for each step back, the bounds of the time that it went back over


class Stage(enum.IntEnum):
    """How far a columnar segment has been compacted."""

    TRANSPOSED = 1  # converted from one row segment
    MERGED = 2  # final for as long as its values are kept
    AGGREGATES = 3  # only hourly aggregates are left


class Columnar(msgspec.Struct, array_like=True, frozen=True):
    """The footer entry of a columnar segment; see `gateway.pipeline.journal.columnar`."""

    version: int
    stage: Stage
    count: int  # number of samples
    directories: tuple[tuple[int, int], ...]  # offset and length of each copy
    low_ns: int  # bounds of all chunks
    high_ns: int
    is_undated: bool  # the bounds may still be corrected
    chunks: bytes  # those of the row segments, which only queries decode


class SegmentIndex(msgspec.Struct, array_like=True, frozen=True, omit_defaults=True):
    """The index of one segment. Offsets are hints: the caller must check that a valid record is there."""

    chunks: tuple[Chunk, ...]
    layouts: tuple[tuple[int, int], ...]  # (numeric ID, definition offset); repeated in each run
    streams: tuple[tuple[int, int], ...]  # (tag, offset of its definition)
    runs: tuple[Run, ...]
    columnar: Columnar | None = None  # only in memory; the chunks of a columnar segment have no offsets

    @property
    def has_values(self) -> bool:
        """Whether the segment has the recorded values, and not only their hourly aggregates."""
        return self.columnar is None or self.columnar.stage is not Stage.AGGREGATES

    def bounds(self) -> Span:
        """Return the lowest and highest timestamp of all chunks."""
        if self.columnar is not None and not self.columnar.is_undated:
            return self.columnar.low_ns, self.columnar.high_ns
        lows, highs = [chunk.low_ns for chunk in self.chunks], [chunk.high_ns for chunk in self.chunks]
        return (min(lows), max(highs)) if lows else NO_TIME

    def with_file_offsets(self, segment: Segment) -> SegmentIndex:
        """Return the index with logical offsets converted to file offsets, if the segment is compressed."""
        if not segment.packed:
            return self
        at = segment.physical
        return SegmentIndex(
            tuple(
                [
                    Chunk(at(chunk.offset), chunk.after, chunk.low_ns, chunk.high_ns, chunk.doubt)
                    for chunk in self.chunks
                ]
            ),
            tuple([(key, at(offset)) for key, offset in self.layouts]),
            tuple([(key, at(offset)) for key, offset in self.streams]),
            self.runs,
        )

    def with_corrected_times(self, started_ns: Callable[[int], int | None]) -> SegmentIndex:
        """Return the index with unreliable times corrected where possible.

        `started_ns(epoch)` returns the boot time for an epoch, or None.
        """
        is_final = self.columnar is not None and not self.columnar.is_undated
        if is_final or not any(chunk.doubt is not None for chunk in self.chunks):
            return self
        chunks: list[Chunk] = []
        for chunk in self.chunks:
            if (undated := chunk.doubt) is None:
                chunks.append(chunk)
                continue
            low_ns, high_ns = undated.received
            start_ns = started_ns(undated.epoch)
            if start_ns is not None and low_ns <= high_ns:
                low_ns, high_ns = start_ns + undated.running[0], start_ns + undated.running[1]
            low_ns, high_ns = min(low_ns, undated.fixed[0]), max(high_ns, undated.fixed[1])
            chunks.append(Chunk(chunk.offset, chunk.after, low_ns, high_ns, undated))
        return SegmentIndex(tuple(chunks), self.layouts, self.streams, self.runs, self.columnar)

    def seek(self, position: Position) -> Chunk | None:
        """Return the chunk from which to read all records above `position`, or None for the start of the
        segment.
        """
        index = bisect_right(self.chunks, position, key=lambda chunk: chunk.after)
        return self.chunks[index - 1] if index else None


def value_times(source: Times, time_quality: Quality | tuple[Quality, ...], received_ns: int) -> Span:
    """Return the lowest and highest timestamp of a batch's values."""
    if time_quality and time_quality != SPAN_START:
        return ANY_TIME
    if source is None:
        return received_ns, received_ns
    if isinstance(source, int):
        return source, source
    times = [received_ns if time is None else time for time in source]
    return (min(times), max(times)) if times else (received_ns, received_ns)


def span_and_undated_times(
    source: Times,
    time_quality: Quality | tuple[Quality, ...],
    received_ns: int,
    monotonic_ns: int,
    epoch: int,
) -> tuple[Span, UndatedTimes | None]:
    """Return a batch's time span and undated times, as `SegmentIndexBuilder.add_batch` expects them."""
    span = value_times(source, time_quality, received_ns)
    if span is not ANY_TIME:
        return span, None
    return span, undated_times(source, time_quality, received_ns, monotonic_ns, epoch)


def _times_of(batch: Batch) -> tuple[Span, UndatedTimes | None]:
    return span_and_undated_times(
        batch.source_time_ns, batch.time_quality, batch.received_ns, batch.monotonic_ns, batch.epoch
    )


def undated_times(
    source: Times,
    time_quality: Quality | tuple[Quality, ...],
    received_ns: int,
    monotonic_ns: int,
    epoch: int,
) -> UndatedTimes:
    """Return the time ranges that `Boots.correct_time` will and will not correct, for a batch whose span is
    `ANY_TIME`.
    """
    if isinstance(time_quality, tuple):
        times = source if isinstance(source, tuple) else (source,) * len(time_quality)
        fixed_times = [time for time in times if time is not None]
        is_moved = monotonic_ns > 0 and any(
            time is None and bool(flags & CLOCK_NOT_SYNCHRONISED)
            for flags, time in zip(time_quality, times, strict=True)
        )
        if len(fixed_times) < len(times) and not is_moved:
            fixed_times.append(received_ns)
        fixed = (min(fixed_times), max(fixed_times)) if fixed_times else NO_TIME
        received = (received_ns, received_ns) if is_moved else NO_TIME
    else:
        span = value_times(source, 0, received_ns)
        is_moved = bool(monotonic_ns and time_quality & CLOCK_NOT_SYNCHRONISED) and (
            source is None or bool(time_quality & SPAN_START)
        )
        fixed, received = (NO_TIME, span) if is_moved else (span, NO_TIME)
    by_ns = monotonic_ns - received_ns
    running = (received[0] + by_ns, received[1] + by_ns) if is_moved else NO_TIME
    return UndatedTimes(epoch, fixed, received, running)


def _union(span: Span, other: Span) -> Span:
    return min(span[0], other[0]), max(span[1], other[1])


class SegmentIndexBuilder:
    """Builds a segment index. Add every record in order from one thread; `build` is thread-safe."""

    def __init__(self) -> None:
        self._closed: list[Chunk] = []
        self._open: tuple[int, Position, int, int, UndatedTimes | None] | None = None
        self._layouts: list[tuple[int, int]] = []
        self._streams: list[tuple[int, int]] = []
        self._runs: tuple[Run, ...] = ()  # finished runs; the current run is in the fields below
        self._epoch = 0  # 0 if no run has started
        self._first_ns = 0
        self._last_ns = 0
        self._last_monotonic_ns = 0
        self._set_backs: tuple[Span, ...] = ()
        self._earlier_epoch = 0  # that of the last activity, while that is in an earlier segment
        self._held_ns = NO_TIME[1]  # the clock was set back from this time before the first chunk

    def successor(self) -> SegmentIndexBuilder:
        """Return the builder of the next segment, which notices a step of the clock between the two."""
        new = SegmentIndexBuilder()
        new._earlier_epoch = self._epoch or self._earlier_epoch
        new._last_ns, new._last_monotonic_ns = self._last_ns, self._last_monotonic_ns
        new._held_ns = self._held_ns if self._open is None else NO_TIME[1]
        return new

    def add_batch(
        self,
        offset: int,
        after: Position,
        span: Span,
        epoch: int,
        wall_ns: int,
        undated: UndatedTimes | None = None,
        *,
        monotonic_ns: int = 0,
    ) -> None:
        """Index a data record at `offset` that follows position `after`, and record activity as
        `record_activity`
        does.

        Pass `undated` if `span` is `ANY_TIME`.
        """
        if (
            epoch == self._epoch
            and wall_ns - monotonic_ns >= self._last_ns - self._last_monotonic_ns - STEP_NS
        ):
            self._last_ns, self._last_monotonic_ns = wall_ns, monotonic_ns
        else:
            self.record_activity(epoch, wall_ns, monotonic_ns)
        chunk = self._open
        if undated is not None or (chunk is not None and chunk[4] is not None):
            self._add_undated(offset, after, span, undated)
        elif chunk is None:
            self._open = (offset, after, span[0], max(span[1], self._held_ns), None)
        elif offset - chunk[0] < CHUNK_BYTES:
            if span[0] < chunk[2] or span[1] > chunk[3]:
                self._open = (chunk[0], chunk[1], min(chunk[2], span[0]), max(chunk[3], span[1]), None)
        else:
            self._closed.append(Chunk(*chunk))
            self._open = (offset, after, *span, None)

    def add_batches(self, offset: int, after: Position, batches: Sequence[Batch]) -> None:
        """Like `add_batch`, but for consecutive batches of one epoch."""
        if not self._widen(offset, batches):
            for batch in batches:
                span, undated = _times_of(batch)
                self.add_batch(
                    offset,
                    after,
                    span,
                    batch.epoch,
                    batch.received_ns,
                    undated,
                    monotonic_ns=batch.monotonic_ns,
                )

    def _widen(self, offset: int, batches: Sequence[Batch]) -> bool:
        """Fast path: extend the open chunk with polled batches.

        Return False if their times need the slow path.
        """
        chunk, epoch = self._open, batches[0].epoch
        if chunk is None or epoch != self._epoch or offset - chunk[0] >= CHUNK_BYTES:
            return False
        if self._set_back_ns(batches[-1].received_ns, batches[-1].monotonic_ns):
            return False
        undated = chunk[4]
        if undated is None:
            quality, (low_ns, high_ns), (began_ns, ran_ns) = 0, chunk[2:4], ANY_TIME
        else:
            quality, (low_ns, high_ns), (began_ns, ran_ns) = (
                _UNSYNCHRONISED_QUALITY,
                undated.received,
                undated.running,
            )
            if undated.epoch != epoch or began_ns <= 0:
                return False
        for batch in batches:
            now_ns, running_ns = batch.received_ns, batch.monotonic_ns
            if batch.source_time_ns is not None or batch.time_quality != quality:
                return False
            if now_ns < low_ns or running_ns < began_ns:
                return False
            high_ns = now_ns if now_ns > high_ns else high_ns  # noqa: FURB136 - six times as fast as `max`
            ran_ns = running_ns if running_ns > ran_ns else ran_ns  # noqa: FURB136 - as above
        if undated is None:
            self._open = (chunk[0], chunk[1], low_ns, high_ns, None)
        else:
            self._open = (
                *chunk[:4],
                UndatedTimes(epoch, undated.fixed, (low_ns, high_ns), (began_ns, ran_ns)),
            )
        self._last_ns, self._last_monotonic_ns = now_ns, running_ns
        return True

    def _add_undated(self, offset: int, after: Position, span: Span, undated: UndatedTimes | None) -> None:
        """Add a record when it or the open chunk has unreliable times.

        A chunk holds such times from one boot only, so that they can be corrected together.
        """
        chunk, new = self._open, undated or UndatedTimes(self._epoch, span, NO_TIME, NO_TIME)
        if chunk is not None:
            existing = chunk[4] or UndatedTimes(new.epoch, (chunk[2], chunk[3]), NO_TIME, NO_TIME)
            if existing.epoch == new.epoch and offset - chunk[0] < CHUNK_BYTES:
                merged = UndatedTimes(
                    new.epoch,
                    _union(existing.fixed, new.fixed),
                    _union(existing.received, new.received),
                    _union(existing.running, new.running),
                )
                self._open = (chunk[0], chunk[1], *ANY_TIME, merged)
                return
            self._closed.append(Chunk(*chunk))
        self._open = (offset, after, *span, undated)

    def add_layout(self, layout_id: bytes, offset: int) -> None:
        """Record the offset of a layout definition."""
        self._layouts.append((int.from_bytes(layout_id, "little"), offset))

    def add_stream(self, tag: int, offset: int) -> None:
        """Record the offset of a stream definition."""
        self._streams.append((tag, offset))

    def record_activity(self, epoch: int, wall_ns: int, monotonic_ns: int) -> None:
        """Record that the gateway was running at wall-clock time `wall_ns`. `monotonic_ns` may be 0."""
        is_same_run = epoch == (self._epoch or self._earlier_epoch)
        if epoch != self._epoch:
            self._runs = self._all_runs()
            self._epoch, self._first_ns, self._set_backs = epoch, wall_ns, ()
        if is_same_run and (by_ns := self._set_back_ns(wall_ns, monotonic_ns)):
            self._set_backs = (*self._set_backs, (self._last_ns - by_ns, wall_ns + by_ns))[-SET_BACKS_MAX:]
            # The values have held until then, so a query for the repeated time must read this chunk.
            if (chunk := self._open) is None:
                self._held_ns = max(self._held_ns, wall_ns + by_ns)
            elif chunk[4] is None:
                self._open = (*chunk[:3], max(chunk[3], wall_ns + by_ns), None)
        self._last_ns, self._last_monotonic_ns = wall_ns, monotonic_ns

    def _set_back_ns(self, wall_ns: int, monotonic_ns: int) -> int:
        """Return by how much the clock was set back since the last activity, or 0."""
        by_ns = self._last_ns - self._last_monotonic_ns - (wall_ns - monotonic_ns)
        return by_ns if by_ns > STEP_NS and monotonic_ns and self._last_monotonic_ns else 0

    def _all_runs(self) -> tuple[Run, ...]:
        if not self._epoch:
            return self._runs
        run = Run(self._epoch, self._first_ns, self._last_ns, self._last_monotonic_ns, self._set_backs)
        return (*self._runs, run)

    def build(self) -> SegmentIndex:
        """Return a snapshot of the index that covers at least everything committed before the call."""
        chunk = self._open
        closed = tuple(self._closed)
        if chunk is not None and not (closed and closed[-1].offset >= chunk[0]):
            closed = (*closed, Chunk(*chunk))
        return SegmentIndex(closed, tuple(self._layouts), tuple(self._streams), self._all_runs())


def definitions_at(
    file: File, offsets: tuple[tuple[int, int], ...], key: int, *, before: int, salt: int
) -> Iterator[SegmentRecord]:
    """Yield the valid definitions at or near the indexed offsets of `key`, including its own.

    Only definitions located before the offset `before` are yielded. Stop once the wanted one is found.
    Raises `OSError`.
    """
    for indexed_key, offset in offsets:
        if indexed_key != key or offset >= before:
            continue
        entry = entry_at(file, offset, salt)
        if entry is not None and entry.type != record.BLOCK and not entry.stream:
            yield entry
        if entry is not None:  # an approximate offset can also lead to another control record
            yield from _control_records(file, offset, min(before, offset + _DEFINITION_SEARCH_BYTES), salt)


def _control_records(file: File, offset: int, limit: int, salt: int) -> Iterator[SegmentRecord]:
    scanner = Scanner(file, name="", salt=salt, after=(0, 0), offset=offset)
    while scanner.offset < limit and not scanner.damage:
        entries = scanner.read(file.size(), _ENTRY_READ_BYTES)
        yield from (entry for entry in entries if not entry.stream and entry.offset < limit)


def entry_at(file: File, offset: int, salt: int) -> SegmentRecord | None:
    """Return the valid record at `offset`, or None if there is none. Raises `OSError`."""
    data = file.pread(_ENTRY_READ_BYTES, offset)
    length = record.length_at(data, 0)
    if length is None:
        return None
    if length > len(data):
        data = file.pread(length, offset)
    return record.entry_at(data, 0, salt, offset)
