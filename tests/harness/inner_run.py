"""Runs pytest with this suite's settings and plug-ins on a test file in a temporary folder."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.support.source_files import ROOT


def run_pytest(
    folder: Path, module: str, *options: str, ci: str = "", prefix: tuple[str, ...] = ()
) -> tuple[int, str]:
    """Write `module` to tests/test_one.py, run pytest, and return its exit code and output."""
    (folder / "tests").mkdir(exist_ok=True)
    (folder / "tests/test_one.py").write_text(module)
    settings = ["-p", "tests.conftest", "-c", ROOT / "pyproject.toml", "--rootdir", folder]
    done = subprocess.run(
        [*prefix, sys.executable, "-P", "-m", "pytest", "-q", f"--basetemp={folder}/t", *settings, *options],
        env={**os.environ, "CI": ci, "PYTHONPATH": str(ROOT), "PYTEST_ADDOPTS": "", "COLUMNS": "200"},
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr
