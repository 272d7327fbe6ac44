"""Run a scenario in a private network namespace, because its peers listen on all interfaces.

`run_in_namespace(store_and_forward, folder)` runs this module as a program in that namespace.
"""

from __future__ import annotations

import importlib
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT

SCENARIO_S: Final = 180
_UNSHARE: Final = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")


def require_namespaces() -> None:
    """Skip the test unless this user can make namespaces."""
    import pytest  # a scenario's process does not need it

    try:
        subprocess.run([*_UNSHARE, "true"], check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError):
        pytest.skip("no network namespace can be made here")


def run_in_namespace(scenario: Callable[[Path], None], folder: Path) -> None:
    """Run `scenario` in new namespaces and fail with its output if it exits with an error."""
    require_namespaces()
    program = [sys.executable, "-m", __name__, scenario.__module__, scenario.__name__, str(folder)]
    done = subprocess.run(
        [*_UNSHARE, *program],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
        timeout=scaled_timeout(SCENARIO_S),
    )
    assert done.returncode == 0, f"{done.stdout[-5000:]}\n{done.stderr[-5000:]}"


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    _, module, name, folder = sys.argv
    getattr(importlib.import_module(module), name)(Path(folder))
