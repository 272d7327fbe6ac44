"""End-to-end tests of `gateway demo` with a stand-in gateway, including that no process outlives it."""

from __future__ import annotations

import io
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from rich.console import Console

from gateway.features.demo import run as running
from gateway.features.demo.broker import BrokerKind, choose
from gateway.features.demo.child import Child, ChildFailedError
from gateway.features.demo.run import demo
from tests.support.peers import require
from tests.support.timeouts import Deadline, slowness

STANDIN = Path(__file__).parent / "standin_gateway.py"
pytestmark = pytest.mark.kills


def run_demo(mode: str, *, for_s: float, broker: BrokerKind | None = None) -> tuple[int, str]:
    """Run the demo, and return its exit code and output. `for_s` is the duration on an idle machine."""
    console = Console(file=io.StringIO(), width=120)
    code = demo(
        for_s * slowness(),
        gateway=lambda config: [sys.executable, str(STANDIN), str(config), mode],
        broker=broker,
        console=console,
    )
    return code, console.file.getvalue()  # type: ignore[attr-defined]  # a StringIO


@pytest.fixture(autouse=True)
def _own_ports_and_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Avoid the ports of a demo that may be running, and keep all files in `tmp_path`."""
    monkeypatch.setattr("gateway.features.demo.ports._is_free", lambda _port: False)
    monkeypatch.setattr(
        running.tempfile, "mkdtemp", lambda prefix: _make_directory(tmp_path / f"{prefix}test")
    )
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))


def _make_directory(path: Path) -> str:
    path.mkdir()
    return str(path)


@pytest.mark.interop
def test_successful_run_exits_with_0_and_a_summary(tmp_path: Path) -> None:
    require("mosquitto")
    code, text = run_demo("", for_s=4.0, broker=BrokerKind.MOSQUITTO)
    assert code == 0, text
    assert "running from a copy with other ports" in text
    assert "verified" in text
    assert "0 gaps, 0 duplicates" in text
    assert "2 arrived at the broker, 2 of them good" in text
    assert list(tmp_path.iterdir()) == [], "a good run leaves nothing behind"


@pytest.mark.long  # test_pip_install.py runs the demo with this broker
def test_demo_works_with_the_embedded_broker() -> None:
    pytest.importorskip("iotcore")
    code, text = run_demo("", for_s=3.0, broker=BrokerKind.EMBEDDED)
    assert code == 0, text


@pytest.mark.parametrize(
    ("mode", "words"),
    [
        ("die", r"gateway \| standin: giving up, as told"),
        ("mute", "no value arrived at the broker"),
        ("late", "the set-point was not verified|the write-back failed"),  # depends on timing
    ],
)
def test_failure_is_reported_with_the_last_log_lines(mode: str, words: str, tmp_path: Path) -> None:
    code, text = run_demo(mode, for_s=2.5)
    assert code == 1
    assert re.search(words, text), text
    assert "logs are kept in" in text
    assert (tmp_path / "gateway-demo-test" / "gateway.log").exists()


def test_after_an_edit_the_demo_writes_nothing_and_does_not_fail() -> None:
    def edit_and_run(config: Path) -> list[str]:
        (config / "added.yaml").touch()
        return [sys.executable, str(STANDIN), str(config), ""]

    console = Console(file=io.StringIO(), width=120)
    code = demo(2.5 * slowness(), gateway=edit_and_run, console=console)
    text = console.file.getvalue()  # type: ignore[attr-defined]  # a StringIO
    assert code == 0, text
    assert "you changed the configuration" in text
    assert "set-point" not in text


def test_gateway_that_does_not_start_is_reported() -> None:
    console = Console(file=io.StringIO(), width=120)
    code = demo(
        5.0,
        gateway=lambda _config: [sys.executable, "-c", "import sys; sys.exit('bad map')"],
        console=console,
    )
    text = console.file.getvalue()  # type: ignore[attr-defined]  # a StringIO
    assert code == 1
    assert "gateway exited with code 1" in text
    assert "gateway | bad map" in text


def test_missing_broker_is_reported_with_installation_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.features.demo.broker._mosquitto", lambda: None)
    assert choose() is BrokerKind.EMBEDDED
    monkeypatch.setattr("gateway.features.demo.broker.importlib.util.find_spec", lambda _name: None)
    console = Console(file=io.StringIO(), width=200)
    assert demo(1.0, console=console) == 1
    assert "apt-get install mosquitto" in console.file.getvalue()  # type: ignore[attr-defined]  # a StringIO


PARENT = """
import sys, time
from pathlib import Path
from gateway.features.demo.child import Child
child = Child("sleeper", [sys.executable, "-c", CODE], log=Path(sys.argv[1]))
while not Path(sys.argv[1]).read_text().strip():
    time.sleep(0.01)
print("ready", flush=True)
time.sleep(600)
"""
EXITS_ON_SIGTERM = "import os, time; print(os.getpid(), flush=True); time.sleep(600)"
IGNORES_SIGTERM = (
    "import os, signal, time; signal.signal(signal.SIGTERM, signal.SIG_IGN); print(os.getpid(), flush=True);"
    "time.sleep(600)"
)


def test_no_orphan_even_after_kill_9(tmp_path: Path) -> None:
    log = tmp_path / "sleeper.log"
    code = PARENT.replace("CODE", repr(EXITS_ON_SIGTERM))
    with subprocess.Popen([sys.executable, "-c", code, str(log)], stdout=subprocess.PIPE) as parent:
        assert parent.stdout is not None
        assert parent.stdout.readline() == b"ready\n"
        pid = int(log.read_text())
        assert _is_alive(pid)
        parent.send_signal(signal.SIGKILL)
    limit = Deadline(5.0)
    while _is_alive(pid):
        assert not limit.has_expired(), "the child outlived its parent"
        time.sleep(0.02)


def test_child_that_ignores_sigterm_is_killed_after_the_grace_period(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    guard = tmp_path / "guard.py"
    source = Path(running.__file__).with_name("guard.py").read_text()
    assert "GRACE_S: Final = 15.0" in source
    guard.write_text(source.replace("GRACE_S: Final = 15.0", "GRACE_S: Final = 0.2"))
    monkeypatch.setattr("gateway.features.demo.child.guard.__file__", str(guard))
    log = tmp_path / "stubborn.log"
    child = Child("stubborn", [sys.executable, "-c", IGNORES_SIGTERM], log=log)
    while not log.read_text().strip():
        time.sleep(0.01)
    assert child.stop() == 128 + signal.SIGKILL


def test_child_that_exits_is_reported_with_its_last_output(tmp_path: Path) -> None:
    child = Child(
        "brief", [sys.executable, "-c", "print('last words'); raise SystemExit(3)"], log=tmp_path / "log"
    )
    limit = Deadline(10.0)
    while child.is_running and not limit.has_expired():
        time.sleep(0.01)
    with pytest.raises(ChildFailedError, match=r"brief exited with code 3:\n  brief \| last words"):
        child.require_running()
    assert child.stop() == 3


def test_missing_command_is_reported(tmp_path: Path) -> None:
    child = Child("ghost", [str(tmp_path / "no-such-program")], log=tmp_path / "log")
    assert child.stop() == 127
    assert "No such file" in child.log_tail()


def _is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True
