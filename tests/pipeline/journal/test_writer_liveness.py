"""A writer that waits for its commit interval is alive; one that waits for the disk is not."""

from __future__ import annotations

import threading
from pathlib import Path

from gateway.core.point import Priority
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.settings import JournalSettings
from tests.pipeline.journal.support import ManualClock
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until


def test_only_a_writer_stuck_in_file_io_is_unresponsive(tmp_path: Path) -> None:
    journal = Journal(
        tmp_path,
        filesystem=RealFileSystem(),
        lanes=(Priority.NORMAL,),
        settings=JournalSettings(commit_interval_ms=3_600_000),
        config_version="v1",
        notify=lambda _call: None,
        clock=ManualClock(),
        boot_id="boot",
    )
    journal.open()
    is_stuck, is_repaired = threading.Event(), threading.Event()

    def hang() -> None:
        is_stuck.set()
        is_repaired.wait()

    try:
        for _ in range(3):
            journal.ping()
            until(lambda: not journal.unresponsive_lanes(), "an answer within the commit interval")
        journal.run_soon(Priority.NORMAL, hang)
        journal._lanes[Priority.NORMAL].log.writer.flush()
        assert is_stuck.wait(scaled_timeout(10))
        journal.ping()
        assert journal.unresponsive_lanes() == ["normal"]
        is_repaired.set()
        until(lambda: not journal.unresponsive_lanes(), "an answer after the disk has recovered")
    finally:
        is_repaired.set()
        journal.close()
