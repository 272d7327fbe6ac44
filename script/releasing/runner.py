"""Runs the steps of a release, and saves their results."""

# ruff: noqa: S602, S607 - it runs only the commands in steps.py
from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from script.releasing.candidate import Candidate
from script.releasing.checkout import (
    ReleaseError,
    read_commit,
    read_commit_time,
    read_modification_times,
    read_output,
)
from script.releasing.repeats import Repeat, load_repeat, narrow, save_repeat
from script.releasing.results import Verdict
from script.releasing.steps import BUILDS, PYTHON

# These would change what a step tests or builds.
IGNORED_VARIABLES: Final = frozenset(
    {"PYTHON", "PYTHONPATH", "PYTHONOPTIMIZE", "PYTEST_ADDOPTS", "DEBIAN", "LONG", "SCENARIOS"}
)


@contextmanager
def release_lock() -> Iterator[int]:
    """Keep other runs out of this checkout, and yield the lock's file descriptor."""
    Path("dist").mkdir(exist_ok=True)
    with Path("dist/release.lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise ReleaseError(f"another run, or one of its steps, still holds {lock.name}") from None
        yield lock.fileno()


class Runner:
    """Runs each step at most once."""

    def __init__(self, candidate: Candidate, lock: int) -> None:
        self._candidate: Final = candidate
        self._lock: Final = lock
        self._attempted: Final[set[str]] = set()
        self._environment: Final = {
            **{key: value for key, value in os.environ.items() if key not in IGNORED_VARIABLES},
            "CI": "true",
            "NO_SKIPS": "yes",
            "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin",
        }

    def set_up(self, names: list[str], newest_python: str) -> None:
        """Install the tools that these steps do not install themselves."""
        needs_buildah = any(self._candidate.steps[name].build == "image" for name in names)
        environment = self._environment | ({"LONG": "yes"} if needs_buildah else {})
        subprocess.run(["script/setup", "--test", "--no-toolchains"], env=environment, check=True)
        if not (version := read_output(PYTHON, "--version")).startswith(f"Python {newest_python}."):
            raise ReleaseError(
                f".venv has {version}, expected the newest supported version: "
                f"delete it, and run PYTHON=python{newest_python} script/setup"
            )

    def require(self, name: str, *, is_exact: bool = False) -> None:
        """Run a step unless it has passed, after the build that it tests."""
        candidate, build = self._candidate, self._candidate.steps[name].build
        if name in self._attempted or candidate.has_passed(name, is_exact=is_exact):
            return
        self._attempted.add(name)
        if build and build != name:
            self.require(build)
            if not candidate.has_passed(build):
                print(f"release: {name} needs the step {build}", flush=True)
                return
        self._run(name)

    def _run(self, name: str) -> None:
        candidate, times, started = self._candidate, read_modification_times(), time.monotonic()
        if read_commit() != candidate.commit:
            raise ReleaseError("another commit was checked out: start again")
        repeat = self._repeat_of(name)
        candidate.save(name, Verdict.UNFINISHED, 0)
        if name in BUILDS and (candidate.output / name).exists():
            shutil.rmtree(candidate.output / name)
        log = candidate.step_file(name, "log")
        log.parent.mkdir(parents=True, exist_ok=True)
        print(f"release: {time.strftime('%X')} {name}, output in {log}", flush=True)
        remaining = []
        for command in repeat.commands if repeat else candidate.steps[name].commands:
            offset = log.stat().st_size if log.exists() else 0
            if code := self._call(name, command, log):
                output = log.read_bytes()[offset:].decode(errors="replace")
                remaining += narrow(command, output)
                print(*output.splitlines()[-20:], sep="\n")
                print(f"release: {name} FAILED with exit code {code}: {command}", flush=True)
        if changed := sorted({path for path, _ in times.items() ^ read_modification_times().items()}):
            raise ReleaseError(f"{name} does not count, because files changed meanwhile: {' '.join(changed)}")
        self._record(name, repeat, remaining, (time.monotonic() - started) / 60)

    def _repeat_of(self, name: str) -> Repeat | None:
        """Return the failures to repeat, or None if the whole step must run."""
        candidate, result, repeat = self._candidate, self._candidate.result(name), load_repeat(name)
        if repeat is None or result is None or result.verdict is not Verdict.FAILED:
            return None
        is_part = repeat.commands != candidate.steps[name].commands
        return repeat if is_part and candidate.descends_from(repeat.commit) else None

    def _record(self, name: str, repeat: Repeat | None, remaining: list[str], minutes: float) -> None:
        candidate = self._candidate
        minutes += repeat.minutes if repeat else 0
        if name in candidate.campaigns:
            first_commit = repeat.commit if repeat else candidate.commit
            save_repeat(name, Repeat(first_commit, minutes, remaining) if remaining else None)
        if remaining:
            candidate.step_file(name, "failed").touch()  # the report then flags a later pass
            candidate.save(name, Verdict.FAILED, minutes)
        elif repeat:
            candidate.save(name, Verdict.REPAIRED, minutes, repeat.commit)
        else:
            candidate.save(name, Verdict.PASSED, minutes)

    def _call(self, name: str, command: str, log: Path) -> int:
        candidate, environment = self._candidate, self._environment.copy()
        if candidate.steps[name].build:
            environment |= {"OUTPUT": str(candidate.output), "SOURCE_DATE_EPOCH": read_commit_time()}
        with log.open("a") as file:
            print(f"release: at {candidate.commit[:12]}: {command}", file=file, flush=True)
            return subprocess.call(
                f"exec env {command}",
                shell=True,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                pass_fds=[self._lock],  # the step keeps the lock if only this process is killed
            )
