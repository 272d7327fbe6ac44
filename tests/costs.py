"""`pytest --costs FILE` appends a line to FILE for each test file, with its CPU seconds and its name.

The time includes child processes that have exited. `script/test` shows the most expensive files.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path

import pytest


def _processor_s() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


class FileCosts:
    """Measures the CPU seconds of each test file."""

    def __init__(self, report: Path) -> None:
        self._report = report
        self._costs_s: defaultdict[str, float] = defaultdict(float)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Measure a test with its fixtures."""
        before_s = _processor_s()
        try:
            return (yield)
        finally:
            self._costs_s[item.nodeid.partition("::")[0]] += _processor_s() - before_s

    def pytest_sessionfinish(self) -> None:
        """Append the results with one write per line, because other runs append concurrently."""
        with self._report.open("a", buffering=1) as report:
            for name, cost_s in self._costs_s.items():
                report.write(f"{cost_s:.2f} {name}\n")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--costs` option."""
    parser.addoption("--costs", type=Path, metavar="FILE", help="add each test file's CPU seconds to FILE")


def pytest_configure(config: pytest.Config) -> None:
    """Register the plug-in if `--costs` is given."""
    if report := config.getoption("--costs"):
        config.pluginmanager.register(FileCosts(report), "file costs")
