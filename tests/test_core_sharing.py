"""Concurrent test runs wait for a free core, but never indefinitely."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.turns import FREE_SAMPLES, CoreScheduler, runnable


def test_run_waits_for_consecutive_low_load_samples(tmp_path: Path) -> None:
    for other in (1, os.getppid()):
        (tmp_path / f"{other}.works").touch()
    loads = [9, 2, 9, *[2] * FREE_SAMPLES, 9]
    CoreScheduler(tmp_path, cores=1, count=lambda: loads.pop(0)).wait()
    assert loads == [9]
    assert (tmp_path / f"{os.getpid()}.works").exists()


def test_other_programs_and_finished_runs_do_not_block(tmp_path: Path) -> None:
    with subprocess.Popen(["true"]) as ended:
        for other in (1, ended.pid):
            (tmp_path / f"{other}.works").touch()
    loads = [99]
    CoreScheduler(tmp_path, cores=1, count=loads.pop).wait()
    assert loads == [99]
    assert runnable() >= 1
