"""`gateway cluster demo` as a whole: a leader is killed, and every acknowledged write is there."""

from __future__ import annotations

import io
import tempfile
import time
from pathlib import Path

import pytest
from rich.console import Console

from gateway.features.demo import cluster as running
from gateway.features.demo.ports import free_port
from tests.patience import patience

pytestmark = [pytest.mark.kills, pytest.mark.timeout(120)]
SECONDS = 6


@pytest.fixture(autouse=True)
def _apart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """On ports and in folders of its own."""
    monkeypatch.setattr("gateway.features.demo.ports._is_free", lambda _port: False)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))


def run_for(seconds: float) -> tuple[int, str]:
    """Its exit code, and all that it said."""
    console = Console(file=io.StringIO(), width=120)
    code = running.cluster_demo(seconds, console=console)
    return code, console.file.getvalue()  # type: ignore[attr-defined]  # a StringIO


@pytest.mark.long
def test_writes_survive_the_kill_of_the_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(running, "KILL_AFTER_S", 2.0)
    monkeypatch.setattr(running, "DOWN_S", 2.0)
    monkeypatch.setattr(running, "START_S", patience(30))
    code, text = run_for(SECONDS)
    assert code == 0, text
    assert "is killed: kill -9" in text
    assert "leads, and writes go on" in text
    assert text.count("read back: all of") >= 2, "after the kill, and at the end"


@pytest.mark.long
def test_a_gateway_that_does_not_start_ends_it_with_the_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    *others, last = [free_port() for _ in range(5)]
    ports = iter([*others, last, last])  # the last two are those where people ask gw2 and gw3
    monkeypatch.setattr("gateway.features.demo.ports.free_port", lambda: next(ports))
    code, text = run_for(20)
    assert code == 1, text
    words = " ".join(text.split())
    assert "ended with exit code" in words
    assert f"cannot listen on 127.0.0.1:{last}" in words


@pytest.mark.long
def test_a_machine_that_stands_still_until_the_time_is_over_is_no_failure(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The kill that was due comes after the time is over: it still needs somebody who writes and looks."""
    monkeypatch.setattr(running, "KILL_AFTER_S", 2.0)
    monkeypatch.setattr(running, "DOWN_S", 1.0)
    monkeypatch.setattr(running, "START_S", patience(30))
    picture = running._Demo.picture
    stood_still = []

    def late(demo):
        if demo._count > 1 and not stood_still:
            stood_still.append(True)
            time.sleep(SECONDS)
        return picture(demo)

    monkeypatch.setattr(running._Demo, "picture", late)
    code, text = run_for(SECONDS)
    assert stood_still
    assert code == 0, text
    assert "leads, and writes go on" in text
