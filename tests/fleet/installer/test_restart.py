"""The installer has systemd restart the gateway, also while the machine boots."""

import os

import pytest

from gateway.disk.gateway_user import GatewayUser
from gateway.fleet.errors import FleetError
from gateway.fleet.installer import running_gateway
from gateway.fleet.installer.running_gateway import RunningGateway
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
    monkeypatch.setattr(running_gateway, "AGAIN_S", 0)
    return RunningGateway(Locations(), GatewayUser.of(folder))


def test_a_connection_that_systemd_drops_fails_no_update(tmp_path, monkeypatch):
    gateway_whose_systemctl_fails(2, tmp_path, monkeypatch).restart()
    assert (tmp_path / "systemctl.calls").read_text() == "restart --no-block edge-gateway.service\n" * 3


def test_where_it_fails_each_time_its_words_are_the_reason(tmp_path, monkeypatch):
    with pytest.raises(FleetError, match=DROPPED):
        gateway_whose_systemctl_fails(100, tmp_path, monkeypatch).restart()
