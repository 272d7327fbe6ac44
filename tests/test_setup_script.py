"""`script/setup` takes the fastest build of the Python that it finds."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

SETUP = (Path(__file__).parents[1] / "script" / "setup").read_text()
SYSTEMS = Path(f"/usr/bin/python3.{sys.version_info.minor}")


def chosen(folder: Path, **variables: str) -> str:
    """What the script's own functions choose, with `folder` first on the path."""
    functions = re.search(r"^is_new_enough\(\).*?^loop_us\(\).*?^}$", SETUP, re.MULTILINE | re.DOTALL)
    assert functions is not None
    program = f'have() {{ command -v "$1" >/dev/null; }}\n{functions[0]}\nfind_python'
    env = {"PATH": f"{folder}:{os.defpath}", **variables}
    done = subprocess.run(["sh", "-eu", "-c", program], env=env, capture_output=True, text=True, check=True)
    return done.stdout.strip()


@pytest.mark.long
def test_a_slow_build_gives_way_to_the_systems_unless_it_is_named(tmp_path: Path) -> None:
    if not SYSTEMS.exists() or subprocess.run([SYSTEMS, "-c", "import ensurepip"], check=False).returncode:
        pytest.skip(f"{SYSTEMS} is missing, or makes no virtual environments")
    slow = tmp_path / "python3"
    slow.write_text(f'#!/bin/sh\nexec {SYSTEMS} -X tracemalloc "$@"\n')
    slow.chmod(0o755)
    assert chosen(tmp_path) == str(SYSTEMS)
    assert chosen(tmp_path, PYTHON=str(slow)) == str(slow)
