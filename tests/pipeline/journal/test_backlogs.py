"""A backlog is counted exactly, is limited by its own size, and keeps no other data on disk."""

from __future__ import annotations

import contextlib
import random
from collections import Counter

import pytest

from gateway.disk.block import Compression
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.journal.held_segments import Measurements
from gateway.pipeline.journal.losses import LossCause
from tests.disk.faulty import Crash, FaultyFileSystem, Inode
from tests.pipeline.journal.backlog_rig import SETTINGS, Run
from tests.pipeline.journal.support import DAY_NS, SECOND_NS, N, numbers, rewritten
from tests.support.seeds import seeds

SHORT_HISTORY = HistoryLimits(keep_ns=60 * SECOND_NS, max_bytes=1 << 30)


@pytest.mark.parametrize("full", OverflowPolicy)
def test_a_few_records_outlast_any_amount_of_other_data(full) -> None:
    run = Run()
    cursor, expected = run.cursor(max_bytes=2000, full=full), []
    for _ in range(11):
        expected += [(1, seq) for seq in run.put()]
        run.put(100, stream="b")
        run.tick()
        assert not run.journal.is_blocked()
        assert run.stats.size_bytes < 5 * SETTINGS.segment_bytes
    run.journal.close()
    second = Run(run.disk)
    cursor = second.cursor(max_bytes=2000, full=full)
    assert numbers(second.backlog(cursor)) == expected
    assert (cursor.waiting, run.losses, second.losses, second.recovery.messages) == (11, [], [], ())


def test_the_largest_backlogs_give_way_at_the_limit_of_the_lane() -> None:
    run = Run(lane_bytes={N: 40_000})
    small, *large = (run.cursor(name, streams=name, max_bytes=40_000) for name in "abc")
    run.put(3)
    for _ in range(50):
        run.put(20, stream="b")
        run.put(20, stream="c")
        run.tick()
        assert run.stats.size_bytes < 40_000 + 4 * SETTINGS.segment_bytes
    assert len(run.backlog(small)) == 3
    assert all(12_000 < cursor.lag_bytes < 21_000 for cursor in large)


def test_a_backlog_counts_with_its_compressed_size() -> None:
    run = Run(compression=Compression.ZSTD, segment_bytes=1 << 20)
    cursor = run.cursor()
    run.put(500)
    run.tick()
    assert cursor.lag_bytes == pytest.approx(run.stats.size_bytes, rel=0.1)


@pytest.mark.parametrize("index", [0, -1], ids=["sealed", "newest"])
def test_a_damaged_record_is_reported_as_one_loss(index) -> None:
    first = Run()
    first.cursor()
    first.put(120)
    first.journal.close()
    inode = first.disk.entries[first.journal.segments(N)[index].path]
    inode.content[len(inode.content) // 2] ^= 1
    run = Run(first.disk)
    cursor = run.cursor()
    assert sum(cursor.acknowledge(record.after, record.position) for record in run.backlog(cursor)) == 119
    assert (cursor.accepted, cursor.waiting, run.lost("c")) == (120, 0, 1)


def test_removing_a_cursor_reports_its_backlog() -> None:
    run = Run()
    run.cursor()
    run.put(7)
    run.journal.remove_cursor("c", lane=N)
    assert [(loss.cause, loss.records) for loss in run.losses] == [(LossCause.DISCARDED, 7)]


@pytest.mark.parametrize("history", [None, SHORT_HISTORY], ids=["plain", "history"])
@seeds(2, of=40)
def test_counts_equal_what_a_reader_finds(seed, history) -> None:
    chance, disk = random.Random(seed), FaultyFileSystem(seed)
    owed = set()  # committed records of `a`, whose limits are never reached
    for _ in range(3):
        run = Run(disk, history=history, compression=chance.choice(list(Compression)))
        assert not run.losses
        cursors = [
            run.cursor("a", streams="a"),
            run.cursor("b", streams="b", max_bytes=1500, keep_ns=chance.choice([40 * SECOND_NS, DAY_NS])),
            run.cursor("c", streams="c", max_bytes=3000, full=OverflowPolicy.THIN),
        ]
        delivered, streams = Counter(), "ab" + "c" * chance.choice([0, 4]) + "h" * chance.choice([2, 20])
        for _ in range(15):
            disk.room = chance.choice([1 << 30] * 5 + [300])
            for stream in chance.choices(streams, k=chance.randrange(80)):
                receipt, position = run.append(stream=stream), run.journal.end(N)
                if stream == "a":
                    receipt.on_commit(lambda position=position: owed.add(position))
            run.tick()
            disk.room = 1 << 30
            run.journal.commit()
            run.journal.maintain()  # a job that starts here runs after the acknowledgements
            for cursor in cursors:
                records = run.backlog(cursor)
                assert cursor.waiting == len(records)
                assert cursor.accepted == delivered[cursor.name] + len(records) + run.lost(cursor.name)
                assert cursor.name != "a" or owed <= set(numbers(records))
                for record in chance.sample(
                    records, int(len(records) * chance.choice([0] * 9 + [0.3, 0.5, 1]))
                ):
                    delivered[cursor.name] += cursor.acknowledge(record.after, record.position)
                    owed.discard(record.position)
            if counts := run.journal.history_counts():
                assert counts.accepted == counts.delivered + counts.waiting + run.lost(None)
        assert LossCause.UNREADABLE not in {loss.cause for loss in run.losses}
        disk = disk.after_crash(seed)


@pytest.mark.parametrize("history", [None, SHORT_HISTORY], ids=["trimming", "compaction and expiry"])
@pytest.mark.parametrize("fault", ["power cut", "full disk"])
def test_a_fault_at_any_point_of_a_rewrite_loses_no_waiting_record(history, fault) -> None:
    before = Run(segment_bytes=1000)
    before.cursor()
    expected = []
    for _ in range(3):
        expected += [(1, seq) for seq in before.put()]
        before.put(8, stream="b")
    before.journal.close()
    for step in range(1, 1000):
        run = Run(before.disk.after_crash(0), history=history, segment_bytes=1000)
        run.journal.commit()
        if fault == "power cut":
            run.disk.crash_at = len(run.disk.operations) + step
        else:
            run.disk.room = 100 * step
        is_finished = False
        with contextlib.suppress(Crash):
            run.tick()
            run.tick(100)
            is_finished = fault == "power cut" or step == 40
        after = Run(run.disk.after_crash(step))
        cursor = after.cursor()
        assert (numbers(after.backlog(cursor)), cursor.waiting, after.losses) == (expected, 3, [])
        if is_finished:
            break
    assert len(rewritten(run.disk)) >= (2 if history else 1)


def test_the_segments_of_many_backlogs_are_measured_in_turns() -> None:
    run, measurements = Run(), Measurements()
    cursor = run.cursor()
    run.put(400)
    segments, cursors = run.journal.segments(N)[:4], [cursor] * 1500
    assert all(item.owed_bytes for item in measurements.update(segments, cursors))
    cursor.drop(run.journal.end(N), LossCause.EXPIRED)
    for outdated in (2, 0):
        assert sum(item.owed_bytes > 0 for item in measurements.update(segments, cursors)) == outdated


@pytest.mark.parametrize("bad_read", range(1, 4))
def test_a_transient_read_error_during_trimming_loses_no_waiting_record(bad_read):
    run = Run(history=None, segment_bytes=1000)
    cursor, expected, reads, open_read = run.cursor(), [], Counter(), run.disk.open_read
    for _ in range(3):
        expected += [(1, seq) for seq in run.put()]
        run.put(8, stream="b")

    def open_garbled(path):
        file = open_read(path)
        reads[path] += 1
        if reads[path] == bad_read:
            file.inode = Inode(bytes(file.inode.content[:100]).ljust(len(file.inode.content), b"?"))
        return file

    run.disk.open_read = open_garbled
    for _ in range(4):
        run.tick(100)
    run.disk.open_read = open_read
    assert reads
    assert (numbers(run.backlog(cursor)), run.losses) == (expected, [])


@pytest.mark.parametrize("stream", "abc")
def test_any_one_of_several_backlogs_blocks_the_journal(stream) -> None:
    run = Run()
    cursors = {
        name: run.cursor(name, streams=name, max_bytes=2000, full=OverflowPolicy.BLOCK) for name in "abc"
    }
    last = run.put(100, stream=stream)[-1]
    run.tick()
    assert run.journal.is_blocked()
    cursors[stream].acknowledge((1, 0), (1, last))
    assert not run.journal.is_blocked()
