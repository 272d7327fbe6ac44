"""An interop test that did not run is reported, and fails the session in CI."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
MODULE = """
import pytest

@pytest.mark.interop
def test_that_runs():
    pass

@pytest.mark.interop
def test_that_skips():
    pytest.skip("no such peer")

@pytest.mark.interop
def test_for_another_processor():
    pytest.skip("peer x exists only for x86-64")

def test_of_our_own():
    pytest.skip("not counted")
"""


@pytest.mark.long
@pytest.mark.parametrize(("ci", "exit_code"), [("", 0), ("true", 1)])
def test_skipped_peer_test_fails_the_session_in_ci(tmp_path: Path, ci: str, exit_code: int) -> None:
    (tmp_path / "test_one.py").write_text(MODULE)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "tests.conftest", "-c", str(ROOT / "pyproject.toml"),
         "--rootdir", str(tmp_path), "-p", "no:cacheprovider", str(tmp_path)],
        env={**os.environ, "CI": ci},
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )  # fmt: skip
    assert "peer tests: 1 ran, 2 skipped (1 x no such peer, 1 x peer x exists only for x86-64)" in done.stdout
    assert "did not run: test_one.py::test_for_another_processor" not in done.stdout
    assert done.returncode == exit_code, done.stdout + done.stderr
    assert ("peer test did not run: test_one.py::test_that_skips" in done.stdout) is bool(ci)
