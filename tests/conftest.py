"""Global pytest hooks: timeouts, markers, and a count of the interop tests, which must all run in CI."""

from __future__ import annotations

import gc
import os
import signal
import threading
import uuid
from collections import Counter
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from pytest_timeout import timeout_timer

from gateway.aio.backports import patch_asyncio
from gateway.aio.heap import YOUNG_MAX
from tests.peers import X86_ONLY, in_ci
from tests.search_path import prefer_system_programs
from tests.timeouts import Deadline

prefer_system_programs()
pytest_plugins = ["tests.costs", "tests.fuzz", "tests.planted_patients", "tests.turns"]
# These rigs contain complete tests that are shared by several storage engines.
pytest.register_assert_rewrite("tests.cluster.storage.service_checks")
pytest.register_assert_rewrite("tests.cluster.storage.objects.object_rig")

# A property test must not fail because the machine is busy.
settings.register_profile("unhurried", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("unhurried")


class Watchdog:
    """One watchdog thread for the timeouts of all tests.

    Starting a thread takes longer than most tests do.
    """

    def __init__(self) -> None:
        self._now: tuple[Deadline, Callable[[], None]] | None = None
        self._thread = threading.Thread()
        self._never = threading.Event()  # tests replace `time.sleep`

    def start_test(self, limit: Deadline, give_up: Callable[[], None]) -> None:
        """Start timing a test. `give_up` is called if it does not finish in time."""
        self._now = limit, give_up
        if not self._thread.is_alive():  # on the first test, including the first one after a fork
            self._thread = threading.Thread(target=self._watch, name="limits of tests", daemon=True)
            self._thread.start()

    def end(self) -> None:
        """Stop timing the current test."""
        self._now = None

    def _watch(self) -> None:
        while True:
            self._never.wait(1.0)
            now = self._now
            if now is not None and now[0].has_expired() and self._now is now:
                now[1]()


_WATCHDOG = pytest.StashKey[Watchdog]()


class PeerCount:
    """Counts the interop tests that were collected, run and skipped, and records the skip reasons."""

    def __init__(self) -> None:
        self.collected: set[str] = set()
        self.ran: set[str] = set()
        self.skipped: dict[str, str] = {}

    def missing(self) -> list[str]:
        """Return the collected tests that did not run although this CPU architecture supports them."""
        impossible = {nodeid for nodeid, reason in self.skipped.items() if reason.endswith(X86_ONLY)}
        return sorted(self.collected - self.ran - impossible)

    def line(self) -> str:
        """Return the summary line for the end of the session."""
        reasons = ", ".join(f"{n} x {reason}" for reason, n in sorted(Counter(self.skipped.values()).items()))
        return f"peer tests: {len(self.ran)} ran, {len(self.skipped)} skipped" + (
            f" ({reasons})" if reasons else ""
        )

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Remember every interop test that is about to run."""
        self.collected = {item.nodeid for item in session.items if item.get_closest_marker("interop")}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record a test's outcome. It counts as run if its body was called and did not skip."""
        if report.nodeid not in self.collected:
            return
        if report.skipped:
            self.ran.discard(report.nodeid)
            self.skipped[report.nodeid] = _reason(report)
        elif report.when == "call":
            self.ran.add(report.nodeid)

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """In CI, fail the session if an interop test did not run."""
        if in_ci() and self.missing() and not session.config.option.collectonly:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Print the summary line and, in CI, the tests that did not run."""
        if not self.collected or terminalreporter.config.option.collectonly:
            return
        terminalreporter.write_line(self.line())
        if in_ci():
            for nodeid in self.missing():
                terminalreporter.write_line(f"peer test did not run: {nodeid}", red=True)


def _reason(report: pytest.TestReport) -> str:
    if isinstance(report.longrepr, tuple):
        return report.longrepr[2].removeprefix("Skipped: ")
    return str(report.longrepr)


def pytest_collection_finish() -> None:
    """Freeze the collected tests, so that garbage collection skips them.

    It used to take a sixth of the run time.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_MAX)  # as in a running gateway; with the default, collections take 4 % of the time
    gc.enable()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--long` option, which `script/test all` passes."""
    parser.addoption("--long", action="store_true", help="also tests that are marked `long`")


@cache
def _read_text(path: Path) -> str:
    return path.read_text()


def _check_marks(item: pytest.Item) -> None:
    """Require markers to appear in the test's own file, because `script/test` selects files by their text."""
    for name in ("interop", "kills", "simulation"):
        if item.get_closest_marker(name) and f"pytest.mark.{name}" not in _read_text(item.path):
            raise pytest.UsageError(f"{item.nodeid}: write `pytest.mark.{name}` in its own file")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the tests in tests/simulation, and deselect long tests unless they are requested or named."""
    for item in items:
        if "simulation" in item.path.parts:
            item.add_marker(pytest.mark.simulation)
        else:
            _check_marks(item)
    if config.getoption("--long") or any("::" in name for name in config.args):
        return
    long = [item for item in items if item.get_closest_marker("long")]
    config.hook.pytest_deselected(items=long)
    items[:] = [item for item in items if not item.get_closest_marker("long")]


def pytest_runtest_setup() -> None:
    """Reset the signal handlers that in-process commands leave behind, which would make the run
    uninterruptible.
    """
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)


def pytest_sessionstart() -> None:
    """Make the process-wide side effects of in-process commands the same for all tests."""
    os.nice = lambda _step: 0  # otherwise all tests after `gateway backup` would run at low priority
    patch_asyncio()


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> bool:
    """Abort the run and dump the stacks if a test hangs, but not if a busy machine only slows it down."""

    def abort() -> None:
        terminal = item.config.pluginmanager.get_plugin("terminalreporter")
        item.config.pluginmanager.get_plugin("capturemanager").suspend_global_capture()
        terminal.summary_failures()  # report earlier failures now, because the run will not end normally
        terminal.write_line(f"\nFAILED {item.nodeid} - it hangs")
        timeout_timer(item, settings)

    item.config.stash[_WATCHDOG].start_test(Deadline(settings.timeout), abort)
    item.cancel_timeout = item.config.stash[_WATCHDOG].end  # pytest-timeout calls this when the test ends
    return True


def pytest_configure(config: pytest.Config) -> None:
    """Install the watchdog and the interop counter, and disable garbage collection while tests
    are collected.
    """
    gc.disable()
    config.stash[_WATCHDOG] = Watchdog()
    config.pluginmanager.register(PeerCount(), "peer count")


@pytest.fixture(scope="session", autouse=True)
def _gateway_registries(tmp_path_factory):
    """Keep the tests' gateways and those of the developer from being found by each other's commands."""
    folder = tmp_path_factory.mktemp("registries")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GATEWAY_REGISTRY", str(folder / "shared"))
        patch.delenv("GATEWAY_STATE", raising=False)
        yield folder


@pytest.fixture(autouse=True)
def _private_gateway_registry(_gateway_registries):
    """Keep a test's commands from finding the gateways of other tests."""
    # The `monkeypatch` fixture would make every test's patches outlive its other fixtures.
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GATEWAY_REGISTRY", str(_gateway_registries / uuid.uuid4().hex))
        yield
