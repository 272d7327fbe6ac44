"""Costs include running child processes, and growth is told from a slower machine."""

import pytest

from tests.harness.cost_table import Cost, growth, read_costs
from tests.harness.inner_run import run_pytest

BUSY_GRANDCHILD = """
import subprocess, sys, pytest

WORK = '''
import os, sys, time
if not os.fork():
    while time.process_time() < 0.5: pass
    print(flush=True)
sys.stdin.read()
'''

@pytest.fixture
def browser():
    with subprocess.Popen([sys.executable, "-c", WORK], stdin=-1, stdout=-1) as process:
        yield process

@pytest.mark.interop
def test_page(browser): browser.stdout.readline()
"""


@pytest.mark.integration
def test_a_process_that_nobody_waits_for_is_counted(tmp_path):
    code, output = run_pytest(tmp_path, BUSY_GRANDCHILD, "--long", "--costs=costs")
    costs = read_costs(tmp_path / "costs")
    assert (code, costs.keys()) == (0, {"(collection)", "tests/test_one.py"}), output
    assert costs["tests/test_one.py"].cpu_s >= 0.4


def test_the_lines_of_several_workers_are_added(tmp_path):
    (tmp_path / "costs").write_text("# heading\n 3 4 b\n 1.5 2 (a part)\n 2 2 (a part)\n")
    assert list(read_costs(tmp_path / "costs").items()) == [("(a part)", (3.5, 4)), ("b", (3, 4))]


def test_a_slower_machine_is_not_growth():
    table = {"a": Cost(10), "b": Cost(100), "c": Cost(20), "deleted": Cost(9)}
    run = {"a": Cost(20), "b": Cost(200), "c": Cost(70), "new": Cost(50), "small": Cost(4)}
    assert growth(table, run) == [(50, "new"), (30, "c")]
