"""Checks which modules a fresh interpreter loads."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Collection
from importlib.util import find_spec
from pathlib import Path

ROOT = Path(__file__).parents[2]
COMPILE_SITE = """
import sys
from pathlib import Path
import gateway.runtime.runtime
from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
compile_site(load(Path(sys.argv[1]), kinds()))
"""


def modules_loaded_by(program: str, *arguments: object) -> set[str]:
    """Run a program in a new interpreter, and return the names in `sys.modules` at its end."""
    command = [sys.executable, "-c", f"{program}\nimport sys; print(*sys.modules)", *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=ROOT)
    assert done.returncode == 0, done.stderr
    return set(done.stdout.split())


def assert_not_loaded(names: Collection[str], loaded: Collection[str]) -> None:
    """Assert that none of these modules is loaded. Each must exist under this name, or nothing is checked."""
    for name in names:
        if name.startswith(
            ("gateway.", "drivers.")
        ):  # `find_spec` would also find the old name of a module that moved
            path = ROOT / name.replace(".", "/")
            assert (path / "__init__.py").exists() or path.with_suffix(".py").exists(), f"there is no {name}"
        else:
            assert find_spec(name) is not None, f"there is no {name}"
    unwanted = [name for name in names if name in loaded]
    assert not unwanted, f"loaded: {unwanted}"
