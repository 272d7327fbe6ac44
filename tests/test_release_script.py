"""`script/release` checks the version, and completes a release only if all its steps have passed."""

import fcntl
import os
import re
import shutil
import subprocess
import sys

import pytest

from script.releasing.steps import campaign_steps
from tests.support.source_files import ROOT

# Long: only a release uses the script, and a release needs the long tests.
pytestmark = [pytest.mark.integration, pytest.mark.long]

# Replaces the programs that take hours. It runs `ACTION` if its command line contains `AT`.
TOOL = """#!/bin/sh
[ "$1" != --version ] || { echo "Python 3.99.0"; exit; }
echo "$0 $* $PYTEST_ADDOPTS"
for last; do :; done
case "$*" in *--output* | *container_image*) mkdir "$last"; echo $$ >"$last/file" ;; esac
case "$0 $*" in *"${AT:-nowhere}"*) eval "$ACTION" ;; esac
"""
TOOLS = """script/setup script/package script/bench script/test-appliance locks/buf/node_modules/.bin/buf
    .venv/bin/python .venv/bin/ruff .venv/bin/gateway .venv/bin/lint-imports .venv-3.11/bin/python
    .venv-lowest/bin/python .venv-lowest/bin/gateway script/simulate script/torture""".split()
FILES = {
    **dict.fromkeys(TOOLS, TOOL),
    ".built/python-3.11/bin/python": "#!/bin/sh\necho Python 3.11.2",
    ".gitignore": "dist/\n.built/costs/\n__pycache__/",
    "CHANGELOG.md": "## 1.10.0\n- New.\n## 1.9.0\n- Old.\n",
    "docs/operate/upgrading.md": "To 1.10.0",
    "tests/packages/lowest.txt": "tests",
    "script/releases.py": 'PREVIOUS_RELEASE = "COMMIT"',
    "gateway/product.py": "# old",
    "script/__init__.py": "",
    "tests/campaigns.txt": "# A comment\n",
    "pyproject.toml": '[project]\nversion = "1.10.0"\nrequires-python = ">=3.11"\n'
    'classifiers = ["Python :: 3.11", "Python :: 3.99"]',
}


GATE = "wheel upgrade-wheel package upgrade-package image upgrade-image bench".split()
CAMPAIGNS = list(campaign_steps("0"))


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
        shutil.copytree(ROOT / "script/releasing", root / "script/releasing")
        self.results = root / "tests/campaigns.txt"
        self.git("init")
        self.git("add", ".")
        self.git("commit", "-m", "Start")
        self.start_next_release()

    def start_next_release(self):
        self.commit("script/releases.py", "COMMIT", self.head())

    def head(self):
        return self.git("rev-parse", "HEAD")[:12]

    def git(self, *arguments):
        command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments]
        return subprocess.check_output(command, cwd=self.root, env={"PATH": os.defpath}, text=True)

    def commit(self, name, old, new):
        (self.root / name).write_text(FILES[name].replace(old, new))
        self.git("commit", "-am", "Edit")

    def release(self, *arguments, **variables):
        """Return the exit code and the steps that ran."""
        # A background job inherits an ignored SIGINT.
        command = [
            "env",
            "--default-signal=INT",
            sys.executable,
            "-S",
            "-B",  # cached bytecode would hide an edit of the same size within a second
            self.root / "script/release",
            *arguments,
        ]
        environment = {"PATH": os.defpath, "HOME": str(self.root), **variables}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        self.output = done.stdout + done.stderr
        assert "Traceback" not in self.output
        return done.returncode, re.findall(r"(\S+), output in", self.output)

    def commit_results(self, **verdicts):
        """Commit a line for each campaign. It has passed unless another verdict, or None, is given."""
        verdicts = dict.fromkeys(CAMPAIGNS, "passed") | verdicts
        head = self.head()
        self.results.write_text(
            "".join(f"{name} {head} {word} 3\n" for name, word in verdicts.items() if word)
        )
        self.git("commit", "-am", "Record the results")

    def await_killed_step(self):
        with (self.root / "dist/release.lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)

    def row(self, step):
        """Return the step's line of the current report, with single spaces."""
        self.release("--status")
        return " ".join(re.search(rf"(?m)^{step} +(.*)", self.output)[1].split())

    def find(self, name):
        return next(self.root.glob(f"dist/1.*-{self.head()}/{name}"), None)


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
        (".venv/bin/python", "3.99", "3.12", "expected the newest"),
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


def test_killed_and_failed_steps_are_repeated_until_the_release_is_complete(checkout):
    checkout.commit_results()
    assert checkout.release(AT="upgrade image", ACTION="kill -9 $PPID") == (-9, GATE[:-1])
    with (checkout.root / "dist/release.lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # also waits for the killed run's step
        assert checkout.release() == (1, [])
    assert checkout.release(AT="upgrade image", ACTION="exit 1") == (1, ["upgrade-image", "bench"])
    assert not checkout.find("SHA256SUMS")
    assert checkout.release("--status") == (1, [])
    assert checkout.release() == (0, ["upgrade-image"])
    report = checkout.find("report.txt").read_text()
    assert re.findall(r"(?m)^(\S+) .*FLAKY", report) == ["upgrade-image"]
    assert checkout.find("SHA256SUMS").read_text() in report
    assert "is complete" in report
    verified = subprocess.check_output(["sha256sum", "-c", "SHA256SUMS"], cwd=checkout.find("steps").parent)
    assert verified.count(b"OK") == 3
    checkout.find("wheel/file").write_text("damaged")
    assert checkout.release(AT="--wheel", ACTION="exit 1") == (1, ["wheel"])
    assert not checkout.find("SHA256SUMS")
    assert checkout.release() == (0, ["wheel", "upgrade-wheel"])


@pytest.mark.parametrize(
    ("verdict", "note"), [(None, "estimated"), ("failed", "FAILED"), ("unfinished", "UNFINISHED")]
)
def test_a_missing_or_failed_campaign_makes_the_release_incomplete(checkout, verdict, note):
    checkout.commit_results(lowest=verdict)
    assert checkout.release() == (1, GATE)
    assert "until these campaigns pass: lowest\n" in checkout.output
    assert "is incomplete" in checkout.find("report.txt").read_text()
    assert not checkout.find("SHA256SUMS")
    assert checkout.row("lowest").endswith(note)
    assert checkout.release("gate") == (0, [])


def test_a_release_needs_the_results_of_its_campaigns_in_its_commit(checkout):
    checkout.commit_results(lowest=None)
    assert checkout.release("campaigns") == (0, ["lowest"])
    assert checkout.release() == (1, GATE)
    assert "Not committed: tests/campaigns.txt" in checkout.output
    checkout.git("commit", "-am", "Record the result")
    assert checkout.release() == (0, GATE)


def test_a_commit_of_the_results_or_of_a_page_repeats_the_gate_but_no_campaign(checkout):
    checkout.commit_results()
    assert checkout.release("campaigns", "gate") == (0, GATE)
    checkout.commit_results()
    assert checkout.release("campaigns", "gate") == (0, GATE)
    checkout.commit("docs/operate/upgrading.md", "To", "Upgrading to")
    assert checkout.release("campaigns", "gate") == (0, GATE)
    assert checkout.find("SHA256SUMS")


def test_campaigns_record_their_results_and_a_skipped_part_fails(checkout):
    code, steps = checkout.release("campaigns", AT="test-appliance", ACTION="exit 77")
    assert (code, [step for step in steps if step not in ("wheel", "package")]) == (1, CAMPAIGNS)
    comment, *lines = checkout.results.read_text().splitlines()
    failed = [name for name in CAMPAIGNS if name.startswith(("appliance-", "debian"))]
    assert comment == "# A comment"
    assert [line.split()[:3] for line in lines] == [
        [name, checkout.head(), "failed" if name in failed else "passed"] for name in CAMPAIGNS
    ]
    assert checkout.release("campaigns") == (0, failed)


def test_a_campaign_counts_for_descendants_until_it_fails_or_is_released(checkout):
    first = checkout.head()
    assert checkout.release("seeds-gateway") == (0, ["seeds-gateway"])
    assert checkout.release("seeds-gateway") == (0, [])
    checkout.commit("gateway/product.py", "old", "second")
    assert checkout.row("seeds-gateway").startswith(f"passed {first}")
    assert checkout.release("seeds-gateway", AT="simulate", ACTION="exit 1") == (1, ["seeds-gateway"])
    checkout.commit("gateway/product.py", "old", "third")
    assert checkout.row("seeds-gateway").endswith("FAILED")
    checkout.release("seeds-gateway")
    checkout.start_next_release()
    assert re.match("not passed .* outdated", checkout.row("seeds-gateway"))


PYTEST_OUTPUT = """printf '%s\\n' 'FAILED tests/drivers/test_a.py::test_b[x y] - assert 1' \\
    'FAILED tests/drivers/test_a.py::test_b[z]' 'ERROR tests/drivers/test_c.py'"""
SUMMARY = "echo '2 failed, 9 passed, 1 error in 3.2s'"


@pytest.mark.parametrize(
    ("name", "at", "action", "repeated"),
    [
        (
            "seeds-cluster",
            "--objects",
            "echo 'simulate: failed seeds: 5 8'",
            [f"script/simulate --objects --start {seed} --jobs 1 --seeds 1" for seed in (5, 8)],
        ),
        (
            "long-drivers",
            "-m pytest",
            f"{PYTEST_OUTPUT}; {SUMMARY}",
            ["script/test long tests -- tests/drivers/test_a.py::test_b tests/drivers/test_c.py"],
        ),
    ],
)
def test_only_failures_are_repeated_and_the_report_says_so(checkout, name, at, action, repeated):
    failed_at = checkout.head()
    assert checkout.release(name, AT=at, ACTION=f"{action}; exit 1") == (1, [name])
    checkout.commit("gateway/product.py", "old", "no fix")
    assert checkout.release(name, AT=at, ACTION="exit 1") == (1, [name])
    assert checkout.row(name).endswith("FAILED")
    checkout.commit("gateway/product.py", "old", "the fix")
    assert checkout.release(name) == (0, [name])
    assert re.findall(r"release: at \w+: (.*)", checkout.find(f"steps/{name}.log").read_text()) == repeated
    assert re.match(f"repaired {checkout.head()} .* it failed at {failed_at}", checkout.row(name))
    checkout.commit("gateway/product.py", "old", "more")
    assert checkout.release(name) == (0, [name])
    assert checkout.row(name).startswith("passed")


@pytest.mark.parametrize("end", ["true", f"echo '!!! Interrupted: 1 error during collection'; {SUMMARY}"])
def test_tests_that_did_not_run_to_their_end_are_all_repeated(checkout, end):
    checkout.release("long-drivers", AT="-m pytest", ACTION=f"{PYTEST_OUTPUT}; {end}; exit 1")
    checkout.commit("gateway/product.py", "old", "the fix")
    assert checkout.release("long-drivers")[0] == 0
    assert "tests/firmware_bridge" in checkout.find("steps/long-drivers.log").read_text()
    assert checkout.row("long-drivers").startswith("passed")


def test_a_campaign_does_not_count_for_another_branch(checkout):
    checkout.commit("gateway/product.py", "old", "abandoned")
    checkout.release("seeds-gateway")
    checkout.git("commit", "--amend", "-am", "Replace the commit")
    assert re.match("not passed .* outdated", checkout.row("seeds-gateway"))


@pytest.mark.parametrize(("signal", "exit_code"), [("KILL", -9), ("INT", 130)])
def test_an_interruption_does_not_hide_the_failure_of_a_campaign(checkout, signal, exit_code):
    checkout.commit_results()
    action = f'[ "$1" = hospital ] || exit 1; kill -{signal} $PPID'
    assert checkout.release("seeds-torture", AT="script/torture", ACTION=action)[0] == exit_code
    checkout.await_killed_step()
    assert checkout.release("campaigns") == (0, ["seeds-torture"])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("lowest 1234567 pased 3", "line 1: found 'lowest 1234567 pased 3', expected"),
        ("lowest 1 passed 3", "line 1: found 'lowest 1 passed 3', expected"),
        ("lowest 1234567 repaired 3", "line 1: found 'lowest 1234567 repaired 3', expected a second commit"),
        ("\nbench 1234567 passed 3", "line 2: found bench, expected one of: toolchains"),
        ("lowest 1234567 failed 3\nlowest 1234567 passed 3", "line 2: lowest is listed twice"),
    ],
)
def test_a_mistake_in_the_results_is_reported_before_a_step_runs(checkout, text, message):
    checkout.results.write_text(text)
    assert checkout.release("bench") == (1, [])
    assert f"tests/campaigns.txt, {message}" in checkout.output


def test_a_step_counts_only_for_the_committed_files(checkout):
    undone_edit = "echo >>CHANGELOG.md; git restore CHANGELOG.md"
    assert checkout.release("bench", AT="--gate", ACTION=undone_edit) == (1, ["bench"])
    assert "files changed meanwhile: CHANGELOG.md" in checkout.output
    assert checkout.release("bench") == (0, ["bench"])
    assert checkout.release("bench") == (0, [])
    (checkout.root / "untracked.py").touch()
    assert checkout.release("bench") == (1, [])


def test_the_steps_of_ci_run_by_name_and_their_failure_counts(checkout):
    checkout.commit_results()
    assert checkout.release("gate", "ruff", AT="ruff", ACTION="exit 1") == (1, [*GATE, "ruff"])
    assert not checkout.find("SHA256SUMS")
    appliance = [f"appliance-{name}" for name in ("boot", "life", "releases", "updates")]
    assert checkout.release("ruff", "first-tier", PYTEST_ADDOPTS="--collect-only") == (
        0,
        ["ruff", "first-tier"],
    )
    assert "--collect-only" not in checkout.find("steps/first-tier.log").read_text()
    assert checkout.find("SHA256SUMS")
    assert checkout.release("appliance") == (0, appliance)


def test_the_check_of_released_formats_runs_where_it_exists(checkout, tmp_path):
    checkout.commit_results()
    assert checkout.release() == (0, GATE)
    assert "Not run: ../shared/released/check does not exist" in checkout.find("report.txt").read_text()
    check = tmp_path / "shared/released/check"
    check.parent.mkdir(parents=True)
    check.touch(0o755)
    for code in (1, 0):
        check.write_text(f"#!/bin/sh\nexit {code}")
        assert checkout.release() == (code, ["released"])
    assert "Not run" not in checkout.output
