"""Accepted records are delivered across restarts, configuration changes, full disks and damage, within the
limits.
"""

from __future__ import annotations

import errno
import threading
from pathlib import Path

import pytest

from gateway.core.batch import Batch
from gateway.core.errors import ConfigError, InvariantError, StorageError
from gateway.core.point import Layout, Priority
from gateway.disk import record
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.record import OVERHEAD_BYTES
from gateway.disk.segment import HEADER_BYTES, parse_name
from gateway.pipeline.journal.codec import RecordType
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.journal import Journal, WriteMode
from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import FaultyFileSystem, Inode
from tests.pipeline.journal.support import (
    DAY_NS,
    JOURNAL_DIR,
    LAYOUT,
    SMALL,
    Bench,
    ManualClock,
    N,
    numbers,
    points,
    positions_up_to,
    read_all,
    reopen,
)
from tests.support.timeouts import Deadline


def test_a_backlog_is_delivered_once_in_order_after_a_restart() -> None:
    first_run = Bench(FaultyFileSystem())
    cursor = first_run.cursor()
    first_run.put(50)
    cursor.acknowledge((1, 0), (1, 20))
    first_run.journal.close()
    second_run = reopen(first_run)
    cursor = second_run.cursor()
    assert cursor.low == (1, 20)
    records = second_run.backlog(cursor)
    assert numbers(records) == positions_up_to(1, 50, 21)
    assert all(item.batch.layout is LAYOUT for item in records)
    for item in records:
        cursor.acknowledge(item.after, item.position)
    assert cursor.low == (1, 50)
    second_run.journal.close()
    third_run = reopen(second_run)
    assert third_run.backlog(third_run.cursor()) == []
    assert third_run.recovery.messages == ()


def test_each_run_has_a_new_epoch_and_rejects_invalid_positions() -> None:
    first_run = Bench(FaultyFileSystem())
    first_run.put(1)
    first_run.journal.close()
    second_run = reopen(first_run)
    assert (first_run.journal.epoch, second_run.journal.epoch) == (1, 2)
    assert second_run.journal.end(N) == (2, 0)
    for epoch, seq in ((1, 2), (3, 1), (2, 0)):
        with pytest.raises(InvariantError):
            second_run.journal.append(
                Batch(layout=LAYOUT, values=(1, 2), received_ns=0, epoch=epoch, seq=seq), lane=N, stream="a"
            )


@pytest.mark.parametrize("damage", ["gone", "zeros", "one slot", "junk"])
def test_lost_epoch_file_never_causes_an_epoch_to_be_reused(damage: str) -> None:
    bench = Bench(FaultyFileSystem())
    for _ in range(4):
        bench.put(3)
        bench.journal.close()
        bench = reopen(bench)
    assert bench.journal.epoch == 5
    bench.journal.close()
    disk, path = bench.disk, JOURNAL_DIR / "epoch"
    assert isinstance(disk, FaultyFileSystem)
    content = bytes(disk.entries[path].content)
    if damage == "gone":
        del disk.entries[path]
    else:
        new = {"zeros": bytes(8192), "one slot": bytes(4096) + content[4096:], "junk": content[:7]}[damage]
        disk.entries[path] = Inode(new)
    after = reopen(bench)
    assert after.journal.epoch == 6
    assert reopen(after).journal.epoch == 7
    if damage != "one slot":
        assert "using the log's epoch" in after.recovery.messages[0]


def test_epoch_file_alone_prevents_epoch_reuse_when_the_log_is_lost() -> None:
    bench = reopen(reopen(Bench(FaultyFileSystem())))
    assert isinstance(bench.disk, FaultyFileSystem)
    bench.disk.entries = {JOURNAL_DIR / "epoch": bench.disk.entries[JOURNAL_DIR / "epoch"]}
    assert reopen(bench).journal.epoch == 4


@pytest.mark.parametrize(("clock_s", "epoch"), [(5000, 5000), (1000, 1001), (1, 1001), (1 << 32, 1001)])
def test_epoch_catches_up_with_a_plausible_clock_and_never_goes_back(clock_s: int, epoch: int) -> None:
    first_run = Bench(FaultyFileSystem(), first_epoch=1000)
    assert first_run.journal.epoch == 1000
    journal = reopen(first_run, first_epoch=clock_s).journal
    assert (journal.epoch, journal.counted_epoch) == (epoch, 1001)


def test_start_on_a_full_disk_gets_an_epoch_and_writes_once_space_is_free() -> None:
    first_run = Bench(FaultyFileSystem())
    first_run.cursor()
    first_run.put(3)
    first_run.journal.close()
    assert isinstance(first_run.disk, FaultyFileSystem)
    first_run.disk.room = 0
    second_run = reopen(first_run)
    cursor = second_run.cursor()
    assert second_run.journal.epoch == 2
    second_run.put(2)
    assert second_run.journal.is_blocked()
    assert second_run.journal.is_full
    assert numbers(second_run.backlog(cursor)) == positions_up_to(1, 3)
    first_run.disk.room = None
    assert second_run.journal.commit()
    assert not second_run.journal.is_blocked()
    assert numbers(second_run.backlog(cursor)) == positions_up_to(1, 3) + positions_up_to(2, 2)


def test_removed_points_drain_under_the_definition_they_were_recorded_with() -> None:
    first_run = Bench(FaultyFileSystem(), config_version="v1")
    first_run.cursor()
    first_run.put(3)
    first_run.journal.close()
    changed = Layout(device="d", scan="fast", points=points(3), attributes={"site": "north"})
    second_run = reopen(first_run, config_version="v2", layouts=(changed,))
    cursor = second_run.cursor()
    second_run.put(3, layout=changed)
    records = second_run.backlog(cursor)
    assert numbers(records) == positions_up_to(1, 3) + positions_up_to(2, 3)
    old, new = records[0], records[-1]
    assert (old.config_version, new.config_version) == ("v1", "v2")
    assert new.batch.layout is changed
    assert old.batch.layout is not changed
    assert old.batch.layout is records[2].batch.layout
    assert (old.batch.layout.points, old.batch.layout.attributes) == (LAYOUT.points, {"site": "north"})


def test_streams_are_separate_and_acknowledgements_span_other_streams() -> None:
    bench = Bench(FaultyFileSystem())
    cursor_a, cursor_ab = bench.cursor("mine", streams="a"), bench.cursor("both", streams="ab")
    for _ in range(30):
        bench.put(1, stream="a")
        bench.put(2, stream="b")
    assert numbers(bench.backlog(cursor_a)) == [(1, seq) for seq in range(1, 91, 3)]
    assert numbers(bench.backlog(cursor_ab)) == positions_up_to(1, 90)
    reader = bench.journal.reader(cursor_a, cursor_a.low)
    for item in read_all(reader):
        assert item.stream == "a"
        cursor_a.acknowledge(item.after, item.position)
    cursor_a.acknowledge(item.position, reader.position)
    assert cursor_a.low == (1, 90)
    assert len(read_all(bench.journal.reader(N, (1, 45)))) == 45


def test_lanes_are_separate() -> None:
    bench = Bench(FaultyFileSystem(), lanes=tuple(Priority))
    normal, alarm = bench.cursor(), bench.cursor(lane=Priority.ALARM)
    bench.put(2)
    bench.put(3, lane=Priority.ALARM)
    bench.put(1)
    assert numbers(bench.backlog(normal)) == [(1, 1), (1, 2), (1, 6)]
    assert numbers(bench.backlog(alarm)) == [(1, 3), (1, 4), (1, 5)]


def test_damage_in_the_middle_is_counted_and_the_rest_delivered() -> None:
    first_run = Bench(FaultyFileSystem())
    first_run.cursor()
    first_run.put(60)
    first_run.journal.close()
    assert isinstance(first_run.disk, FaultyFileSystem)
    victim = sorted(path for path in first_run.disk.entries if path.suffix == ".log")[1]
    content = first_run.disk.entries[victim].content
    content[len(content) // 2] ^= 0x10
    second_run = reopen(first_run)
    cursor = second_run.cursor()
    positions = numbers(second_run.backlog(cursor))
    lost = [position for position in positions_up_to(1, 60) if position not in positions]
    assert len(lost) == 1
    stats = second_run.journal.stats()
    assert stats.quarantined_ranges == 1
    damage = stats.quarantined[0]
    assert damage.before is not None
    assert damage.after < lost[0] < damage.before
    assert str(victim.name) in str(damage)
    numbers(second_run.backlog(cursor))
    assert second_run.journal.stats().quarantined_ranges == 1  # counted once


def test_records_whose_definition_is_damaged_are_quarantined_never_guessed() -> None:
    first_run = Bench(FaultyFileSystem(), settings=JournalSettings())
    first_run.cursor()
    first_run.put(5)
    first_run.journal.close()
    assert isinstance(first_run.disk, FaultyFileSystem)
    path = next(path for path in first_run.disk.entries if path.suffix == ".log")
    content = first_run.disk.entries[path].content
    content[content.find(b"rpm")] ^= 1
    second_run = reopen(first_run, settings=JournalSettings())
    second_run.put(2)
    assert numbers(second_run.backlog(second_run.cursor())) == [(2, 1), (2, 2)]
    reasons = [str(damage) for damage in second_run.journal.stats().quarantined]
    assert len(reasons) == 6
    assert sum("definition of its layout" in reason for reason in reasons) == 5


def saves(disk: FaultyFileSystem) -> list[tuple[Inode, record.SegmentRecord]]:
    """Return every cursor record in the only segment."""
    path = next(path for path in disk.entries if path.suffix == ".log")
    _, salt = parse_name(path.name) or (0, 0)
    inode = disk.entries[path]
    entries = record.entries(bytes(inode.content), HEADER_BYTES, salt, 0)
    return [(inode, entry) for entry in entries if entry.type == RecordType.CURSORS]


def test_a_new_cursor_whose_first_save_is_damaged_does_not_lose_its_start() -> None:
    first_run = Bench(FaultyFileSystem(), settings=JournalSettings())
    first_run.cursor("first")
    first_run.put(5)
    first_run.cursor("late")
    first_run.put(5)
    assert isinstance(first_run.disk, FaultyFileSystem)
    inode, entry = saves(first_run.disk)[-1]
    inode.content[entry.end - 1] ^= 1
    second_run = reopen(first_run, settings=JournalSettings())
    assert set(positions_up_to(1, 10, 6)) <= set(numbers(second_run.backlog(second_run.cursor("late"))))


def test_everything_is_redelivered_if_the_cursors_are_lost() -> None:
    first_run = Bench(FaultyFileSystem(), settings=JournalSettings())
    cursor = first_run.cursor()
    first_run.put(5)
    cursor.acknowledge((1, 0), (1, 3))
    first_run.journal.close()
    assert isinstance(first_run.disk, FaultyFileSystem)
    for inode, entry in saves(first_run.disk):
        inode.content[entry.end - 1] ^= 1
    second_run = reopen(first_run, settings=JournalSettings())
    assert second_run.recovery.lanes[0].is_cursors_lost
    assert "delivered again" in second_run.recovery.messages[-1]
    assert numbers(second_run.backlog(second_run.cursor())) == positions_up_to(1, 5)


def test_append_after_a_disk_failure_raises_with_the_reason() -> None:
    bench = Bench(FaultyFileSystem())
    bench.put(1)
    assert isinstance(bench.disk, FaultyFileSystem)
    bench.disk.sync_error = errno.EIO
    bench.put(1)
    with pytest.raises(StorageError, match="writing has stopped"):
        bench.append()
    assert bench.journal.failure is not None
    assert bench.journal.is_blocked()
    bench.journal.maintain()
    with pytest.raises(StorageError):
        bench.journal.close()


def test_failure_callback_is_called_once() -> None:
    disk, failures = FaultyFileSystem(), []
    journal = Journal(
        JOURNAL_DIR,
        filesystem=disk,
        lanes=(N,),
        config_version="v1",
        notify=lambda call: call(),
        clock=ManualClock(),
        on_failure=failures.append,
        boot_id="boot-1",
        writing=WriteMode.CALLER,
    )
    journal.open()
    disk.write_error = errno.EROFS
    assert not journal.commit()
    assert not journal.commit()
    assert [type(failure) for failure in failures] == [StorageError]


def test_failed_start_releases_the_lock(tmp_path: Path) -> None:
    (tmp_path / "normal").write_text("not a directory")
    with pytest.raises(StorageError, match="cannot open"):
        Run(tmp_path, JournalSettings())
    (tmp_path / "normal").unlink()
    run = Run(tmp_path, JournalSettings())
    with pytest.raises(StorageError, match="another process"):
        Run(tmp_path, JournalSettings())
    run.journal.close()


def test_a_buffer_smaller_than_a_few_marks_is_rejected() -> None:
    with pytest.raises(ConfigError, match="expected at least 400"):
        Bench(FaultyFileSystem()).cursor(max_bytes=100)


@pytest.mark.slow
def test_opening_a_large_backlog_reads_only_footers_and_the_last_segment() -> None:
    first_run = Bench(FaultyFileSystem())
    first_run.cursor()
    first_run.put(3000)
    first_run.journal.close()
    disk = first_run.disk
    assert isinstance(disk, FaultyFileSystem)
    files = len([path for path in disk.entries if path.suffix == ".log"])
    disk.reads = 0
    second_run = reopen(first_run)
    assert files >= 150
    assert disk.reads <= files + 10  # one for each footer
    assert second_run.recovery.lanes[0].end == (1, 3000)
    assert len(second_run.backlog(second_run.cursor())) == 3000


class Run:
    """A journal on the real file system, with its writer thread."""

    def __init__(self, directory: Path, settings: JournalSettings) -> None:
        self.journal = Journal(
            directory,
            filesystem=RealFileSystem(),
            lanes=(N,),
            settings=settings,
            config_version="v1",
            notify=lambda call: call(),
            clock=ManualClock(),
            boot_id="boot-1",
        )
        self.journal.open()

    def cursor(self) -> Cursor:
        return self.journal.cursor(
            "c", lane=N, streams=frozenset("a"), keep_ns=DAY_NS, max_bytes=1 << 30, full=OverflowPolicy.BLOCK
        )


@pytest.mark.slow
def test_concurrent_reader_sees_every_committed_record_once_in_order(tmp_path: Path) -> None:
    run = Run(tmp_path, JournalSettings(segment_bytes=20_000, commit_interval_ms=1))
    cursor, count = run.cursor(), 5000
    positions: list[tuple[int, int]] = []

    def follow() -> None:
        reader = run.journal.reader(cursor, cursor.low)
        limit = Deadline(30)
        while len(positions) < count and not limit.has_expired():
            positions.extend(numbers(reader.read(3000)))
        reader.close()

    thread = threading.Thread(target=follow)
    thread.start()
    for seq in range(1, count + 1):
        batch = Batch(layout=LAYOUT, values=(seq, 1), received_ns=seq, epoch=1, seq=seq)
        run.journal.append(batch, lane=N, stream="a")
    thread.join()
    assert positions == positions_up_to(1, count)
    cursor.acknowledge((1, 0), (1, count))
    run.journal.maintain()
    run.journal.close()
    assert run.journal.stats().lanes[0].segments == 1


@pytest.mark.parametrize("together", [2, 7, 40, 100])
def test_append_all_stores_the_same_as_separate_appends(together: int) -> None:
    """The segments are equally full, have the same marks, and can each be read independently."""
    alone, several = Bench(FaultyFileSystem()), Bench(FaultyFileSystem())
    for bench in (alone, several):
        bench.cursor()
    alone.put(200)
    batches = [
        (Batch(layout=LAYOUT, values=(seq, 1), received_ns=several.clock.wall_ns(), epoch=1, seq=seq), "a")
        for seq in range(1, 201)
    ]
    for first in range(0, 200, together):
        receipt = several.journal.append_all(batches[first : first + together], lane=N)
        several.journal.commit()
        assert receipt.is_committed()
    assert numbers(read_all(several.journal.reader(N, (0, 0)))) == positions_up_to(1, 200)
    expected, other = (
        [(segment.after, segment.last, segment.size) for segment in bench.journal.segments(N)]
        for bench in (alone, several)
    )
    assert len(expected) > 3
    assert expected == other


def test_append_all_counts_mixed_streams_like_separate_appends() -> None:
    def backlogs(together):
        bench = Bench(FaultyFileSystem())
        cursors = [bench.cursor(streams, streams=streams) for streams in ("a", "b", "ab")]
        batches = [
            (Batch(layout=LAYOUT, values=(seq, 1), received_ns=0, epoch=1, seq=seq), stream)
            for seq, stream in enumerate("aaabbab" * 3, start=1)
        ]
        for first in range(0, len(batches), together):
            bench.journal.append_all(batches[first : first + together], lane=N)
        return [
            (cursor.accepted, cursor.backlog.records, part.after, part.upto, part.records, part.plain_bytes)
            for cursor in cursors
            for part in cursor.backlog.slices
        ]

    assert backlogs(9) == backlogs(1) != []


def test_closed_reader_resumes_at_its_position() -> None:
    bench = Bench(FaultyFileSystem())
    cursor = bench.cursor()
    bench.put(40)
    reader, positions = bench.journal.reader(cursor, cursor.low), []
    while not reader.is_at_end:
        positions += numbers(reader.read(OVERHEAD_BYTES * 4))
        reader.close()
    assert positions == positions_up_to(1, 40)


def test_small_settings_have_the_assumed_mark_size() -> None:
    assert SMALL.mark_bytes == 100
