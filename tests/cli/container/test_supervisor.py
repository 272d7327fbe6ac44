"""The supervisor's reactions to processes that fail, with scripts in their place and short timeouts."""

import os
import re
import signal
import socket
import sys
from pathlib import Path

import pytest

from gateway.cli.container import liveness, supervisor
from gateway.cli.container.liveness import Liveness
from gateway.cli.container.sidecars import feature_sidecars
from gateway.cli.container.volume import Volume
from gateway.disk.state_directory import store_socket
from gateway.fleet.locations import Locations
from tests.cli.container.rig import is_running, started
from tests.system.waiting import ROOT, until

pytestmark = pytest.mark.slow

SUPERVISOR = """
import sys
from pathlib import Path
from gateway.aio.host.logs import set_up_logs
from gateway.cli.container import sidecars, supervisor, volume
set_up_logs()
supervisor.TICK_S = supervisor.RESTART_DELAY_S = sidecars.FIRST_RETRY_S = 0.02
supervisor.STOP_TIMEOUT_S = float(sys.argv[2])
data = volume.Volume(Path("data").absolute())
others = [
    sidecars.Sidecar("server", ["/bin/sleep", "600"], [Path("wanted")]),
    sidecars.Sidecar("job", ["/bin/cat", "job-input"], [], Path("record")),
]
with data.opened("127.0.0.1:1"):
    command = [sys.executable, "-S", "-c", sys.argv[1], "stand-in"]
    sys.exit(supervisor.Supervisor(data, command, listen="127.0.0.1:1", sidecars=others).run())
"""
# SIGUSR1 reports readiness, SIGUSR2 makes the watchdog expire, and SIGHUP is printed.
STAND_IN = """
import os, resource, signal, socket
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
def notify(text):
    socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(text, "\\0" + os.environ["NOTIFY_SOCKET"][1:])
handled = {signal.SIGUSR1, signal.SIGUSR2, signal.SIGHUP}
signal.pthread_sigmask(signal.SIG_BLOCK, handled | IGNORED)
print("started at", os.environ["NOTIFY_SOCKET"], flush=True)
while number := signal.sigwait(handled):
    print("received", signal.Signals(number).name, flush=True)
    if number != signal.SIGHUP:
        notify(b"READY=1\\nSTATUS=fine" if number == signal.SIGUSR1 else b"WATCHDOG_USEC=1")
"""


@pytest.fixture
def supervised(tmp_path, request):
    """The parameter is the set of signals that the gateway ignores."""
    ignored = getattr(request, "param", "")
    script = STAND_IN.replace("IGNORED", f"{{signal.{ignored}}}" if ignored else "set()")
    with started(
        tmp_path, [sys.executable, "-c", SUPERVISOR, script, "0.1" if ignored else "60"]
    ) as container:
        container.wait_for_log("started at")
        container.gateway = container.child("stand-in")
        yield container


@pytest.fixture
def unfinished_job(tmp_path):
    (tmp_path / "record").touch()
    os.mkfifo(tmp_path / "job-input")
    return tmp_path / "job-input"


def become_ready(container):
    os.kill(container.gateway, signal.SIGUSR1)
    until(lambda: container.health() == (True, "alive: fine"), "the gateway is ready")


def test_reloads_and_sidecars_wait_until_the_gateway_itself_reports_readiness(supervised, tmp_path):
    (tmp_path / "wanted").touch()
    supervised.process.send_signal(signal.SIGHUP)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other_process:
        other_process.sendto(b"READY=1", "\0" + re.search(r"started at @(\S+)", supervised.log)[1])
    assert supervised.health() == supervised.health() == (True, "alive: starting")
    assert supervised.child("600") is None
    become_ready(supervised)
    supervised.wait_for_log("received SIGHUP")
    assert supervised.log.index("received SIGUSR1") < supervised.log.index("received SIGHUP")

    first = until(lambda: supervised.child("600"), "the sidecar starts")
    os.kill(first, signal.SIGKILL)
    supervised.wait_for_log('a process has failed  program=server reason="signal 9"')
    second = until(lambda: supervised.child("600"), "the sidecar is restarted")
    supervised.process.terminate()
    assert supervised.exit_code() == 0
    assert not is_running(second)
    assert supervised.log.count("a process has failed") == 1


@pytest.mark.parametrize(("supervised", "code"), [("", 134), ("SIGABRT", 137)], indirect=["supervised"])
def test_a_gateway_that_hangs_is_terminated_and_the_container_exits(supervised, code):
    become_ready(supervised)
    os.kill(supervised.gateway, signal.SIGUSR2)
    assert supervised.exit_code() == code
    assert supervised.log.count("the gateway does not respond") == 1


@pytest.mark.parametrize("supervised", ["SIGTERM"], indirect=True)
def test_a_gateway_that_does_not_stop_is_killed(supervised):
    supervised.process.terminate()
    assert supervised.exit_code() == 137
    assert "killing the processes that did not stop" in supervised.log


def test_an_interrupted_job_resumes_and_the_gateway_is_restarted_only_while_it_runs(
    unfinished_job, supervised
):
    job = until(lambda: supervised.child("job-input"), "the job starts")
    os.kill(supervised.gateway, signal.SIGKILL)
    supervised.wait_for_log("started at", 2)
    unfinished_job.write_text("")
    until(lambda: not is_running(job), "the job ends")
    os.kill(supervised.child("stand-in"), signal.SIGKILL)
    assert supervised.exit_code() == 137
    assert supervised.log.count("started at") == 2


def test_the_check_fails_after_half_the_timeout_and_recovers():
    state = Liveness()
    state.advance(299)
    assert (state.report(), state.has_expired) == (b"alive: starting", False)
    state.receive("READY=1")
    state.advance(29)
    state.receive("STATUS=the journal does not answer")  # not a keep-alive
    assert state.report().startswith(b"alive: ")
    state.advance(30)
    assert state.report().startswith(b"the gateway has not responded for 59 s; its last status: the journal")
    assert not state.has_expired
    state.receive("WATCHDOG=1\nSTATUS=links 0 of 1 up")
    assert state.report() == b"alive: links 0 of 1 up"
    state.advance(60)
    assert state.has_expired


def test_a_restart_in_the_same_process_gets_the_start_timeout():
    state = Liveness()
    state.receive("READY=1")
    state.receive("RELOADING=1\nSTATUS=restarting")
    state.advance(299)
    assert not state.has_expired
    state.advance(1)
    assert state.has_expired
    state.end("signal 6")
    assert state.report() == b"the gateway has ended: signal 6"


def test_timeouts_are_those_of_the_systemd_unit():
    unit = (ROOT / "systemd/edge-gateway.service").read_text().splitlines()
    assert f"WatchdogSec={liveness.WATCHDOG_S:.0f}s" in unit
    assert f"TimeoutStartSec={liveness.START_S / 60:.0f}min" in unit
    assert f"TimeoutStopSec={supervisor.STOP_TIMEOUT_S:.0f}s" in unit


def test_the_declared_triggers_are_the_files_that_the_features_write(tmp_path):
    volume = Volume(tmp_path)
    fleet = Locations.from_state_dir(volume.state)
    assert {sidecar.name: list(sidecar._triggers) for sidecar in feature_sidecars(volume)} == {
        "storage": [store_socket(volume.state)],
        "fleet-agent": [fleet.settings, fleet.identity],
        "fleet-server": [fleet.server / Path(fleet.settings).name],
        "fleet-installer": [fleet.request],
    }
