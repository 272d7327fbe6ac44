"""A snapshot file is whole or not there."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.consensus.strategy import Members, Snapshot
from gateway.cluster.snapshots import KEPT, Snapshots, decode_snapshot, encode_snapshot
from gateway.core.errors import RemoteProtocolError, StorageError
from gateway.disk.filesystem import RealFileSystem
from tests.disk.faulty import Crash, FaultyFileSystem

HERE = Path("/snapshots")
MEMBERS = Members((1, 2, 3))


def snapshot(index: int) -> bytes:
    return encode_snapshot(Snapshot(index, 1, MEMBERS), b"state after %d" % index)


def index_of(data: bytes | None) -> int:
    return 0 if data is None else decode_snapshot(data)[0].index


def test_it_comes_back_as_it_was() -> None:
    assert decode_snapshot(snapshot(7)) == (Snapshot(7, 1, MEMBERS), b"state after 7")


def test_any_byte_that_is_wrong_or_missing_shows() -> None:
    data = snapshot(7)
    for place in range(len(data)):
        spoiled = bytearray(data)
        spoiled[place] ^= 1 << place % 8
        for wrong in (bytes(spoiled), data[:place]):
            with pytest.raises(RemoteProtocolError):
                decode_snapshot(wrong)


@given(st.binary(max_size=200))
def test_any_bytes_are_a_snapshot_or_refused(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        decode_snapshot(data)


def test_a_header_that_makes_no_sense_is_refused_though_its_checksum_is_right() -> None:
    good = encode_snapshot(Snapshot(1, 1, MEMBERS), b"")
    strange = encode_snapshot(msgspec.structs.replace(Snapshot(1, 1, MEMBERS), index="one"), b"")
    assert good != strange
    with pytest.raises(RemoteProtocolError, match="header cannot be read"):
        decode_snapshot(strange)


def test_the_newest_are_kept_and_a_spoiled_one_is_passed_over() -> None:
    disk = FaultyFileSystem()
    files = Snapshots(HERE, disk)
    files.open()
    assert files.newest(1) is None
    for index in (10, 20, 30):
        files.save(1, snapshot(index))
    files.save(2, snapshot(5))
    assert len(disk.entries) == KEPT + 1
    assert (index_of(files.newest(1)), index_of(files.newest(2))) == (30, 5)
    newest = max(path for path in disk.entries if path.name.startswith("1-"))
    disk.entries[newest].content[40] ^= 1
    assert index_of(files.newest(1)) == 20


def test_a_power_cut_at_any_moment_leaves_the_one_before_or_the_new_one() -> None:
    seen = set()
    for at in range(1, 20):
        disk = FaultyFileSystem(at)
        Snapshots(HERE, disk).save(1, snapshot(10))
        disk.crash_at = len(disk.operations) + at
        try:
            Snapshots(HERE, disk).save(1, snapshot(20))
            is_saved = True
        except Crash:
            is_saved = False
        files = Snapshots(HERE, disk.after_crash(at))
        found = index_of(files.newest(1))
        assert found == 20 if is_saved else found in {10, 20}
        seen.add(found)
        files.save(1, snapshot(20))  # what was left unfinished is in nobody's way
        assert index_of(files.newest(1)) == 20
    assert seen == {10, 20}


def test_what_a_killed_program_left_is_durable_before_it_counts() -> None:
    disk = FaultyFileSystem()
    files = Snapshots(HERE, disk)
    files.save(1, snapshot(10))
    disk.durable_entries = {}
    files.save(1, snapshot(10))
    assert disk.durable_entries == disk.entries
    disk.durable_entries = {}
    files.open()
    assert disk.durable_entries == disk.entries


def test_a_disk_that_fails_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    disk = FaultyFileSystem()
    files = Snapshots(HERE, disk)
    files.save(1, snapshot(10))
    disk.sync_error = errno.EIO
    with pytest.raises(StorageError, match=r"1-0+20-1\.snapshot: cannot be written"):
        files.save(1, snapshot(20))

    def refuse(self: FaultyFileSystem, path: Path) -> None:
        raise OSError(errno.EIO, "Input/output error")

    asks: dict[str, Callable[[], object]] = {
        "open": lambda: files.newest(1),
        "listdir": lambda: files.newest(1),
        "sync_directory": files.open,
    }
    for name, ask in asks.items():
        monkeypatch.setattr(FaultyFileSystem, name, refuse)
        with pytest.raises(StorageError, match="cannot be"):
            ask()


def test_there_is_none_where_there_is_no_directory(tmp_path: Path) -> None:
    assert Snapshots(tmp_path / "none", RealFileSystem()).newest(1) is None


def open_files() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


def test_no_file_stays_open(tmp_path: Path) -> None:
    """Each snapshot would take a descriptor for ever."""
    files = Snapshots(tmp_path, RealFileSystem())
    before = open_files()
    for index in (10, 20):
        files.save(1, snapshot(index))
        assert index_of(files.newest(1)) == index
    assert open_files() == before
