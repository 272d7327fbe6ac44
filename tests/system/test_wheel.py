"""Tests of the installed wheel: manual links resolve, examples run, and commands find their files and
drivers.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from tests.examples.hwmon_site import site
from tests.packages.building import only_match
from tests.packages.conftest import python_files
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT

__all__ = ["python_files", "site"]
# Long: tests/packages/test_pip_install.py also installs and runs the wheel.
pytestmark = [pytest.mark.integration, pytest.mark.timeout(600), pytest.mark.long]
MANUAL = "share/doc/edge-gateway"
DRIVER = ROOT / "examples/driver-hwmon"


@pytest.fixture(scope="module")
def homes(python_files: Path, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    """Install the gateway and the example driver outside the checkout, and return both directories."""
    built = tmp_path_factory.mktemp("wheels")
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet"]
    build = [*pip, "wheel", "--no-deps", "--no-build-isolation", "--no-index", "--wheel-dir", str(built)]
    subprocess.run([*build, str(DRIVER)], check=True, timeout=scaled_timeout(240))

    def install(folder: Path) -> Path:
        wheel, target = only_match(folder, "*.whl"), tmp_path_factory.mktemp("home")
        args = ["install", "--no-deps", "--no-index", "--no-compile", "--target", str(target), str(wheel)]
        subprocess.run([*pip, *args], check=True, timeout=scaled_timeout(120))
        return target

    return install(python_files), install(built)


@pytest.fixture(scope="module")
def home(homes: tuple[Path, Path]) -> Path:
    """Return the gateway's installation directory."""
    return homes[0]


@pytest.fixture
def gateway(homes: tuple[Path, Path], tmp_path: Path) -> Callable[..., subprocess.CompletedProcess[str]]:
    """Return a function that runs `gateway` in an empty directory. `has_driver` adds the example driver."""

    def run(*args: str, has_driver: bool = False) -> subprocess.CompletedProcess[str]:
        path = [str(directory) for directory in homes[: 1 + has_driver]]
        program = f"import sys; sys.path[:0] = {path!r}; from gateway.cli.main import main; main()"
        return subprocess.run(
            [sys.executable, "-c", program, *args],
            capture_output=True, text=True, check=False, cwd=tmp_path, timeout=scaled_timeout(60),
            env={key: value for key, value in os.environ.items() if key != "PYTHONPATH"},
        )  # fmt: skip

    return run


def test_every_link_in_the_manual_resolves(home: Path) -> None:
    pages = [*(home / MANUAL).rglob("*.md")]
    assert {"README.md", "operation.md"} <= {page.name for page in pages}
    links = [
        (page, target)
        for page in pages
        for target in re.findall(r"\]\(([^)#\s]+)", page.read_text())
        if "://" not in target
    ]
    assert links
    assert [f"{page}: {target}" for page, target in links if not (page.parent / target).exists()] == []


def test_the_help_names_the_installed_manual(gateway, home: Path) -> None:
    assert gateway("--help").stdout.endswith(f"Manual: {home / MANUAL}/docs/README.md\n")


def test_the_examples_run(home: Path) -> None:
    example = home / MANUAL / "examples/deduplicate.py"
    done = subprocess.run(
        [sys.executable, str(example), "--gateway", "gw1"],
        input="",
        capture_output=True,
        text=True,
        timeout=scaled_timeout(30),
        check=False,
    )
    assert done.returncode == 0, done.stderr


def test_commands_find_their_bundled_files(
    gateway: Callable[..., subprocess.CompletedProcess[str]], tmp_path: Path
) -> None:
    assert "eastron-sdm630" in gateway("maps").stdout
    result = gateway("schema")
    assert (result.returncode, result.stdout) == (0, "wrote gateway.schema.json\n"), result.stderr
    assert gateway("schema", "--check").returncode == 0
    written = (tmp_path / "gateway.schema.json").read_bytes()
    assert written == (ROOT / "configs/gateway.schema.json").read_bytes()


def test_separately_installed_driver_works_with_the_commands(
    site: Path, gateway: Callable[..., subprocess.CompletedProcess[str]]
) -> None:
    installed = partial(gateway, has_driver=True)
    assert "no errors: 1 link, 1 device, 6 tags" in installed("check", str(site)).stdout
    assert "6 sensors" in installed("plan", str(site)).stdout
    output = installed("explain", "cabinet/cpu", str(site), "--value", "45.5").stdout
    assert "cabinet/cpu" in output
    assert "45.5" in output
    sensors = installed("scan", "hwmon", "--sys", str(site / "sys")).stdout.split()
    assert sensors == ["coretemp/temp1", "nct6775/fan2", "28-0316a2794b00", "28-0316a2794bff"]
    text = (site / "gateway.yaml").read_text()
    text = text.replace("coretemp/temp1", "coretemp/volt1").replace("fan2,", "fan2, write: {},")
    (site / "gateway.yaml").write_text(text)
    errors = installed("check", str(site)).stdout
    assert "found 'coretemp/volt1', expected an address such as coretemp/temp1, nct6775/fan2 or" in errors
    assert "found write: for a sensor, expected no write: sensors are read-only" in errors
