"""The console is small and cannot read the configuration, so it imports none of the code that does."""

from __future__ import annotations

import subprocess
import sys
from importlib.util import find_spec

from tests.support.loaded_modules import assert_not_loaded, modules_loaded_by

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


def test_a_console_without_a_connection_loads_no_pages() -> None:
    loaded = modules_loaded_by("import gateway.cli.consoles.console_child_main")
    assert_not_loaded([*HEAVY, "gateway.console.app", "jinja2", "starlette", "uvicorn"], loaded)
