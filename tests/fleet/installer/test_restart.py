"""The installer restarts the gateway through systemd, even while the machine is booting."""

import os

import pytest

from gateway.disk.gateway_user import GatewayUser
from gateway.fleet.errors import FleetError
from gateway.fleet.host import running_gateway
from gateway.fleet.host.running_gateway import RunningGateway
from gateway.fleet.locations import Locations

DROPPED = "Failed to restart edge-gateway.service: Transport endpoint is not connected"


def gateway_whose_systemctl_fails(times, folder, monkeypatch):
    program = folder / "systemctl"
    program.write_text(
        f'#!/bin/sh\necho "$*" >>"$0.calls"\n[ "$(wc -l <"$0.calls")" -gt {times} ] && exit\n'
        f'echo "{DROPPED}" >&2\nexit 1\n'
    )
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(folder), prepend=os.pathsep)
    monkeypatch.setattr(running_gateway, "RETRY_DELAY_S", 0)
    return RunningGateway(Locations(), GatewayUser.from_state_dir(folder))


def test_restart_is_retried_if_systemd_drops_the_connection(tmp_path, monkeypatch):
    gateway_whose_systemctl_fails(2, tmp_path, monkeypatch).restart()
    assert (tmp_path / "systemctl.calls").read_text() == "restart --no-block edge-gateway.service\n" * 3


def test_persistent_failure_reports_the_systemctl_error(tmp_path, monkeypatch):
    with pytest.raises(FleetError, match=DROPPED):
        gateway_whose_systemctl_fails(100, tmp_path, monkeypatch).restart()
