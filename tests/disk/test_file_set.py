"""A set of files is changed atomically, even if the process is interrupted at any step."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.errors import StorageError
from gateway.disk.file_set import FileSet
from gateway.disk.filesystem import RealFileSystem
from tests.disk.power_cuts import DyingFileSystem, PowerCut

BEFORE = {"gateway.yaml": b"version: 1\n", "devices/a.yaml": b"a: 1\n", "devices/new.yaml": None}
AFTER = {"gateway.yaml": b"version: 2\n", "devices/a.yaml": None, "devices/new.yaml": b"b: 2\n"}


def files(config_dir: Path) -> dict[str, bytes | None]:
    return {
        name: (config_dir / name).read_bytes() if (config_dir / name).exists() else None for name in BEFORE
    }


def site(folder: Path) -> tuple[Path, Path]:
    config_dir = folder / "config"
    (config_dir / "devices").mkdir(parents=True)
    for name, data in BEFORE.items():
        if data is not None:
            (config_dir / name).write_bytes(data)
    return config_dir, folder / "state" / "change"


@pytest.mark.parametrize("at", range(1, 14))
def test_a_power_cut_leaves_the_old_set_or_the_new_one(tmp_path: Path, at: int) -> None:
    config_dir, record = site(tmp_path)
    dying = FileSet(DyingFileSystem(at), record)
    is_committed = False
    try:
        dying.replace(config_dir, AFTER)
        dying.confirm()
        is_committed = True
    except PowerCut:
        pass
    restarted = FileSet(DyingFileSystem(at), record)
    try:
        restarted.roll_back()  # the next start, which may be interrupted too
    except PowerCut:
        FileSet(RealFileSystem(), record).roll_back()
    assert files(config_dir) == (AFTER if is_committed else BEFORE)
    assert is_committed == (at > 11)


def test_concurrent_manual_edit_is_saved_on_rollback(tmp_path: Path) -> None:
    config_dir, record = site(tmp_path)
    changed = FileSet(RealFileSystem(), record)
    changed.replace(config_dir, AFTER)
    (config_dir / "gateway.yaml").write_bytes(b"version: 3\n")
    (config_dir / "other.yaml").write_bytes(b"mine\n")
    assert changed.roll_back() == ("gateway.yaml.by-hand",)
    assert files(config_dir) == BEFORE
    assert (config_dir / "gateway.yaml.by-hand").read_bytes() == b"version: 3\n"
    assert (config_dir / "other.yaml").read_bytes() == b"mine\n"


def test_no_file_changes_if_one_cannot_be_written(tmp_path: Path) -> None:
    config_dir, record = site(tmp_path)
    (config_dir / "b.yaml").mkdir()  # a file cannot replace a directory
    with pytest.raises(StorageError, match=r"b\.yaml"):
        FileSet(RealFileSystem(), record).replace(config_dir, {**AFTER, "b.yaml": b"x"})
    assert files(config_dir) == BEFORE
    assert FileSet(RealFileSystem(), record).pending() is None


def test_file_permissions_are_preserved(tmp_path: Path) -> None:
    config_dir, record = site(tmp_path)
    (config_dir / "gateway.yaml").chmod(0o640)
    changed = FileSet(RealFileSystem(), record)
    changed.replace(config_dir, AFTER)
    assert (config_dir / "gateway.yaml").stat().st_mode & 0o777 == 0o640
    with pytest.raises(StorageError, match="is pending confirmation"):
        changed.replace(config_dir, BEFORE)
