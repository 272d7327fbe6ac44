"""`script/setup` chooses the fastest Python build that it finds."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

SETUP = (Path(__file__).parents[1] / "script" / "setup").read_text()
SYSTEM_PYTHON = Path(f"/usr/bin/python3.{sys.version_info.minor}")


def chosen(folder: Path, **variables: str) -> str:
    """Return the interpreter that the script's functions choose when `folder` is first on PATH."""
    functions = re.search(r"^is_new_enough\(\).*?^loop_us\(\).*?^}$", SETUP, re.MULTILINE | re.DOTALL)
    assert functions is not None
    program = f'have() {{ command -v "$1" >/dev/null; }}\n{functions[0]}\nfind_python'
    env = {"PATH": f"{folder}:{os.defpath}", **variables}
    done = subprocess.run(["sh", "-eu", "-c", program], env=env, capture_output=True, text=True, check=True)
    return done.stdout.strip()


@pytest.mark.long
def test_system_python_is_preferred_to_a_slow_build_unless_overridden(tmp_path: Path) -> None:
    if (
        not SYSTEM_PYTHON.exists()
        or subprocess.run([SYSTEM_PYTHON, "-c", "import ensurepip"], check=False).returncode
    ):
        pytest.skip(f"{SYSTEM_PYTHON} is missing, or makes no virtual environments")
    slow = tmp_path / "python3"
    slow.write_text(f'#!/bin/sh\nexec {SYSTEM_PYTHON} -X tracemalloc "$@"\n')
    slow.chmod(0o755)
    assert chosen(tmp_path) == str(SYSTEM_PYTHON)
    assert chosen(tmp_path, PYTHON=str(slow)) == str(slow)
