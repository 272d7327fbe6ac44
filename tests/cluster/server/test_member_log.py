"""A member's log returns what was synced after any truncation or corruption, or reports what it lost."""

from __future__ import annotations

import errno
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from gateway.cluster.algorithms.paxos import PaxosAlgorithm
from gateway.cluster.consensus.paxos.settings import Settings
from gateway.cluster.consensus.strategy import Kind, Members, Record
from gateway.cluster.server.log import GroupId, Loss, MemberLog, RecoveredRecord
from gateway.cluster.server.node import _Recovery
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from tests.disk.faulty import Crash, FaultyFileSystem, Inode
from tests.support.descriptors import open_descriptors

HERE = Path("/log")


def make(
    disk: FaultyFileSystem,
    *,
    carry: Callable[[], Sequence[tuple[GroupId, Sequence[Record]]]] = lambda: (),
    segment_bytes: int = 600,
) -> MemberLog:
    salts = iter(range(1000, 100_000, 7))
    return MemberLog(
        HERE, filesystem=disk, notify=lambda call: call(), wall_ns=lambda: 0, carry=carry,
        salt=lambda: next(salts), segment_bytes=segment_bytes,
    )  # fmt: skip


def open_log(disk: FaultyFileSystem, **more: Any) -> tuple[MemberLog, list[RecoveredRecord], Loss | None]:
    log = make(disk, **more)
    recovered: list[RecoveredRecord] = []
    loss = log.open(recovered.append)
    return log, recovered, loss


def entry(index: int, term: int = 1, data: bytes = b"") -> Record:
    return Record(Kind.COMMAND, index, term, data or b"entry %d" % index)


def write(log: MemberLog, group: GroupId, *records: Record) -> None:
    """Append records and wait until they are durable."""
    receipt = log.append(group, records)
    assert log.writer.step()
    log.writer.collect()
    assert receipt.is_committed()


def records(recovered: list[RecoveredRecord], group: GroupId = 1) -> list[Record]:
    return [item.record for item in recovered if item.group == group]


def copy(disk: FaultyFileSystem, path: Path, content: bytes) -> FaultyFileSystem:
    """Return a copy of the disk with one file replaced."""
    other = FaultyFileSystem()
    other.entries = {name: Inode(bytes(inode.content)) for name, inode in disk.entries.items()}
    other.entries[path] = Inode(content)
    other.durable_entries = dict(other.entries)
    return other


def filled_disk(count: int) -> tuple[FaultyFileSystem, list[Record]]:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk, segment_bytes=10_000)
    written = [Record(Kind.STATE, 0, 1, b"vote"), *(entry(index) for index in range(1, count))]
    for record in written:
        write(log, 1, record)
    return disk, written


def test_records_are_read_back_in_order_for_every_group() -> None:
    disk = FaultyFileSystem()
    log, recovered, loss = open_log(disk)
    assert (recovered, loss) == ([], None)
    for index in range(1, 30):
        write(log, 1 + index % 2, entry(index))
    _, recovered, loss = open_log(disk)
    assert loss is None
    assert records(recovered, 1) == [entry(index) for index in range(2, 30, 2)]
    assert records(recovered, 2) == [entry(index) for index in range(1, 30, 2)]
    assert [item.number for item in recovered] == list(range(1, 30))


def test_log_truncated_anywhere_keeps_earlier_records_and_accepts_writes() -> None:
    """This is what a crash leaves. The missing records were never acknowledged as durable."""
    disk, written = filled_disk(6)
    (path,) = disk.entries
    content = bytes(disk.entries[path].content)
    seen = set()
    for length in range(len(content)):
        log, recovered, loss = open_log(copy(disk, path, content[:length]), segment_bytes=10_000)
        assert loss is None, length
        assert records(recovered) == written[: len(recovered)], length
        seen.add(len(recovered))
        write(log, 1, entry(100))
    assert seen == set(range(len(written) + 1))  # all records remain if only preallocated space is missing


@pytest.mark.integration
def test_every_flipped_bit_is_detected_or_in_the_last_write() -> None:
    """Corruption before a later sync is reported as a loss, and never yields a different record."""
    disk, written = filled_disk(4)
    (path,) = disk.entries
    content = bytes(disk.entries[path].content)
    for bit in range(len(content) * 8):
        corrupted = bytearray(content)
        corrupted[bit // 8] ^= 1 << bit % 8
        _, recovered, loss = open_log(copy(disk, path, bytes(corrupted)), segment_bytes=10_000)
        assert all(record in written for record in records(recovered)), bit
        if loss is None:
            assert records(recovered) in (written, written[:-1]), bit
        else:
            assert loss.reasons, bit


def test_missing_segment_is_a_loss() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk)
    for index in range(1, 40):
        write(log, 1, entry(index))
    middle = sorted(disk.entries)[1]
    del disk.entries[middle]
    _, _, loss = open_log(disk)
    assert loss is not None
    assert "missing" in " ".join(loss.reasons)


def test_each_record_refers_to_the_newest_promise() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk)
    write(log, 1, Record(Kind.STATE, 0, 1, b"a"), entry(1))
    write(log, 2, entry(1))
    write(log, 1, Record(Kind.STATE, 0, 2, b"b"))
    write(log, 1, entry(2, 2))
    _, recovered, _ = open_log(disk)
    assert [(item.number, item.promised) for item in recovered if item.group == 1] == [
        (1, 1),
        (1, 1),
        (3, 3),
        (4, 3),
    ]


def test_entries_are_read_back_by_index() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk)
    for index in range(1, 60):
        write(log, 1, entry(index))
        write(log, 2, entry(index, data=b"of the other group"))
    for reader in (log, open_log(disk)[0]):
        assert reader.read(1, 7, 9, 1000) == [entry(7), entry(8), entry(9)]
        assert reader.read(1, 1, 59, 1 << 20) == [entry(index) for index in range(1, 60)]
        assert reader.read(1, 20, 59, 1) == [entry(20)]
        assert reader.read(1, 60, 70, 1000) == []
        assert reader.read(3, 1, 5, 1000) == []


def test_overwritten_entries_are_read_in_their_new_version() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk)
    for index in range(1, 20):
        write(log, 1, entry(index))
    write(log, 1, Record(Kind.TRUNCATE, 5, 2), entry(5, 2, b"new"))
    write(log, 1, entry(6, 2, b"new"))
    for reader in (log, open_log(disk)[0]):
        assert reader.read(1, 4, 7, 1000)[:3] == [entry(4), entry(5, 2, b"new"), entry(6, 2, b"new")]


def test_compacted_entries_are_deleted() -> None:
    """A segment is deleted once no group needs it.

    Records that must outlive it are repeated in each segment.
    """
    disk = FaultyFileSystem()
    promise = Record(Kind.STATE, 0, 1, b"vote")
    log = make(disk, carry=lambda: [(1, [promise])])
    log.open(lambda _: None)
    for index in range(1, 60):
        write(log, 1, entry(index))
        write(log, 2, entry(index))
    files = len(disk.entries)
    log.compact(1, 40)
    log.writer.step()
    assert len(disk.entries) == files  # the other group needs them
    log.compact(2, 40)
    log.writer.step()
    assert len(disk.entries) < files
    assert log.read(1, 1, 59, 1000) == []
    assert log.read(1, 41, 42, 1000) == [entry(41), entry(42)]
    log.close()  # releases the preallocated space
    assert log.size_bytes == sum(len(inode.content) for inode in disk.entries.values())
    reopened, recovered, loss = open_log(disk)
    assert loss is None
    assert promise in records(recovered)
    assert reopened.read(1, 41, 42, 1000) == [entry(41), entry(42)]


def test_promise_survives_segment_deletion_and_a_power_cut_at_any_step() -> None:
    """The old segments are needed only for the promise, and its copy is still being written."""
    promise = Record(Kind.STATE, 0, 1, b"vote")
    for step in range(1, 30):
        disk = FaultyFileSystem()
        log = make(disk, carry=lambda: [(1, [promise])], segment_bytes=200)
        log.open(lambda _: None)
        write(log, 1, promise)
        disk.crash_at = len(disk.operations) + step
        with suppress(Crash):
            for index in range(1, 9):
                log.append(1, [entry(index)])
                log.compact(1, index)
                log.append(1, [entry(index, data=b"x" * 300)])
                log.compact(1, index)
                log.writer.step()
                log.writer.collect()
        _, recovered, loss = open_log(disk.after_crash(step))
        assert loss is None, step
        assert promise in records(recovered), step


def test_group_restarts_its_log_after_a_snapshot() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk)
    write(log, 1, entry(1), entry(2))
    write(log, 1, Record(Kind.BASE, 10, 3), entry(11, 3))
    assert log.read(1, 1, 2, 1000) == []
    assert log.read(1, 11, 11, 1000) == [entry(11, 3)]


def test_corrupt_log_is_replaced_by_the_known_records() -> None:
    disk, _ = filled_disk(6)
    log, _, _ = open_log(disk, segment_bytes=10_000)
    log.reset([(1, [Record(Kind.STATE, 0, 5, b"still promised")])])
    _, recovered, loss = open_log(disk)
    assert loss is None
    assert records(recovered) == [Record(Kind.STATE, 0, 5, b"still promised")]


def test_corrupt_log_is_never_half_replaced() -> None:
    """Its remains could look intact. The power is cut at each step, and again during the recovery."""
    promise = Record(Kind.STATE, 0, 5, b"still promised")
    outcomes = set()
    for step in range(1, 40):
        disk = FaultyFileSystem()
        disk.entries[HERE / "lost+found"] = disk.durable_entries[HERE / "lost+found"] = Inode()
        log, _, _ = open_log(disk, carry=lambda: [(1, [Record(Kind.STATE, 0, 1, b"vote")])])
        for index in range(1, 30):
            write(log, 1, entry(index))
        first = min(path for path in disk.entries if path.suffix == ".log")
        disk.entries[first].content[100] ^= 1
        disk.entries[first].durable = bytes(disk.entries[first].content)
        log, _, loss = open_log(disk)
        assert loss is not None
        disk.crash_at = len(disk.operations) + step
        with suppress(Crash):
            log.reset([(1, [promise])])
        disk = disk.after_crash(step)
        disk.crash_at = step % 5
        with suppress(Crash):
            open_log(disk)
        _, recovered, loss = open_log(disk.after_crash(step + 1))
        assert loss is not None or records(recovered) == [promise], step
        outcomes.add(loss is None)
    assert outcomes == {True, False}


def test_records_of_a_killed_process_are_synced_on_open() -> None:
    disk, written = filled_disk(3)
    for inode in disk.entries.values():
        inode.durable = b""
    disk.durable_entries = {}
    open_log(disk)
    assert disk.durable_entries == disk.entries
    _, recovered, _ = open_log(disk)
    assert records(recovered) == written
    disk.sync_error = errno.EIO
    with pytest.raises(StorageError, match="cannot open"):
        open_log(disk)


def test_appends_are_rejected_after_a_failed_sync() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk)
    write(log, 1, entry(1))
    disk.sync_error = errno.EIO
    log.append(1, [entry(2)])
    assert not log.writer.step()
    with pytest.raises(StorageError):
        log.append(1, [entry(3)])
    with pytest.raises(StorageError):
        log.close()


def test_log_cannot_be_replaced_on_a_full_disk() -> None:
    disk, _ = filled_disk(3)
    log, _, _ = open_log(disk)
    disk.room = 0
    with pytest.raises(StorageError, match="the disk is full"):
        log.reset([(1, [entry(1)])])


def test_read_error_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    disk, _ = filled_disk(3)
    log, _, _ = open_log(disk)

    def refuse(self: FaultyFileSystem, path: Path) -> None:
        raise OSError(errno.EIO, "Input/output error", str(path))

    monkeypatch.setattr(FaultyFileSystem, "open_read", refuse)
    with pytest.raises(StorageError, match="cannot read"):
        log.read(1, 1, 2, 1000)


def test_unneeded_segments_are_deleted_once_the_next_one_has_the_promise() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk, carry=lambda: [(1, [Record(Kind.STATE, 0, 1, b"vote")])])
    segments = {segment.name for segment in log._log.segments()}
    index = 0
    while len(segments) < 4:
        index += 1
        write(log, 1, entry(index))
        segments |= {segment.name for segment in log._log.segments()}
        assert len(log._log.segments()) == len(log._highest_indexes) == len(log._locations[1]) == 1
        log.compact(1, index)
    log, recovered, _ = open_log(disk)
    assert records(recovered)[0] == Record(Kind.STATE, 0, 1, b"vote")


def test_in_memory_index_is_sparse() -> None:
    """With small entries, thousands lie between two indexed positions."""
    log, _, _ = open_log(FaultyFileSystem(), segment_bytes=1 << 20)
    for index in range(1, 2000):
        log.append(1, [entry(index)])
    assert log.writer.step()
    log.writer.collect()
    assert log.read(1, 1500, 1501, 1000) == [entry(1500), entry(1501)]
    assert len(log._locations[1]) < 20


def test_records_after_a_hole_in_the_last_write_are_ignored() -> None:
    """A disk writes blocks in any order, so only a prefix of an unacknowledged write is valid."""
    disk, written = filled_disk(3)
    log, _, _ = open_log(disk, segment_bytes=10_000)
    for index in range(3, 7):
        log.append(1, [entry(index)])
    assert log.writer.step()
    (path,) = disk.entries
    content = bytes(disk.entries[path].content)
    for index in range(3, 7):
        hole = content.index(entry(index).data)
        torn = content[:hole] + bytes(8) + content[hole + 8 :]
        _, recovered, loss = open_log(copy(disk, path, torn), segment_bytes=10_000)
        assert loss is None
        assert records(recovered) == [*written, *map(entry, range(3, index))]


def test_overwritten_last_entry_is_read_in_its_new_version() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk, segment_bytes=10_000)
    write(log, 1, *map(entry, range(1, 6)))
    for index in (5, 4):
        write(log, 1, Record(Kind.TRUNCATE, index, 0), entry(index, 2, b"new"))
        for reader in (log, open_log(disk, segment_bytes=10_000)[0]):
            expected = [*map(entry, range(1, index)), entry(index, 2, b"new")]
            assert reader.read(1, 1, index, 1000) == expected
            assert reader.read(1, index, index, 1000) == expected[-1:]


def test_records_after_a_restart_refer_to_the_earlier_promise() -> None:
    """Otherwise the loss of the promise could not be detected."""
    disk, _ = filled_disk(2)
    for index in (2, 3):
        log, _, _ = open_log(disk, segment_bytes=10_000)
        write(log, 1, entry(index))
    _, recovered, _ = open_log(disk, segment_bytes=10_000)
    assert [item.promised for item in recovered] == [1, 1, 1, 1]


def test_no_file_descriptor_leaks(tmp_path: Path) -> None:
    def count() -> int:
        return len(open_descriptors(tmp_path))

    at_first = count()
    for index in (1, 2):
        log = MemberLog(
            tmp_path,
            filesystem=RealFileSystem(),
            notify=lambda call: call(),
            wall_ns=lambda: 0,
            carry=lambda: (),
        )
        log.open(lambda _: None)
        write(log, 1, entry(index))
        before = count()
        assert log.read(1, index, index, 100) == [entry(index)]
        assert count() == before > at_first
        log.close()
        assert count() == at_first


@pytest.mark.slow
def test_large_append_is_split_into_readable_records() -> None:
    disk = FaultyFileSystem()
    log, _, _ = open_log(disk, segment_bytes=1 << 30)
    written = [entry(index, data=bytes(1 << 20)) for index in range(1, 19)]
    write(log, 1, *written)
    _, recovered, loss = open_log(disk, segment_bytes=1 << 30)
    assert (loss, records(recovered)) == (None, written)


def test_promise_is_valid_if_a_record_after_the_loss_names_it_as_newest() -> None:
    """The group's fold is irrelevant here, and may reject any record."""
    reading = _Recovery({1: PaxosAlgorithm(Settings()).fold(Members((1, 2, 3)))})
    assert reading.promise_of(1, Loss(0, ("everything is gone",))) is None
    promise = Record(Kind.STATE, 0, 5)
    reading.apply_record(RecoveredRecord(1, promise, 3, 3))
    for after, promised, expected in ((3, 3, None), (2, 3, promise), (2, 4, None)):
        reading.apply_record(RecoveredRecord(1, Record(Kind.TRUNCATE, 9, 0), 3, promised))
        assert reading.promise_of(1, Loss(after, ("a hole",))) == expected, (after, promised)
