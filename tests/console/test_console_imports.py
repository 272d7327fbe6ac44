"""The console is small and cannot read the configuration, so it imports none of the code that does."""

from __future__ import annotations

import subprocess
import sys
from importlib.util import find_spec

HEAVY = (
    "pydantic",
    "yaml",
    "gateway.config.load",
    "gateway.pipeline.journal",
    "gateway.api.users",
    "cryptography",
    "drivers",
)
PROGRAM = f"""
import sys, gateway.console.server, gateway.console.app, gateway.console.page_list
assert not gateway.console.page_list.all_parts().errors
print([name for name in {HEAVY} if name in sys.modules])
"""


def test_console_and_pages_import_no_configuration_or_key_modules() -> None:
    assert all(map(find_spec, HEAVY))
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"
