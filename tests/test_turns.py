"""Runs of tests side by side wait for a free core, and never for ever."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.turns import LOOKS, Turns, runnable


def test_a_run_waits_until_there_is_room_for_a_while(tmp_path: Path) -> None:
    for other in (1, os.getppid()):
        (tmp_path / f"{other}.works").touch()
    found = [9, 2, 9, *[2] * LOOKS, 9]
    Turns(tmp_path, cores=1, count=lambda: found.pop(0)).wait()
    assert found == [9]
    assert (tmp_path / f"{os.getpid()}.works").exists()


def test_neither_other_programs_nor_runs_that_have_ended_hold_it_up(tmp_path: Path) -> None:
    with subprocess.Popen(["true"]) as ended:
        for other in (1, ended.pid):
            (tmp_path / f"{other}.works").touch()
    found = [99]
    Turns(tmp_path, cores=1, count=found.pop).wait()
    assert found == [99]
    assert runnable() >= 1
