"""`--costs FILE` appends a line for each test file: CPU seconds, elapsed seconds and the name.

CPU time includes all processes below the test process, such as gateways, peers and the browser.
"""

from __future__ import annotations

import contextlib
import os
from collections import defaultdict
from pathlib import Path
from typing import Final

import pytest

_COLLECTION: Final = "(collection)"
_TICKS_PER_S: Final = os.sysconf("SC_CLK_TCK")


def _ticks_below(process: Path) -> int:
    """Return the CPU time of a process's running descendants, and of those that they have waited for."""
    ticks = 0
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a process or thread has just ended
        for children in process.glob("task/*/children"):
            for pid in children.read_text().split():
                fields = Path("/proc", pid, "stat").read_bytes().rpartition(b")")[2].split()
                ticks += sum(map(int, fields[11:15])) + _ticks_below(Path("/proc", pid))  # proc_pid_stat(5)
    return ticks


class FileCosts:
    """Measures the CPU time and the elapsed time of each test file."""

    def __init__(self, report: Path) -> None:
        self._report = report
        self._cpu_s: defaultdict[str, float] = defaultdict(float)
        self._elapsed_s: defaultdict[str, float] = defaultdict(float)
        self._name = _COLLECTION
        self._charged = 0.0, os.times().elapsed

    def _charge(self) -> None:
        """Add the time since the last call to the current file."""
        times = os.times()
        cpu_s = sum(times[:4]) + _ticks_below(Path("/proc/self")) / _TICKS_PER_S
        self._cpu_s[self._name] += max(0.0, cpu_s - self._charged[0])  # an orphan takes its time along
        self._elapsed_s[self._name] += times.elapsed - self._charged[1]
        self._charged = cpu_s, times.elapsed

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        """Note the start of another file."""
        if (name := nodeid.partition("::")[0]) != self._name:
            self._charge()
            self._name = name

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> None:
        """Measure the browser while it runs: it does not wait for its child processes when it is closed."""
        if item.get_closest_marker("interop"):
            self._charge()

    def pytest_sessionfinish(self) -> None:
        """Append the results with one write per line, because other workers append concurrently."""
        self._charge()
        with self._report.open("a", buffering=1) as report:
            for name, cpu_s in self._cpu_s.items():
                report.write(f"{cpu_s:7.1f} {self._elapsed_s[name]:7.1f}  {name}\n")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--costs` option."""
    parser.addoption("--costs", type=Path, metavar="FILE", help="add each test file's times to FILE")


def pytest_sessionstart(session: pytest.Session) -> None:
    """Measure in each process that runs tests."""
    plugins = session.config.pluginmanager
    if (report := session.config.getoption("--costs")) and not plugins.has_plugin("dsession"):
        plugins.register(FileCosts(report.absolute()), "file costs")
