"""A file that cannot be opened does not stop the files after it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from drivers.folder import source as source_module
from tests.drivers.folder.source_rig import Intake, run_until, write
from tests.support.declared_limits import reaches


@pytest.fixture(autouse=True)
def _hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(source_module, "POLL_INTERVAL_S", 0.001)
    monkeypatch.setattr(source_module, "RETRY_S", 0.001)


@reaches("drivers.folder.source.OPEN_ATTEMPTS_MAX")
def test_broken_links_do_not_stop_the_folder(tmp_path: Path) -> None:
    write(tmp_path / ".target", "1", at=100)
    (tmp_path / "relative").symlink_to(".target")  # breaks when the source moves it
    (tmp_path / "loop").symlink_to("loop")
    write(tmp_path / "good", "2", at=200)
    intake = Intake()
    asyncio.run(run_until(tmp_path, intake, lambda source: bool(intake.got) and source.refused == 1))
    assert intake.got == [("good", b"2", False)]
    assert (tmp_path / "refused" / "relative").is_symlink()


def test_longest_file_name_can_be_rejected_twice(tmp_path: Path) -> None:
    name = "x" * 255
    (tmp_path / "refused").mkdir()
    write(tmp_path / "refused" / name, "0", at=50)
    write(tmp_path / name, "1", at=100)
    write(tmp_path / "good", "2", at=200)
    intake = Intake(ValueError("no message"))
    asyncio.run(run_until(tmp_path, intake, lambda _source: any(entry[0] == "good" for entry in intake.got)))
    assert sorted(path.read_text() for path in (tmp_path / "refused").iterdir()) == ["0", "1"]
