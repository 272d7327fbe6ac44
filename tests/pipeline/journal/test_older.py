"""Records in a journal written by version 0.1, before compression existed, are delivered after an update.

`format1/` has two lanes: 35 records of stream `a` in two segments (cursor `a` has acknowledged positions 1 to
4 and 8 to 9) and 3 records of `b`. It was written and closed by the original format 1 code.
"""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from gateway.core.point import Priority
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.journal.cursor import OverflowPolicy
from tests.pipeline.journal import support
from tests.pipeline.journal.support import SECOND_NS, Bench, N, numbers

FORMAT_1_DIR = Path(__file__).parent / "format1"
WAITING = [seq for seq in (*range(5, 31), *range(34, 39)) if seq not in (8, 9)]


@pytest.fixture
def older(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    directory = tmp_path / "journal"
    shutil.copytree(FORMAT_1_DIR, directory)
    monkeypatch.setattr(support, "JOURNAL_DIR", directory)
    return directory


def open_after_update() -> Bench:
    return Bench(RealFileSystem(), lanes=(Priority.ALARM, N, Priority.SPILLED))


def test_format_1_journal_resumes_delivery_at_its_cursors(older: Path) -> None:
    before = {path: path.read_bytes() for path in older.rglob("*.log")}
    bench = open_after_update()
    assert bench.recovery.epoch == 2
    assert bench.recovery.messages == ()
    cursor, alarms = bench.cursor("a", streams="a"), bench.cursor("b", streams="b", lane=Priority.ALARM)
    bench.put(40)
    assert numbers(bench.backlog(cursor)) == [(1, n) for n in WAITING] + [(2, n) for n in range(1, 41)]
    assert numbers(bench.backlog(alarms)) == [(1, 31), (1, 32), (1, 33)]
    bench.journal.close()
    assert all(path.read_bytes().startswith(content) for path, content in before.items())
    restarted = open_after_update()
    assert len(restarted.backlog(restarted.cursor("a", streams="a"))) == len(WAITING) + 40


def test_torn_format_1_journal_is_truncated_and_continues(older: Path) -> None:
    last = max((older / "normal").iterdir())
    last.write_bytes(last.read_bytes()[:-7])  # the last cursor record is half written
    bench = open_after_update()
    assert len(bench.recovery.messages) == 1
    cursor = bench.cursor("a", streams="a")
    assert {(1, n) for n in WAITING} <= set(numbers(bench.backlog(cursor)))


def test_format_1_segments_can_be_thinned(older: Path) -> None:
    bench = open_after_update()
    cursor = bench.cursor("a", streams="a", full=OverflowPolicy.THIN, max_bytes=2400)
    for _ in range(6):  # small steps, so that the oldest records need not be dropped
        bench.put(2)
        bench.clock.now_ns += SECOND_NS
        bench.journal.maintain()
        bench.journal.commit()
    removed = len(WAITING) + 12 - len(numbers(bench.backlog(cursor)))
    assert cursor.thinned == 2 * removed > 0
    assert cursor.dropped == 0
    assert bench.journal.stats().quarantined_ranges == 0
