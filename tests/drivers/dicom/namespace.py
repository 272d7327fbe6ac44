"""Run a scenario in a private network namespace, because its peers listen on all interfaces.

`run_in_namespace(store_and_forward, folder)` runs this module as a program in that namespace.
"""

from __future__ import annotations

import importlib
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT


def run_in_namespace(scenario: Callable[[Path], None], folder: Path) -> None:
    """Run `scenario` in new namespaces and fail with its output if it exits with an error."""
    unshare = [
        shutil.which("unshare") or "unshare",
        "--net",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ]
    try:
        subprocess.run([*unshare, "true"], check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError):
        pytest.skip("no network namespace can be made here")
    program = [sys.executable, "-m", __name__, scenario.__module__, scenario.__name__, str(folder)]
    done = subprocess.run(
        [*unshare, *program],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
        timeout=scaled_timeout(180),
    )
    assert done.returncode == 0, f"{done.stdout[-5000:]}\n{done.stderr[-5000:]}"


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    _, module, name, folder = sys.argv
    getattr(importlib.import_module(module), name)(Path(folder))
