"""Distributes tests to pytest-xdist's workers: whole files, the slowest first, and no test twice."""

from __future__ import annotations

import fcntl
import re
import shlex
import sys
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import Any, Final

import pytest
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController

from tests.harness.cost_table import TABLE, read_costs

# Its many short tests share no fixture. They are distributed singly at the end, so that no worker is idle.
DIVIDED_FILE: Final = "tests/matrix/test_plant_matrix.py"
# These wait for minutes in real time, for the timeouts of threads. At the end, the cores would be idle.
_WAITING_TESTS: Final = re.compile(rf"{DIVIDED_FILE}::test_cell\[recipient/\w+-(hang|trickle)-")
# What a new user does first is tested first.
WALK_THROUGHS: Final = ("tests/system/test_walkthroughs.py", "tests/system/test_tutorials.py")
_SLOW_S: Final = 40.0


def first_files() -> list[str]:
    """Return the walk-throughs, and then the files that must not finish alone, the slowest first."""
    elapsed_s = {name: cost.elapsed_s for name, cost in read_costs(TABLE).items()}
    slow = [name for name in elapsed_s if elapsed_s[name] >= _SLOW_S and name not in WALK_THROUGHS]
    return [*WALK_THROUGHS, *sorted(slow, key=elapsed_s.get, reverse=True)]


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let one worker at a time import a test file, so that only the first has to compile it."""
    if not (isinstance(collector, pytest.Module) and hasattr(collector.config, "workerinput")):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Move the slow files to the front. The others keep their order, to share their packages' fixtures."""
    if hasattr(config, "workerinput"):
        ranks = {name: rank for rank, name in enumerate(first_files())}
        ranks[DIVIDED_FILE] = sys.maxsize

        def rank(item: pytest.Item) -> int:
            is_waiting = _WAITING_TESTS.match(item.nodeid)
            return len(WALK_THROUGHS) if is_waiting else ranks.get(item.nodeid.partition("::")[0], len(ranks))

        items.sort(key=rank)


def pytest_xdist_setupnodes(specs: Sequence[Any]) -> None:
    """Give each local worker its own share of the CPU."""
    for spec in specs:
        if spec.popen and not spec.python:
            spec.python = shlex.join([sys.executable, "-IS", str(Path(__file__).with_name("own_session.py"))])


class FilesWithoutRetry(LoadFileScheduling):
    """Like `--dist loadfile`, which would run a test again after it has crashed its worker."""

    def _split_scope(self, nodeid: str) -> str:
        file = super()._split_scope(nodeid)
        return nodeid if file == DIVIDED_FILE else file

    def _pending_of(self, workload: dict[str, dict[str, bool]]) -> int:
        """Forget the completed files, whose tests would otherwise be counted again after every test."""
        for scope in [scope for scope, tests in workload.items() if all(tests.values())]:
            del workload[scope]
        return super()._pending_of(workload)

    def remove_node(self, node: WorkerController) -> str | None:
        """Return the test that crashed the worker, if any, and give the tests after it to other workers."""
        for tests in self.assigned_work[node].values():
            for nodeid, is_complete in tests.items():
                if not is_complete:
                    tests[nodeid] = True
                    super().remove_node(node)
                    return nodeid
        return super().remove_node(node)


def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> FilesWithoutRetry | None:
    """Replace the scheduler of `--dist loadfile`."""
    return FilesWithoutRetry(config, log) if config.getoption("dist") == "loadfile" else None
