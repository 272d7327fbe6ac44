"""`pytest --fuzz N` runs only property tests, with N examples each. `--examples-max N` caps the examples."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
PROPERTIES = """
from hypothesis import given, settings, strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule

seen = 0

@settings(max_examples=3)
@given(st.binary())
def test_own_settings(data):
    global seen
    seen += 1
    assert seen <= 40

@given(st.binary())
def test_default_settings(data):
    pass

class Machine(RuleBasedStateMachine):
    @rule()
    def step(self):
        pass

TestMachine = Machine.TestCase

def test_no_property():
    raise AssertionError("left out")
"""


def pytest_with(folder: Path, *options: str) -> subprocess.CompletedProcess[str]:
    (folder / "test_some.py").write_text(PROPERTIES)
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "tests.support.fuzz", *options, "--rootdir", str(folder),
         "--hypothesis-show-statistics", str(folder)],
        capture_output=True, text=True, check=False, cwd=ROOT,
    )  # fmt: skip


@pytest.mark.integration
def test_fuzz_option_runs_only_properties_with_n_examples(tmp_path: Path) -> None:
    done = pytest_with(tmp_path, "--fuzz", "40")
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.count("max_examples=40") == 3, done.stdout
    assert "3 passed, 1 deselected" in done.stdout, done.stdout


@pytest.mark.integration
def test_examples_max_lowers_but_never_raises_the_count(tmp_path: Path) -> None:
    done = pytest_with(tmp_path, "--examples-max", "7")
    assert done.stdout.count("max_examples=7") == 2, done.stdout
    assert done.stdout.count("max_examples=3") == 1, done.stdout
    assert "1 failed, 3 passed" in done.stdout, done.stdout
