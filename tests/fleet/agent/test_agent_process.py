"""The agent as a process, with a real signed repository on a plain web server or a stick."""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner, Result

from gateway.aio.clock import SystemClock
from gateway.fleet.agent import agent, inbox_manager, process
from gateway.fleet.agent.jobs import Import
from gateway.fleet.agent.memory import write_record
from gateway.fleet.agent.reporting import MACHINE, PYTHON, current_view
from gateway.fleet.cli.group import fleet
from gateway.fleet.content.store import FileStore
from gateway.fleet.content.unpacking import unpack
from gateway.fleet.errors import FleetError
from gateway.fleet.joining import leave
from gateway.fleet.manifest import Needs
from gateway.fleet.report import SavedCopy
from gateway.fleet.rollout import Policy, Window
from gateway.fleet.source import FolderSource
from gateway.fleet.stick.exporting import export
from gateway.fleet.stick.folder import update_folder
from gateway.fleet.stick.reports import read_reports
from gateway.fleet.trust.verified import Verified
from gateway.fleet.trust.verify import verify
from gateway.fleet.updates.install_request import InstallerStatus, InstallRequest
from gateway.fleet.updates.window_waiver import is_granted
from tests.fleet import coordinated_fleet
from tests.fleet.agent.support import JoinedGateway, WebServer, cut_after, noise, respond
from tests.fleet.repositories import SignedRepository
from tests.support.loaded_modules import assert_not_loaded, modules_loaded_by
from tests.support.timeouts import within
from tests.system.waiting import until

pytestmark = pytest.mark.slow

MAPS = {"meter.yaml": b"tags: {}"}


def command(gateway: JoinedGateway, *args: str) -> Result:
    return CliRunner().invoke(fleet, [*args, "--state", str(gateway.locations.state)], catch_exceptions=False)


def verify_as_installer(gateway: JoinedGateway) -> Verified:
    inbox, trust = FolderSource(gateway.locations.inbox), gateway.locations.trust
    return verify(
        inbox, trust, group="plants", machine=MACHINE, python=PYTHON, now_ms=time.time_ns() // 10**6
    )


def closed_window() -> tuple[Window, ...]:
    """Return a maintenance window that opens in three days."""
    return (Window(days=((datetime.now(UTC).weekday() + 3) % 7,), start_minute=600, end_minute=660),)


def test_update_from_a_web_server_reaches_the_installer_and_inbox_is_cleaned(
    tmp_path: Path, repository: SignedRepository, server: WebServer
) -> None:
    rollout = repository.roll_out("maps", "meters", "1.4", MAPS, policy=Policy(stages=("5", "all")))
    gateway = JoinedGateway(tmp_path / "pump-1", repository, server.url)
    with gateway.running():
        gateway.send_request("ask-now")
        # A plain web server issues no permits, so stages do not delay the update.
        assert gateway.consume_request() == InstallRequest(action="install", rollout=rollout.number)
        inbox, verified = FolderSource(gateway.locations.inbox), verify_as_installer(gateway)
        assert verified.offers[0].manifest
        assert verified.offers[0].manifest.content
        tree = unpack(verified.offers[0].manifest.content, FileStore(gateway.locations.store), inbox)
        assert [entry.path for entry in tree.entries] == ["meter.yaml"]

        gateway.set_installer_phase(rollout, "watching")
        gateway.await_update(rollout, "watching")
        assert gateway.inbox_chunks()
        assert f"{rollout.number}         maps meters 1.4  watching" in command(gateway, "local").output
        gateway.set_installer_phase(rollout, "kept")
        until(lambda: not gateway.inbox_chunks(), "the inbox is cleaned")
        result = command(gateway, "local")
        assert (result.exit_code, result.output.splitlines()[-1]) == (0, "no pending updates")
        assert not gateway.locations.request.exists()

    gateway.set_installer_phase(rollout, "failed", "no values reach the broker")
    report = current_view(gateway.locations).report
    assert report is not None
    assert [entry.phase for entry in report.updates] == ["failed"]
    result = command(gateway, "local")
    assert result.exit_code == 1
    assert "warning: the agent is not running" in result.output
    assert "warning: maps meters 1.4 has failed, and was rolled back to " in result.output
    assert " UTC; the cause then: no values reach the broker" in result.output
    assert json.loads(command(gateway, "local", "--json").output)["is_running"] is False
    with pytest.raises(FleetError, match="the agent is not responding"):
        command(gateway, "ask-now")


def test_replaced_change_is_a_warning_until_it_is_acknowledged(
    tmp_path: Path, repository: SignedRepository
) -> None:
    gateway = JoinedGateway(tmp_path / "pump-1", repository)
    saved = SavedCopy(id="1", file="gateway.yaml", copy="gateway.yaml.by-hand", rollout=2)
    write_record(gateway.locations.installer_status, InstallerStatus(saved_copies=(saved,)))
    assert saved.copy in command(gateway, "local").output
    with gateway.running():
        assert saved.copy not in command(gateway, "acknowledge-local").output
    assert saved.copy not in command(gateway, "local").output


def test_commands_fail_if_the_gateway_has_not_joined_a_fleet(tmp_path: Path) -> None:
    for args in (["local"], ["ask-now"], ["update-now", "1"]):
        with pytest.raises(FleetError, match="has not joined a fleet"):
            CliRunner().invoke(fleet, [*args, "--state", str(tmp_path)], catch_exceptions=False)


def test_agent_exits_for_a_new_release_once_probation_ends(
    tmp_path: Path, repository: SignedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    gateway = JoinedGateway(tmp_path / "pump-1", repository)
    programs, release = gateway.locations.programs, coordinated_fleet.rollout(kind="release")
    monkeypatch.setattr(process, "sys", SimpleNamespace(prefix=str(programs / "releases/old")))
    monkeypatch.setattr(process, "POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr(agent, "STEP_INTERVAL_S", 0.01)
    gateway.set_installer_phase(release, "watching")

    async def main() -> None:
        task = asyncio.create_task(process.AgentProcess(gateway.locations, SystemClock()).run())
        await asyncio.to_thread(until, gateway.is_responding, "the agent answers")
        programs.mkdir()
        (programs / "current").symlink_to("releases/new")
        assert not (await asyncio.wait([task], timeout=0.2))[0]
        gateway.set_installer_phase(release, "kept")
        await within(10, task)

    asyncio.run(main())


@pytest.mark.integration
def test_stick_import_survives_a_settings_change(
    tmp_path: Path, repository: SignedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The same happens when an earlier import moves the gateway to another group."""
    rollout = repository.roll_out("maps", "meters", "1.4", MAPS)
    gateway, stick = JoinedGateway(tmp_path / "pump-1", repository), tmp_path / "stick"
    stick.mkdir()
    export(repository.folder, stick, now_ms=repository.now_ms)
    monkeypatch.setattr(process, "POLL_INTERVAL_S", 0.01)
    run_job = inbox_manager.run_job

    async def slowly(job, *more):
        if job.gateway.settings.site == "north" and isinstance(job.task, Import):
            gateway.configure(site="south")
            await asyncio.sleep(0.5)
        return await run_job(job, *more)

    monkeypatch.setattr(inbox_manager, "run_job", slowly)

    async def main() -> None:
        task = asyncio.create_task(process.AgentProcess(gateway.locations, SystemClock()).run())
        try:
            await asyncio.to_thread(until, gateway.is_responding, "the agent answers")
            view = await asyncio.to_thread(gateway.send_request, "import", folder=str(update_folder(stick)))
            assert [offer.rollout for offer in view.offers] == [rollout.number]
            assert view.report.site == "south"
        finally:
            task.cancel()
            await asyncio.wait([task])

    asyncio.run(main())


def test_agent_imports_no_large_packages() -> None:
    large = ["pydantic", "tuf", "cryptography", "pycurl", "grpc", "zstandard", "yaml"]
    assert_not_loaded(large, modules_loaded_by("import gateway.fleet.agent.__main__"))


@pytest.mark.integration
def test_download_resumes_after_disconnects_and_a_kill(
    tmp_path: Path, repository: SignedRepository, server: WebServer
) -> None:
    """balena-os/balena-supervisor#140."""
    rollout = repository.roll_out("firmware", "board", "2", {"image.bin": noise(900_000)})
    server.fault = cut_after(400_000)
    gateway = JoinedGateway(tmp_path / "pump-1", repository, server.url)
    with gateway.running():
        gateway.send_request("ask-now")
        update = gateway.await_update(rollout, "waiting", "connection closed after 400.0 kB")
        assert 400_000 <= update.fetched_bytes < update.total_bytes
        assert gateway.process
        gateway.process.kill()
    with gateway.running():
        assert gateway.consume_request().rollout == rollout.number
    large = server.chunk_requests[-1][0]
    assert [first for path, first in server.chunk_requests if path == large] == [0, 400_000, 800_000]


@pytest.mark.integration
def test_update_awaiting_its_window_downloads_off_peak_unless_requested(
    tmp_path: Path, repository: SignedRepository, server: WebServer
) -> None:
    image = {"image.bin": noise(300_000)}
    rollout = repository.roll_out("firmware", "board", "2", image, policy=Policy(windows=closed_window()))
    small = repository.roll_out("maps", "meters", "1.4", MAPS, policy=Policy(windows=closed_window()))
    start_minute = (datetime.now(UTC).hour + 6) % 24 * 60
    gateway = JoinedGateway(
        tmp_path / "pump-1", repository, server.url, cheap_minutes=(start_minute, start_minute + 60)
    )
    with gateway.running():
        gateway.send_request("ask-now")
        gateway.await_update(small, "waiting", "its window opens on")
        until(lambda: (entry := gateway.update(rollout)) and entry.total_bytes > 300_000, "it is sized up")
        assert (
            gateway.await_update(rollout, "waiting", f" {start_minute // 60:02}:00, when").fetched_bytes
            < 5000
        )
        assert not gateway.locations.request.exists()
        with pytest.raises(FleetError, match=f"found the roll-out '77', expected .*{rollout.number}"):
            gateway.send_request("install", rollout="77")

        gateway.send_request("install", rollout=str(rollout.number))
        assert gateway.consume_request() == InstallRequest(
            action="install", rollout=rollout.number, by="anna"
        )
        gateway.set_installer_phase(rollout, "failed", "the board is silent")
        gateway.await_update(rollout, "failed")
        assert "ready" in command(gateway, "update-now", str(rollout.number)).output
        assert gateway.consume_request().by
        assert is_granted(gateway.locations, rollout.number, time.time_ns() // 1_000_000)


@pytest.mark.integration
def test_bad_input_is_rejected_with_a_reason_and_later_good_input_accepted(
    tmp_path: Path, repository: SignedRepository, server: WebServer
) -> None:
    unfit = repository.roll_out("firmware", "board", "2", MAPS, needs=Needs(machine="riscv64"))
    rollout = repository.roll_out("maps", "meters", "1.4", MAPS)
    gateway = JoinedGateway(tmp_path / "pump-1", repository, server.url)
    with gateway.running():
        server.fault = lambda request, data: "timestamp" in request.path and respond(request, 200, data[:-9])
        report = gateway.send_request("ask-now").report
        assert report
        assert "metadata/timestamp.json is corrupt" in report.trouble

        server.fault = lambda request, data: "pieces" in request.path and respond(request, 200, data[::-1])
        gateway.send_request("ask-now")
        gateway.await_update(unfit, "refused", "is built for riscv64")
        gateway.await_update(rollout, "refused", "is altered")
        assert not gateway.inbox_chunks()

        server.fault = lambda request, _: respond(request, 503)
        result = command(gateway, "ask-now")
        assert result.exit_code == 1
        assert "last attempt failed" in result.output

        server.fault = lambda *_: False
        assert not gateway.send_request("ask-now").contact_trouble
        assert gateway.consume_request().rollout == rollout.number


@pytest.mark.integration
def test_new_keys_and_a_move_are_passed_to_the_installer(
    tmp_path: Path, repository: SignedRepository, server: WebServer
) -> None:
    gateway = JoinedGateway(tmp_path / "pump-1", repository, server.url)
    repository.renew("root")
    with gateway.running():
        gateway.send_request("ask-now")
        assert gateway.consume_request().action == "refresh"
        verify_as_installer(gateway)
    repository.roll_out("maps", "meters", "1.4", MAPS)
    repository.move("pump-1", source="plants", destination="labs")
    of_labs = repository.roll_out("maps", "meters", "2.0", MAPS, to="labs")
    with gateway.running():
        gateway.send_request("ask-now")
        assert gateway.consume_request().action == "refresh"  # and no update from its old group
        identity = gateway.locations.identity
        identity.write_text(identity.read_text().replace("plants", "labs"))
        assert gateway.consume_request().rollout == of_labs.number


@pytest.mark.integration
@pytest.mark.parametrize("rule", ["ask", "automatic", "never"])
def test_stick_is_imported_according_to_the_setting_and_receives_reports(
    tmp_path: Path, repository: SignedRepository, rule: str
) -> None:
    rollout = repository.roll_out("maps", "meters", "1.4", MAPS, policy=Policy(stages=("1", "all")))
    gateway = JoinedGateway(tmp_path / "pump-1", repository, stick=rule)
    folder = gateway.locations.sticks / "sda1" / "edge-gateway-updates"
    shutil.copytree(repository.folder, folder)
    with gateway.running():
        if rule == "never":
            with pytest.raises(FleetError, match="does not accept USB sticks"):
                gateway.send_request("import", folder=str(folder))
            assert not gateway.send_request().sticks
            return
        if rule == "ask":
            (stick,) = until(lambda: gateway.send_request().sticks, "the stick is seen")
            assert (stick.folder, stick.is_imported, gateway.update(rollout)) == (str(folder), False, None)
            with pytest.raises(FleetError, match="found no updates"):
                gateway.send_request("import", folder=str(repository.keys))
            assert gateway.send_request("import", folder=stick.folder).sticks[0].is_imported
        assert gateway.consume_request() == InstallRequest(action="install", rollout=rollout.number)
        gateway.set_installer_phase(rollout, "kept")

        def phases() -> list[str]:
            return [entry.phase for signed in read_reports(folder).reports for entry in signed.report.updates]

        until(lambda: phases() == ["kept"], "the stick has the last report")
        shutil.rmtree(folder.parent)
        until(lambda: not gateway.send_request().sticks, "the stick is gone")


@pytest.mark.integration
def test_only_one_agent_runs_and_it_exits_after_leaving_the_fleet(
    tmp_path: Path, repository: SignedRepository, server: WebServer
) -> None:
    gateway = JoinedGateway(tmp_path / "pump-1", repository, server.url)
    gateway.locations.agent_memory.write_bytes(b"\xff{")
    with gateway.running("-m", "gateway.cli.main", "fleet", "agent"):
        args = [sys.executable, "-m", "gateway.fleet.agent", "--state", str(gateway.locations.state)]
        second = subprocess.run(args, capture_output=True, text=True, check=False)
        assert (second.returncode, "another agent is running" in second.stderr) == (1, True)
        gateway.configure(site="south")
        until(
            lambda: (report := gateway.send_request().report) and report.site == "south",
            "new settings are taken",
        )
        leave(gateway.locations)
        until(lambda: gateway.send_request().identity is None, "it has left")
        gateway.locations.settings.unlink()
        assert gateway.process
        until(lambda: gateway.process and gateway.process.poll() == 0, "it ends")
