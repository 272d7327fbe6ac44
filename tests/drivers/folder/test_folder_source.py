"""Complete files become documents once and in order, despite errors."""

from __future__ import annotations

import asyncio
import os
import threading
from pathlib import Path

import pytest

from drivers.folder import source as source_module
from drivers.folder.source import FolderSource
from gateway.core.errors import StorageFull
from tests.drivers.folder.source_rig import Intake, run_until, write
from tests.support.timeouts import scaled_timeout


@pytest.fixture(autouse=True)
def hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(source_module, "POLL_INTERVAL_S", 0.001)
    monkeypatch.setattr(source_module, "RETRY_S", 0.001)


def files(folder: Path) -> list[str]:
    return sorted(str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file())


def test_files_are_read_in_modification_order(tmp_path: Path) -> None:
    write(tmp_path / "b.hl7", "1", at=100)
    write(tmp_path / "a.hl7", "2", at=200)
    write(tmp_path / "c.hl7", "3", at=300)
    write(tmp_path / "c.txt", "no", at=100)
    write(tmp_path / ".d.hl7", "hidden", at=100)
    write(tmp_path / "e.hl7.part", "unfinished", at=100)
    (tmp_path / "f.hl7").mkdir()
    intake = Intake()
    intake.on_disk = lambda: files(tmp_path / ".accepting")
    all_taken = [".d.hl7", "c.txt", "e.hl7.part"]
    asyncio.run(run_until(tmp_path, intake, lambda _: files(tmp_path) == all_taken, match=["*", "!*.txt"]))
    assert intake.got == [("b.hl7", b"1", False), ("a.hl7", b"2", False), ("c.hl7", b"3", False)]
    assert intake.seen == [["b.hl7"], ["a.hl7"], ["c.hl7"]]  # each file stays until it is accepted


def test_growing_file_is_not_read(tmp_path: Path) -> None:
    growing, intake = tmp_path / "big", Intake()
    growing.write_bytes(b"")
    steps = iter(range(200))

    def grow(_source: FolderSource) -> bool:
        step = next(steps, None)
        if step is not None:
            assert not intake.got
            with growing.open("ab") as file:
                file.write(b"x")
        return bool(intake.got)

    asyncio.run(run_until(tmp_path, intake, grow))
    assert intake.got == [("big", b"x" * 200, False)]


def test_storage_failure_is_retried_and_not_marked_as_repeat(tmp_path: Path) -> None:
    write(tmp_path / "1", "one", at=1)
    write(tmp_path / "2", "two", at=2)
    intake = Intake(StorageFull("3 documents wait for lab"))
    errors: list[str] = []

    def done(source: FolderSource) -> bool:
        errors.append(source.last_error)
        return len(intake.got) == 3 and not source.last_error and not files(tmp_path)

    asyncio.run(run_until(tmp_path, intake, done))
    assert intake.got == [("1", b"one", False), ("1", b"one", False), ("2", b"two", False)]
    assert "3 documents wait for lab" in errors


def test_file_left_by_crash_is_marked_as_possible_repeat(tmp_path: Path) -> None:
    (tmp_path / ".accepting").mkdir()
    (tmp_path / ".accepting" / "left").write_text("?")
    intake = Intake()
    asyncio.run(run_until(tmp_path, intake, lambda _: bool(intake.got) and not files(tmp_path)))
    assert intake.got == [("left", b"?", True)]


def test_invalid_file_is_moved_and_its_name_not_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "refused").mkdir()
    (tmp_path / "refused" / "JANE_DOE.hl7").write_text("older")
    write(tmp_path / "JANE_DOE.hl7", "rubbish", at=1)
    write(tmp_path / "next", "good", at=2)
    intake = Intake(ValueError("found no MSH segment"))
    asyncio.run(run_until(tmp_path, intake, lambda _: len(intake.got) == 2 and len(files(tmp_path)) == 2))
    assert files(tmp_path) == ["refused/2-JANE_DOE.hl7", "refused/JANE_DOE.hl7"]
    assert "found no MSH segment" in str([vars(record) for record in caplog.records])
    assert not [record for record in caplog.records if "JANE" in str(vars(record))]


def test_missing_folder_is_reported_and_awaited(tmp_path: Path) -> None:
    folder, intake = tmp_path / "in", Intake()
    errors: list[str] = []

    def mount(source: FolderSource) -> bool:
        if source.last_error and not folder.exists():
            errors.append(source.last_error)
            folder.mkdir()
            (folder / "1").write_text("x")
        return bool(intake.got) and not source.last_error

    asyncio.run(run_until(folder, intake, mount))
    assert errors == [f"{folder}: No such file or directory"]


def test_hanging_folder_is_reported_without_blocking(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(source_module, "SCAN_TIMEOUT_S", 0.01)
    scans: list[int] = []

    def hang(_source: FolderSource) -> list[Path]:
        scans.append(1)
        threading.Event().wait(scaled_timeout(2))
        return []

    monkeypatch.setattr(FolderSource, "_left_over", hang)
    errors: list[str] = []

    def seen(source: FolderSource) -> bool:
        errors.append(source.last_error)
        return errors.count(f"{tmp_path}: not responding") > 20

    asyncio.run(run_until(tmp_path, Intake(), seen))
    assert len(scans) == 1  # no further threads are started


def test_undecodable_file_name_is_accepted(tmp_path: Path) -> None:
    (tmp_path / os.fsdecode(b"M\xfcller.hl7")).write_text("x")
    intake = Intake()
    asyncio.run(run_until(tmp_path, intake, lambda _: bool(intake.got) and not files(tmp_path)))
    assert intake.got == [("M\N{REPLACEMENT CHARACTER}ller.hl7", b"x", False)]
