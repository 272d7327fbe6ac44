"""Distributes tests to pytest-xdist's workers: whole files, and no test twice."""

from __future__ import annotations

from typing import Any

import pytest
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController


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
