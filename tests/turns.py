"""`pytest --turns=DIRECTORY`: runs that name the same directory begin a test file only while a core is free.

A dozen runs at once keep the cores busy while some wait for peers. All at work together would be no quicker,
and each thread would wait ten times as long for a core.
"""

from __future__ import annotations

import fcntl
import os
import threading
from collections.abc import Callable, Generator
from pathlib import Path

import pytest

LOOK_S = 0.04
LOOKS = 4  # in a row that must find room: one may fall into a pause


def runnable() -> int:
    """Threads of this machine that have a core, or wait for one."""
    return int(Path("/proc/loadavg").read_text().split()[3].partition("/")[0])


class Turns:
    """Of one run. Who is at work has a file with its process id."""

    def __init__(self, directory: Path, *, cores: int, count: Callable[[], int] = runnable) -> None:
        directory.mkdir(exist_ok=True)
        self._directory = directory
        self._own = directory / f"{os.getpid()}.works"
        self._cores = cores
        self._count = count
        self._file: Path | None = None
        self._never = threading.Event()  # tests replace `time.sleep`

    def wait(self) -> None:
        """Until there is room. One run more than there are cores always has it, whatever others do here."""
        self._own.unlink(missing_ok=True)
        with (self._directory / "next").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            free = 0
            while free < LOOKS and self._at_work() > self._cores:
                self._never.wait(LOOK_S)
                free = free + 1 if self._count() <= self._cores + 1 else 0  # this thread counts too
            self._own.touch()

    def _at_work(self) -> int:
        return sum(Path("/proc", file.stem).exists() for file in self._directory.glob("*.works"))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Before the time limit of a file's first test begins."""
        if item.path != self._file:
            self._file = item.path
            self.wait()
        return (yield)


def pytest_addoption(parser: pytest.Parser) -> None:
    """What `script/test all` gives."""
    parser.addoption("--turns", type=Path, metavar="DIRECTORY", help="share the cores with other such runs")


def pytest_configure(config: pytest.Config) -> None:
    """Where it is asked for."""
    if directory := config.getoption("--turns"):
        config.pluginmanager.register(Turns(directory, cores=len(os.sched_getaffinity(0))), "turns")
