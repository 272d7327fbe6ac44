"""The gateway condition that the agent observes, and the files that it uploads."""

from __future__ import annotations

import contextlib
import hashlib
import json
import time
import zipfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from gateway.core.contracts.firmware import BoardFirmware, FirmwareState, FirmwareStep
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.agent.drift import DriftDetector
from gateway.fleet.agent.memory import write_record
from gateway.fleet.agent.observation import Observer
from gateway.fleet.cli.status import fetch_file, save_support_file
from gateway.fleet.errors import FleetError
from gateway.fleet.installer.installer import Installer
from gateway.fleet.installer.machine import Machine
from gateway.fleet.locations import Locations
from gateway.fleet.reasons import CLOCK_IS_BEHIND
from gateway.fleet.report import Installed, Update
from gateway.fleet.rollout import Policy
from gateway.fleet.sent_files import SentFiles
from gateway.fleet.server.views import FleetView
from gateway.fleet.update_api import BOARDS_PATH, LoadedConfiguration
from gateway.fleet.updates.install_request import InstallerStatus, InstallRequest, SuspendedJob, board_mark
from gateway.fleet.wrong_clock import is_clock_behind
from tests.fleet import command_rig
from tests.fleet.agent.decision_rig import MONDAY_MS, SUNDAYS, Case
from tests.fleet.agent.support import JoinedGateway, WebServer, paired_gateway, run_with_agent
from tests.fleet.coordinated_fleet import rollout
from tests.fleet.installer.sites import JoinedSite
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.servers import Pairing, RunningServer
from tests.support.timeouts import scaled_timeout
from tests.system.conftest import background, make_gateway, plant  # noqa: F401 - fixtures
from tests.system.waiting import until

INSTALLED = InstallerStatus(installed=(Installed(kind="configuration", name="site", version="2"),))


def digest(text):
    return hashlib.sha256(text.encode()).hexdigest()


def test_drift_covers_files_on_disk_and_the_configuration_that_runs(tmp_path):
    locations, config_dir = Locations.from_state_dir(tmp_path / "state"), tmp_path / "config"
    locations.updates.mkdir(parents=True)
    config_dir.mkdir()
    detector, main = DriftDetector(locations), config_dir / "gateway.yaml"

    def differences(running="sent", installer=INSTALLED, **more):
        files = {"gateway.yaml": digest(running)} | {
            f"{name}.yaml": digest(text) for name, text in more.items()
        }
        return detector.differences(
            installer, LoadedConfiguration(main_file=str(main), version=running, files=files)
        )

    assert differences(installer=InstallerStatus()) == []  # nothing was sent
    assert differences() is None  # an older installer
    sent = SentFiles(
        installed=INSTALLED.installed,
        home=str(config_dir),
        configuration="1",
        version="reformatted",
        files={"gateway.yaml": digest("sent")},
        local_files={"local.yaml": digest("old")},
    )
    write_record(locations.sent_files, sent)
    assert detector.differences(INSTALLED, None) == ["gateway.yaml is missing or unreadable"]
    for name in ("gateway", "local", "extra"):
        (config_dir / f"{name}.yaml").write_text("sent")
    assert differences(local="old") == []
    assert differences("reformatted") == []
    assert differences("other") == ["the gateway is running a different version of gateway.yaml"]
    assert differences(local="new", extra="new") == ["local.yaml was changed", "extra.yaml was added"]
    main.write_text("edited")
    assert differences() == ["gateway.yaml was changed (not loaded yet)"]
    assert differences("edited") == ["gateway.yaml was changed"]
    assert differences(installer=replace(INSTALLED, updates=(Update(rollout=2, phase="watching"),))) is None
    write_record(locations.sent_files, replace(sent, files={}, links={"fleet-maps/acme": str(tmp_path)}))
    assert detector.differences(INSTALLED, None) == ["fleet-maps/acme was replaced or removed"]


@pytest.mark.parametrize("published_ms", [MONDAY_MS, MONDAY_MS - 21 * 3_600_000], ids=["closed", "open"])
def test_a_window_cannot_open_while_the_clock_says_1970(published_ms):
    situation = {"now_ms": published_ms, "is_clock_behind": is_clock_behind(0, published_ms)}
    assert Case(rollout(windows=SUNDAYS), **situation).statuses == [f"waiting: {CLOCK_IS_BEHIND}"]
    assert Case(rollout(), **situation).statuses == ["ready"]


def test_a_small_configuration_is_fetched_onto_a_nearly_full_disk(tmp_path, monkeypatch):
    repository = SignedRepository(tmp_path / "repository")
    with WebServer(repository.folder) as server:
        manifest = repository.add("configuration", "site", "2", {"gateway.yaml": "version: 1\n"})
        gateway = JoinedGateway(tmp_path / "gw", repository, server.url)
        monkeypatch.setattr(RealFileSystem, "free_bytes", lambda *_: 199_000_000)
        assert gateway.fetch(manifest).stock.is_complete


@pytest.fixture
def config(plant):  # noqa: F811
    device = {
        "host": f"127.0.0.1:{plant.port}",
        "unit": 1,
        "tags": {"level": {"at": "hr:0", "type": "uint16"}},
    }
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "fleet": {"ask": "1s"},
        "devices": {"tank": device},
    }


@pytest.mark.integration
def test_real_gateway_is_observed_through_an_update_an_edit_and_a_kill(make_gateway, config, tmp_path):  # noqa: F811
    gateway = make_gateway(config)
    site = JoinedSite(
        Locations.from_state_dir(gateway.state, gateway.config_dir), SignedRepository(tmp_path / "repository")
    )
    observer = Observer(site.locations)
    gateway.start()
    until(lambda: observer.observe().condition.good_tags == 1, "a good tag")
    sent = f"# only a comment is new\n{json.dumps(config)}"
    site.offer("configuration", "site", "2", {"gateway.yaml": sent}, Policy(watch_s=1))
    Installer(Machine.from_locations(site.locations)).run()
    assert (site.installed(), observer.observe().condition.drift) == (["configuration site 2"], ())
    gateway.configure(config | {"fleet": {"ask": "2s"}})
    gateway.reload()
    assert observer.observe().condition.drift == ("gateway.yaml was changed",)
    (gateway.config_dir / "gateway.yaml").write_text(sent)
    assert observer.observe().condition.drift == (
        "the gateway is running a different version of gateway.yaml",
    )
    gateway.kill()
    condition = observer.observe().condition
    assert (condition.process, condition.good_tags, condition.drift) == ("stopped", None, ())


@pytest.mark.long  # repeats tests/fleet/test_requested_files.py with real processes
@pytest.mark.integration
def test_log_and_support_file_come_through_a_real_agent(make_gateway, config, tmp_path: Path):  # noqa: F811
    gateway = make_gateway(config)
    gateway.start()
    with contextlib.closing(RunningServer(tmp_path / "keeper")) as server:
        pairing = Pairing(Locations.from_state_dir(gateway.state), server.url, "gw")
        server.admit(pairing.code)
        pairing.result()
        agent, state = JoinedGateway(gateway.state, None, ask_s=1), server.locations.state

        def view():
            return server.send_request("status", FleetView).gateways[0]

        with agent.running():
            until(lambda: view().condition and view().condition.good_tags, "a report")
            assert view().attention == ()
            assert b"gateway runs" in fetch_file(state, "gw", "log", scaled_timeout(30))
            assert "wrote" in command_rig.run(state, "support", "gw", str(tmp_path / "support.zip")).output
            with zipfile.ZipFile(tmp_path / "support.zip") as archive:
                assert "configuration/gateway.yaml" in archive.namelist()
                assert b"gateway runs" in archive.read("log.txt")
                [point] = json.loads(archive.read("points.json"))["points"]
            assert (point["quality"], "value" in point) == ("good", False)
            gateway.kill()
            until(lambda: view().attention == ("the gateway is not running",), "the server shows it")
            with pytest.raises(FleetError, match="does not provide its log"):
                fetch_file(state, "gw", "log", scaled_timeout(30))
            save_support_file(state, "gw", tmp_path / "stopped.zip", scaled_timeout(60))
            with zipfile.ZipFile(tmp_path / "stopped.zip") as archive:
                assert b"There is no log: the gateway does not provide" in archive.read("log.txt")
            agent.configure(ask_s=1, remote_support=False)
            until(lambda: view().remote_support is False, "it is turned off")
            with pytest.raises(FleetError, match="remote_support: false"):
                fetch_file(state, "gw", "log", scaled_timeout(30))


@pytest.mark.slow
def test_new_and_resolved_problems_are_reported_before_the_next_check_in(tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.fleet.agent.agent.POLL_INTERVAL_S", 0.05)
    repeated, other = "fleet: maps meters 1.4 has failed: no values", "fleet: a device with this name fails"
    status = {"health": {"warnings": [repeated]}, "warnings_by_source": {"fleet": [repeated]}}
    with contextlib.closing(RunningServer(tmp_path / "server")) as server:

        def reported():
            condition = server.send_request("status", FleetView).gateways[0].condition
            return condition and (condition.health, condition.findings)

        def steps():
            until(lambda: reported() == ("ok", ()), "the first report", within_s=30)
            status["health"] = {"warnings": [repeated, other]}
            until(lambda: reported() == ("degraded", (other,)), "the problem", within_s=30)
            status["health"] = {"warnings": [repeated]}
            until(lambda: reported() == ("ok", ()), "the recovery", within_s=30)

        run_with_agent(paired_gateway(server, "gw", ask_s=86_400), {"/v1/status": status}, steps)


def test_suspended_rollback_is_resumed_as_soon_as_its_board_changes(tmp_path, repository, monkeypatch):
    monkeypatch.setattr("gateway.fleet.agent.agent.POLL_INTERVAL_S", 86_400)
    monkeypatch.setattr("gateway.fleet.agent.gateway_client.TIMEOUT_S", 60)
    monkeypatch.setattr("gateway.fleet.agent.agent.BOARD_INTERVAL_S", 0.05)
    gateway, state = JoinedGateway(tmp_path / "gw", repository), FirmwareState(step=FirmwareStep.REVERTING)
    job = SuspendedJob(
        rollout=7,
        slot="firmware/boiler",
        since_ms=time.time_ns() // 10**6 - 5000,
        is_rollback=True,
        boards={"boiler": board_mark(state)},
    )
    write_record(gateway.locations.installer_status, InstallerStatus(suspended=(job,)))
    boards = [BoardFirmware(device="boiler", folder="", state=state)]

    def steps():
        assert not gateway.locations.request.exists()
        boards[0] = replace(boards[0], state=FirmwareState(step=FirmwareStep.REVERTED))
        assert gateway.consume_request() == InstallRequest(action="refresh", rollout=7)

    run_with_agent(gateway, {"/v1/status": {}, BOARDS_PATH: boards}, steps)
