"""The wheel, the sdist and a git address: each in an empty environment, with libraries that pip chooses."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import tarfile
import venv
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.packages.building import ROOT, the
from tests.packages.demos import runs_the_demo, runs_the_plant

pytestmark = [pytest.mark.kills, pytest.mark.long, pytest.mark.timeout(600)]


class Environment:
    """A virtual environment with nothing in it, and an empty directory in which its commands run."""

    def __init__(self, home: Path) -> None:
        self.programs = home / "venv/bin"
        self._directory = home / "empty"
        self._directory.mkdir()
        venv.create(home / "venv", symlinks=True)

    def pip(self, *words: str) -> None:
        """Modules are compiled when they are first used: most of them never are."""
        self._run(sys.executable, "-m", "pip", *words, "--quiet", "--no-compile")

    def install(self, requirement: str) -> None:
        self.pip("--python", str(self.programs / "python"), "install", requirement)

    def gateway(self, *words: str, code: int = 0) -> str:
        return self._run(str(self.programs / "gateway"), *words, code=code)

    def _run(self, *command: str, code: int = 0) -> str:
        variables = {key: value for key, value in os.environ.items() if not key.startswith("PYTHON")}
        done = subprocess.run(
            command, cwd=self._directory, env=variables, capture_output=True, text=True, check=False
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr


def test_the_wheel_runs_the_demo_alone_and_the_plant_after_its_own_advice(python_files, tmp_path):
    environment = Environment(tmp_path)
    environment.install(str(the(python_files, "*.whl")))
    runs_the_demo(environment.gateway)
    refusal = environment.gateway("demo", "plant", code=1)
    advice = re.search(r": pip (--python .+)", refusal)
    assert advice, refusal
    environment.pip(*shlex.split(advice[1]))
    runs_the_plant(environment.gateway)


def test_the_sdist_has_nothing_that_git_ignores(python_files):
    with tarfile.open(the(python_files, "*.tar.gz")) as sdist:
        names = "\n".join(name.partition("/")[2] for name in sdist.getnames())
    command = ["git", "-C", ROOT, "check-ignore", "--stdin"]
    asked = subprocess.run(command, input=names, capture_output=True, text=True, check=False)
    assert (asked.returncode, asked.stdout) == (1, "")


def test_the_sdist_runs_both(python_files, tmp_path):
    environment = Environment(tmp_path)
    environment.install(f"{the(python_files, '*.tar.gz')}[all]")
    runs_the_demo(environment.gateway)
    runs_the_plant(environment.gateway)


def test_the_last_commit_runs_both_from_git(tmp_path):
    environment = Environment(tmp_path)
    environment.install(
        f"edge-gateway[all] @ git+file://localhost{quote(str(ROOT))}"
    )  # older pip wants a host
    runs_the_demo(environment.gateway)
    runs_the_plant(environment.gateway)
