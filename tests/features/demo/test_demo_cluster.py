"""End-to-end tests of `gateway cluster demo`: the leader is killed, and no acknowledged write is lost."""

from __future__ import annotations

import io
import re
import tempfile
import time
from pathlib import Path

import pytest
from click.testing import CliRunner
from rich.console import Console

from gateway.cli.main import cli
from gateway.features.demo import cluster as running
from gateway.features.demo.ports import free_port
from tests.support.seeds import sample
from tests.support.timeouts import scaled_timeout

# Long: tests/cluster/test_cluster_processes.py also kills a leader.
pytestmark = [pytest.mark.kills, pytest.mark.timeout(120), pytest.mark.long]
SECONDS = 6


@pytest.fixture(autouse=True)
def _apart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Use separate directories."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))


def run_for(seconds: float) -> tuple[int, str]:
    """Run the demo, and return its exit code and output."""
    console = Console(file=io.StringIO(), width=120)
    code = running.cluster_demo(seconds, console=console)
    return code, console.file.getvalue()  # type: ignore[attr-defined]  # a StringIO


@pytest.mark.parametrize("algorithm", sample(["raft", "pbft", "paxos", "zab"], every=4))
def test_writes_survive_the_kill_of_the_leader(algorithm: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(running, "KILL_AFTER_S", 2.0)
    monkeypatch.setattr(running, "DOWN_S", 2.0)
    monkeypatch.setattr(running, "START_S", scaled_timeout(30))
    result = CliRunner().invoke(cli, ["cluster", "demo", "--algorithm", algorithm, "--for", f"{SECONDS}s"])
    text = result.output
    assert result.exit_code == 0, text
    assert f"algorithm  {algorithm}\n" in text
    assert "killed with kill -9" in text
    assert "is the new leader; writes resumed" in text
    assert text.count("read back: all") >= 2, "after the kill, and at the end"


def test_demo_fails_with_the_reason_if_a_gateway_does_not_start(monkeypatch: pytest.MonkeyPatch) -> None:
    *others, last = [free_port() for _ in range(5)]
    ports = iter([*others, last, last])  # the last two are the HTTP ports of gw2 and gw3
    monkeypatch.setattr("gateway.features.demo.ports.free_port", lambda: next(ports))
    code, text = run_for(20)
    assert code == 1, text
    unwrapped = " ".join(text.split())
    assert "exited with code" in unwrapped
    assert f"cannot listen on 127.0.0.1:{last}" in unwrapped


def test_demo_succeeds_if_the_machine_stalls_past_the_end_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The overdue kill happens after the end time, so writing and checking must still be running then."""
    monkeypatch.setattr(running, "KILL_AFTER_S", 2.0)
    monkeypatch.setattr(running, "DOWN_S", 1.0)
    monkeypatch.setattr(running, "START_S", scaled_timeout(30))
    picture = running._Demo.render
    stood_still = []

    def late(demo):
        if demo._count > 1 and not stood_still:
            stood_still.append(True)
            time.sleep(SECONDS)
        return picture(demo)

    monkeypatch.setattr(running._Demo, "render", late)
    code, text = run_for(SECONDS)
    assert stood_still
    assert code == 0, text
    assert "is the new leader; writes resumed" in text


@pytest.mark.long
@pytest.mark.timeout(400)
def test_sites_show_policies_a_rollback_and_a_failover() -> None:
    result = CliRunner().invoke(cli, ["cluster", "demo", "--sites"])
    text = result.output
    assert result.exit_code == 0, text
    assert "rollback: nothing was written: west does not respond" in text
    alarm_s, picture_s = map(float, re.findall(r"reached south after (\S+) s", text))
    assert alarm_s < picture_s
    assert 5 < float(re.findall(r"RTO +(\S+) s", text)[0]) < scaled_timeout(45)
    [(rpo_s, lost)] = re.findall(r"RPO +(\S+) s: south lacks (\d+)", text)
    assert float(rpo_s) < 10
    assert bool(float(rpo_s)) == bool(int(lost))


def test_sites_take_no_other_option():
    result = CliRunner().invoke(cli, ["cluster", "demo", "--sites", "--for", "30s"])
    assert (result.exit_code, "expected it alone" in result.stderr) == (2, True)


def test_doubting_needs_pbft():
    result = CliRunner().invoke(cli, ["cluster", "demo", "--doubting", "--algorithm", "zab"])
    assert result.exit_code == 2, result.exception
    assert "only with pbft" in result.stderr


def test_duration_without_a_unit_is_a_usage_error():
    result = CliRunner().invoke(cli, ["cluster", "demo", "--for", "30"])
    assert result.exit_code == 2, result.exception
    assert "--for" in result.stderr
