"""Where things stand in a segment: chunks with the times in them, definitions, runs. Kept in its footer.

So a reader in the middle of a segment starts there, and a question about a time reads only what can hold it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch, Times
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, SPAN_START, UNCERTAIN, Quality
from gateway.disk import record
from gateway.disk.filesystem import File
from gateway.disk.record import Entry, Position
from gateway.disk.segment import Scanner, Segment

CHUNK_BYTES: Final = 1 << 18  # a segment of the usual size has 64
_ENTRY_READ_BYTES: Final = 4096  # most definitions are read at once
_ABOUT_BYTES: Final = 1 << 18  # of a packed segment: within so many the definition stands

Span: TypeAlias = tuple[int, int]
"""(lowest, highest) time of values, ns since 1970."""

ANY_TIME: Final[Span] = (-(1 << 63), (1 << 63) - 1)
"""Of values whose clock was not to be trusted: what is dated later may lie anywhere."""
NO_TIME: Final[Span] = (ANY_TIME[1], ANY_TIME[0])
_OUR_DOUBT: Final = UNCERTAIN | CLOCK_NOT_SYNCHRONISED  # of all times while our clock follows no reference


class UndatedTimes(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Times of values some of which become others once the clock is synchronised: see `Boots.date`."""

    epoch: int
    fixed: Span  # of those that stay as they are
    received: Span  # of the others, until they are dated
    running: Span  # of the others, by the running time of their boot


class Chunk(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Records from `offset` on; all data records in it are above `after`."""

    offset: int
    after: Position
    low_ns: int  # of the values in it: the device's time where there is one, else ours
    high_ns: int
    doubt: UndatedTimes | None = (
        None  # then the two above are `ANY_TIME`, unless `SegmentIndex.dated` said more
    )


class Run(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """One epoch in one segment, by our wall clock: first and last sign of life."""

    epoch: int
    first_ns: int
    last_ns: int


class SegmentIndex(msgspec.Struct, array_like=True, frozen=True):
    """Of one segment. Offsets are hints: whoever uses one looks whether a sound record stands there."""

    chunks: tuple[Chunk, ...]
    layouts: tuple[tuple[int, int], ...]  # (id as a number, offset of its definition); again in each run
    streams: tuple[tuple[int, int], ...]  # (tag, offset of its definition)
    runs: tuple[Run, ...]

    def settled(self, segment: Segment) -> SegmentIndex:
        """With the offsets in the file, where they were planned and its records are packed."""
        if not segment.packed:
            return self
        at = segment.physical
        return SegmentIndex(
            tuple(
                [Chunk(at(one.offset), one.after, one.low_ns, one.high_ns, one.doubt) for one in self.chunks]
            ),
            tuple([(key, at(offset)) for key, offset in self.layouts]),
            tuple([(key, at(offset)) for key, offset in self.streams]),
            self.runs,
        )

    def dated(self, started_ns: Callable[[int], int | None]) -> SegmentIndex:
        """With what is known now of doubtful times. `started_ns(epoch)`: when its boot began, or None."""
        if not any(one.doubt is not None for one in self.chunks):
            return self
        chunks: list[Chunk] = []
        for one in self.chunks:
            if (doubt := one.doubt) is None:
                chunks.append(one)
                continue
            low_ns, high_ns = doubt.received
            start_ns = started_ns(doubt.epoch)
            if start_ns is not None and low_ns <= high_ns:
                low_ns, high_ns = start_ns + doubt.running[0], start_ns + doubt.running[1]
            low_ns, high_ns = min(low_ns, doubt.fixed[0]), max(high_ns, doubt.fixed[1])
            chunks.append(Chunk(one.offset, one.after, low_ns, high_ns, doubt))
        return SegmentIndex(tuple(chunks), self.layouts, self.streams, self.runs)

    def seek(self, position: Position) -> Chunk | None:
        """The chunk behind whose beginning everything above `position` stands; None for the start."""
        place = bisect_right(self.chunks, position, key=lambda chunk: chunk.after)
        return self.chunks[place - 1] if place else None


def value_times(source: Times, time_quality: Quality | tuple[Quality, ...], received_ns: int) -> Span:
    """Between which times the values of a batch lie."""
    if time_quality and time_quality != SPAN_START:
        return ANY_TIME
    if source is None:
        return received_ns, received_ns
    if isinstance(source, int):
        return source, source
    times = [received_ns if time is None else time for time in source]
    return (min(times), max(times)) if times else (received_ns, received_ns)


def times_and_doubt(
    source: Times,
    time_quality: Quality | tuple[Quality, ...],
    received_ns: int,
    monotonic_ns: int,
    epoch: int,
) -> tuple[Span, UndatedTimes | None]:
    """What `SegmentIndexBuilder.add_batch` is told of the times of a batch."""
    span = value_times(source, time_quality, received_ns)
    if span is not ANY_TIME:
        return span, None
    return span, doubtful_times(source, time_quality, received_ns, monotonic_ns, epoch)


def _times_of(batch: Batch) -> tuple[Span, UndatedTimes | None]:
    return times_and_doubt(
        batch.source_time_ns, batch.time_quality, batch.received_ns, batch.monotonic_ns, batch.epoch
    )


def doubtful_times(
    source: Times,
    time_quality: Quality | tuple[Quality, ...],
    received_ns: int,
    monotonic_ns: int,
    epoch: int,
) -> UndatedTimes:
    """For a batch of which `value_times` cannot tell: which values `Boots.date` will move, and how."""
    if isinstance(time_quality, tuple):
        times = source if isinstance(source, tuple) else (source,) * len(time_quality)
        own = [time for time in times if time is not None]
        is_moved = monotonic_ns > 0 and any(
            time is None and bool(one & CLOCK_NOT_SYNCHRONISED)
            for one, time in zip(time_quality, times, strict=True)
        )
        if len(own) < len(times) and not is_moved:
            own.append(received_ns)
        fixed = (min(own), max(own)) if own else NO_TIME
        received = (received_ns, received_ns) if is_moved else NO_TIME
    else:
        whole = value_times(source, 0, received_ns)
        is_moved = bool(monotonic_ns and time_quality & CLOCK_NOT_SYNCHRONISED) and (
            source is None or bool(time_quality & SPAN_START)
        )
        fixed, received = (NO_TIME, whole) if is_moved else (whole, NO_TIME)
    by_ns = monotonic_ns - received_ns
    running = (received[0] + by_ns, received[1] + by_ns) if is_moved else NO_TIME
    return UndatedTimes(epoch, fixed, received, running)


def _both(one: Span, other: Span) -> Span:
    return min(one[0], other[0]), max(one[1], other[1])


class SegmentIndexBuilder:
    """Fed with every record of a segment in order, on one thread; `build` may be called on any."""

    def __init__(self) -> None:
        self._closed: list[Chunk] = []
        self._open: tuple[int, Position, int, int, UndatedTimes | None] | None = None
        self._layouts: list[tuple[int, int]] = []
        self._streams: list[tuple[int, int]] = []
        self._runs: tuple[Run, ...] = ()  # but for the last, which is told of with each record
        self._epoch = 0  # 0: there is none
        self._first_ns = 0
        self._last_ns = 0

    def add_batch(
        self,
        offset: int,
        after: Position,
        span: Span,
        epoch: int,
        wall_ns: int,
        doubt: UndatedTimes | None = None,
    ) -> None:
        """A data record begins at `offset`; `after`: the position before it. And what `add_life` is told.

        `doubt`: where `span` is `ANY_TIME`.
        """
        if epoch == self._epoch:
            self._last_ns = wall_ns
        else:
            self.add_life(epoch, wall_ns)
        chunk = self._open
        if doubt is not None or (chunk is not None and chunk[4] is not None):
            self._add_doubtful(offset, after, span, doubt)
        elif chunk is None:
            self._open = (offset, after, *span, None)
        elif offset - chunk[0] < CHUNK_BYTES:
            if span[0] < chunk[2] or span[1] > chunk[3]:
                self._open = (chunk[0], chunk[1], min(chunk[2], span[0]), max(chunk[3], span[1]), None)
        else:
            self._closed.append(Chunk(*chunk))
            self._open = (offset, after, *span, None)

    def add_batches(self, offset: int, after: Position, batches: Sequence[Batch]) -> None:
        """As `add_batch`, for some of one epoch that stand one behind the other."""
        if not self._widen(offset, batches):
            for batch in batches:
                span, doubt = _times_of(batch)
                self.add_batch(offset, after, span, batch.epoch, batch.received_ns, doubt)

    def _widen(self, offset: int, batches: Sequence[Batch]) -> bool:
        """Take scans into the open chunk, quickly. False where their times need a closer look."""
        chunk, epoch = self._open, batches[0].epoch
        if chunk is None or epoch != self._epoch or offset - chunk[0] >= CHUNK_BYTES:
            return False
        doubt = chunk[4]
        if doubt is None:
            quality, (low_ns, high_ns), (began_ns, ran_ns) = 0, chunk[2:4], ANY_TIME
        else:
            quality, (low_ns, high_ns), (began_ns, ran_ns) = _OUR_DOUBT, doubt.received, doubt.running
            if doubt.epoch != epoch or began_ns <= 0:
                return False
        for batch in batches:
            now_ns, running_ns = batch.received_ns, batch.monotonic_ns
            if batch.source_time_ns is not None or batch.time_quality != quality:
                return False
            if now_ns < low_ns or running_ns < began_ns:
                return False
            high_ns = now_ns if now_ns > high_ns else high_ns  # noqa: FURB136 - a sixth of the time of `max`
            ran_ns = running_ns if running_ns > ran_ns else ran_ns  # noqa: FURB136 - as above
        if doubt is None:
            self._open = (chunk[0], chunk[1], low_ns, high_ns, None)
        else:
            self._open = (*chunk[:4], UndatedTimes(epoch, doubt.fixed, (low_ns, high_ns), (began_ns, ran_ns)))
        self._last_ns = batches[-1].received_ns
        return True

    def _add_doubtful(self, offset: int, after: Position, span: Span, doubt: UndatedTimes | None) -> None:
        """What is open has doubtful times, or gets some: of one boot only, which dates them together."""
        chunk, new = self._open, doubt or UndatedTimes(self._epoch, span, NO_TIME, NO_TIME)
        if chunk is not None:
            known = chunk[4] or UndatedTimes(new.epoch, (chunk[2], chunk[3]), NO_TIME, NO_TIME)
            if known.epoch == new.epoch and offset - chunk[0] < CHUNK_BYTES:
                both = UndatedTimes(
                    new.epoch,
                    _both(known.fixed, new.fixed),
                    _both(known.received, new.received),
                    _both(known.running, new.running),
                )
                self._open = (chunk[0], chunk[1], *ANY_TIME, both)
                return
            self._closed.append(Chunk(*chunk))
        self._open = (offset, after, *span, doubt)

    def add_layout(self, layout_id: bytes, offset: int) -> None:
        """A layout is defined there."""
        self._layouts.append((int.from_bytes(layout_id, "little"), offset))

    def add_stream(self, tag: int, offset: int) -> None:
        """A stream is defined there."""
        self._streams.append((tag, offset))

    def add_life(self, epoch: int, wall_ns: int) -> None:
        """The gateway ran, and its clock said so."""
        if epoch != self._epoch:
            self._runs = self._all_runs()
            self._epoch, self._first_ns = epoch, wall_ns
        self._last_ns = wall_ns

    def _all_runs(self) -> tuple[Run, ...]:
        if not self._epoch:
            return self._runs
        return (*self._runs, Run(self._epoch, self._first_ns, self._last_ns))

    def build(self) -> SegmentIndex:
        """As of now; never less than what was committed before the call."""
        chunk = self._open
        closed = tuple(self._closed)
        if chunk is not None and not (closed and closed[-1].offset >= chunk[0]):
            closed = (*closed, Chunk(*chunk))
        return SegmentIndex(closed, tuple(self._layouts), tuple(self._streams), self._all_runs())


def defined_at(
    file: File, offsets: tuple[tuple[int, int], ...], key: int, *, before: int, salt: int
) -> Iterator[Entry]:
    """Sound definitions near where those of `key` stand before an offset, its own among them.

    One that stands behind a record is never taken for it. Raises `OSError`.
    """
    for known, offset in offsets:
        if known != key or offset >= before:
            continue
        entry = entry_at(file, offset, salt)
        if entry is not None and entry.type != record.BLOCK and not entry.stream:
            yield entry
        elif entry is not None:  # packed, or known only about
            yield from _controls(file, offset, min(before, offset + _ABOUT_BYTES), salt)


def _controls(file: File, offset: int, limit: int, salt: int) -> Iterator[Entry]:
    scanner = Scanner(file, name="", salt=salt, after=(0, 0), offset=offset)
    while scanner.offset < limit and not scanner.damage:
        found = scanner.read(file.size(), _ENTRY_READ_BYTES)
        yield from (entry for entry in found if not entry.stream and entry.offset < limit)


def entry_at(file: File, offset: int, salt: int) -> Entry | None:
    """The sound record at `offset`; None where none stands there. Raises `OSError`."""
    data = file.pread(_ENTRY_READ_BYTES, offset)
    length = record.length_at(data, 0)
    if length is None:
        return None
    if length > len(data):
        data = file.pread(length, offset)
    return record.entry_at(data, 0, salt, offset)
