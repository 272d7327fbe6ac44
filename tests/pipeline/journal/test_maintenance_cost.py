"""The journal's periodic maintenance works only on what has changed, and gives the results of a full pass."""

from __future__ import annotations

import itertools
import random
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.disk.block import Compression
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.slots import SlotFile
from gateway.disk.writer import LogSettings, Writer
from gateway.disk.writer_thread import WriterThread
from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.journal.support import DAY_NS, SECOND_NS, Bench, N
from tests.support.seeds import seeds
from tests.system.waiting import until


def count_calls(work: Callable[[], object]) -> int:
    events = []
    before = sys.getprofile()
    sys.setprofile(lambda _frame, event, _argument: events.append(event))
    try:
        work()
    finally:
        sys.setprofile(before)
    return events.count("call")


def test_maintenance_and_statistics_do_not_grow_with_the_number_of_segments() -> None:
    bench = Bench(FaultyFileSystem())
    journal = bench.journal
    journal.set_history_limits(keep_ns=DAY_NS, max_bytes=1 << 30)

    def second() -> None:
        journal.maintain()
        journal.stats()

    def calls_with_more_segments(count: int) -> int:
        for _ in range(count):
            bench.put()
            journal.seal(N)
        journal.commit()
        second()
        bench.put()
        second()
        bench.put()
        return count_calls(second)

    assert calls_with_more_segments(3) == calls_with_more_segments(40)
    assert len(journal.segments(N)) > 43


@seeds(2, of=4)
def test_cached_totals_equal_a_full_pass(seed: int) -> None:
    chance = random.Random(seed)
    settings = JournalSettings(segment_bytes=1600, compression=Compression.ZSTD)
    bench = Bench(FaultyFileSystem(), settings=settings)
    journal, lane, cursor = bench.journal, bench.journal._lanes[N], bench.cursor()
    journal.set_history_limits(keep_ns=20 * SECOND_NS, max_bytes=8000)

    def maintain() -> None:
        bench.clock.now_ns += SECOND_NS
        journal.maintain()

    def pin() -> None:
        lane.pinned = () if lane.pinned else lane.delivered().segments[-1:]

    steps = (
        lambda: [bench.append() for _ in range(12)],
        lambda: cursor.skip_to(max(cursor.low, chance.choice(journal.segments(N)).last)),
        journal.commit,
        maintain,
        pin,
    )
    for _ in range(250):
        chance.choice(steps)()
        segments = journal.segments(N)
        delivered = tuple(
            itertools.takewhile(
                lambda segment: segment.sealed and segment.last <= cursor.low and segment not in lane.pinned,
                segments[:-1],
            )
        )
        history = journal.stats().history
        assert history is not None
        assert lane.delivered().segments == delivered
        assert lane.size_bytes() == sum(segment.size for segment in segments)
        assert lane.delivered().size_bytes == sum(segment.size for segment in delivered)
        assert history.kept_bytes == sum(segment.size for segment in lane.trimming.compactable().segments)
    assert lane.deleted_segments


@pytest.mark.parametrize(
    ("case", "updates"), [("delivered", 2), ("backlog", 20), ("history", 20), ("precise", 20), ("once", 4)]
)
def test_inventory_is_updated_every_second_only_while_the_records_are_needed(
    case: str, updates: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    writes = []
    monkeypatch.setattr(SlotFile, "write", lambda _file, body, **_options: writes.append(body))
    bench = Bench(FaultyFileSystem(), settings=JournalSettings())
    cursor = bench.cursor(is_precise=case == "precise")
    if case == "history":
        bench.journal.set_history_limits(keep_ns=DAY_NS, max_bytes=1 << 30)
    for second in range(20):
        bench.clock.now_ns += SECOND_NS
        bench.put()
        if case != "backlog" and (case, second) != ("once", 5):  # its end is recorded too
            cursor.skip_to(bench.journal.end(N))
        bench.journal.maintain()
        bench.journal.commit()
        bench.journal.commit()
    assert len(writes) == updates


def test_idle_writer_answers_a_liveness_check_without_waking(tmp_path: Path) -> None:
    writer = Writer(tmp_path, filesystem=RealFileSystem(), settings=LogSettings(), notify=lambda _call: None)
    writer.start(WriterThread())
    try:
        until(lambda: writer._is_idle, "an idle writer")
        writer.request_liveness_check()
        assert not writer.is_unresponsive
        assert not writer._thread.is_woken
    finally:
        writer.close()
