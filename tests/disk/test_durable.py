"""A file is replaced atomically, and is synced before it is renamed."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from gateway.disk.durable import replacing, write_private


def test_temporary_file_is_synced_before_rename_and_directory_after(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, draft, synced = tmp_path / "file", tmp_path / "draft", []
    path.write_bytes(b"old")

    def record(descriptor: int) -> None:
        target = Path(f"/proc/self/fd/{descriptor}").readlink()
        synced.append((target.name, draft.exists() and draft.read_bytes(), path.read_bytes()))

    monkeypatch.setattr(os, "fsync", record)
    with replacing(path, draft.open("xb")) as file:
        file.write(b"new")
    assert synced == [("draft", b"new", b"old"), (tmp_path.name, False, b"new")]


def test_failure_keeps_old_file_and_removes_temporary_file(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"old")
    with pytest.raises(KeyError), replacing(path, (tmp_path / "draft").open("xb")):
        raise KeyError
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"file": b"old"}


def test_private_file_is_owner_only_and_never_overwritten(tmp_path: Path) -> None:
    path = tmp_path / "key"
    write_private(path, b"first")
    with pytest.raises(FileExistsError):
        write_private(path, b"second")
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"first", 0o600)
