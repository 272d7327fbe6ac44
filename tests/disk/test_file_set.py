"""Files that are changed as one, with the process ending at every step of it."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.errors import StorageError
from gateway.disk.file_set import FileSet
from gateway.disk.filesystem import RealFileSystem
from tests.disk.power_cuts import DyingFileSystem, PowerCut

BEFORE = {"gateway.yaml": b"version: 1\n", "devices/a.yaml": b"a: 1\n", "devices/new.yaml": None}
AFTER = {"gateway.yaml": b"version: 2\n", "devices/a.yaml": None, "devices/new.yaml": b"b: 2\n"}


def files(home: Path) -> dict[str, bytes | None]:
    return {name: (home / name).read_bytes() if (home / name).exists() else None for name in BEFORE}


def site(folder: Path) -> tuple[Path, Path]:
    home = folder / "config"
    (home / "devices").mkdir(parents=True)
    for name, data in BEFORE.items():
        if data is not None:
            (home / name).write_bytes(data)
    return home, folder / "state" / "change"


@pytest.mark.parametrize("at", range(1, 14))
def test_a_power_cut_leaves_the_old_set_or_the_new_one(tmp_path: Path, at: int) -> None:
    home, record = site(tmp_path)
    dying = FileSet(DyingFileSystem(at), record)
    is_kept = False
    try:
        dying.replace(home, AFTER)
        dying.keep()
        is_kept = True
    except PowerCut:
        pass
    again = FileSet(DyingFileSystem(at), record)
    try:
        again.put_back()  # the next start, which may be cut off too
    except PowerCut:
        FileSet(RealFileSystem(), record).put_back()
    assert files(home) == (AFTER if is_kept else BEFORE)
    assert is_kept == (at > 11)


def test_what_somebody_writes_meanwhile_is_kept_aside(tmp_path: Path) -> None:
    home, record = site(tmp_path)
    changed = FileSet(RealFileSystem(), record)
    changed.replace(home, AFTER)
    (home / "gateway.yaml").write_bytes(b"version: 3\n")
    (home / "other.yaml").write_bytes(b"mine\n")
    assert changed.put_back() == ("gateway.yaml.by-hand",)
    assert files(home) == BEFORE
    assert (home / "gateway.yaml.by-hand").read_bytes() == b"version: 3\n"
    assert (home / "other.yaml").read_bytes() == b"mine\n"


def test_where_one_file_cannot_be_written_none_is_changed(tmp_path: Path) -> None:
    home, record = site(tmp_path)
    (home / "b.yaml").mkdir()  # no file can take its place
    with pytest.raises(StorageError, match=r"b\.yaml"):
        FileSet(RealFileSystem(), record).replace(home, {**AFTER, "b.yaml": b"x"})
    assert files(home) == BEFORE
    assert FileSet(RealFileSystem(), record).pending() is None


def test_rights_of_a_file_stay(tmp_path: Path) -> None:
    home, record = site(tmp_path)
    (home / "gateway.yaml").chmod(0o640)
    changed = FileSet(RealFileSystem(), record)
    changed.replace(home, AFTER)
    assert (home / "gateway.yaml").stat().st_mode & 0o777 == 0o640
    with pytest.raises(StorageError, match="not confirmed yet"):
        changed.replace(home, BEFORE)
