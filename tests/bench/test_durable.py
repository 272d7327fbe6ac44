"""The durability benchmarks measure the shipped journal and check every value."""

from __future__ import annotations

from pathlib import Path

import pytest

from bench.harness.rows import Figures
from bench.harness.sites import SiteSpec, Topics, write_site
from bench.pipeline import journal
from bench.report import evaluate_goals, table
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.journal.inspection import inspect_journal, journal_directory


@pytest.mark.integration
def test_replay_delivers_everything_and_counts_wrong_values(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    done = journal.measure_backlog_replay(tmp_path / "true", count=300)
    assert (done.points, done.wrong) == (300 * journal.POINTS, 0)
    assert done.points_per_s > 0
    monkeypatch.setattr(journal, "compute_registers", lambda *_args, **_more: [7] * journal.POINTS)
    assert journal.measure_backlog_replay(tmp_path / "false", count=300).wrong == 300


def test_commits_are_compared_with_the_bare_disk_and_sqlite(tmp_path: Path) -> None:
    timings = journal.measure_commit_latencies(tmp_path, together=3, seconds=0.02)
    assert len(timings.bare) == len(timings.ours) == len(timings.sqlite) == len(timings.stream_ours) >= 1
    assert timings.ratio > 0
    assert "3 per commit, pipelined" in journal.format_commit_times(timings)[-1]


def test_generated_backlog_is_a_valid_journal(tmp_path: Path) -> None:
    spec = SiteSpec(
        devices=3, registers=journal.POINTS, scan="1s", topics=Topics.DEVICE,
        buffer="{max: 1GB, replay: {live_first: true}}", journal_max="2GB",
    )  # fmt: skip
    config = write_site(tmp_path / "site", spec, modbus_ports=[1502], mqtt_port=1883)
    count, epoch = journal.write_backlog(config, tmp_path / "state", size_bytes=10_000)
    filesystem = RealFileSystem()
    views = inspect_journal(journal_directory(tmp_path / "state"), filesystem)
    records = [record for view in views for record in view.records(filesystem)]
    assert [record.position for record in records] == [(epoch, seq) for seq in range(1, count + 1)]
    assert all(journal.is_valid_read(record.batch.values) for record in records)


def test_report_includes_the_text_lines_of_a_row() -> None:
    row = Figures(row="journal", extra={"ratio 20": 1.2}, lines=["one", "two"])
    goals = evaluate_goals({"journal": row})
    assert [goal.is_met for goal in goals] == [True]
    text = table({"journal": row}, goals, failed={}, machine="here")
    assert "journal: one\njournal: two\n" in text
