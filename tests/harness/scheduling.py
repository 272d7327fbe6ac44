"""Distributes tests to pytest-xdist's workers: whole files, the slowest first, and no test twice."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController


def slow_files() -> list[str]:
    """Return the test files that take longest, the slowest first."""
    lines = Path(__file__).with_name("slow_files.txt").read_text().splitlines()
    return [line for line in lines if not line.startswith("#")]


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Move the slow files to the front. The others keep their order, to share their packages' fixtures."""
    if hasattr(config, "workerinput"):
        ranks = {name: rank for rank, name in enumerate(slow_files())}
        items.sort(key=lambda item: ranks.get(item.nodeid.partition("::")[0], len(ranks)))


class FilesWithoutRetry(LoadFileScheduling):
    """Like `--dist loadfile`, which would run a test again after it has crashed its worker."""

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
