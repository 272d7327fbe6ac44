"""The log of a member gives back what was synced, wherever it is cut or spoiled, or says what it lost."""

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
from gateway.cluster.log import Found, GroupId, Loss, MemberLog
from gateway.cluster.node import _Reading
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from tests.disk.faulty import Crash, FaultyFileSystem, Inode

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


def opened(disk: FaultyFileSystem, **more: Any) -> tuple[MemberLog, list[Found], Loss | None]:
    log = make(disk, **more)
    found: list[Found] = []
    loss = log.open(found.append)
    return log, found, loss


def entry(index: int, term: int = 1, data: bytes = b"") -> Record:
    return Record(Kind.COMMAND, index, term, data or b"entry %d" % index)


def write(log: MemberLog, group: GroupId, *records: Record) -> None:
    """Durably."""
    receipt = log.append(group, records)
    assert log.writer.step()
    log.writer.collect()
    assert receipt.is_committed()


def records(found: list[Found], group: GroupId = 1) -> list[Record]:
    return [one.record for one in found if one.group == group]


def copy(disk: FaultyFileSystem, path: Path, content: bytes) -> FaultyFileSystem:
    """The same disk with one file changed."""
    other = FaultyFileSystem()
    other.entries = {name: Inode(bytes(inode.content)) for name, inode in disk.entries.items()}
    other.entries[path] = Inode(content)
    other.durable_entries = dict(other.entries)
    return other


def filled(count: int) -> tuple[FaultyFileSystem, list[Record]]:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk, segment_bytes=10_000)
    written = [Record(Kind.STATE, 0, 1, b"vote"), *(entry(index) for index in range(1, count))]
    for record in written:
        write(log, 1, record)
    return disk, written


def test_what_was_written_is_read_in_order_for_every_group() -> None:
    disk = FaultyFileSystem()
    log, found, loss = opened(disk)
    assert (found, loss) == ([], None)
    for index in range(1, 30):
        write(log, 1 + index % 2, entry(index))
    _, found, loss = opened(disk)
    assert loss is None
    assert records(found, 1) == [entry(index) for index in range(2, 30, 2)]
    assert records(found, 2) == [entry(index) for index in range(1, 30, 2)]
    assert [one.number for one in found] == list(range(1, 30))


def test_a_log_that_is_cut_anywhere_has_all_before_the_cut_and_goes_on() -> None:
    """As a crash leaves it: nobody was told that what is missing is durable."""
    disk, written = filled(6)
    (path,) = disk.entries
    content = bytes(disk.entries[path].content)
    seen = set()
    for length in range(len(content)):
        log, found, loss = opened(copy(disk, path, content[:length]), segment_bytes=10_000)
        assert loss is None, length
        assert records(found) == written[: len(found)], length
        seen.add(len(found))
        write(log, 1, entry(100))
    assert seen == set(range(len(written) + 1))  # all of it, where only room for more is missing


@pytest.mark.long
def test_each_spoiled_bit_is_noticed_or_in_the_last_write() -> None:
    """Below what was synced later it is a loss, and never another record."""
    disk, written = filled(4)
    (path,) = disk.entries
    content = bytes(disk.entries[path].content)
    for place in range(len(content) * 8):
        spoiled = bytearray(content)
        spoiled[place // 8] ^= 1 << place % 8
        _, found, loss = opened(copy(disk, path, bytes(spoiled)), segment_bytes=10_000)
        assert all(one in written for one in records(found)), place
        if loss is None:
            assert records(found) in (written, written[:-1]), place
        else:
            assert loss.reasons, place


def test_a_segment_that_is_missing_is_a_loss() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk)
    for index in range(1, 40):
        write(log, 1, entry(index))
    middle = sorted(disk.entries)[1]
    del disk.entries[middle]
    _, _, loss = opened(disk)
    assert loss is not None
    assert "missing" in " ".join(loss.reasons)


def test_a_promise_is_known_to_be_the_newest_one() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk)
    write(log, 1, Record(Kind.STATE, 0, 1, b"a"), entry(1))
    write(log, 2, entry(1))
    write(log, 1, Record(Kind.STATE, 0, 2, b"b"))
    write(log, 1, entry(2, 2))
    _, found, _ = opened(disk)
    assert [(one.number, one.promised) for one in found if one.group == 1] == [(1, 1), (1, 1), (3, 3), (4, 3)]


def test_entries_are_read_back_by_their_index() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk)
    for index in range(1, 60):
        write(log, 1, entry(index))
        write(log, 2, entry(index, data=b"of the other group"))
    for again in (log, opened(disk)[0]):
        assert again.read(1, 7, 9, 1000) == [entry(7), entry(8), entry(9)]
        assert again.read(1, 1, 59, 1 << 20) == [entry(index) for index in range(1, 60)]
        assert again.read(1, 20, 59, 1) == [entry(20)]
        assert again.read(1, 60, 70, 1000) == []
        assert again.read(3, 1, 5, 1000) == []


def test_what_was_written_over_is_read_as_it_is_now() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk)
    for index in range(1, 20):
        write(log, 1, entry(index))
    write(log, 1, Record(Kind.TRUNCATE, 5, 2), entry(5, 2, b"new"))
    write(log, 1, entry(6, 2, b"new"))
    for again in (log, opened(disk)[0]):
        assert again.read(1, 4, 7, 1000)[:3] == [entry(4), entry(5, 2, b"new"), entry(6, 2, b"new")]


def test_what_a_snapshot_has_is_deleted_and_read_as_gone() -> None:
    """A segment goes once no group needs any of it; what must outlive that is repeated in each segment."""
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
    log.close()  # gives back the room that was taken ahead
    assert log.size_bytes == sum(len(inode.content) for inode in disk.entries.values())
    again, found, loss = opened(disk)
    assert loss is None
    assert promise in records(found)
    assert again.read(1, 41, 42, 1000) == [entry(41), entry(42)]


def test_a_promise_outlives_the_segments_that_it_stood_in_wherever_the_power_goes() -> None:
    """Nothing in them is needed but the promise, and what repeats it is only being written."""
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
        _, found, loss = opened(disk.after_crash(step))
        assert loss is None, step
        assert promise in records(found), step


def test_a_group_begins_again_behind_a_snapshot() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk)
    write(log, 1, entry(1), entry(2))
    write(log, 1, Record(Kind.BASE, 10, 3), entry(11, 3))
    assert log.read(1, 1, 2, 1000) == []
    assert log.read(1, 11, 11, 1000) == [entry(11, 3)]


def test_a_spoiled_log_is_replaced_by_what_is_known() -> None:
    disk, _ = filled(6)
    log, _, _ = opened(disk, segment_bytes=10_000)
    log.begin_again([(1, [Record(Kind.STATE, 0, 5, b"still promised")])])
    _, found, loss = opened(disk)
    assert loss is None
    assert records(found) == [Record(Kind.STATE, 0, 5, b"still promised")]


def test_a_spoiled_log_is_never_half_replaced() -> None:
    """What is left of it may look whole: the power goes at each step, and again while that is put right."""
    promise = Record(Kind.STATE, 0, 5, b"still promised")
    outcomes = set()
    for step in range(1, 40):
        disk = FaultyFileSystem()
        disk.entries[HERE / "lost+found"] = disk.durable_entries[HERE / "lost+found"] = Inode()
        log, _, _ = opened(disk, carry=lambda: [(1, [Record(Kind.STATE, 0, 1, b"vote")])])
        for index in range(1, 30):
            write(log, 1, entry(index))
        first = min(path for path in disk.entries if path.suffix == ".log")
        disk.entries[first].content[100] ^= 1
        disk.entries[first].durable = bytes(disk.entries[first].content)
        log, _, loss = opened(disk)
        assert loss is not None
        disk.crash_at = len(disk.operations) + step
        with suppress(Crash):
            log.begin_again([(1, [promise])])
        disk = disk.after_crash(step)
        disk.crash_at = step % 5
        with suppress(Crash):
            opened(disk)
        _, found, loss = opened(disk.after_crash(step + 1))
        assert loss is not None or records(found) == [promise], step
        outcomes.add(loss is None)
    assert outcomes == {True, False}


def test_what_a_killed_program_wrote_is_durable_before_it_counts() -> None:
    disk, written = filled(3)
    for inode in disk.entries.values():
        inode.durable = b""
    disk.durable_entries = {}
    opened(disk)
    assert disk.durable_entries == disk.entries
    _, found, _ = opened(disk)
    assert records(found) == written
    disk.sync_error = errno.EIO
    with pytest.raises(StorageError, match="cannot be synced"):
        opened(disk)


def test_after_a_failed_sync_nothing_more_is_taken() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk)
    write(log, 1, entry(1))
    disk.sync_error = errno.EIO
    log.append(1, [entry(2)])
    assert not log.writer.step()
    with pytest.raises(StorageError):
        log.append(1, [entry(3)])
    with pytest.raises(StorageError):
        log.close()


def test_a_full_disk_cannot_begin_again() -> None:
    disk, _ = filled(3)
    log, _, _ = opened(disk)
    disk.room = 0
    with pytest.raises(StorageError, match="it is full"):
        log.begin_again([(1, [entry(1)])])


def test_a_disk_that_cannot_be_read_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    disk, _ = filled(3)
    log, _, _ = opened(disk)

    def refuse(self: FaultyFileSystem, path: Path) -> None:
        raise OSError(errno.EIO, "Input/output error", str(path))

    monkeypatch.setattr(FaultyFileSystem, "open_read", refuse)
    with pytest.raises(StorageError, match="cannot be read"):
        log.read(1, 1, 2, 1000)


def test_segments_that_nobody_needs_go_as_soon_as_the_next_one_has_what_was_promised() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk, carry=lambda: [(1, [Record(Kind.STATE, 0, 1, b"vote")])])
    segments = {segment.name for segment in log._log.segments()}
    index = 0
    while len(segments) < 4:
        index += 1
        write(log, 1, entry(index))
        segments |= {segment.name for segment in log._log.segments()}
        assert len(log._log.segments()) == len(log._tops) == len(log._places[1]) == 1
        log.compact(1, index)
    log, found, _ = opened(disk)
    assert records(found)[0] == Record(Kind.STATE, 0, 1, b"vote")


def test_places_in_memory_do_not_grow_with_entries() -> None:
    """Of small entries a few thousand stand between two places that are remembered."""
    log, _, _ = opened(FaultyFileSystem(), segment_bytes=1 << 20)
    for index in range(1, 2000):
        log.append(1, [entry(index)])
    assert log.writer.step()
    log.writer.collect()
    assert log.read(1, 1500, 1501, 1000) == [entry(1500), entry(1501)]
    assert len(log._places[1]) < 20


def test_nothing_behind_a_hole_in_the_last_write_counts() -> None:
    """A disk writes pieces in any order: of what was never acknowledged, only the beginning is a log."""
    disk, written = filled(3)
    log, _, _ = opened(disk, segment_bytes=10_000)
    for index in range(3, 7):
        log.append(1, [entry(index)])
    assert log.writer.step()
    (path,) = disk.entries
    content = bytes(disk.entries[path].content)
    for index in range(3, 7):
        hole = content.index(entry(index).data)
        torn = content[:hole] + bytes(8) + content[hole + 8 :]
        _, found, loss = opened(copy(disk, path, torn), segment_bytes=10_000)
        assert loss is None
        assert records(found) == [*written, *map(entry, range(3, index))]


def test_the_last_entry_that_was_written_over_is_read_as_it_is_now() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk, segment_bytes=10_000)
    write(log, 1, *map(entry, range(1, 6)))
    for index in (5, 4):
        write(log, 1, Record(Kind.TRUNCATE, index, 0), entry(index, 2, b"new"))
        for reader in (log, opened(disk, segment_bytes=10_000)[0]):
            expected = [*map(entry, range(1, index)), entry(index, 2, b"new")]
            assert reader.read(1, 1, index, 1000) == expected
            assert reader.read(1, index, index, 1000) == expected[-1:]


def test_what_was_promised_before_a_restart_is_named_by_what_is_written_after_it() -> None:
    """Else nobody would notice that the promise is lost."""
    disk, _ = filled(2)
    for index in (2, 3):
        log, _, _ = opened(disk, segment_bytes=10_000)
        write(log, 1, entry(index))
    _, found, _ = opened(disk, segment_bytes=10_000)
    assert [one.promised for one in found] == [1, 1, 1, 1]


def test_no_file_stays_open(tmp_path: Path) -> None:
    def count() -> int:
        return len(list(Path("/proc/self/fd").iterdir()))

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
        assert count() == before
        log.close()
        assert count() == at_first


def test_much_is_written_at_once_in_records_that_can_be_read() -> None:
    disk = FaultyFileSystem()
    log, _, _ = opened(disk, segment_bytes=1 << 30)
    written = [entry(index, data=bytes(1 << 20)) for index in range(1, 19)]
    write(log, 1, *written)
    _, found, loss = opened(disk, segment_bytes=1 << 30)
    assert (loss, records(found)) == (None, written)


def test_a_promise_counts_where_something_behind_the_loss_says_that_it_was_the_newest() -> None:
    """The fold of the group does not matter here: it refuses what it likes."""
    reading = _Reading({1: PaxosAlgorithm(Settings()).fold(Members((1, 2, 3)))})
    assert reading.promise_of(1, Loss(0, ("everything is gone",))) is None
    promise = Record(Kind.STATE, 0, 5)
    reading.take(Found(1, promise, 3, 3))
    for after, promised, known in ((3, 3, None), (2, 3, promise), (2, 4, None)):
        reading.take(Found(1, Record(Kind.TRUNCATE, 9, 0), 3, promised))
        assert reading.promise_of(1, Loss(after, ("a hole",))) == known, (after, promised)
