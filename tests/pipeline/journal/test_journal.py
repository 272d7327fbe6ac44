"""What was accepted is delivered: over restarts, config changes, full disks and damage, within the bounds."""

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
from gateway.pipeline.journal.journal import Journal, Writing
from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import FaultyFileSystem, Inode
from tests.patience import Limit
from tests.pipeline.journal.support import (
    DAY_NS,
    HERE,
    LAYOUT,
    SMALL,
    Bench,
    N,
    ToldClock,
    again,
    everything,
    numbers,
    points,
    up_to,
)


def test_a_backlog_is_delivered_once_in_order_after_a_restart() -> None:
    one = Bench(FaultyFileSystem())
    cursor = one.cursor()
    one.put(50)
    cursor.acknowledge((1, 0), (1, 20))
    one.journal.close()
    two = again(one)
    cursor = two.cursor()
    assert cursor.low == (1, 20)
    records = two.backlog(cursor)
    assert numbers(records) == up_to(1, 50, 21)
    assert all(item.batch.layout is LAYOUT for item in records)
    for item in records:
        cursor.acknowledge(item.after, item.position)
    assert cursor.low == (1, 50)
    two.journal.close()
    three = again(two)
    assert three.backlog(three.cursor()) == []
    assert three.recovery.messages == ()


def test_each_epoch_is_new_and_nothing_else_may_be_written_in_it() -> None:
    one = Bench(FaultyFileSystem())
    one.put(1)
    one.journal.close()
    two = again(one)
    assert (one.journal.epoch, two.journal.epoch) == (1, 2)
    assert two.journal.end(N) == (2, 0)
    for epoch, seq in ((1, 2), (3, 1), (2, 0)):
        with pytest.raises(InvariantError):
            two.journal.append(
                Batch(layout=LAYOUT, values=(1, 2), received_ns=0, epoch=epoch, seq=seq), lane=N, stream="a"
            )


@pytest.mark.parametrize("damage", ["gone", "zeros", "one slot", "junk"])
def test_a_lost_epoch_file_never_brings_an_epoch_back(damage: str) -> None:
    bench = Bench(FaultyFileSystem())
    for _ in range(4):
        bench.put(3)
        bench.journal.close()
        bench = again(bench)
    assert bench.journal.epoch == 5
    bench.journal.close()
    disk, path = bench.disk, HERE / "epoch"
    assert isinstance(disk, FaultyFileSystem)
    content = bytes(disk.entries[path].content)
    if damage == "gone":
        del disk.entries[path]
    else:
        new = {"zeros": bytes(8192), "one slot": bytes(4096) + content[4096:], "junk": content[:7]}[damage]
        disk.entries[path] = Inode(new)
    after = again(bench)
    assert after.journal.epoch == 6
    assert again(after).journal.epoch == 7
    if damage != "one slot":
        assert "the log counts" in after.recovery.messages[0]


def test_the_epoch_file_alone_keeps_epochs_apart_when_the_log_is_gone() -> None:
    bench = again(again(Bench(FaultyFileSystem())))
    assert isinstance(bench.disk, FaultyFileSystem)
    bench.disk.entries = {HERE / "epoch": bench.disk.entries[HERE / "epoch"]}
    assert again(bench).journal.epoch == 4


def test_a_first_epoch_can_be_given_for_a_new_disk_only() -> None:
    one = Bench(FaultyFileSystem(), first_epoch=1000)
    assert one.journal.epoch == 1000
    assert again(one, first_epoch=5000).journal.epoch == 1001


def test_a_start_on_a_full_disk_still_gets_an_epoch_and_writes_once_there_is_room() -> None:
    one = Bench(FaultyFileSystem())
    one.cursor()
    one.put(3)
    one.journal.close()
    assert isinstance(one.disk, FaultyFileSystem)
    one.disk.room = 0
    two = again(one)
    cursor = two.cursor()
    assert two.journal.epoch == 2
    two.put(2)
    assert two.journal.is_blocked()
    assert two.journal.is_full
    assert numbers(two.backlog(cursor)) == up_to(1, 3)
    one.disk.room = None
    assert two.journal.commit()
    assert not two.journal.is_blocked()
    assert numbers(two.backlog(cursor)) == up_to(1, 3) + up_to(2, 2)


def test_removed_points_drain_under_the_definition_they_were_recorded_with() -> None:
    one = Bench(FaultyFileSystem(), config_version="v1")
    one.cursor()
    one.put(3)
    one.journal.close()
    changed = Layout(device="d", scan="fast", points=points(3), attributes={"site": "north"})
    two = again(one, config_version="v2", layouts=(changed,))
    cursor = two.cursor()
    two.put(3, layout=changed)
    records = two.backlog(cursor)
    assert numbers(records) == up_to(1, 3) + up_to(2, 3)
    old, new = records[0], records[-1]
    assert (old.config_version, new.config_version) == ("v1", "v2")
    assert new.batch.layout is changed
    assert old.batch.layout is not changed
    assert old.batch.layout is records[2].batch.layout
    assert (old.batch.layout.points, old.batch.layout.attributes) == (LAYOUT.points, {"site": "north"})


def test_streams_are_kept_apart_and_the_chain_closes_over_the_others() -> None:
    bench = Bench(FaultyFileSystem())
    mine, both = bench.cursor("mine", streams="a"), bench.cursor("both", streams="ab")
    for _ in range(30):
        bench.put(1, stream="a")
        bench.put(2, stream="b")
    assert numbers(bench.backlog(mine)) == [(1, seq) for seq in range(1, 91, 3)]
    assert numbers(bench.backlog(both)) == up_to(1, 90)
    reader = bench.journal.reader(mine, mine.low)
    for item in everything(reader):
        assert item.stream == "a"
        mine.acknowledge(item.after, item.position)
    mine.acknowledge(*reader.scanned())
    assert mine.low == (1, 90)
    assert len(everything(bench.journal.reader(N, (1, 45)))) == 45


def test_lanes_are_apart() -> None:
    bench = Bench(FaultyFileSystem(), lanes=tuple(Priority))
    normal, alarm = bench.cursor(), bench.cursor(lane=Priority.ALARM)
    bench.put(2)
    bench.put(3, lane=Priority.ALARM)
    bench.put(1)
    assert numbers(bench.backlog(normal)) == [(1, 1), (1, 2), (1, 6)]
    assert numbers(bench.backlog(alarm)) == [(1, 3), (1, 4), (1, 5)]


def test_damage_in_the_middle_is_counted_and_the_rest_delivered() -> None:
    one = Bench(FaultyFileSystem())
    one.cursor()
    one.put(60)
    one.journal.close()
    assert isinstance(one.disk, FaultyFileSystem)
    victim = sorted(path for path in one.disk.entries if path.suffix == ".log")[1]
    content = one.disk.entries[victim].content
    content[len(content) // 2] ^= 0x10
    two = again(one)
    cursor = two.cursor()
    got = numbers(two.backlog(cursor))
    lost = [position for position in up_to(1, 60) if position not in got]
    assert len(lost) == 1
    stats = two.journal.stats()
    assert stats.quarantined_ranges == 1
    damage = stats.quarantined[0]
    assert damage.before is not None
    assert damage.after < lost[0] < damage.before
    assert str(victim.name) in str(damage)
    numbers(two.backlog(cursor))
    assert two.journal.stats().quarantined_ranges == 1  # counted once


def test_records_whose_definition_is_damaged_are_quarantined_never_guessed() -> None:
    one = Bench(FaultyFileSystem(), settings=JournalSettings())
    one.cursor()
    one.put(5)
    one.journal.close()
    assert isinstance(one.disk, FaultyFileSystem)
    path = next(path for path in one.disk.entries if path.suffix == ".log")
    content = one.disk.entries[path].content
    content[content.find(b"rpm")] ^= 1
    two = again(one, settings=JournalSettings())
    two.put(2)
    assert numbers(two.backlog(two.cursor())) == [(2, 1), (2, 2)]
    reasons = [str(damage) for damage in two.journal.stats().quarantined]
    assert len(reasons) == 6
    assert sum("definition of its layout" in reason for reason in reasons) == 5


def saves(disk: FaultyFileSystem) -> list[tuple[Inode, record.Entry]]:
    """Every save of cursors in the only segment there is."""
    path = next(path for path in disk.entries if path.suffix == ".log")
    _, salt = parse_name(path.name) or (0, 0)
    inode = disk.entries[path]
    found = record.entries(bytes(inode.content), HEADER_BYTES, salt, 0)
    return [(inode, entry) for entry in found if entry.type == RecordType.CURSORS]


def test_a_new_cursor_whose_first_save_is_damaged_does_not_lose_its_start() -> None:
    one = Bench(FaultyFileSystem(), settings=JournalSettings())
    one.cursor("first")
    one.put(5)
    one.cursor("late")
    one.put(5)
    assert isinstance(one.disk, FaultyFileSystem)
    inode, entry = saves(one.disk)[-1]
    inode.content[entry.end - 1] ^= 1
    two = again(one, settings=JournalSettings())
    assert set(up_to(1, 10, 6)) <= set(numbers(two.backlog(two.cursor("late"))))


def test_lost_cursors_mean_everything_again() -> None:
    one = Bench(FaultyFileSystem(), settings=JournalSettings())
    cursor = one.cursor()
    one.put(5)
    cursor.acknowledge((1, 0), (1, 3))
    one.journal.close()
    assert isinstance(one.disk, FaultyFileSystem)
    for inode, entry in saves(one.disk):
        inode.content[entry.end - 1] ^= 1
    two = again(one, settings=JournalSettings())
    assert two.recovery.lanes[0].is_cursors_lost
    assert "delivered again" in two.recovery.messages[-1]
    assert numbers(two.backlog(two.cursor())) == up_to(1, 5)


def test_a_failed_disk_refuses_and_says_why() -> None:
    bench = Bench(FaultyFileSystem())
    bench.put(1)
    assert isinstance(bench.disk, FaultyFileSystem)
    bench.disk.sync_error = errno.EIO
    bench.put(1)
    with pytest.raises(StorageError, match="nothing more is written"):
        bench.append()
    assert bench.journal.failure is not None
    assert bench.journal.is_blocked()
    bench.journal.maintain()
    with pytest.raises(StorageError):
        bench.journal.close()


def test_a_failure_is_told_once_to_the_owner() -> None:
    disk, told = FaultyFileSystem(), []
    journal = Journal(
        HERE,
        filesystem=disk,
        lanes=(N,),
        config_version="v1",
        notify=lambda call: call(),
        clock=ToldClock(),
        on_failure=told.append,
        boot_id="boot-1",
        writing=Writing.CALLER,
    )
    journal.open()
    disk.write_error = errno.EROFS
    assert not journal.commit()
    assert not journal.commit()
    assert [type(failure) for failure in told] == [StorageError]


def test_a_start_that_fails_lets_go_of_the_lock(tmp_path: Path) -> None:
    (tmp_path / "normal").write_text("not a directory")
    with pytest.raises(StorageError, match="cannot open"):
        Run(tmp_path, JournalSettings())
    (tmp_path / "normal").unlink()
    run = Run(tmp_path, JournalSettings())
    with pytest.raises(StorageError, match="another process"):
        Run(tmp_path, JournalSettings())
    run.journal.close()


def test_a_buffer_smaller_than_a_few_marks_is_refused() -> None:
    with pytest.raises(ConfigError, match="expected at least 400"):
        Bench(FaultyFileSystem()).cursor(max_bytes=100)


def test_a_large_backlog_opens_by_its_footers_and_its_last_segment() -> None:
    one = Bench(FaultyFileSystem())
    one.cursor()
    one.put(3000)
    one.journal.close()
    disk = one.disk
    assert isinstance(disk, FaultyFileSystem)
    files = len([path for path in disk.entries if path.suffix == ".log"])
    disk.reads = 0
    two = again(one)
    assert files >= 150
    assert disk.reads <= files + 10  # one for each footer
    assert two.recovery.lanes[0].end == (1, 3000)
    assert len(two.backlog(two.cursor())) == 3000


class Run:
    """A real journal with its thread, and a reader beside it."""

    def __init__(self, directory: Path, settings: JournalSettings) -> None:
        self.journal = Journal(
            directory,
            filesystem=RealFileSystem(),
            lanes=(N,),
            settings=settings,
            config_version="v1",
            notify=lambda call: call(),
            clock=ToldClock(),
            boot_id="boot-1",
        )
        self.journal.open()

    def cursor(self) -> Cursor:
        return self.journal.cursor(
            "c", lane=N, streams=frozenset("a"), keep_ns=DAY_NS, max_bytes=1 << 30, full=OverflowPolicy.BLOCK
        )


def test_a_reader_beside_the_writer_sees_every_committed_record_once_in_order(tmp_path: Path) -> None:
    run = Run(tmp_path, JournalSettings(segment_bytes=20_000, commit_interval_ms=1))
    cursor, count = run.cursor(), 5000
    got: list[tuple[int, int]] = []

    def follow() -> None:
        reader = run.journal.reader(cursor, cursor.low)
        limit = Limit(30)
        while len(got) < count and not limit.passed():
            got.extend(numbers(reader.read(3000)))
        reader.close()

    thread = threading.Thread(target=follow)
    thread.start()
    for seq in range(1, count + 1):
        batch = Batch(layout=LAYOUT, values=(seq, 1), received_ns=seq, epoch=1, seq=seq)
        run.journal.append(batch, lane=N, stream="a")
    thread.join()
    assert got == up_to(1, count)
    cursor.acknowledge((1, 0), (1, count))
    run.journal.maintain()
    run.journal.close()
    assert run.journal.stats().lanes[0].segments == 1


@pytest.mark.parametrize("together", [2, 7, 40, 100])
def test_what_is_appended_together_stands_as_if_it_were_appended_alone(together: int) -> None:
    """In segments as full, with the same marks, and readable each by itself."""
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
    assert numbers(everything(several.journal.reader(N, (0, 0)))) == up_to(1, 200)
    one, other = (
        [(segment.after, segment.last, segment.size) for segment in bench.journal.segments(N)]
        for bench in (alone, several)
    )
    assert len(one) > 3
    assert one == other


def test_a_closed_reader_goes_on_where_it_was() -> None:
    bench = Bench(FaultyFileSystem())
    cursor = bench.cursor()
    bench.put(40)
    reader, got = bench.journal.reader(cursor, cursor.low), []
    while not reader.is_at_end:
        got += numbers(reader.read(OVERHEAD_BYTES * 4))
        reader.close()
    assert got == up_to(1, 40)


def test_small_settings_are_what_these_tests_think_they_are() -> None:
    assert SMALL.mark_bytes == 100
