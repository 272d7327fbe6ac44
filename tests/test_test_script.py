"""`script/test` runs every unit test once, and lists only system packages that exist for the architecture."""

from __future__ import annotations

import os
import re
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from tests.source_files import ROOT, python_files

SCRIPT = (ROOT / "script/test").read_text()
X86_PACKAGES = {"libc6-i386", "lib32gcc-s1"}


def pytest_runs(commands: str, **variables: str) -> list[list[str]]:
    """Return the arguments of each pytest run that these functions of the script would start."""
    definitions = re.search(r"^UNIT=.*?^part_drivers\(\).*?$", SCRIPT, re.MULTILINE | re.DOTALL)
    assert definitions is not None
    program = f"""{definitions[0]}
run_pytest() {{ shift; echo "$@"; }}
in_shares() {{ shift; for arguments in "$@"; do echo $arguments; done; }}
{commands}"""
    done = subprocess.run(
        ["sh", "-eu", "-c", program], cwd=ROOT, env=variables, capture_output=True, text=True, check=True
    )
    return [line.split() for line in done.stdout.splitlines()]


def count_runs(runs: list[list[str]]) -> dict[str, int]:
    """Return how many of the runs collect each test file."""
    names = [path.relative_to(ROOT).as_posix() for path in python_files("tests", "drivers")]
    counts = Counter({name: 0 for name in names if "/test_" in name})
    for arguments in runs:
        named = tuple(f"{argument}/" for argument in arguments if argument.startswith("tests"))
        ignored = tuple(
            f"{argument.partition('=')[2]}/" for argument in arguments if argument.startswith("--ignore=")
        )
        assert [path for path in named + ignored if not (ROOT / path).exists()] == []
        counts.update(
            name for name in list(counts) if f"{name}/".startswith(named) and not name.startswith(ignored)
        )
    return counts


def test_every_test_file_belongs_to_exactly_one_shard() -> None:
    counts = count_runs(pytest_runs("part_unit; part_drivers"))
    assert len(counts) > 1000
    assert {name: count for name, count in counts.items() if count != 1} == {}


def test_quick_runs_the_central_tests_once_and_adds_the_named_folders() -> None:
    counts = count_runs(pytest_runs("part_unit", QUICK="yes", QUICK_PATHS="tests/fleet"))
    assert max(counts.values()) == 1
    folders = {name.split("/")[1] for name, count in counts.items() if count}
    assert {"pipeline", "fleet", "test_architecture.py"} <= folders
    assert "cluster" not in folders


@pytest.mark.parametrize(("machine", "expected"), [("x86_64", X86_PACKAGES), ("aarch64", set())])
def test_x86_packages_are_listed_only_on_x86(tmp_path: Path, machine: str, expected: set[str]) -> None:
    uname = tmp_path / "uname"
    uname.write_text(f"#!/bin/sh\necho {machine}\n")
    uname.chmod(0o755)

    def listed(*arguments: str) -> set[str]:
        command = [ROOT / "script/test", "packages", *arguments]
        return set(
            subprocess.check_output(command, env={"PATH": f"{tmp_path}:{os.defpath}"}, text=True).split()
        )

    ordinary, everything = listed(), listed("all")
    assert "mosquitto" in ordinary
    assert {"maven", "caddy"} <= everything - ordinary
    assert everything & X86_PACKAGES == expected
