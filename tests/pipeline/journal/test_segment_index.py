"""A reader can seek into the middle of a segment, whichever run wrote it and even if it is damaged."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.batch import Batch
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, SPAN_START
from gateway.pipeline.journal import segment_index
from gateway.pipeline.journal.boots import Boots
from gateway.pipeline.journal.segment_index import (
    ANY_TIME,
    SegmentIndexBuilder,
    span_and_undated_times,
    value_times,
)
from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.journal.support import LAYOUT, SECOND_NS, Bench, N, numbers, read_all

pytestmark = pytest.mark.slow

BIG = JournalSettings(segment_bytes=200_000)


@pytest.fixture(autouse=True)
def _small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(segment_index, "CHUNK_BYTES", 4096)


def written(*, runs: int = 2, records: int = 3000) -> tuple[Bench, FaultyFileSystem]:
    """Write several segments over `runs` runs. The last segment is still active."""
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=BIG)
    for _ in range(runs - 1):
        bench.put(records)
        bench.journal.close()
        bench = Bench(disk, settings=BIG, clock=bench.clock)
        bench.cursor()
    bench.put(records)
    return bench, disk


@pytest.mark.parametrize("where", [(1, 500), (1, 2999), (2, 0), (2, 1), (2, 1500), (2, 2999)])
def test_reader_from_any_position_reads_the_same_as_from_the_start(where: tuple[int, int]) -> None:
    bench, disk = written()
    bench.journal._lanes[N].keeps_history = True
    every = numbers(read_all(bench.journal.reader(N, (0, 0))))
    disk.bytes_read = 0
    reader = bench.journal.reader(N, where)
    first = reader.read(4096)
    assert numbers(first)[0] == next(position for position in every if position > where)
    assert disk.bytes_read < 6 * 4096  # a chunk, its definitions, and not the segment from its start
    assert numbers(first + read_all(reader)) == [position for position in every if position > where]
    assert {record.stream for record in first} == {"a"}


def test_segment_without_an_index_is_read_from_its_start(monkeypatch: pytest.MonkeyPatch) -> None:
    bench, _ = written()
    monkeypatch.setattr(bench.journal._lanes[N].segment_indexes, "for_segment", lambda _segment: None)
    assert numbers(read_all(bench.journal.reader(N, (2, 1500)))) == [(2, seq) for seq in range(1501, 3001)]


def test_damage_at_the_seek_position_loses_only_that_record() -> None:
    bench, disk = written(runs=1)
    lane = bench.journal._lanes[N]
    segment = lane.log.segments()[0]
    index = lane.segment_indexes.for_segment(segment)
    assert index is not None
    chunk = index.chunks[5]
    disk.entries[segment.path].content[chunk.offset + 50] ^= 1
    positions = numbers(read_all(bench.journal.reader(N, chunk.after)))
    lost = (1, chunk.after[1] + 1)
    assert positions == [(1, seq) for seq in range(chunk.after[1] + 2, 3001)]
    [damage] = bench.journal.stats().quarantined
    assert damage.after < lost
    assert damage.before == (1, lost[1] + 1)


def test_every_value_lies_in_the_time_range_of_its_chunk() -> None:
    bench, _ = written()
    lane = bench.journal._lanes[N]
    for segment in lane.log.segments():
        index = lane.segment_indexes.for_segment(segment)
        assert index is not None
        assert len(index.chunks) >= segment.size // 8192
        for chunk in index.chunks:
            assert chunk.low_ns <= bench.clock.wall_ns() <= chunk.high_ns
    runs = [
        run.epoch for segment in lane.log.segments() for run in lane.segment_indexes.for_segment(segment).runs
    ]  # type: ignore[union-attr]  # seen above
    assert sorted(set(runs)) == [1, 2]


def test_time_range_of_a_batch_is_that_of_its_values() -> None:
    batch = Batch(layout=LAYOUT, values=(1, 2), received_ns=9 * SECOND_NS)
    assert value_times(batch.source_time_ns, 0, 9) == (9, 9)
    assert value_times(5, 0, 9) == (5, 5)
    assert value_times((5, None), 0, 9) == (5, 9)
    assert value_times((), 0, 9) == (9, 9)
    assert value_times(5, 1 << 7, 9) == ANY_TIME  # the time is corrected later


QUALITIES = st.sampled_from(
    [0, CLOCK_NOT_SYNCHRONISED, SPAN_START, CLOCK_NOT_SYNCHRONISED | SPAN_START, 1 << 7]
)
TIMES = st.none() | st.integers(1, 10**6)


@given(
    batches=st.lists(
        st.tuples(st.integers(6000, 9000), st.sampled_from([0, 50, 60]), TIMES, QUALITIES),
        min_size=1,
        max_size=5,
    ),
    is_alike=st.booleans(),
)
def test_batches_added_together_are_indexed_as_if_added_separately(
    batches: list[tuple[int, int, int | None, int]], is_alike: bool
) -> None:
    if is_alike:  # like scans
        batches = [(*times, None, batches[0][3]) for *times, _, _ in batches]
    alone, together = SegmentIndexBuilder(), SegmentIndexBuilder()
    built = [
        Batch(
            layout=LAYOUT, values=(1,), received_ns=received_ns, monotonic_ns=monotonic_ns, epoch=3, seq=seq,
            source_time_ns=source, time_quality=quality,
        )
        for seq, (received_ns, monotonic_ns, source, quality) in enumerate(batches, 1)
    ]  # fmt: skip
    for batch in built:
        span, uncertain = span_and_undated_times(
            batch.source_time_ns, batch.time_quality, batch.received_ns, batch.monotonic_ns, 3
        )
        alone.add_batch(100, (3, 0), span, 3, batch.received_ns, uncertain, monotonic_ns=batch.monotonic_ns)
    together.add_batches(100, (3, 0), built[:1])
    if built[1:]:
        together.add_batches(100, (3, 0), built[1:])
    assert together.build() == alone.build()


@given(
    rows=st.lists(st.tuples(TIMES, QUALITIES), min_size=1, max_size=4),
    is_each=st.booleans(),
    monotonic_ns=st.sampled_from([0, 50]),
    is_anchored=st.booleans(),
)
def test_chunk_range_covers_the_corrected_time_of_an_uncertain_value(
    rows: list[tuple[int | None, int]], is_each: bool, monotonic_ns: int, is_anchored: bool
) -> None:
    """Check one batch after `Boots.correct_time` has corrected it."""
    sources, qualities = tuple([time for time, _ in rows]), tuple([flags for _, flags in rows])
    source, quality = (sources, qualities) if is_each else (sources[0], qualities[0])
    batch = Batch(
        layout=LAYOUT, values=(1,) * len(rows), received_ns=7000, monotonic_ns=monotonic_ns, epoch=3,
        source_time_ns=source, time_quality=quality,
    )  # fmt: skip
    span, uncertain = span_and_undated_times(source, quality, 7000, monotonic_ns, 3)
    builder = SegmentIndexBuilder()
    builder.add_batch(0, (3, 0), span, 3, 7000, uncertain)
    boots = Boots()
    boots.start_epoch("b", 3)
    if is_anchored:
        boots.anchor("b", monotonic_ns=100, wall_ns=10**9)
    [chunk] = builder.build().with_corrected_times(boots.started_ns).chunks
    boots.correct_time(batch)
    received_ns = batch.received_ns if batch.dated_ns is None else batch.dated_ns
    times = batch.source_time_ns if isinstance(batch.source_time_ns, tuple) else (batch.source_time_ns,)
    for time in times:
        assert chunk.low_ns <= (received_ns if time is None else time) <= chunk.high_ns
    assert chunk.high_ns - chunk.low_ns < 2 * 10**9
