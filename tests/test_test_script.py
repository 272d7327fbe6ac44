"""`script/test` reports the result of each part, and installs peers only for the tiers that need them."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.cost_table import read_costs
from tests.support.source_files import ROOT

X86_PACKAGES = {"libc6-i386", "lib32gcc-s1"}


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A checkout with the real scripts. Their tools print their arguments, and fail if `FAILING` has them."""
    tools = [f".venv/bin/{name}" for name in ("python", "ruff", "mypy", "gateway", "lint-imports")]
    for name in (*tools, "script/setup", "script/test-appliance", ".ci/run"):
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f'#!/bin/sh\necho "{path.name} $*"\n[ "$1" != "${{FAILING:-none}}" ]\n')
        path.chmod(0o755)
    for name in ("script/test", ".ci/run"):
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def run(checkout: Path, command: str, **variables: str) -> tuple[int, str]:
    env = {"PATH": os.defpath, **variables}
    done = subprocess.run(command.split(), cwd=checkout, env=env, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("arguments", "setup", "selection"),
    [
        ("", "--test --no-peers", "--tier=basic --examples-max=10\n"),
        ("quick script", "--test --no-peers", "tests/test_*.py script\n"),
        ("drivers", "--test --no-peers", " and not integration tests/drivers\n"),
        ("integration", "--test", "--tier=integration --examples-max=10 --fork-commands --repeat-failures="),
        ("kills", "--test", "/flaky -m kills\n"),
        ("long", "--test", "--tier=long\n"),
        ("long tests -- a --ignore=a/b", "--test", "--tier=long a --ignore=a/b\n"),
        ("all properties", "--test --no-toolchains", "/flaky -m hypothesis and not long\n"),
        ("all tests", "--test", "--tier=basic --tier=integration --tier=long "),
        ("all appliance", "--test --no-toolchains", "test-appliance --skip-code 77\n"),
        ("all tests appliance", "--test", "--tier=long "),
    ],
)
def test_arguments_select_tests_and_peers(checkout: Path, arguments: str, setup: str, selection: str) -> None:
    code, output = run(checkout, f"script/test {arguments}")
    assert code == 0, output
    assert f"setup {setup}\n" in output
    assert selection in output


def test_failed_and_skipped_parts_are_reported_and_stop_no_other(checkout: Path) -> None:
    code, output = run(checkout, "script/test ruff proto mypy unit", FAILING="check")
    assert code == 1
    assert "== ruff FAILED" in output
    assert "== proto skipped" in output
    assert output.endswith("parts: 2 passed, 1 failed, 1 skipped\n")


def test_a_single_part_prints_while_it_runs(checkout: Path) -> None:
    (checkout / "script/test-appliance").write_text("#!/bin/sh\necho booted\ngrep -q booted log\n")
    with (checkout / "log").open("w") as log:
        code = subprocess.call(
            ["script/test", "appliance"], cwd=checkout, env={"PATH": os.defpath}, stdout=log
        )
    assert code == 0


def test_ci_runs_both_tiers_and_fails_for_a_missing_tool(checkout: Path) -> None:
    code, output = run(checkout, ".ci/run")
    assert code == 1
    assert output.startswith("test: the first tier takes about")
    assert "parts: 7 passed, 0 failed" in output
    assert "== proto FAILED" in output
    assert "warning" not in output
    parts = {"(set-up)", "(bytecode)", "(proto)", "(appliance)"}
    assert read_costs(checkout / ".built/costs/integration").keys() == parts


def test_ci_stops_if_the_first_tier_fails(checkout: Path) -> None:
    code, output = run(checkout, ".ci/run", FAILING="-m")
    assert code == 1
    assert output.endswith("parts: 6 passed, 1 failed, 0 skipped\n")


def test_slow_ci_warns_and_passes(checkout: Path) -> None:
    (checkout / "script/test").write_text("#!/bin/sh\necho 4000 >now\n")
    (checkout / "now").write_text("0")
    (checkout / "date").write_text("#!/bin/sh\ncat now\n")
    (checkout / "date").chmod(0o755)
    code, output = run(checkout, ".ci/run", PATH=f"{checkout}:{os.defpath}")
    assert code == 0
    assert "warning: CI took 66 minutes" in output
    assert "cost_table grown" in output


def test_saved_flaky_tests_are_listed(checkout: Path) -> None:
    entry = checkout / "a cache/edge-gateway/flaky/1.txt"
    entry.parent.mkdir(parents=True)
    entry.write_text("FLAKY tests/test_a.py::test_b\nthe traceback\n")
    code, output = run(checkout, "script/test ruff", XDG_CACHE_HOME=str(checkout / "a cache"))
    assert code == 0
    assert f"FLAKY tests/test_a.py::test_b\n      {entry}\n" in output


def test_unknown_part_is_rejected(checkout: Path) -> None:
    code, output = run(checkout, "script/test units")
    assert code == 2
    assert output.startswith("test: unknown part units")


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
    assert {"maven", "qemu-system-arm"} <= everything - ordinary
    assert everything & X86_PACKAGES == expected
