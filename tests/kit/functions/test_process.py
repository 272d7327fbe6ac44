"""The process of a plug-in file: whatever a function does, its caller gets a reply in time."""

import json
import os
import signal
import subprocess
import sys
import time

import pytest

from gateway.aio.plugin_calls import process as process_module
from gateway.aio.plugin_calls.process import PluginProcess, PluginUnavailableError
from gateway.aio.plugin_calls.protocol import CallOutcome
from gateway.config.plugin_files.names import FunctionRole, PluginFunction
from tests.support.declared_limits import reaches
from tests.support.plugin_files import plugins
from tests.support.timeouts import Deadline, scaled_timeout

__all__ = ["plugins"]
pytestmark = pytest.mark.slow

RUN = PluginFunction(FunctionRole.DECODER, "file", "run")
EVALUATE = """
    import sys, decimal, datetime
    @decoder
    def run(payload):
        return eval(payload)
    def throw(error):
        raise error
    def reject():
        raise Reject("unknown ward")
"""


@pytest.fixture
def process(plugins):
    plugins.write("file", EVALUATE)
    yield (process := PluginProcess("file"))
    process.stop()


def call(process, *sources, timeout_s=None):
    return process.run(RUN, [text.encode() for text in sources], timeout_s=timeout_s or scaled_timeout(20))


def is_running(pid):
    try:
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def wait_for_end(pid):
    deadline = Deadline(10)
    while is_running(pid):
        assert not deadline.has_expired()
        time.sleep(0.01)


def test_results_are_json(process):
    values = "2**64 - 1", "float('nan')", "decimal.Decimal('4.10')", "datetime.date(2026, 1, 2)", "print('x')"
    assert [reply.data for reply in call(process, *values, "__import__('array').array('b', [1])")] == [
        b"18446744073709551615", b"null", b"4.10", b'"2026-01-02"', b"null", b"[1]",
    ]  # fmt: skip


@reaches("gateway.aio.plugin_calls.protocol.DATA_BYTES_MAX")
def test_a_failure_names_its_line_and_only_literal_text(process):
    replies = call(
        process, "{}['Doe']", "reject()", "throw(Reject('Doe'))", "sys.exit()", "object()", "'x' * 2**26"
    )
    assert [(reply.outcome.value, reply.reason) for reply in replies] == [
        ("raised", "file.py, line 6 raised KeyError"),
        ("rejected", "file.py, line 10 rejected it: unknown ward"),
        ("rejected", "file.py, line 8 rejected it"),
        ("raised", "file.py, line 6 raised SystemExit"),
        ("raised", "run raised TypeError"),
        ("raised", "run returned 67,108,866 bytes, expected at most 67,108,864"),
    ]
    assert [reply.detail for reply in replies[:3]] == ["'Doe'", "", "Doe"]


def test_a_hang_or_crash_ends_the_process_with_its_children_and_costs_one_input(process):
    start = "[os.getpid(), __import__('subprocess').Popen(['sleep', '600']).pid]"
    pids = json.loads(call(process, start)[0].data)
    (reply,) = call(process, "time.sleep(600)", "1", timeout_s=0.2)
    assert (reply.outcome, reply.reason) == (CallOutcome.TIMED_OUT, "file.run took more than 0.2 s")
    for pid in pids:
        wait_for_end(pid)
    first, last = call(process, "1", "os.kill(os.getpid(), 11)", "2")
    assert (first.data, last.reason) == (b"1", "file.run ended its process with signal 11")
    assert call(process, "3")[0].data == b"3"


@reaches("gateway.aio.plugin_calls.process.LOAD_TIMEOUT_S")
def test_a_changed_file_is_used_for_the_next_call(process, plugins, monkeypatch):
    assert call(process, "1")[0].data == b"1"
    for source, reason in [
        ("def run(payload): ...", "has no function run with @decoder"),
        (
            "import helper\n@decoder\ndef run(payload): return helper.VALUE",
            "line 3 raised ModuleNotFoundError",
        ),
    ]:
        plugins.write("file", source)
        with pytest.raises(PluginUnavailableError, match=reason):
            call(process, "1")
    (plugins.path / "lib").mkdir()
    (plugins.path / "lib/helper.py").write_text("VALUE = 7")
    assert call(process, "1")[0].data == b"7"
    monkeypatch.setattr(process_module, "LOAD_TIMEOUT_S", 0.2)
    plugins.write("file", "time.sleep(600)\n@decoder\ndef run(payload): ...")
    with pytest.raises(PluginUnavailableError, match=r"loading it took more than 0\.2 s"):
        call(process, "1")


CALLER = """
import sys
from gateway.aio.plugin_calls.process import PluginProcess
from gateway.config.plugin_files.names import FunctionRole, PluginFunction
process, run = PluginProcess("file"), PluginFunction(FunctionRole.DECODER, "file", "run")
print(process.run(run, [b"os.getpid()"], timeout_s=60)[0].data.decode(), flush=True)
process.run(run, [b"os.kill(os.getppid(), 9), time.sleep(600)"], timeout_s=1)
"""


def test_a_hanging_function_does_not_outlive_a_killed_gateway(process):
    done = subprocess.run([sys.executable, "-c", CALLER], capture_output=True, check=False, env=os.environ)
    assert done.returncode == -signal.SIGKILL
    wait_for_end(int(done.stdout))
