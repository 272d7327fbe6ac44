"""Agents as processes, with a real fleet server."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.features.demo.ports import free_port
from gateway.fleet.agent.upstream import certificate_end_ms
from gateway.fleet.errors import SourceUnavailableError
from gateway.fleet.report import Report
from gateway.fleet.rollout import Policy, Rollout
from gateway.fleet.server.views import FleetView
from gateway.fleet.settings import Address, ShareSettings
from gateway.fleet.updates.install_request import InstallRequest
from tests.fleet.agent.support import noise, paired_gateway
from tests.fleet.server.servers import RunningServer
from tests.system.waiting import LOOPBACK, until

DAY_S = 86_400
MAPS = {"meter.yaml": b"tags: {}"}


@pytest.fixture
def keeper(tmp_path: Path) -> Iterator[RunningServer]:
    with contextlib.closing(RunningServer(tmp_path, stream=Address(LOOPBACK, 0))) as running:
        yield running


def phases(server: RunningServer) -> dict[str, list[str]]:
    return {
        report.gateway: [update.phase for update in report.updates]
        for report in server.send_request("reports", list[Report])
    }


def await_published(server: RunningServer, rollout: Rollout) -> None:
    until(
        lambda: rollout.number in [view.number for view in server.send_request("status", FleetView).rollouts],
        "published",
    )


def test_certificate_is_renewed_before_and_after_expiry(keeper: RunningServer) -> None:
    gateway = paired_gateway(keeper, "pump-1")
    first_ms, report = certificate_end_ms(gateway.locations), Report(gateway="pump-1", group="plants")
    with gateway.upstream() as upstream:
        for days, later_days in ((50, 0), (70, 70), (400, 400)):
            keeper.clock.shift_s = days * DAY_S
            assert upstream.check_in(report).publication
            assert round((certificate_end_ms(gateway.locations) - first_ms) / 1000 / DAY_S) == later_days
        keeper.send_request("shut-out", gateway="pump-1")
        with pytest.raises(SourceUnavailableError, match="pump-1 is shut out of this fleet"):
            upstream.check_in(report)


@pytest.mark.integration
def test_two_gateways_share_a_download_update_in_turn_and_roll_back(keeper: RunningServer) -> None:
    stream = Address(LOOPBACK, int(keeper.view().stream.rpartition(":")[2]))
    first, second = (
        paired_gateway(
            keeper, name, stream=stream, share=ShareSettings(listen=Address(LOOPBACK, free_port()))
        )
        for name in ("pump-1", "pump-2")
    )
    with first.running(), second.running():
        for gateway in (first, second):
            gateway.send_request("ask-now")
        image, policy = {"image.bin": noise(300_000)}, Policy(stages=("1", "all"))
        rollout = keeper.repository.roll_out("firmware", "board", "2", image, policy=policy)
        # The test does not make them poll: the stream notifies them.
        until(
            lambda: phases(keeper) == {"pump-1": ["ready"], "pump-2": ["ready"]},
            "both are ready",
            within_s=60,
        )
        until(lambda: first.locations.request.exists() or second.locations.request.exists(), "one begins")
        if second.locations.request.exists():
            first, second = second, first
        assert sum(gateway.send_request().line_bytes_total for gateway in (first, second)) < 1.2 * 300_000
        assert first.consume_request() == InstallRequest(action="install", rollout=rollout.number)
        first.set_installer_phase(rollout, "watching")
        until(lambda: ["watching"] in phases(keeper).values(), "the server hears of the trial")
        second.send_request("ask-now")
        assert not second.locations.request.exists()

        first.set_installer_phase(rollout, "kept")
        assert second.consume_request().rollout == rollout.number
        second.set_installer_phase(rollout, "failed", "the board is silent")
        until(
            lambda: keeper.send_request("status", FleetView).rollouts[0].state == "stopped",
            "the roll-out stops",
        )
        keeper.send_request("return", rollout=str(rollout.number))
        first.send_request("ask-now")
        assert first.consume_request() == InstallRequest(action="go_back", rollout=rollout.number)


@pytest.mark.integration
def test_result_during_a_server_outage_is_reported_later(keeper: RunningServer) -> None:
    """mendersoftware/mender#116."""
    keeper.stop()
    keeper.configure(listen=Address(LOOPBACK, free_port()))
    keeper.start()
    keeper.await_serving()
    gateway = paired_gateway(keeper, "pump-1", ask_s=2)
    rollout = keeper.repository.roll_out("maps", "meters", "1.4", MAPS, policy=Policy(stages=("1",)))
    await_published(keeper, rollout)
    with gateway.running():
        assert gateway.consume_request().rollout == rollout.number
        keeper.stop()
        gateway.set_installer_phase(rollout, "kept")
        until(lambda: gateway.send_request().unreached_s, "it misses the server")
        assert keeper.url in gateway.send_request().contact_trouble
    keeper.start()
    with gateway.running():
        keeper.await_serving()
        until(lambda: phases(keeper) == {"pump-1": ["kept"]}, "the server has the report")
        until(lambda: not gateway.send_request().unreached_s, "it has reached the server")
        assert not gateway.locations.request.exists()
