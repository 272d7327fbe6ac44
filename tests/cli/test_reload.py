"""`gateway reload` applies an edited configuration, and reports the result."""

import subprocess
import sys

import pytest
import yaml

from gateway.disk.running_gateways import register
from gateway.terminal import locate
from tests.cli.command_rig import run

pytestmark = pytest.mark.slow


def test_an_edit_is_applied_and_an_error_is_reported(site):
    file = site.gateway.config_dir / "gateway.yaml"
    edited = file.read_text().replace("level:", "depth:")
    file.write_text(edited + "devicez: {}\n")
    rejected = site.run("reload")
    assert rejected.returncode == 78
    assert "devicez" in rejected.stderr
    assert "the previous one is still running" in rejected.stderr
    assert "d1/level" in site.run("read", "d1/*").stdout

    file.write_text(edited)
    applied = site.run("reload")
    assert (applied.returncode, applied.stdout) == (0, "configuration applied\n")
    assert "d1/depth" in site.run("read", "d1/*").stdout


def test_the_installed_gateway_is_not_reloaded_instead_of_a_stopped_one(
    site, empty_machine, tmp_path, monkeypatch
):
    monkeypatch.setattr(locate, "INSTALLED_STATE", site.gateway.state)
    (tmp_path / "state").mkdir()
    result = run("reload")
    assert result.returncode == 1
    assert "no gateway is responding" in result.stderr


@pytest.mark.parametrize("path", ["linked", "linked/gateway.yaml"])
def test_a_configuration_selects_the_gateway_that_runs_it(site, empty_machine, tmp_path, monkeypatch, path):
    monkeypatch.setenv("GATEWAY_REGISTRY", str(tmp_path / "registry"))
    register(site.gateway.state)
    (tmp_path / "state").mkdir()  # of a stopped gateway
    (tmp_path / "linked").symlink_to(site.gateway.config_dir)
    result = run("reload", path)
    assert (result.returncode, result.stdout) == (0, "configuration applied\n")
    assert run("reload", path, "--state", "state").returncode == 1


def test_a_gateway_with_another_configuration_is_not_reloaded(site, tmp_path):
    file = site.gateway.config_dir / "gateway.yaml"
    original = file.read_text()
    (tmp_path / "gateway.yaml").symlink_to(file)  # sites can share a main file, and include different ones
    file.write_text(original.replace("total:", "sum:"))
    result = site.run("reload", tmp_path)
    file.write_text(original)
    assert result.returncode == 1
    assert f"runs {file}" in result.stderr
    assert "d1/total" in site.run("read", "d1/*").stdout


def test_a_change_that_needs_a_restart_is_named(site):
    file = site.gateway.config_dir / "gateway.yaml"
    original = file.read_text()
    edited = yaml.safe_load(original)
    edited.setdefault("journal", {})["history"] = {"keep": "17d"}
    file.write_text(yaml.safe_dump(edited))
    pending = site.run("reload")
    file.write_text(original)
    assert site.run("reload").stdout == "configuration applied\n"
    assert pending.returncode == 0
    assert "changes to journal apply at the next start" in pending.stdout


# Runs the command line, which gets SIGHUP just after it has read the configuration.
SIGNALLED_START = """
import logging, signal
from gateway.cli.main import main

def send_signal(record):
    if record.msg == "using a new state directory":
        signal.raise_signal(signal.SIGHUP)
    return True

signal.signal(signal.SIGHUP, signal.SIG_DFL)
logging.getLogger("gateway").addFilter(send_signal)
main()
"""


def test_sighup_during_the_start_reloads_afterwards(tmp_path):
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: g}\nhttp: {listen: '127.0.0.1:0'}\n")
    command = [sys.executable, "-c", SIGNALLED_START, "run", tmp_path, "--state", tmp_path / "state"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("configuration unchanged" in line for line in process.stderr)
        finally:
            process.kill()
