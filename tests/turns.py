"""`pytest --turns=DIRECTORY`: runs that share the directory start a test file only when a core is free.

A dozen concurrent runs keep the cores busy while some wait for peers. Running them all at once would be no
faster, and each thread would wait ten times as long for a core.
"""

from __future__ import annotations

import fcntl
import os
import threading
from collections.abc import Callable, Generator
from pathlib import Path

import pytest

POLL_S = 0.04
FREE_SAMPLES = 4  # consecutive samples that must show a free core; a single one may hit a pause


def runnable() -> int:
    """Return the number of threads on this machine that are running or waiting for a core."""
    return int(Path("/proc/loadavg").read_text().split()[3].partition("/")[0])


class CoreScheduler:
    """Makes one test run wait for a free core. Each active run has a file named after its process ID."""

    def __init__(self, directory: Path, *, cores: int, count: Callable[[], int] = runnable) -> None:
        directory.mkdir(exist_ok=True)
        self._directory = directory
        self._own = directory / f"{os.getpid()}.works"
        self._cores = cores
        self._count = count
        self._file: Path | None = None
        self._never = threading.Event()  # tests replace `time.sleep`

    def wait(self) -> None:
        """Wait for a free core. One run more than there are cores may always be active, whatever the load."""
        self._own.unlink(missing_ok=True)
        with (self._directory / "next").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            free = 0
            while free < FREE_SAMPLES and self._active_runs() > self._cores:
                self._never.wait(POLL_S)
                free = free + 1 if self._count() <= self._cores + 1 else 0  # this thread counts too
            self._own.touch()

    def _active_runs(self) -> int:
        return sum(Path("/proc", file.stem).exists() for file in self._directory.glob("*.works"))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Wait for a core before the timeout of a file's first test starts."""
        if item.path != self._file:
            self._file = item.path
            self.wait()
        return (yield)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--turns` option, which `script/test all` passes."""
    parser.addoption("--turns", type=Path, metavar="DIRECTORY", help="share the cores with other such runs")


def pytest_configure(config: pytest.Config) -> None:
    """Register the plug-in if `--turns` is given."""
    if directory := config.getoption("--turns"):
        config.pluginmanager.register(CoreScheduler(directory, cores=len(os.sched_getaffinity(0))), "turns")
