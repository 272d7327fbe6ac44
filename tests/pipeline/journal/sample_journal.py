"""Write a small real journal to inspect."""

from __future__ import annotations

from pathlib import Path

from gateway.core.point import Priority
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.journal.journal import Journal, WriteMode
from tests.pipeline.journal.support import SMALL, ManualClock, N


def real_journal(state: Path) -> Journal:
    journal = Journal(
        state / "journal",
        filesystem=RealFileSystem(),
        lanes=(N, Priority.ALARM),
        config_version="v1",
        settings=SMALL,
        notify=lambda call: call(),
        clock=ManualClock(),
        boot_id="boot",
        writing=WriteMode.CALLER,
        first_epoch=7,
    )
    journal.open()
    return journal
