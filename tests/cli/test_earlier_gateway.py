"""Between an upgrade and the restart, the new commands meet a gateway of an earlier release."""

import pytest

from gateway.disk import state_directory
from gateway.features.demo.ports import free_port
from script.releases import PREVIOUS_RELEASE, Release
from tests.cli.command_rig import run
from tests.support.release import release_prefix, unpack_release
from tests.system.process import Gateway
from tests.system.waiting import ROOT

pytestmark = pytest.mark.kills


@pytest.fixture
def gateway(commit, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(state_directory, "INSTALLED_CONFIG", tmp_path / "etc")
    config = {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"127.0.0.1:{free_port()}"},
        "links": {"plc": {"driver": "modbus", "host": f"127.0.0.1:{free_port()}"}},
        "devices": {"d1": {"link": "plc", "unit": 1, "tags": {"level": {"at": "hr:0", "type": "int16"}}}},
    }
    process = Gateway(tmp_path / "site", config)
    release = unpack_release(tmp_path / "release", commit)
    process.launch(*release_prefix(release))
    try:
        process.await_log("gateway runs")
        yield process
    finally:
        process.kill()


def check_and_rename(gateway):
    state = "--state", str(gateway.state)
    return run("check", str(gateway.config_dir), "--against-running", *state), run(
        "rename", "d1", "d2", *state
    )


@pytest.mark.parametrize("commit", [Release.V0_2_0_SECOND])
def test_commands_say_what_to_do_if_the_gateway_is_too_old(gateway):
    check, rename = check_and_rename(gateway)
    assert (check.returncode, rename.returncode) == (1, 78)
    assert "Version 0.2.0 is running" in check.stderr
    assert "restart the gateway first" in check.stderr
    assert "--config" in rename.stderr


@pytest.mark.parametrize("commit", [PREVIOUS_RELEASE])
def test_commands_work_with_a_gateway_of_the_previous_release(gateway):
    check, rename = check_and_rename(gateway)
    assert (check.returncode, rename.returncode) == (0, 0), (check, rename)
    assert check.stdout.endswith("Plan: no tag and no stored state is affected.\n")
    assert "d2" in (gateway.config_dir / "gateway.yaml").read_text()


@pytest.mark.parametrize("commit", [Release.V0_3_0])
def test_command_asks_for_a_restart_after_the_files_were_replaced(gateway, tmp_path):
    package = tmp_path / "release" / "gateway"
    package.rename(tmp_path / "uninstalled")
    package.symlink_to(ROOT / "gateway")
    (tmp_path / "release" / "edge_gateway.egg-info").rename(tmp_path / "metadata")
    check = run("check", str(gateway.config_dir), "--against-running", "--state", str(gateway.state))
    assert check.returncode == 1
    assert "Version 0.3.0 is running" in check.stderr
    assert "restart the gateway first" in check.stderr
