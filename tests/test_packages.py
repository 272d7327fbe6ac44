"""Every package has an introductory docstring, and the modules that another release runs are programs."""

import ast
import re
from importlib.util import find_spec
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
SOURCE = ("gateway", "drivers", "firmware_bridge", "driver_conformance")


def test_every_package_docstring_has_a_summary_and_a_starting_point():
    errors = []
    for init in (path for top in SOURCE for path in (ROOT / top).rglob("__init__.py")):
        if init.parent.name == "generated":
            continue
        summary, _, start = (ast.get_docstring(ast.parse(init.read_text())) or "").partition("Start with")
        if not summary or not start:
            errors.append(f"{init} needs a summary, then 'Start with `module`'")
        errors += [
            f"{init} names `{name}`, which is not in the package"
            for name in re.findall(r"`(\w+)`", start.partition(". ")[0])
            if not (init.with_name(f"{name}.py").exists() or init.with_name(name).is_dir())
        ]
    assert not errors, "\n".join(errors)


@pytest.mark.parametrize(
    "name",
    [
        "gateway.__main__",
        "gateway.cli.main",
        *(f"gateway.fleet.{package}.__main__" for package in ("agent", "installer", "server")),
        "gateway.fleet.installer.check",
    ],
)
def test_modules_that_installed_units_and_releases_run_are_programs(name):
    path = Path(find_spec(name).origin)
    assert path.name == "__main__.py" or 'if __name__ == "__main__":' in path.read_text()
