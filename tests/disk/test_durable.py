"""A file is replaced whole or not at all, and is synced before it gets its name."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from gateway.disk.durable import replacing, write_private


def test_the_draft_is_synced_before_the_rename_and_the_directory_after_it(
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


def test_a_failure_keeps_the_old_file_and_leaves_no_draft(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"old")
    with pytest.raises(KeyError), replacing(path, (tmp_path / "draft").open("xb")):
        raise KeyError
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"file": b"old"}


def test_a_private_file_is_for_its_owner_and_is_never_overwritten(tmp_path: Path) -> None:
    path = tmp_path / "key"
    write_private(path, b"first")
    with pytest.raises(FileExistsError):
        write_private(path, b"second")
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"first", 0o600)
