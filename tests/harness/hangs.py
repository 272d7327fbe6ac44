"""Fails a test that hangs, but not one that a busy machine only slows down.

The test is interrupted with an exception, so that its fixtures stop their processes and the run continues. If
that does not end it, the process prints its stacks and exits, and pytest-xdist starts another worker.
"""

from __future__ import annotations

import faulthandler
import os
import signal
import threading
from collections.abc import Generator
from typing import Any, Final

import pytest

from tests.support.timeouts import Deadline

_INTERRUPT: Final = signal.SIGRTMIN + 5  # neither the gateway nor a test uses this signal
_TEARDOWN_S: Final = 20.0


class Hung(SystemExit):
    """Interrupts a test. Event loops let only `SystemExit` and `KeyboardInterrupt` pass."""


class Watchdog:
    """One thread for the timeouts of all tests, because starting a thread takes longer than most tests do."""

    def __init__(self, stderr: int) -> None:
        self._stderr: Final = stderr
        self._running: tuple[str, Deadline] | None = None
        self._unreported: str | None = None
        self._thread = threading.Thread()
        self._never: Final = threading.Event()  # tests replace `time.sleep`

    @pytest.hookimpl(tryfirst=True)
    def pytest_timeout_set_timer(self, item: pytest.Item, settings: Any) -> bool:
        """Start timing a test."""
        self._running = item.nodeid, Deadline(settings.timeout)
        if not self._thread.is_alive():  # on the first test, including the first one after a fork
            signal.signal(_INTERRUPT, self._interrupt)
            self._thread = threading.Thread(target=self._watch, name="limits of tests", daemon=True)
            self._thread.start()
        return True

    def pytest_runtest_logfinish(self) -> None:
        """Stop timing. pytest-timeout would stop at a failure, and miss a teardown that hangs after it."""
        self._running = None

    def pytest_enter_pdb(self) -> None:
        """Stop timing a test that is being debugged."""
        self._running = None

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Fail an interrupted test even if it caught the exception."""
        report = yield
        if self._unreported and not report.failed:
            report.outcome, report.longrepr = "failed", self._unreported
        self._unreported = None
        return report

    def _interrupt(self, *_: object) -> None:
        if self._running is not None:
            self._unreported = f"{self._running[0]} hangs"
            faulthandler.dump_traceback(2)  # the stacks of all threads, into the test's captured output
            raise Hung(self._unreported)

    def _watch(self) -> None:
        interrupted, teardown = None, Deadline(_TEARDOWN_S)
        while True:
            self._never.wait(1.0)
            running = self._running
            if running is None or not running[1].has_expired() or self._running is not running:
                continue
            nodeid, deadline = running
            if running is not interrupted:
                interrupted, teardown = running, Deadline(min(deadline.seconds, _TEARDOWN_S))
                signal.pthread_kill(threading.main_thread().ident, _INTERRUPT)
            elif teardown.has_expired():
                os.write(self._stderr, f"\nFAILED {nodeid} - it hangs and cannot be interrupted\n".encode())
                faulthandler.dump_traceback(self._stderr)
                os._exit(1)


def pytest_configure(config: pytest.Config) -> None:
    """Install the watchdog, with a copy of stderr that is not captured."""
    stderr = os.dup(2)
    config.add_cleanup(lambda: os.close(stderr))
    config.pluginmanager.register(Watchdog(stderr), "watchdog")
