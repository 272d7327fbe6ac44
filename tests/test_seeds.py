"""Long tests run only when they are requested."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
FILE = "tests/simulation/test_simulated_cluster.py"


@pytest.mark.long
@pytest.mark.parametrize(
    ("asked", "seeds"),
    [([FILE], 1), (["--long", FILE], 60), ([f"{FILE}::test_members_agree_despite_faults"], 60)],
)
def test_remaining_seeds_run_only_as_long_tests(asked: list[str], seeds: int) -> None:
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *asked]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=ROOT)
    assert done.stdout.count("::test_members_agree_despite_faults[") == seeds, done.stdout
