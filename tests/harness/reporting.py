"""`--failures-now` prints each failure when it happens."""

from __future__ import annotations

import pytest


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
    """Add the `--failures-now` option."""
    parser.addoption("--failures-now", action="store_true", help="print each failure when it happens")


def pytest_configure(config: pytest.Config) -> None:
    """Register the plug-in if the option asks for it."""
    if config.getoption("--failures-now") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(ImmediateFailures(config), "immediate failures")
