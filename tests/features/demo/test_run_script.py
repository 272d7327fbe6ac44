"""Which demo `script/run` starts, in a checkout whose programs only print their arguments."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from tests.system.waiting import ROOT

PYTHON = """cd "$(dirname "$0")"
case "$*" in
    *"pip install"*) [ -e online ] && echo "Collecting asyncua==2 (from a file)" && touch installed ;;
    *) [ -e installed ] ;;
esac"""


def run(checkout, arguments, *, marker):
    programs = {"script/setup": "", "script/manual": "", ".venv/bin/python": PYTHON}
    for name, text in (programs | {".venv/bin/gateway": 'echo "$*"'}).items():
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / name).write_text(f"#!/bin/sh\n{text}\n")
        (checkout / name).chmod(0o755)
    (checkout / ".venv/bin" / marker).touch()
    script = shutil.copy(ROOT / "script/run", checkout / "script")
    done = subprocess.run([script, *arguments.split()], capture_output=True, text=True, check=True)
    return done.stdout.strip(), done.stderr


@pytest.mark.parametrize(
    ("arguments", "command"),
    [
        ("", "demo plant"),
        ("--for 20s --broker iotcore", "demo plant --for 20s --broker iotcore"),
        ("plant --for 20s", "demo plant --for 20s"),
        ("--for 20s plant", "demo --for 20s plant"),
        ("cluster --algorithm zab", "cluster demo --algorithm zab"),
        ("pair", "redundancy demo"),
    ],
)
def test_arguments_select_the_demo(tmp_path, arguments, command):
    assert run(tmp_path, arguments, marker="installed") == (command, "")


def test_missing_extras_are_installed_with_progress(tmp_path):
    command, progress = run(tmp_path, "", marker="online")
    assert command == "demo plant"
    assert "run:   asyncua==2\n" in progress


def test_small_demo_runs_if_the_extras_cannot_be_installed(tmp_path):
    command, progress = run(tmp_path, "--for 5s", marker="offline")
    assert command == "demo --for 5s"
    assert "only the small demo runs" in progress
