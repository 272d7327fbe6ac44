"""File contents on disk are either complete under their digest or absent, and partial ones can be resumed."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from gateway.cluster.files.contents import Contents
from gateway.cluster.wire.files import FileReference
from gateway.core.errors import GatewayError, StorageError
from gateway.disk import free_space as module
from gateway.disk.filesystem import RealFileSystem

DATA = b"recipe" * 1000
DIGEST = hashlib.sha256(DATA).hexdigest()
REFERENCE = FileReference(DIGEST, len(DATA), "text/csv; charset=utf-8")


def test_partial_file_resumes_after_a_restart(tmp_path: Path) -> None:
    part = Contents(tmp_path / "files", RealFileSystem()).part(REFERENCE)
    part.add(DATA[:2500])
    part.close()
    contents = Contents(tmp_path / "files", RealFileSystem())
    assert (contents.scan(), contents.partial_size(DIGEST)) == ({}, 2500)
    part = contents.part(REFERENCE)
    part.add(DATA[part.size :])
    assert part.keep(DIGEST) == DIGEST
    assert contents.read(DIGEST, 5990, 100) == DATA[5990:]
    assert list(contents.scan()) == [DIGEST]


def test_corrupted_content_is_discarded(tmp_path: Path) -> None:
    contents = Contents(tmp_path, RealFileSystem())
    part = contents.part(REFERENCE)
    part.add(DATA[:-1] + b"!")
    with pytest.raises(StorageError, match="corrupted in transit"):
        part.keep(DIGEST)
    assert list(tmp_path.iterdir()) == []
    with pytest.raises(GatewayError, match="expected SHA-256"):
        contents.part(FileReference("../../etc/passwd", 1))


def test_leftovers_of_an_earlier_run_are_removed_but_active_uploads_are_not(tmp_path: Path) -> None:
    Contents(tmp_path, RealFileSystem()).new().add(b"lost")
    contents = Contents(tmp_path, RealFileSystem())
    new = contents.new()
    new.add(DATA)
    contents.scan()
    assert new.keep() == DIGEST
    assert [path.name for path in tmp_path.iterdir()] == [DIGEST]


def test_disk_space_is_reserved_for_measured_values(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "FREE_BYTES_MIN", 1 << 60)
    with pytest.raises(StorageError, match="are reserved for measured values"):
        Contents(tmp_path, RealFileSystem()).new(1)


def test_file_reference_round_trips_through_its_text_form() -> None:
    line = REFERENCE.line()
    assert line == f"file of 6000 bytes, sha256 {DIGEST}, text/csv; charset=utf-8"
    assert FileReference.of(line.encode()) == REFERENCE
    for other in (b"", b"file of 3 bytes", b"file of 1 bytes, sha256 xx, a/b", None):
        assert FileReference.of(other) is None
