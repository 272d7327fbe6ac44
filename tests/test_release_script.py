"""`script/release` checks the version, and reuses a result only for the files that it checked."""

import fcntl
import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.support.source_files import ROOT

pytestmark = pytest.mark.integration

# Replaces the programs that take hours. It runs `ACTION` if its command line contains `AT`.
TOOL = """#!/bin/sh
[ "$1" != --version ] || { echo "Python 3.11.2"; exit; }
echo "$0 $* $PYTEST_ADDOPTS"
for last; do :; done
case "$*" in *--output* | *container_image*) mkdir "$last"; echo $$ >"$last/file" ;; esac
case "$0 $*" in *"${AT:-nowhere}"*) eval "$ACTION" ;; esac
"""
TOOLS = """script/setup script/package script/bench script/test-appliance locks/buf/node_modules/.bin/buf
    .venv/bin/python .venv/bin/ruff .venv/bin/gateway .venv/bin/lint-imports .venv-3.99/bin/python
    .venv-lowest/bin/python .venv-lowest/bin/gateway""".split()
FILES = {
    **dict.fromkeys(TOOLS, TOOL),
    ".built/python-3.99/bin/python": "#!/bin/sh\necho Python 3.99.0",
    ".gitignore": "dist/\n.built/costs/",
    "CHANGELOG.md": "## 1.10.0\n- New.\n## 1.9.0\n- Old.\n",
    "docs/operate/upgrading.md": "To 1.10.0",
    "tests/packages/lowest.txt": "tests",
    "pyproject.toml": '[project]\nversion = "1.10.0"\nrequires-python = ">=3.11"\n'
    'classifiers = ["Python :: 3.11", "Python :: 3.99"]',
}


class Checkout:
    """A repository with the real `script/release` and `script/test`."""

    def __init__(self, root):
        self.root = root
        for name, text in FILES.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
            (root / name).chmod(0o755)
        for name in ("script/release", "script/test"):
            shutil.copy(ROOT / name, root / name)
        self.git("init")
        self.git("add", ".")
        self.git("commit", "-m", "Start")

    def git(self, *arguments):
        command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments]
        subprocess.run(command, cwd=self.root, env={"PATH": os.defpath}, check=True)

    def commit(self, name, old, new):
        (self.root / name).write_text(FILES[name].replace(old, new))
        self.git("commit", "-am", "Edit")

    def release(self, *arguments, **variables):
        """Return the exit code and the steps that ran."""
        command = [sys.executable, "-S", self.root / "script/release", *arguments]
        environment = {"PATH": os.defpath, "HOME": str(self.root), **variables}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        self.output = done.stdout + done.stderr
        assert "Traceback" not in self.output
        return done.returncode, re.findall(r"(\S+), output in", self.output)

    def find(self, name):
        return next(self.root.glob(f"dist/*/{name}"), None)


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path / "a checkout")


@pytest.mark.parametrize(
    ("name", "old", "new", "message"),
    [
        ("pyproject.toml", "1.10.0", "1.10.0.dev0", "is a development version"),
        ("pyproject.toml", "1.10.0", "1.10", "expected MAJOR.MINOR.PATCH"),
        ("pyproject.toml", ">=3.11", ">=3.10", "requires-python"),
        ("CHANGELOG.md", "1.10.0", "Unreleased", "must be '## 1.10.0'"),
        ("CHANGELOG.md", "- New.", "", "lists no changes"),
        ("CHANGELOG.md", "1.9.0", "1.10.0", "is not higher"),
        ("docs/operate/upgrading.md", "1.10.0", "1.9.0", "does not mention 1.10.0"),
        (".venv/bin/python", "3.11", "3.12", "expected the oldest"),
    ],
)
def test_an_inconsistent_release_is_rejected(checkout, name, old, new, message):
    checkout.commit(name, old, new)
    assert checkout.release() == (1, [])
    assert message in checkout.output


def test_a_tagged_version_is_not_released_from_another_commit(checkout):
    checkout.git("tag", "v1.10.0")
    assert checkout.release("bench") == (0, ["bench"])
    checkout.commit("CHANGELOG.md", "New", "Newer")
    assert checkout.release("bench") == (1, [])


def test_a_rehearsal_accepts_a_development_version(checkout):
    checkout.commit("pyproject.toml", "1.10.0", "1.10.0.dev0")
    checkout.commit("CHANGELOG.md", "1.10.0", "Unreleased")
    assert checkout.release("--rehearse", "bench") == (0, ["bench"])


def test_killed_and_skipped_steps_are_repeated_until_the_release_is_complete(checkout):
    assert checkout.release(AT="--gate", ACTION="kill -9 $PPID")[0] == -9
    with (checkout.root / "dist/release.lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # also waits for the killed run's step
        assert checkout.release() == (1, [])
    code, steps = checkout.release(AT="test-appliance", ACTION="exit 77")
    assert (code, steps[0], steps[-3:]) == (1, "bench", ["tests", "newest", "lowest"])
    assert not checkout.find("SHA256SUMS")
    assert checkout.release("--status") == (1, [])
    assert checkout.release() == (0, ["appliance", "debian13"])
    verified = subprocess.check_output(["sha256sum", "-c", "SHA256SUMS"], cwd=checkout.find("steps").parent)
    assert verified.count(b"OK") == 3
    checkout.find("wheel/file").write_text("damaged")
    assert checkout.release(AT="--wheel", ACTION="exit 1") == (1, ["wheel"])
    assert not checkout.find("SHA256SUMS")
    assert checkout.release() == (0, ["wheel", "upgrade-wheel", "rebuild-wheel"])


def test_a_result_is_valid_only_for_its_tree(checkout):
    undone_edit = "echo >>CHANGELOG.md; git restore CHANGELOG.md"
    assert checkout.release("bench", AT="--gate", ACTION=undone_edit) == (1, ["bench"])
    assert "files changed meanwhile: CHANGELOG.md" in checkout.output
    assert checkout.release("bench") == (0, ["bench"])
    assert checkout.release("bench") == (0, [])
    checkout.commit("CHANGELOG.md", "New", "Newer")
    assert checkout.release("bench") == (0, ["bench"])
    (checkout.root / "untracked.py").touch()
    assert checkout.release("bench") == (1, [])


def test_each_pytest_run_resumes_from_its_own_file_until_the_source_is_written(checkout):
    for _ in range(2):
        checkout.release("lowest", AT="tests/api", ACTION="exit 1", PYTEST_ADDOPTS="--collect-only")
    (checkout.root / "CHANGELOG.md").touch()
    checkout.release("lowest")
    log = checkout.find("steps/lowest.log").read_text()
    files = re.findall(r"--resume=(.+?) -m", log)
    assert [files.index(file) for file in files] == [0, 1, 0, 1, 4, 5]
    assert "--collect-only" not in log
