"""Marker files are durable, and leave other files alone."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.disk.marker_files import MarkerFiles
from tests.disk.faulty import FaultyFileSystem

STATE = Path("/state")


def test_markers_replace_only_those_with_their_prefix_and_survive_a_crash() -> None:
    disk = FaultyFileSystem()
    MarkerFiles(disk, STATE).replace({"other", "mark-a"})
    MarkerFiles(disk, STATE, prefix="mark").replace({"mark-b"})
    restored = MarkerFiles(disk.after_crash(0), STATE)
    restored.load()
    assert restored.names == {"other", "mark-b"}


@pytest.mark.parametrize("names", [["a"], []])
def test_the_next_change_repairs_a_failed_one(monkeypatch: pytest.MonkeyPatch, names: list[str]) -> None:
    def fail(_directory: Path) -> None:
        raise OSError("cannot sync")

    disk = FaultyFileSystem()
    disk.make_directory(STATE)
    markers = MarkerFiles(disk, STATE)
    with monkeypatch.context() as patch:
        patch.setattr(disk, "sync_directory", fail)
        with pytest.raises(OSError, match="cannot sync"):
            markers.replace({"a"})
    markers.replace(names)
    assert all(list(disk.after_crash(seed).listdir(STATE)) == names for seed in range(8))
