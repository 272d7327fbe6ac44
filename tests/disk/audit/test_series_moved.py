"""Audit lines stay readable when another program archives the open file."""

from __future__ import annotations

import os
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from gateway.disk.audit.series import Series
from gateway.disk.filesystem import RealFileSystem


def remove(path: Path, copy: Path) -> None:
    shutil.copyfile(path, copy)
    path.unlink()


def rename_and_create(path: Path, copy: Path) -> None:
    path.rename(copy)
    path.touch()


def copy_and_truncate(path: Path, copy: Path) -> None:
    shutil.copyfile(path, copy)
    os.truncate(path, 0)


def move_directory(path: Path, copy: Path) -> None:
    path.rename(copy)
    path.parent.rmdir()


@pytest.mark.parametrize("sync", [True, False])
@pytest.mark.parametrize(
    "archive", [remove, Path.rename, rename_and_create, copy_and_truncate, move_directory]
)
def test_later_lines_go_to_a_new_file(tmp_path, archive, sync):
    directory, copy = tmp_path / "audit", tmp_path / "copy"
    directory.mkdir()
    with closing(Series(RealFileSystem(), directory, "a", file_bytes_max=100, files_max=3)) as series:
        series.append(b"1\n", sync=sync)
        archive(directory / "a-000001.jsonl", copy)
        series.append(b"2\n", sync=sync)
        series.append(b"3\n", sync=sync)
    assert copy.read_bytes() == b"1\n"
    assert (directory / "a-000002.jsonl").read_bytes() == b"2\n3\n"
