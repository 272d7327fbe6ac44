"""Runs a command of the gateway in a process of its own."""

import subprocess
import sys
from pathlib import Path

from tests.support.peers import ROOT
from tests.support.timeouts import scaled_timeout


def command(*args: str | Path) -> str:
    """Run `gateway …` and return its output."""
    done = subprocess.run(
        [sys.executable, "-m", "gateway.cli.main", *map(str, args)],
        capture_output=True, text=True, check=False, cwd=ROOT, timeout=scaled_timeout(60),
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
