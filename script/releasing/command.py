"""Build the wheel, package and image of a commit that has passed CI, and test the upgrades to them.

Run it again to resume. It publishes nothing. See docs/development/releasing.md.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tomllib
from pathlib import Path

from script.releases import PREVIOUS_RELEASE
from script.releasing.candidate import Candidate
from script.releasing.checkout import ReleaseError
from script.releasing.report import format_report
from script.releasing.results import write_atomically
from script.releasing.runner import Runner, release_lock
from script.releasing.steps import BUILDS, step_groups
from script.releasing.version import check_version, read_newest_python


def main() -> int:
    """Run `script/release` in the current directory, and return its exit code."""
    try:
        return _release()
    except (ReleaseError, OSError, subprocess.CalledProcessError) as error:
        print(f"release: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("release: interrupted; run it again to resume", file=sys.stderr)
        return 130


def _release() -> int:
    parser = argparse.ArgumentParser(prog="script/release", description=__doc__)
    parser.add_argument(
        "steps", nargs="*", metavar="STEP", help="run only these, in this order: gate, campaigns or any step"
    )
    parser.add_argument("--status", action="store_true", help="only check the version and print the report")
    parser.add_argument("--rehearse", action="store_true", help="accept a development version")
    options = parser.parse_args()
    project = tomllib.loads(Path("pyproject.toml").read_text())["project"]
    check_version(project["version"], is_rehearsal=options.rehearse)
    newest_python = read_newest_python(project)
    candidate = Candidate(project["version"])
    choices = step_groups(PREVIOUS_RELEASE) | {name: [name] for name in candidate.steps}
    words = options.steps or ["gate"]
    if unknown := [word for word in words if word not in choices]:
        parser.error(f"unknown step {unknown[0]}; the steps are: {' '.join(choices)}")
    # An ancestor's result does not satisfy a request for a particular campaign.
    requests = [(name, word != "campaigns") for word in words for name in choices[word]]
    if not options.status:
        if not options.steps:
            _warn_of_campaigns(candidate)
        _run(candidate, requests, newest_python)
    print(format_report(candidate), end="")
    if not options.steps:
        return int(not candidate.is_complete())
    return int(not all(candidate.has_passed(name, is_exact=is_exact) for name, is_exact in requests))


def _warn_of_campaigns(candidate: Candidate) -> None:
    """Warn early of missing campaigns, because the commit with their results has to repeat the gate."""
    if missing := [name for name in candidate.campaigns if not candidate.has_passed(name)]:
        print(f"release: it will be incomplete until these campaigns pass: {' '.join(missing)}", flush=True)


def _run(candidate: Candidate, requests: list[tuple[str, bool]], newest_python: str) -> None:
    checksums, report = candidate.output / "SHA256SUMS", candidate.output / "report.txt"
    with release_lock() as lock:
        checksums.unlink(missing_ok=True)
        report.unlink(missing_ok=True)
        runner = Runner(candidate, lock)
        runner.set_up([name for name, _ in requests], newest_python)
        for name, is_exact in requests:
            runner.require(name, is_exact=is_exact)
        write_atomically(report, format_report(candidate))
        if candidate.is_complete():
            write_atomically(checksums, "".join(map(candidate.checksums, BUILDS)))
