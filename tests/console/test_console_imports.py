"""The console is small, and can read no configuration: it does not load what does."""

from __future__ import annotations

import subprocess
import sys

HEAVY = (
    "pydantic",
    "yaml",
    "gateway.config",
    "gateway.pipeline.journal",
    "gateway.api.users",
    "cryptography",
    "drivers",
)


def test_the_console_loads_nothing_that_reads_a_configuration_or_keys() -> None:
    look = f"import sys, gateway.console.server; print([one for one in {HEAVY} if one in sys.modules])"
    done = subprocess.run([sys.executable, "-c", look], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"
