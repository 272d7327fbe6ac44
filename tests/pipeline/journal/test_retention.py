"""History is retained up to its configured age (in running time) and size, and always yields space to unsent
data.
"""

from __future__ import annotations

import pytest

from gateway.core.history import HistoryQuery, RunningEpoch
from gateway.core.samples import Sample
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.losses import HistoryCounts, LossCause
from gateway.pipeline.journal.retention import RetentionStats
from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.journal.historian_model import complete_page
from tests.pipeline.journal.support import DAY_NS, SECOND_NS, Bench, N, numbers, read_all
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

SETTINGS = JournalSettings(segment_bytes=1600, cursor_save_ms=1000, mark_ms=1000)


class HistoryBench(Bench):
    """A bench whose journal keeps history."""

    def __init__(self, disk: FaultyFileSystem, *, keep_ns: int, max_bytes: int, **more: object) -> None:
        real = Journal.__init__

        def init(journal: Journal, *args: object, **kwargs: object) -> None:
            real(journal, *args, history_keep_ns=keep_ns, history_max_bytes=max_bytes, **kwargs)  # type: ignore[arg-type]  # passed on

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Journal, "__init__", init)
            super().__init__(disk, settings=SETTINGS, **more)  # type: ignore[arg-type]  # passed on

    def run_for(self, seconds: int) -> None:
        """Each second, put one record, deliver it and run the journal's maintenance."""
        for _ in range(seconds):
            self.clock.now_ns += SECOND_NS
            self.clock.now_wall_ns += SECOND_NS
            self.put()
            for cursor in self.journal._lanes[N].cursors.values():
                cursor.skip_to(self.journal.end(N))
            self.maintain()

    def maintain(self) -> None:
        self.journal.maintain()
        self.journal.commit()

    @property
    def history(self) -> RetentionStats:
        stats = self.journal.stats().history
        assert stats is not None
        return stats

    def oldest(self) -> int:
        return numbers(read_all(self.journal.reader(N, (0, 0))))[0][1]


def on_disk(disk: FaultyFileSystem) -> int:
    return sum(len(inode.content) for path, inode in disk.entries.items() if path.suffix == ".log")


def test_delivered_records_are_retained_until_they_are_too_old() -> None:
    bench = HistoryBench(FaultyFileSystem(), keep_ns=100 * SECOND_NS, max_bytes=1 << 30)
    bench.cursor()
    bench.run_for(90)
    assert bench.oldest() == 1
    bench.run_for(300)
    oldest = bench.oldest()
    # segments span several seconds and are deleted whole, never too early
    assert 390 - 100 - 20 <= oldest <= 390 - 100
    assert bench.history.deleted_segments > 5
    assert bench.history.gave_way_segments == 0


def test_segment_of_unknown_age_does_not_block_deletion_of_others() -> None:
    bench = HistoryBench(FaultyFileSystem(), keep_ns=100 * SECOND_NS, max_bytes=1 << 30)
    bench.run_for(90)
    bench.journal._lanes[N].log.segments()[1].note = b""
    bench.run_for(300)
    assert bench.oldest() >= 390 - 100 - 20


def test_clock_steps_and_downtime_delete_nothing() -> None:
    disk = FaultyFileSystem()
    bench = HistoryBench(disk, keep_ns=1000 * SECOND_NS, max_bytes=1 << 30)
    bench.run_for(50)
    for step_ns in (400 * DAY_NS, -800 * DAY_NS, -bench.clock.now_wall_ns):
        bench.clock.now_wall_ns += step_ns
        bench.run_for(5)
    assert bench.oldest() == 1
    bench.journal.close()
    bench.clock.now_wall_ns += 4000 * DAY_NS  # switched off for years
    bench.clock.now_ns = SECOND_NS
    restarted = HistoryBench(
        disk, keep_ns=1000 * SECOND_NS, max_bytes=1 << 30, clock=bench.clock, boot_id="boot-2"
    )
    restarted.run_for(50)
    assert restarted.oldest() == 1
    restarted.run_for(1000)
    assert restarted.oldest() > 1


def test_a_stop_longer_than_keep_without_a_reboot_deletes_nothing() -> None:
    bench = HistoryBench(FaultyFileSystem(), keep_ns=100 * SECOND_NS, max_bytes=1 << 30)
    bench.run_for(50)
    bench.journal.close()
    bench.clock.now_ns += DAY_NS
    restarted = HistoryBench(bench.disk, keep_ns=100 * SECOND_NS, max_bytes=1 << 30, clock=bench.clock)
    restarted.run_for(5)
    assert restarted.oldest() == 1


@reaches("gateway.config.keys.journal.HistorySection.max_bytes")
def test_history_stays_within_max_bytes() -> None:
    disk = FaultyFileSystem()
    bench = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=20_000)
    bench.cursor()
    for _ in range(10):
        bench.run_for(60)
        assert on_disk(disk) <= 20_000 + 2 * 1600
    assert on_disk(disk) >= 15_000
    assert bench.history.deleted_segments > 0
    assert bench.history.kept_bytes <= 20_000
    assert bench.history.oldest_ns is not None


def test_backlog_displaces_history_and_loses_nothing() -> None:
    disk = FaultyFileSystem()
    bench = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=20_000)
    cursor = bench.cursor()
    bench.run_for(100)
    low = cursor.low
    for _ in range(400):  # the uplink is offline
        bench.put()
        bench.maintain()
    assert on_disk(disk) > 30_000
    assert cursor.low == low
    assert cursor.dropped == 0
    assert numbers(bench.backlog(cursor)) == [(1, seq) for seq in range(101, 501)]
    assert bench.history.kept_bytes == 0


def test_low_disk_space_deletes_history_first_and_logs_it(caplog: pytest.LogCaptureFixture) -> None:
    disk = FaultyFileSystem()
    bench = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=1 << 30)
    cursor = bench.cursor()
    disk.room = 60_000
    bench.run_for(300)
    low = cursor.low
    for _ in range(400):  # offline; the disk cannot hold both this backlog and the history
        bench.put()
        assert not bench.journal.is_full  # history was deleted before the disk filled up
        bench.maintain()
    assert bench.history.gave_way_segments > 0
    assert bench.history.gave_way_bytes > 0
    assert cursor.low == low
    assert len(bench.backlog(cursor)) == 400
    assert "deleting history before its retention period ends" in caplog.text


@pytest.mark.parametrize("is_reported", [True, False])
def test_suddenly_full_disk_gets_space_by_deleting_history(
    is_reported: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    disk = FaultyFileSystem()
    if not is_reported:  # for example a quota: free space is reported but cannot be used
        monkeypatch.setattr(disk, "free_bytes", lambda _directory: 1 << 40)
    bench = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=1 << 30)
    bench.run_for(300)
    disk.room = 0  # another process filled the disk
    bench.put()
    assert bench.journal.is_full
    bench.maintain()
    bench.maintain()
    assert not bench.journal.is_full
    assert bench.history.gave_way_segments > 0


def test_a_briefly_full_disk_costs_only_the_oldest_file_and_reports_it() -> None:
    disk, losses = FaultyFileSystem(), []
    bench = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=1 << 30)
    bench.journal.report_losses(losses.append)
    bench.run_for(100)
    disk.room = 0
    bench.run_for(4)
    assert not bench.journal.is_full
    disk.room = None
    bench.run_for(70)
    assert bench.history.gave_way_segments == 1
    lost = bench.oldest() - 1
    assert [(loss.cursor, loss.cause, loss.records) for loss in losses] == [(None, LossCause.DISK_FULL, lost)]
    assert bench.journal.history_counts() == HistoryCounts(174, 174 - lost, 0)


def test_a_lasting_shortage_restores_the_reserve() -> None:
    disk = FaultyFileSystem()
    bench = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=1 << 30)
    bench.run_for(100)
    disk.room = 2000
    bench.run_for(1)
    assert bench.history.gave_way_segments == 0
    bench.clock.now_ns += 60 * SECOND_NS
    bench.run_for(1)
    assert bench.history.gave_way_segments == 1


def test_thinning_spares_delivered_history_and_counts_removed_values() -> None:
    disk = FaultyFileSystem()
    bench = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=1 << 30)
    cursor = bench.cursor(full=OverflowPolicy.THIN, max_bytes=20_000)
    bench.run_for(200)
    assert cursor.low == (1, 200)
    for _ in range(600):  # the uplink is offline
        bench.clock.now_ns += SECOND_NS
        bench.clock.now_wall_ns += SECOND_NS
        bench.put()
        bench.maintain()
    left = read_all(bench.journal.reader(N, (0, 0)))
    assert numbers([record for record in left if record.position <= (1, 200)]) == [
        (1, seq) for seq in range(1, 201)
    ]
    assert len(left) < 700
    pages = bench.journal.historian().query(
        HistoryQuery(wanted=lambda _, tag: tag == "t0", from_ns=0, to_ns=1 << 62, limit=10_000),
        RunningEpoch(bench.clock.wall_ns(), bench.journal.epoch),
    )
    rows = [row for row in complete_page(pages).rows if isinstance(row, Sample)]
    assert [row.value for row in rows] == [record.batch.values[0] for record in left]
    assert sum(1 + row.missing for row in rows) == 800  # each value is present or counted


def test_without_retention_segments_are_deleted_once_delivered() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=SETTINGS)
    cursor = bench.cursor()
    bench.put(200)
    cursor.skip_to(bench.journal.end(N))
    bench.journal.maintain()
    bench.journal.commit()
    assert on_disk(disk) < 2 * 1600
    assert bench.journal.stats().history is None


@pytest.mark.integration
def test_a_start_with_a_long_history_reads_no_sealed_segment() -> None:
    disk = FaultyFileSystem()
    bench = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=1 << 30)
    bench.cursor()
    bench.run_for(1500)
    bench.journal.close()
    files = sum(path.suffix == ".log" for path in disk.entries)
    assert files > 100
    disk.reads = disk.bytes_read = 0
    restarted = HistoryBench(disk, keep_ns=365 * DAY_NS, max_bytes=1 << 30, clock=bench.clock)
    restarted.cursor()
    assert disk.reads <= files + 10  # one for each footer
    disk.reads = 0
    restarted.run_for(1)
    assert disk.reads == 0  # and none before the first live value
    assert restarted.oldest() == 1


def test_memory_does_not_grow_with_the_length_of_history() -> None:
    bench = HistoryBench(FaultyFileSystem(), keep_ns=365 * DAY_NS, max_bytes=1 << 30)
    bench.cursor()
    bench.run_for(500)
    assert not bench.cursor().backlog.slices
    assert len(bench.journal._lanes[N].segment_indexes._builders) <= 2
