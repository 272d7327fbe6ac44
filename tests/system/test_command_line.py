"""Output and exit codes of the commands that run to completion."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.kit.simulate.simulator import gateway
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT

pytestmark = pytest.mark.slow


def as_process(*args: str, cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
    """Run `gateway …` as a real subprocess. Most tests here use the cheaper `gateway` helper instead."""
    done = subprocess.run(
        [sys.executable, "-m", "gateway.cli.main", *args],
        cwd=cwd, env={"PYTHONPATH": str(ROOT), "PATH": "/usr/bin:/bin"}, capture_output=True, text=True,
        timeout=scaled_timeout(50), check=False,
    )  # fmt: skip
    assert "Traceback" not in done.stderr, done.stderr
    return done


def test_check_of_a_valid_configuration() -> None:
    done = as_process("check", "configs/demo")
    assert done.returncode == 0, done.stdout
    assert "no errors: 1 link, 3 devices" in done.stdout


def test_check_prints_every_error_with_its_position_and_exits_78(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\n"
        "gateway: {name: gw}\n"
        "links:\n"
        "  plc: {driver: modbus, host: 10.0.0.1, timeot: 1s}\n"
        "devices:\n"
        "  d1: {link: plcx, unit: 1, tags: {a: {at: 40001}}}\n"
        "  d2: {link: plc, unit: 1, tags: {a: {at: 1.5}}}\n"
        "uplinks:\n"
        "  up: {kind: mqtt, url: 'mqtts://h', ca: missing.pem}\n"
        "publish:\n"
        "  - {uplink: nowhere, topic: x}\n"
    )
    done = gateway("check", str(tmp_path))
    assert done.returncode == 78
    for line, fact in ((4, "timeout"), (6, "plcx"), (7, "1.5"), (9, "missing.pem"), (11, "nowhere")):
        assert any(
            f"gateway.yaml:{line}:" in output_line and fact in output_line
            for output_line in done.stdout.splitlines()
        ), done.stdout
    assert "errors" in done.stderr


def test_check_finds_certificates_that_cannot_be_used(tmp_path: Path) -> None:
    (tmp_path / "bad.pem").write_text("nothing")
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: gw}\nuplinks:\n  up: {kind: mqtt, url: 'mqtts://h', ca: bad.pem}\n"
    )
    done = gateway("check", str(tmp_path))
    assert done.returncode == 78
    assert "gateway.yaml:4:" in done.stdout
    assert "contains no certificate" in done.stdout


@pytest.mark.parametrize(
    "command",
    [
        pytest.param("check", marks=pytest.mark.integration),
        "run",
        pytest.param("plan", marks=pytest.mark.integration),
    ],
)
def test_missing_configuration_exits_78(command: str, tmp_path: Path) -> None:
    done = as_process(command, str(tmp_path / "nowhere"), cwd=tmp_path)
    assert done.returncode == 78
    assert "nowhere" in done.stdout + done.stderr
    assert not (tmp_path / "state").exists()


@pytest.mark.integration
def test_run_of_an_invalid_configuration_reports_every_error_and_opens_nothing(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text("version: 2\ngateway: {nam: x}\n")
    done = as_process("run", str(tmp_path), "--state", str(tmp_path / "state"))
    assert done.returncode == 78
    assert "gateway.yaml:1:" in done.stderr
    assert "gateway.yaml:2:" in done.stderr
    assert not (tmp_path / "state").exists()


def test_plan_of_the_demo_shows_the_load_of_each_link() -> None:
    done = gateway("plan", "configs/demo")
    assert done.returncode == 0, done.stderr
    assert "plc" in done.stdout
    assert "%" in done.stdout
    slow = gateway("plan", "configs/demo", "--answer-time", "100ms")
    assert slow.returncode == 0
    assert "above 70%" in slow.stdout, "utilisation above 70 % is not warned of"
    invalid = gateway("plan", "configs/demo", "--answer-time", "soon")
    assert invalid.returncode == 2


@pytest.mark.integration
def test_schema_is_fresh_and_a_stale_one_fails(tmp_path: Path) -> None:
    assert gateway("schema", "--check").returncode == 0
    (tmp_path / "schema.json").write_text("{}")
    stale = gateway("schema", str(tmp_path / "schema.json"), "--check")
    assert stale.returncode == 1
    assert "is out of date" in stale.stderr
    assert gateway("schema", str(tmp_path / "schema.json")).returncode == 0
    assert gateway("schema", str(tmp_path / "schema.json"), "--check").returncode == 0
    for args in ((str(tmp_path / "nowhere" / "schema.json"),), (str(tmp_path), "--check")):
        failed = gateway("schema", *args)
        assert (failed.returncode, failed.stderr.count("\n")) == (1, 1)
        assert failed.stderr.startswith(f"gateway: {args[0]}: ")


def test_version_and_help() -> None:
    assert gateway("--help").returncode == 0
    assert "run" in gateway("-h").stdout
