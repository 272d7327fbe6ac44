"""The launcher as a process: what it starts, what it rejects, and when it rolls a release back."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.fleet.errors import FleetError
from gateway.fleet.releases import launcher
from tests.fleet.releases.programs import MODULES, Programs

pytestmark = pytest.mark.slow

MAIN = f"{MODULES}/gateway/__main__.py"
OTHER_CODE = "print('other code')\n"


def swap_link(path: Path) -> None:
    path.unlink()
    path.symlink_to("/bin/true")


CHANGES: dict[str, tuple[str, Callable[[Path], object], str]] = {
    "altered": (MAIN, lambda path: path.write_text(OTHER_CODE), "was altered"),
    "missing": (f"{MODULES}/gateway/__init__.py", Path.unlink, "is missing"),
    "a module": (f"{MODULES}/sitecustomize.py", lambda path: path.write_text(OTHER_CODE), "was added"),
    "compiled": (f"{MODULES}/sitecustomize.pyc", Path.touch, "was added"),
    "a path file": (f"{MODULES}/a.pth", lambda path: path.write_text("import this"), "was added"),
    "a linked folder": (f"{MODULES}/more", lambda path: path.symlink_to(".."), "was added"),
    "the interpreter": ("bin/python", swap_link, "was altered"),
    "the list": ("release.json", lambda path: path.write_text('{"files": {}}'), "was altered or is missing"),
}


@pytest.mark.parametrize("change", CHANGES)
def test_unsigned_code_does_not_run(programs: Programs, change: str) -> None:
    programs.releases.ensure_first_release()
    path, alter, message = CHANGES[change]
    alter(programs.file(path))
    done = programs.launch("run")
    assert (done.returncode, done.stdout) == (launcher.EXIT_UNSIGNED, "")
    assert f"does not match the signed files: {path} {message}\n" in done.stderr


def test_files_are_verified_once_per_boot_and_after_any_change(
    programs: Programs, monkeypatch: pytest.MonkeyPatch
) -> None:
    release, read = programs.start_probation("2"), []
    time.sleep(0.06)  # file timestamps come from the kernel's coarse clock
    assert programs.releases.verify_files(release) == []
    content, real_read = launcher._fingerprint, launcher.read
    monkeypatch.setattr(launcher, "_fingerprint", lambda *file: read.append(file) or content(*file))
    assert (programs.releases.verify_files(release), read) == ([], [])
    with monkeypatch.context() as booted:
        booted.setattr(launcher, "read", lambda path: "2" if path.endswith("boot_id") else real_read(path))
        assert programs.releases.verify_files(release) == []
        assert read
    assert programs.releases.verify_files(release) == []
    file = programs.file(MAIN)
    before = file.stat()
    file.write_text(file.read_text().replace("2", "3"))
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))  # same size, same modification time
    assert programs.releases.verify_files(release) == [f"{MAIN} was altered"]


def test_environment_and_working_directory_cannot_inject_code(programs: Programs) -> None:
    child = "import subprocess, sys\nsubprocess.run([sys.executable, '-m', 'gateway.child'], check=True)\n"
    source = programs.home / MODULES
    (source / "gateway/__main__.py").write_text(child)
    (source / "gateway/child.py").write_text("print('signed')")
    programs.releases.ensure_first_release()
    (programs.work / "gateway").mkdir()
    for name in ("gateway/__init__.py", "sitecustomize.py"):
        (programs.work / name).write_text(OTHER_CODE)
    assert programs.launch("run", PYTHONPATH=str(programs.work)).stdout == "signed\n"
    assert programs.runs() == "signed", "the first start left a compiled module behind"


def test_arguments_are_passed_unchanged(programs: Programs) -> None:
    programs.releases.ensure_first_release()
    assert programs.launch("run", "-c", "a  b", "count").stdout == "1 -c a  b count\n"


def test_administrator_can_allow_unsigned_code_temporarily(programs: Programs) -> None:
    programs.releases.ensure_first_release()
    programs.file(MAIN).write_text(OTHER_CODE)
    now, allowance = time.time(), programs.home / launcher.ALLOWANCE
    allowance.write_text(json.dumps({"by": "erik", "from": now - 1, "until": now + 3600}))
    done = programs.launch("run")
    assert done.stdout == "other code\n"
    assert f"running unsigned code, which erik allowed for testing: {MAIN} was altered" in done.stderr
    for since, until in ((now - 10, now - 1), (now + 3600, now + 7200)):  # expired; clock set back
        allowance.write_text(json.dumps({"by": "erik", "from": since, "until": until}))
        assert programs.launch("run").returncode == launcher.EXIT_UNSIGNED


def test_release_is_rolled_back_after_three_starts_on_probation(programs: Programs) -> None:
    release = programs.start_probation("2", program="raise SystemExit(1)")
    for start in (1, 2, 3):
        programs.launch("count")
        programs.releases.switch(release)  # the installer repeats the switch after a power cut
        assert programs.releases.state().starts == start
    assert "was rolled back to the last good release" in programs.launch("count").stderr
    assert programs.runs() == "1"
    with pytest.raises(FleetError, match="started 3 times and did not keep running"):
        programs.releases.end_probation()
    programs.start_probation("3")
    assert (programs.releases.state().starts, programs.releases.state().returned) == (0, "")


def test_other_users_cannot_block_a_start_with_the_lock_file(programs: Programs) -> None:
    programs.releases.ensure_first_release()
    assert (programs.home / "lock").stat().st_mode & 0o077 == 0


def test_starts_of_a_kept_release_are_not_counted(programs: Programs) -> None:
    programs.start_probation("2")
    programs.releases.end_probation()
    for _ in range(launcher.STARTS_MAX + 1):
        launcher.count_start(str(programs.home))
    assert programs.runs() == "2"


def test_altered_release_on_probation_is_rolled_back_immediately(programs: Programs) -> None:
    programs.start_probation("2")
    programs.file(MAIN).write_text(OTHER_CODE)
    programs.launch("count")
    assert programs.runs() == "1"
    assert f"{MAIN} was altered" in programs.releases.state().returned
