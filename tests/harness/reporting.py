"""Options for long runs: `--failures-now` prints each failure at once, `--costs FILE` measures test files.

`--costs` appends a line for each test file: CPU seconds, elapsed seconds and the name. CPU time includes the
child processes that have exited.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path

import pytest


class FileCosts:
    """Measures the CPU time and the elapsed time of each test file."""

    def __init__(self, report: Path) -> None:
        self._report = report
        self._cpu_s: defaultdict[str, float] = defaultdict(float)
        self._elapsed_s: defaultdict[str, float] = defaultdict(float)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Measure a test with its fixtures."""
        before = os.times()
        try:
            return (yield)
        finally:
            name, after = item.nodeid.partition("::")[0], os.times()
            self._cpu_s[name] += sum(after[:4]) - sum(before[:4])
            self._elapsed_s[name] += after.elapsed - before.elapsed

    def pytest_sessionfinish(self) -> None:
        """Append the results with one write per line, because other workers append concurrently."""
        with self._report.open("a", buffering=1) as report:
            for name, cpu_s in self._cpu_s.items():
                report.write(f"{cpu_s:7.1f} {self._elapsed_s[name]:7.1f}  {name}\n")


class ImmediateFailures:
    """Prints failures as they happen, so that a run that is cut short has shown them."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Print a failure's traceback. pytest's summary repeats it with the captured output."""
        if report.failed:
            terminal = self._config.get_terminal_writer()
            terminal.line(f"\nFAILED {report.nodeid}", red=True)
            terminal.line(report.longreprtext)
            terminal.flush()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--costs` and `--failures-now` options."""
    parser.addoption("--costs", type=Path, metavar="FILE", help="add each test file's times to FILE")
    parser.addoption("--failures-now", action="store_true", help="print each failure when it happens")


def pytest_configure(config: pytest.Config) -> None:
    """Register the plug-ins that the options ask for."""
    if report := config.getoption("--costs"):
        config.pluginmanager.register(FileCosts(report), "file costs")
    if config.getoption("--failures-now") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(ImmediateFailures(config), "immediate failures")
