"""A snapshot file is either complete or absent."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.consensus.strategy import Members, Snapshot
from gateway.cluster.server.snapshots import KEPT, Snapshots, decode_snapshot, encode_snapshot
from gateway.core.errors import RemoteProtocolError, StorageError
from gateway.disk.filesystem import RealFileSystem
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.support.descriptors import open_descriptors

HERE = Path("/snapshots")
MEMBERS = Members((1, 2, 3))


def snapshot(index: int) -> bytes:
    return encode_snapshot(Snapshot(index, 1, MEMBERS), b"state after %d" % index)


def index_of(data: bytes | None) -> int:
    return 0 if data is None else decode_snapshot(data)[0].index


def test_snapshot_round_trips() -> None:
    assert decode_snapshot(snapshot(7)) == (Snapshot(7, 1, MEMBERS), b"state after 7")


def test_any_corrupt_or_missing_byte_is_detected() -> None:
    data = snapshot(7)
    for offset in range(len(data)):
        corrupted = bytearray(data)
        corrupted[offset] ^= 1 << offset % 8
        for damaged in (bytes(corrupted), data[:offset]):
            with pytest.raises(RemoteProtocolError):
                decode_snapshot(damaged)


@given(st.binary(max_size=200))
def test_arbitrary_bytes_are_rejected(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        decode_snapshot(data)


def test_invalid_header_is_rejected_despite_a_valid_checksum() -> None:
    good = encode_snapshot(Snapshot(1, 1, MEMBERS), b"")
    strange = encode_snapshot(msgspec.structs.replace(Snapshot(1, 1, MEMBERS), index="one"), b"")
    assert good != strange
    with pytest.raises(RemoteProtocolError, match="cannot decode the header"):
        decode_snapshot(strange)


def test_newest_snapshots_are_retained_and_a_corrupt_one_is_skipped() -> None:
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


def test_power_cut_at_any_step_leaves_the_old_or_the_new_snapshot() -> None:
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
        newest = index_of(files.newest(1))
        assert newest == 20 if is_saved else newest in {10, 20}
        seen.add(newest)
        files.save(1, snapshot(20))  # an unfinished file does not block the next save
        assert index_of(files.newest(1)) == 20
    assert seen == {10, 20}


def test_files_of_a_killed_process_are_synced_before_use() -> None:
    disk = FaultyFileSystem()
    files = Snapshots(HERE, disk)
    files.save(1, snapshot(10))
    disk.durable_entries = {}
    files.save(1, snapshot(10))
    assert disk.durable_entries == disk.entries
    disk.durable_entries = {}
    files.open()
    assert disk.durable_entries == disk.entries


def test_disk_errors_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    disk = FaultyFileSystem()
    files = Snapshots(HERE, disk)
    files.save(1, snapshot(10))
    disk.sync_error = errno.EIO
    with pytest.raises(StorageError, match=r"cannot write .*1-0+20-1\.snapshot: "):
        files.save(1, snapshot(20))

    def refuse(self: FaultyFileSystem, path: Path) -> None:
        raise OSError(errno.EIO, "Input/output error")

    calls: dict[str, Callable[[], object]] = {
        "open": lambda: files.newest(1),
        "listdir": lambda: files.newest(1),
        "sync_directory": files.open,
    }
    for name, call in calls.items():
        monkeypatch.setattr(FaultyFileSystem, name, refuse)
        with pytest.raises(StorageError, match=r"cannot (read|sync) "):
            call()


def test_missing_directory_has_no_snapshot(tmp_path: Path) -> None:
    assert Snapshots(tmp_path / "none", RealFileSystem()).newest(1) is None


def test_no_file_descriptor_leaks(tmp_path: Path) -> None:
    """Otherwise each snapshot would leak a descriptor."""
    files = Snapshots(tmp_path, RealFileSystem())
    before = open_descriptors(tmp_path)
    for index in (10, 20):
        files.save(1, snapshot(index))
        assert index_of(files.newest(1)) == index
    assert open_descriptors(tmp_path) == before
