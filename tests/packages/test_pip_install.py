"""Install from the wheel, the sdist and a git URL, each into an empty environment with dependencies resolved
by pip.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import sysconfig
import tarfile
import venv
import zipfile
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.packages.building import ROOT, only_match
from tests.packages.demos import run_demo, run_plant_demo

pytestmark = [pytest.mark.kills, pytest.mark.timeout(600)]

GIT_URL = f"git+file://localhost{quote(str(ROOT))}"  # older versions of pip require a host


class Environment:
    """An empty virtual environment, and an empty directory in which its commands run."""

    def __init__(self, base_dir: Path) -> None:
        self.programs = base_dir / "venv/bin"
        self._directory = base_dir / "empty"
        self._directory.mkdir()
        venv.create(base_dir / "venv", symlinks=True)

    def pip(self, *args: str) -> None:
        """Run pip without byte-compiling, because most installed modules are never imported."""
        self._run(sys.executable, "-m", "pip", *args, "--quiet", "--no-compile")

    def install(self, requirement: str) -> None:
        self.pip("--python", str(self.programs / "python"), "install", requirement)

    def install_with_test_libraries(self, requirement: str) -> None:
        """Install only the project, and let it import its dependencies from the tests' environment."""
        libraries = only_match(self.programs.parent, "lib/*/site-packages")
        (libraries / "test-libraries.pth").write_text(sysconfig.get_path("purelib"))
        options = ("--no-deps", "--no-build-isolation", "--no-index", "--ignore-installed")
        self.pip("--python", str(self.programs / "python"), "install", *options, requirement)

    def gateway(self, *args: str, code: int = 0) -> str:
        return self._run(str(self.programs / "gateway"), *args, code=code)

    def _run(self, *command: str, code: int = 0) -> str:
        variables = {key: value for key, value in os.environ.items() if not key.startswith("PYTHON")}
        done = subprocess.run(
            command, cwd=self._directory, env=variables, capture_output=True, text=True, check=False
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr


@pytest.mark.parametrize("follows_advice", [False, pytest.param(True, marks=pytest.mark.long)])
def test_wheel_runs_the_demo_and_suggests_extras_for_the_plant(python_files, tmp_path, follows_advice):
    environment = Environment(tmp_path)
    environment.install(str(only_match(python_files, "*.whl")))
    run_demo(environment.gateway)
    error_output = environment.gateway("demo", "plant", code=1)
    advice = re.search(r": pip (--python .+)", error_output)
    assert advice, error_output
    if follows_advice:
        environment.pip(*shlex.split(advice[1]))
        run_plant_demo(environment.gateway)


def test_the_wheel_has_all_files_of_the_plant(python_files):
    files = {f"gateway/share/{path.relative_to(ROOT)}" for path in ROOT.glob("configs/plant/**/*.yaml")}
    assert files
    with zipfile.ZipFile(only_match(python_files, "*.whl")) as wheel:
        assert files <= set(wheel.namelist())


def test_the_wheel_has_the_built_manual(python_files):
    with zipfile.ZipFile(only_match(python_files, "*.whl")) as wheel:
        assert "gateway/share/manual/assets/sections.js" in wheel.namelist()


def test_the_sdist_has_nothing_that_git_ignores(python_files):
    with tarfile.open(only_match(python_files, "*.tar.gz")) as sdist:
        names = "\n".join(name.partition("/")[2] for name in sdist.getnames())
    command = ["git", "-C", ROOT, "check-ignore", "--stdin"]
    result = subprocess.run(command, input=names, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout) == (1, "")


@pytest.mark.long  # pip builds the tested wheel from this sdist
def test_sdist_installs_and_runs_the_demo(python_files, tmp_path):
    environment = Environment(tmp_path)
    environment.install_with_test_libraries(str(only_match(python_files, "*.tar.gz")))
    run_demo(environment.gateway)


@pytest.mark.long  # repeats the test of the wheel, which is built from this sdist
def test_sdist_runs_both_demos(python_files, tmp_path):
    environment = Environment(tmp_path)
    environment.install(f"{only_match(python_files, '*.tar.gz')}[all]")
    environment.gateway("schema")  # loads every driver and feature
    run_demo(environment.gateway)
    run_plant_demo(environment.gateway)


@pytest.mark.parametrize(
    "url",  # a new clone must build the manual again
    [pytest.param(ROOT.as_uri(), id="checkout"), pytest.param(GIT_URL, id="git", marks=pytest.mark.long)],
)
def test_install_from_the_source_creates_and_checks_a_site(tmp_path, url):
    environment = Environment(tmp_path)
    environment.install_with_test_libraries(f"edge-gateway @ {url}")
    assert f"Manual: {tmp_path}" in environment.gateway("--help")
    assert only_match(tmp_path, "venv/lib/*/site-packages/gateway/share/manual/index.html")
    environment.gateway("init", "site")
    environment.gateway("check", "site")


@pytest.mark.long
def test_install_from_git_runs_both_demos(tmp_path):
    environment = Environment(tmp_path)
    environment.install(f"edge-gateway[all] @ {GIT_URL}")
    run_demo(environment.gateway)
    run_plant_demo(environment.gateway)
