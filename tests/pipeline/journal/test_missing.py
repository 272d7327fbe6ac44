"""A journal file that is missing, truncated or replaced with an older copy is detected at the next start."""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.core.history import HistoryQuery, RunningEpoch
from gateway.core.point import Priority
from gateway.core.samples import Gap, GapReason, Sample
from gateway.pipeline.journal.inspection import inspect_journal
from gateway.pipeline.journal.inventory import MissingRange
from tests.disk.faulty import FaultyFileSystem, Inode
from tests.pipeline.journal.support import JOURNAL_DIR, SECOND_NS, Bench, N, numbers
from tests.support.seeds import seeds

Files = list[Path]
STREAMS = "ab"


def fill(disk: FaultyFileSystem, *, count: int = 60, is_closed: bool = True) -> Bench:
    """Write alternating records of two streams over several segments.

    Each stream has a cursor that acknowledges nothing.
    """
    bench = Bench(disk)
    bench.cursor("c", streams="a")
    bench.cursor("d", streams="b")
    for number in range(count):
        bench.put(stream=STREAMS[number % 2])
        bench.clock.now_ns += SECOND_NS // 10
    bench.journal.maintain()
    bench.journal.commit()
    bench.journal.commit()
    if is_closed:
        bench.journal.close()
    return bench


def segments(disk: FaultyFileSystem) -> Files:
    return sorted(path for path in disk.entries if path.suffix == ".log")


def reopen(disk: FaultyFileSystem) -> tuple[Bench, list[MissingRange]]:
    bench = Bench(disk)
    return bench, [entry for lane in bench.recovery.lanes for entry in lane.missing]


def remove(*indexes: int) -> Callable[[FaultyFileSystem], None]:
    def harm(disk: FaultyFileSystem) -> None:
        for path in [segments(disk)[index] for index in indexes]:
            del disk.entries[path]

    return harm


def remove_all(disk: FaultyFileSystem) -> None:
    remove(*range(len(segments(disk))))(disk)


def cut(index: int) -> Callable[[FaultyFileSystem], None]:
    def harm(disk: FaultyFileSystem) -> None:
        inode = disk.entries[segments(disk)[index]]
        inode.content = inode.content[: len(inode.content) // 2]

    return harm


@pytest.mark.diagonal
@pytest.mark.parametrize("is_closed", [True, False])
@pytest.mark.parametrize(
    "harm",
    [remove(0), remove(1), remove(-1), remove(0, -1), remove(1, 2), remove_all, cut(0), cut(1), cut(-1)],
)
def test_missing_records_are_reported_and_counted(
    harm: Callable[[FaultyFileSystem], None], is_closed: bool
) -> None:
    disk = FaultyFileSystem()
    before = fill(disk, is_closed=is_closed)
    assert len(segments(disk)) >= 4
    harm(disk)
    bench, missing = reopen(disk)
    left = numbers(bench.backlog(cursor := bench.cursor("c", streams="a")))
    lost = {(1, seq) for seq in range(1, before.seq + 1, 2)} - set(left)
    assert lost
    assert sum((entry.records or {}).get("a", 0) for entry in missing) == len(lost)
    missing_files = [entry for entry in missing if entry.reason == "the file is missing"]
    assert all(
        entry.values == {stream: 2 * count for stream, count in entry.records.items()}
        for entry in missing_files
    )
    assert all(any(entry.after < position <= entry.upto for entry in missing) for position in lost)
    assert cursor.dropped == len(lost)
    assert bench.journal.missing_records >= len(lost)
    messages = [line for line in bench.recovery.messages if "missing" in line]
    assert len(messages) == len(missing)
    assert all(entry.name in line for entry, line in zip(missing, messages, strict=True))
    bench.put(40)
    bench.journal.close()
    restarted, missing = reopen(disk)
    assert not missing  # it is reported only once
    cursor = restarted.cursor("c", streams="a")
    assert cursor.dropped == len(lost)
    assert len(restarted.backlog(cursor)) == len(left) + 40


def test_an_older_copy_of_all_files_of_a_lane_is_noticed() -> None:
    disk = FaultyFileSystem()
    fill(disk, count=10)
    copy = {path: bytes(disk.entries[path].content) for path in segments(disk)}
    bench = Bench(disk)
    bench.cursor("c", streams="a")
    bench.put(50)
    bench.journal.close()
    remove_all(disk)
    for path, content in copy.items():
        disk.entries[path] = Inode(content)
    after, missing = reopen(disk)
    assert sum(entry.count_of("a") for entry in missing) == 50
    cursor = after.cursor("c", streams="a")
    assert len(after.backlog(cursor)) == 5
    assert cursor.dropped == 50


def test_missing_file_with_only_delivered_records_counts_as_no_drop() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.journal._lanes[N].keeps_history = True
    cursor = bench.cursor("c", streams="a")
    bench.put(60)
    cursor.acknowledge((1, 0), (1, 60))
    bench.journal.close()
    remove(1)(disk)
    after, missing = reopen(disk)
    assert [entry.reason for entry in missing] == ["the file is missing"]
    assert after.cursor("c", streams="a").dropped == 0


@seeds(3, of=6)
def test_deliberately_deleted_segments_are_not_reported_as_missing(seed: int) -> None:
    disk, chance = FaultyFileSystem(seed), random.Random(seed)
    last = (0, 0)
    for _ in range(5):
        bench, missing = reopen(disk)
        assert not missing
        cursor = bench.cursor("c", streams="a")
        for _ in range(chance.randrange(80)):
            bench.put()
            if chance.random() < 0.5:
                upto = bench.journal.end(N)
                cursor.acknowledge(last, upto)
                last = upto
            bench.journal.maintain()
        if chance.random() < 0.5:
            bench.journal.close()


def test_a_run_of_an_older_version_in_between_raises_no_alarm() -> None:
    disk = FaultyFileSystem()
    fill(disk)
    inventory = {path: inode for path, inode in disk.entries.items() if path.name.startswith("normal.")}
    older = Bench(disk)
    cursor = older.cursor("c", streams="a")
    cursor.acknowledge((1, 0), (1, 60))
    older.journal.maintain()
    older.journal.close()
    contents = {path: bytes(inode.content) for path, inode in inventory.items()}
    fresh = FaultyFileSystem()
    fill(fresh)
    for path in contents:  # an older version leaves the inventory of the previous run unchanged
        disk.entries[path] = fresh.entries[path]
    _, missing = reopen(disk)
    assert not missing


def test_without_an_inventory_a_gap_between_two_files_is_noticed_once() -> None:
    disk = FaultyFileSystem()
    fill(disk)
    for path in [path for path in disk.entries if path.name.startswith("normal.")]:
        del disk.entries[path]
    remove(1)(disk)
    bench, missing = reopen(disk)
    assert len(missing) == 1
    assert missing[0].records is None
    assert bench.cursor("c", streams="a").dropped == 1
    bench.journal.close()
    assert not reopen(disk)[1]


def test_deletion_on_a_full_disk_raises_no_alarm_later() -> None:
    disk = FaultyFileSystem()
    bench = fill(disk, is_closed=False)
    bench.cursor("d", streams="b").skip_to(bench.journal.end(N))
    for path in [path for path in disk.entries if path.suffix == ".first"]:
        del disk.entries[path]
    disk.room = 0
    cursor = bench.cursor("c", streams="a")
    cursor.acknowledge((1, 0), (1, 60))
    bench.journal.maintain()
    bench.journal.commit()
    assert (disk.room or 0) > 0
    _, missing = reopen(disk)
    assert not missing


def test_inspection_reports_missing_files() -> None:
    disk = FaultyFileSystem()
    fill(disk)
    remove(1)(disk)
    view = next(view for view in inspect_journal(JOURNAL_DIR, disk) if view.priority is Priority.NORMAL)
    assert [entry.reason for entry in view.missing] == ["the file is missing"]


def test_history_reports_a_gap_for_a_missing_file() -> None:
    disk = FaultyFileSystem()
    before = Bench(disk)
    before.journal._lanes[N].keeps_history = True
    for _ in range(60):
        before.put()
        before.clock.now_wall_ns += SECOND_NS
    before.journal.close()
    remove(1)(disk)
    bench = Bench(disk)
    query = HistoryQuery(wanted=lambda device, tag: tag == "t0", from_ns=0, to_ns=1 << 62)
    pages = bench.journal.historian().query(query, RunningEpoch(before.clock.now_wall_ns, 2))
    try:
        while True:
            next(pages)
    except StopIteration as stop:
        rows = stop.value.rows
    gaps = [row for row in rows if isinstance(row, Gap) and row.why is GapReason.DAMAGED]
    assert len(gaps) == 1
    seen = [row.time_ns for row in rows if isinstance(row, Sample)]
    assert not [time_ns for time_ns in seen if gaps[0].from_ns < time_ns < gaps[0].to_ns]
    assert gaps[0].to_ns - gaps[0].from_ns == (60 - len(seen) + 1) * SECOND_NS
