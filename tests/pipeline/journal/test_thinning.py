"""`full: thin` keeps the whole outage evenly covered, and counts removed values at each gap."""

from __future__ import annotations

import errno
import itertools
from collections import Counter
from pathlib import Path

import msgspec
import pytest

from gateway.core.batch import Batch, BatchKind
from gateway.core.point import Priority
from gateway.core.quality import BAD, COMM_LOST, GOOD
from gateway.disk.block import Compression
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.reader import Record
from tests.disk.faulty import FaultyFile, FaultyFileSystem, Inode
from tests.pipeline.journal.support import LAYOUT, SECOND_NS, SMALL, Bench, N, numbers, read_all, rewritten

pytestmark = pytest.mark.slow

PLAIN = msgspec.structs.replace(SMALL, segment_bytes=4000, cursor_save_ms=10_000)
PACKED = msgspec.structs.replace(PLAIN, compression=Compression.ZSTD)
MAX_BYTES = 30_000
BOTH = pytest.mark.parametrize("settings", [PLAIN, PACKED])


def open_thin(disk: FaultyFileSystem, settings: object = PLAIN) -> tuple[Bench, Cursor]:
    bench = Bench(disk, settings=settings)  # type: ignore[arg-type]  # a parameter of pytest
    return bench, bench.cursor(full=OverflowPolicy.THIN, max_bytes=MAX_BYTES)


def missing(record: Record, column: int) -> int:
    counts = record.batch.missing
    columns = record.batch.columns
    if columns is not None:
        if column not in columns:
            return 0
        return counts[columns.index(column)] if isinstance(counts, tuple) else counts
    return counts[column] if isinstance(counts, tuple) else counts


def run(bench: Bench, count: int, *, stream: str = "a") -> None:
    for _ in range(count):
        bench.put(1, stream=stream)


def run_timed(bench: Bench, count: int) -> None:
    """Like `run`, but with one second and the journal's maintenance between records."""
    for _ in range(count):
        bench.put(1)
        bench.clock.now_ns += SECOND_NS
        bench.journal.maintain()
        bench.journal.commit()


@pytest.mark.integration
@BOTH
def test_outage_is_covered_evenly_and_each_gap_has_a_count(settings: object) -> None:
    bench, cursor = open_thin(FaultyFileSystem(), settings)
    run(bench, 6000)
    records = bench.backlog(cursor)
    positions = [seq for _, seq in numbers(records)]
    assert positions[0] == 1
    assert positions[-1] == 6000
    before = 0
    for record in records:
        seq = record.position[1]
        assert missing(record, 0) == missing(record, 1) == seq - before - 1, seq
        before = seq
    stats = bench.journal.stats().lanes[0]
    assert stats.size_bytes <= MAX_BYTES + settings.segment_bytes  # type: ignore[attr-defined]  # a parameter of pytest
    assert (cursor.dropped, cursor.thinned) == (0, 2 * (6000 - len(records)))
    old = positions[1 : len(positions) // 2]
    steps = [b - a for a, b in itertools.pairwise(old)]
    assert max(steps) <= 4 * sum(steps) / len(steps)
    restarted, cursor = open_thin(bench.disk, settings)  # type: ignore[arg-type]  # it is a FaultyFileSystem
    assert [seq for _, seq in numbers(restarted.backlog(cursor))] == positions
    assert cursor.thinned == 2 * (6000 - len(records))


def test_quality_changes_events_and_the_last_value_of_a_rare_tag_are_kept() -> None:
    bench, cursor = open_thin(FaultyFileSystem())
    changes, events = set(), set()
    quality, last_rare = GOOD, 0
    for step in range(1, 4001):
        bench.seq += 1
        kind, columns, values = BatchKind.SCAN, None, (bench.seq, 1)
        if step % 701 == 0:
            quality = BAD | COMM_LOST if quality == GOOD else GOOD
            changes.add(bench.seq)
        if step % 907 == 0:
            kind = BatchKind.EVENT
            events.add(bench.seq)
        if step == 1000:  # a rare update of a single tag
            columns, values, last_rare = (1,), (1,), bench.seq
        batch = Batch(
            layout=LAYOUT, values=values, received_ns=0, quality=quality, columns=columns, kind=kind
        )
        batch.epoch, batch.seq = 1, bench.seq
        bench.journal.append(batch, lane=N, stream="a")
        bench.journal.commit()
    batches = {record.position[1]: record.batch for record in bench.backlog(cursor)}
    assert changes <= batches.keys()
    assert events <= batches.keys()
    assert all(batches[seq].kind is BatchKind.EVENT for seq in events)
    assert len(batches) < 1500
    assert cursor.dropped == 0
    assert last_rare not in batches or batches[last_rare].columns == (1,)
    for column in (0, 1):  # every value of the tag is present or counted
        seen = 0
        for seq in sorted(batches):
            batch = batches[seq]
            if batch.columns is None or column in batch.columns:
                row = column if batch.columns is None else batch.columns.index(column)
                seen += 1 + (batch.missing[row] if isinstance(batch.missing, tuple) else batch.missing)
        assert seen == (3999 if column == 0 else 4000)


def test_thinning_spares_other_cursors_records_and_removes_unneeded_ones() -> None:
    bench, thin = open_thin(FaultyFileSystem())
    full = bench.cursor("full", streams="b", max_bytes=1 << 30)
    for step in range(600):
        bench.put(1, stream="a")
        bench.put(1, stream="z")  # no cursor reads this stream
        if step < 60:
            bench.put(1, stream="b")
    remaining = [
        record.position for record in read_all(bench.journal.reader(N, (0, 0))) if record.stream == "z"
    ]
    assert len(bench.backlog(full)) == 60
    assert thin.dropped == 0
    assert len(remaining) < 400


@pytest.mark.diagonal
@pytest.mark.parametrize("kind", [BatchKind.SCAN, BatchKind.EVENT])
@pytest.mark.parametrize("max_bytes", [MAX_BYTES // 2, MAX_BYTES])
def test_a_backlog_is_thinned_whether_or_not_another_one_can_be(kind: BatchKind, max_bytes: int) -> None:
    bench = Bench(FaultyFileSystem(), settings=PLAIN)
    other = bench.cursor("other", streams="b", full=OverflowPolicy.THIN, max_bytes=max_bytes)
    cursor = bench.cursor(full=OverflowPolicy.THIN, max_bytes=MAX_BYTES)
    for _ in range(1500):
        bench.seq += 1
        batch = Batch(layout=LAYOUT, values=(bench.seq, 1), received_ns=0, kind=kind, epoch=1, seq=bench.seq)
        bench.journal.append(batch, lane=N, stream="b")
        bench.put(1)
    assert cursor.thinned > cursor.dropped == 0
    assert bool(other.dropped) == (kind is BatchKind.EVENT)


def test_events_alone_cannot_be_thinned_and_the_oldest_are_dropped() -> None:
    bench, cursor = open_thin(FaultyFileSystem())
    for _ in range(2000):
        bench.seq += 1
        batch = Batch(layout=LAYOUT, values=(bench.seq, 1), received_ns=0, kind=BatchKind.EVENT)
        batch.epoch, batch.seq = 1, bench.seq
        bench.journal.append(batch, lane=N, stream="a")
        bench.journal.commit()
    assert cursor.dropped > 0
    assert cursor.thinned == 0
    assert bench.journal.stats().lanes[0].cursors[0].lag_bytes <= MAX_BYTES + 8 * PLAIN.mark_bytes
    # the limit does not count definitions, cursors and footers, which are a quarter of these small segments
    assert bench.journal.stats().lanes[0].size_bytes <= MAX_BYTES * 4 / 3 + 2 * PLAIN.segment_bytes


@BOTH
def test_reader_inside_a_rewritten_segment_misses_nothing(settings: object) -> None:
    bench, cursor = open_thin(FaultyFileSystem(), settings)
    run(bench, 300)
    reader = bench.journal.reader(cursor, cursor.low)
    positions = numbers(reader.read(3000))
    while bench.journal.stats().lanes[0].cursors[0].thinned_values == 0:
        run(bench, 20)
        if bench.seq % 3 == 0:
            reader.close()  # it closes its file and has to find it again
        positions += numbers(reader.read(700))
    run(bench, 500)
    positions += numbers(read_all(reader))
    assert positions == sorted(set(positions))
    remaining = numbers(bench.backlog(cursor))
    assert set(remaining) <= set(positions) | {position for position in remaining if position <= positions[0]}
    assert bench.journal.stats().quarantined_ranges == 0


@pytest.mark.integration
def test_thinning_falls_back_to_dropping_until_the_disk_has_space(
    caplog: pytest.LogCaptureFixture,
) -> None:
    bench, cursor = open_thin(FaultyFileSystem())
    disk = bench.disk
    assert isinstance(disk, FaultyFileSystem)
    create = disk.create

    def refuse(path: Path) -> FaultyFile:
        if path.suffix == ".tmp":
            raise OSError(errno.ENOSPC, "No space left on device")
        return create(path)

    disk.create = refuse  # type: ignore[method-assign]  # a test double
    run_timed(bench, 1000)
    assert cursor.dropped > 0
    assert cursor.thinned == 0
    assert bench.journal.failure is None
    assert not [path for path in disk.entries if path.suffix == ".tmp"]
    assert bench.journal.stats().lanes[0].cursors[0].lag_bytes <= MAX_BYTES + 8 * PLAIN.mark_bytes
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    disk.create = create  # type: ignore[method-assign]  # restore the original
    run_timed(bench, 5)
    assert cursor.thinned > 0


def test_thinning_does_not_start_without_enough_space_to_finish() -> None:
    bench, cursor = open_thin(FaultyFileSystem())
    disk = bench.disk
    assert isinstance(disk, FaultyFileSystem)
    disk.free_bytes = lambda directory: 4000  # type: ignore[method-assign]  # a test double
    run_timed(bench, 1000)
    assert cursor.dropped > 0
    assert not rewritten(disk)


def test_inconsistent_reads_abort_thinning_without_changes(caplog: pytest.LogCaptureFixture) -> None:
    bench, cursor = open_thin(FaultyFileSystem())
    disk = bench.disk
    assert isinstance(disk, FaultyFileSystem)
    open_read, seen = disk.open_read, Counter[Path]()

    def other(path: Path) -> FaultyFile:
        file = open_read(path)
        seen[path] += 1
        if seen[path] == 2:  # the second pass over it
            file.inode = Inode(bytes(file.inode.content[:300]) + b"?" * (len(file.inode.content) - 300))
        return file

    disk.open_read = other  # type: ignore[method-assign]  # a test double
    run_timed(bench, 600)
    assert cursor.thinned == 0
    assert not rewritten(disk)
    assert not [path for path in disk.entries if path.suffix == ".tmp"]
    assert "two reads of the file returned different data" in str([vars(record) for record in caplog.records])


def test_a_stop_does_not_wait_for_thinning() -> None:
    bench, cursor = open_thin(FaultyFileSystem())
    disk = bench.disk
    assert isinstance(disk, FaultyFileSystem)
    while not bench.journal._lanes[N].thinning.sources:
        bench.journal.commit()
        bench.append()
    bench.journal.close()
    assert not rewritten(disk)
    assert not [path for path in disk.entries if path.suffix == ".tmp"]
    restarted, cursor = open_thin(disk)
    assert [seq for _, seq in numbers(restarted.backlog(cursor))] == list(range(1, bench.seq + 1))


def test_thinning_keeps_acknowledged_records_for_history() -> None:
    bench, cursor = open_thin(FaultyFileSystem())
    bench.journal._lanes[Priority.NORMAL].keeps_history = True
    run(bench, 200)
    cursor.acknowledge((1, 0), (1, 150))
    run(bench, 2000)
    remaining = [seq for _, seq in numbers(read_all(bench.journal.reader(N, (0, 0))))]
    assert remaining[0] == 1
    assert sum(seq <= 150 for seq in remaining) > 30
    assert remaining[-1] == 2200


def test_a_record_that_was_read_before_thinning_leaves_the_count_once() -> None:
    bench, cursor = open_thin(FaultyFileSystem())
    run(bench, 100)
    in_flight = bench.backlog(cursor)[:30]
    while not cursor.thinned:
        run(bench, 1)
    assert set(numbers(in_flight)) - set(numbers(bench.backlog(cursor)))
    for record in in_flight:
        cursor.acknowledge(record.after, record.position)
        assert cursor.waiting == len(bench.backlog(cursor))
