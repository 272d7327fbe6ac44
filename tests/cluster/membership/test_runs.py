"""What a member remembers of another's runs, and what that member must still have when it returns."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.cluster.membership.state_loss import StateLossCheck, StateLostError
from gateway.cluster.wire.frames import VERSION, Hello
from gateway.cluster.wire.runs import RUNS_MAX, Run, Seen, describe_lost_state
from gateway.disk.filesystem import RealFileSystem

TWO = (Run(1, 11, 0), Run(2, 22, 50))


@pytest.mark.parametrize(
    ("seen", "runs", "records", "lacks"),
    [
        (None, TWO, 60, ""),
        (Seen(2, 22, 60), TWO, 60, ""),
        # a snapshot of the machine, taken while it was running
        (Seen(2, 22, 60), TWO, 59, "its log has only 59 of the 60 records"),
        (Seen(1, 11, 50), TWO, 60, ""),
        # the end of the log was lost between two starts
        (Seen(1, 11, 51), TWO, 60, "its log has only 50 of the 51 records"),
        (Seen(2, 99, 55), TWO, 60, "it has no record of its start 2"),  # an older copy was started
        (Seen(3, 33, 60), TWO, 60, "it has no record of its start 3"),
        (Seen(1, 99, 5), (Run(1, 11, 0),), 0, "it has no record of its start 1"),  # `init` was run again
        (Seen(2, 99, 5), (Run(7, 11, 9), Run(8, 12, 9)), 9, ""),  # too old to be reported
        (Seen(0, 0, 0), (Run(1, 11, 70),), 70, ""),  # upgraded to this release
        (Seen(0, 0, 0), (Run(1, 11, 0),), 0, "it starts with an empty log, but has been a member before"),
        (Seen(2, 22, 60), (), 0, ""),  # downgraded to a release that does not report runs
    ],
)
def test_lost_state_is_detected(seen: Seen | None, runs: tuple[Run, ...], records: int, lacks: str) -> None:
    reason = describe_lost_state(seen, runs, records)
    assert reason.startswith(lacks)
    assert bool(reason) == bool(lacks)


def start_run(folder: Path, records: int, run: int) -> StateLossCheck:
    folder.mkdir(exist_ok=True)
    memory = StateLossCheck(RealFileSystem(), folder)
    memory.record_run(records, run)
    return memory


def test_member_is_recognised_after_many_starts(tmp_path: Path) -> None:
    other = start_run(tmp_path / "other", 0, 1)
    hello = Hello(VERSION, "plant", 1, 2)
    for start in range(1, 3 * RUNS_MAX):
        local = start_run(tmp_path / "own", start, 1000 + start)
        assert not other.check_peer(local.complete_hello(hello))
        assert local.is_new is False
    assert len(local.complete_hello(hello).runs) == RUNS_MAX


def test_truncated_log_is_detected_without_other_members(tmp_path: Path) -> None:
    start_run(tmp_path / "own", 10, 1)
    with pytest.raises(StateLostError, match="found 9 records, expected 10 or more"):
        start_run(tmp_path / "own", 9, 2)
