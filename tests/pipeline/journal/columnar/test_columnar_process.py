"""Compaction on the real file system, in its child process."""

from __future__ import annotations

import os
import queue
import sys

import pytest

from gateway.core.batch import Batch
from gateway.core.errors import StorageError
from gateway.disk import written_formats
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.segment import SegmentRange, file_name
from gateway.pipeline.journal.columnar.compaction import CompactionCancelledError, CompactionTask
from gateway.pipeline.journal.columnar.worker import compact_in_child
from gateway.pipeline.journal.history import is_columnar
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.segment_index import Stage
from tests.pipeline.journal.columnar.compacting import LIMITS, PUMP, START_NS, SettableClock
from tests.pipeline.journal.support import N


def test_running_journal_compacts_in_the_background(tmp_path):
    calls, clock = queue.SimpleQueue(), SettableClock(wall_ns=START_NS)
    journal = Journal(
        tmp_path, filesystem=RealFileSystem(), lanes=[N], config_version="v", notify=calls.put, clock=clock
    )
    journal.compact_history(LIMITS, is_allowed=lambda: True)
    journal.open()
    try:
        batch = Batch(layout=PUMP, values=(1.5, 2, True, 0.0, "a"), received_ns=START_NS, epoch=1, seq=1)
        journal.append(batch, lane=N, stream="history")
        journal.seal(N)
        while not journal.segments(N)[0].sealed:
            calls.get(timeout=60)()
        journal.maintain()
        assert journal.compactor.is_running
        while journal.compactor.is_running:
            calls.get(timeout=60)()
        assert is_columnar(journal.segments(N)[0])
    finally:
        journal.close()
    assert sorted(path.name for path in (tmp_path / "normal").iterdir()) == [
        segment.name for segment in journal.segments(N)
    ]


def task_in(folder, source):
    target = file_name(1, 7, SegmentRange(1, 1, 1))
    return CompactionTask(
        directory=str(folder), sources=(source,), target=target, stage=Stage.TRANSPOSED, lane=0, created_ns=0,
        boots=(),
    )  # fmt: skip


def test_errors_of_the_child_name_the_file(tmp_path):
    (tmp_path / file_name(1, 5)).write_bytes(bytes(200))
    with pytest.raises(StorageError, match=r"00000001-00000005\.log: the footer is damaged"):
        compact_in_child(task_in(tmp_path, file_name(1, 5)), lambda: False)


def test_cancelled_child_is_killed(tmp_path):
    os.mkfifo(tmp_path / file_name(1, 5))  # opening it blocks, like a hung disk
    answers = iter([False, True])
    with pytest.raises(CompactionCancelledError):
        compact_in_child(task_in(tmp_path, file_name(1, 5)), lambda: next(answers))


def test_probation_of_a_fleet_release_ends_when_it_is_confirmed(tmp_path, monkeypatch):
    for name in ("old", "new"):
        (tmp_path / "releases" / name).mkdir(parents=True)
    monkeypatch.setattr(sys, "prefix", str(tmp_path / "releases/new"))
    (tmp_path / "last-good").symlink_to("releases/old")
    assert not written_formats.is_on_probation()
    monkeypatch.setenv("EDGE_GATEWAY_FORMATS", "log=2")
    assert written_formats.is_on_probation()
    (tmp_path / "last-good").unlink()
    (tmp_path / "last-good").symlink_to("releases/new")
    assert not written_formats.is_on_probation()


def test_probation_of_a_sealed_image_ends_with_its_formats_file(tmp_path, monkeypatch):
    monkeypatch.setattr(written_formats, "INSTALLED_UPDATES", tmp_path)
    monkeypatch.setenv("EDGE_GATEWAY_FORMATS", "log=2")
    (tmp_path / "formats.env").touch()
    assert written_formats.is_on_probation()
    (tmp_path / "formats.env").unlink()
    assert not written_formats.is_on_probation()
