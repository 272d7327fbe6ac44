"""Chunk files are written atomically and durably, corruption is detected, and a full disk is an error."""

from __future__ import annotations

import errno
from pathlib import Path

import pytest

from gateway.cluster.storage.objects.chunk_files import ChunkFiles, DamagedChunkError, digest_of
from gateway.core.errors import StorageError, StorageFull
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.free_space import FREE_BYTES_MIN
from tests.disk.faulty import Crash, FaultyFileSystem

DATA = b"picture" * 1000
DIGEST = digest_of(DATA)


def test_chunk_is_stored_under_its_digest(tmp_path: Path) -> None:
    files = ChunkFiles(tmp_path / "chunks", RealFileSystem())
    assert files.read(DIGEST) is None
    files.keep(DIGEST, DATA)
    assert files.read(DIGEST) == DATA
    assert files.digests(range(DIGEST[0], 256)) == {DIGEST}
    assert files.digests(range(DIGEST[0])) == set()
    files.remove(DIGEST)
    files.remove(DIGEST)
    assert files.digests(range(DIGEST[0], 256)) == set()


def test_flipped_byte_is_detected_and_repaired_by_storing_again(tmp_path: Path) -> None:
    files = ChunkFiles(tmp_path, RealFileSystem())
    files.keep(DIGEST, DATA)
    path = tmp_path / DIGEST.hex()[:2] / DIGEST.hex()
    spoilt = bytearray(DATA)
    spoilt[3000] ^= 1
    path.write_bytes(spoilt)
    with pytest.raises(DamagedChunkError, match=DIGEST.hex()):
        files.read(DIGEST)
    assert files.read(DIGEST, checked=False) == spoilt
    files.keep(DIGEST, DATA)
    assert files.read(DIGEST) == DATA


def test_last_256_mb_are_reserved_for_measured_values() -> None:
    disk = FaultyFileSystem()
    disk.room = FREE_BYTES_MIN + len(DATA) - 1
    files = ChunkFiles(Path("/chunks"), disk)
    with pytest.raises(StorageFull, match="are reserved for measured values"):
        files.keep(DIGEST, DATA)
    assert disk.entries == {}


@pytest.mark.parametrize(("code", "kind"), [(errno.ENOSPC, StorageFull), (errno.EIO, StorageError)])
def test_failed_write_leaves_no_file(code: int, kind: type[StorageError]) -> None:
    disk = FaultyFileSystem()
    disk.sync_error = code
    files = ChunkFiles(Path("/chunks"), disk)
    with pytest.raises(kind):
        files.keep(DIGEST, DATA)
    assert disk.entries == {}


def test_each_chunk_is_complete_or_absent_after_a_power_cut() -> None:
    others = [bytes([number]) * 900 for number in range(3)]
    crashes = 0
    for crash_at in range(1, 40):
        disk = FaultyFileSystem(crash_at)
        disk.crash_at = crash_at
        files, stored = ChunkFiles(Path("/chunks"), disk), []
        try:
            for data in others:
                files.keep(digest_of(data), data)
                stored.append(data)
        except Crash:
            crashes += 1
        after = ChunkFiles(Path("/chunks"), disk.after_crash(crash_at))
        after.prepare()
        for data in others:
            recovered = after.read(digest_of(data))
            assert recovered == data or (recovered is None and data not in stored)
    assert crashes > 10
