"""A test's process-wide settings do not reach the next test."""

from __future__ import annotations

import pytest

from tests.harness.inner_run import run_pytest

pytestmark = pytest.mark.slow

MODULE = """
import gc, logging, os, sys
from gateway.aio.host.logs import set_up_logs

seen = []

def settings():
    root = logging.getLogger()
    variables = [os.environ.get(name) for name in ("ADDED", "COLUMNS", "PYTHONPATH")]
    writers = [handler for handler in root.handlers if type(handler).__module__.startswith("gateway")]
    return variables, writers, root.level, root.manager.disable, gc.get_threshold(), sys.getswitchinterval()

def test_changes():
    seen.append(settings())
    os.environ.update(ADDED="1", COLUMNS="1")
    del os.environ["PYTHONPATH"]
    set_up_logs(level="ERROR")
    logging.disable()
    gc.set_threshold(700, 4, 2)
    sys.setswitchinterval(0.001)

def test_next():
    assert [settings()] == seen
"""


def test_settings_are_restored_after_each_test(tmp_path):
    code, output = run_pytest(tmp_path, MODULE)
    assert code == 0, output
    assert "2 passed" in output
