"""The installer with a real gateway, a plant, a broker and a simulated board."""

from __future__ import annotations

import json
import os
import shutil
import site as python_site
import subprocess
import sys
import tempfile
import threading
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from gateway.change import evaluation
from gateway.features.demo.ports import free_port
from gateway.fleet.cli.cancel_firmware import cancel_firmware
from gateway.fleet.installer.installer import Installer
from gateway.fleet.installer.kind import Pending
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.steps import Steps
from gateway.fleet.locations import Locations
from gateway.fleet.releases import launcher
from gateway.fleet.releases.releases import Releases
from gateway.fleet.report import Wait
from gateway.fleet.rollout import Policy
from gateway.terminal.locate import connection_error
from tests.cluster.members import STABLE_ELECTION, Members
from tests.firmware_bridge.simulator_command import simulated_board
from tests.fleet.installer.sites import MAP, ImageMaker, JoinedSite
from tests.fleet.installer.update_rig import config, start
from tests.fleet.releases.conftest import system_python
from tests.fleet.releases.packages import SERIES, write_release
from tests.fleet.repositories import SignedRepository
from tests.support.timeouts import scaled_timeout
from tests.system.conftest import background, make_gateway, plant  # noqa: F401 - fixtures
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until

__all__ = ["config", "system_python"]  # fixtures

pytestmark = [pytest.mark.kills, pytest.mark.interop]

BRIEF = Policy(watch_s=1)
NOBODY = 65534


@pytest.fixture
def gateway(make_gateway: Any, config: dict[str, Any]) -> Gateway:  # noqa: F811
    return make_gateway(config)


@pytest.fixture
def site(gateway: Gateway, tmp_path: Path) -> JoinedSite:
    return JoinedSite(
        Locations.from_state_dir(gateway.state, gateway.config_dir), SignedRepository(tmp_path / "repository")
    )


def command(site: JoinedSite, *args: str) -> list[str]:
    return [
        sys.executable,
        "-m",
        *args,
        f"--state={site.locations.state}",
        f"--config={site.locations.configuration}",
    ]


def run(site: JoinedSite, *args: str) -> subprocess.CompletedProcess[str]:
    args = command(site, "gateway.cli.main", "fleet", *args)
    return subprocess.run(
        args, capture_output=True, text=True, check=False, timeout=scaled_timeout(120), cwd=ROOT
    )


def install(site: JoinedSite, *restart: str) -> None:
    Installer(Machine.from_locations(site.locations, restart_command=restart)).run()


def test_maps_and_configuration_apply_by_reload_and_root_rolls_them_back(
    gateway: Gateway, site: JoinedSite, config: dict[str, Any]
) -> None:
    start(gateway)
    # available only on the control socket
    assert gateway.get("/v1/updates/firmware?device=press").code == 403
    started = gateway.status()["started"]
    maps = site.offer("maps", "acme", "1", {"meters/acme-meter.yaml": MAP.format(address=100)}, BRIEF)
    result = run(site, "install")
    assert (result.returncode, site.update(maps).phase) == (0, "kept"), result.stderr
    config["devices"] = {"press": {**config["devices"]["press"], "use": "acme-meter"}}
    number = site.offer("configuration", "plant", "2", {"gateway.yaml": json.dumps(config)}, BRIEF)
    install(site)
    assert site.update(number).phase == "kept", site.update(number)
    assert gateway.points()["press/power"]["quality"] == "good"
    assert gateway.status()["started"] == started

    result = run(site, "go-back", "maps")
    assert result.returncode == 1
    assert "found no template or map 'acme-meter'" in result.stderr
    assert run(site, "go-back", "configuration").stdout == f"roll-out {number} was rolled back\n"
    assert "press/power" not in gateway.points()
    assert site.installed() == ["maps acme 1"]


def test_killed_installer_resumes_and_a_concurrent_one_is_rejected(
    gateway: Gateway, site: JoinedSite, config: dict[str, Any]
) -> None:
    start(gateway)
    config["journal"]["commit"] = "30ms"  # this setting needs a restart, not a reload
    number = site.offer(
        "configuration", "plant", "2", {"gateway.yaml": json.dumps(config)}, Policy(watch_s=3600)
    )
    for _ in range(2):
        with subprocess.Popen(
            command(site, "gateway.fleet.installer"), cwd=ROOT, stderr=subprocess.DEVNULL
        ) as first:
            try:
                until(
                    lambda: [update.phase for update in site.status().updates] == ["watching"],
                    "it watches",
                    within_s=60,
                )
                until(lambda: gateway.log.count("gateway runs") == 2, "the gateway starts anew", within_s=60)
                until(lambda: f" {first.pid} " in Path("/proc/locks").read_text(), "it has the lock")
                assert "another update is in progress: configuration plant 2" in run(site, "install").stderr
            finally:
                first.kill()
    with subprocess.Popen(
        command(site, "gateway.fleet.installer"), cwd=ROOT, stderr=subprocess.DEVNULL
    ) as third:
        try:
            until(lambda: f" {third.pid} " in Path("/proc/locks").read_text(), "it has the lock")
            assert run(site, "go-back", "configuration").returncode == 0
            assert third.wait(scaled_timeout(30)) == 0
        finally:
            third.kill()
    assert (site.update(number).phase, site.update(number).reason) == (
        "returned",
        "requested by an administrator",
    )
    assert '"20ms"' in (gateway.config_dir / "gateway.yaml").read_text()
    assert gateway.log.count("gateway runs") == 3


@pytest.mark.long  # the change "uplink" of tests/change/test_by_fleet.py, with a real timeout
def test_configuration_with_a_wrong_broker_is_rolled_back(
    gateway: Gateway, site: JoinedSite, config: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(evaluation, "HEALTH_TIMEOUT_S_MIN", scaled_timeout(6))
    start(gateway)
    version = gateway.status()["config_version"]
    config["uplinks"]["broker"]["url"] = f"mqtt://127.0.0.1:{free_port()}"
    number = site.offer("configuration", "plant", "2", {"gateway.yaml": json.dumps(config)}, BRIEF)
    install(site)
    assert site.update(number).phase == "failed"
    assert site.update(number).reason.startswith("uplink broker is not connected")
    assert gateway.status()["config_version"] == version


def test_firmware_is_installed_on_the_simulated_board_and_rolled_back(
    gateway: Gateway,
    site: JoinedSite,
    config: dict[str, Any],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    maker = ImageMaker(tmp_path / "maker")
    (gateway.config_dir / "maker.pem").write_bytes(maker.public)
    with simulated_board() as (_, port):
        config["links"]["board"] = {"driver": "rtos", "host": f"127.0.0.1:{port}", "image_key": "maker.pem"}
        config["devices"]["boiler"] = {
            "link": "board",
            "firmware": {"folder": str(site.locations.firmware / "boiler"), "trial": "1s"},
            "tags": {"firmware": {"at": "firmware:version", "write": {}}},
        }
        gateway.configure(config)
        start(gateway)
        until(lambda: gateway.points()["boiler/firmware"]["quality"] == "good", "the board answers")
        foreign = site.offer(
            "firmware", "boiler", "x", {"a.bin": ImageMaker(tmp_path / "other").image("9.0.0")}, BRIEF
        )
        install(site)
        assert "device boiler: a.bin: it is not signed with the configured key" in site.update(foreign).reason

        def has_ended(action: str) -> bool:
            site.write_request(action, number)
            install(site)
            return site.update(number).phase not in {"waiting", "retrying"}

        for version in ("1.4.0", "1.5.0"):
            number = site.offer("firmware", "boiler", version, {"boiler.bin": maker.image(version)}, BRIEF)
            until(lambda: has_ended("install"), "the update ends", within_s=120)
            assert site.update(number).phase == "kept", site.update(number)
        until(lambda: gateway.points()["boiler/firmware"]["value"] == "1.5.0", "the new firmware runs")
        until(lambda: has_ended("go_back"), "the rollback ends", within_s=120)
        until(lambda: gateway.points()["boiler/firmware"]["value"] == "1.4.0", "the old firmware runs")
        cancel = partial(CliRunner().invoke, cancel_firmware)
        assert "no update is in progress" in cancel(["boiler", f"--state={gateway.state}", "--by=ann"]).output
        assert cancel(["press", f"--state={gateway.state}"]).exit_code
        assert "ann" in next(gateway.state.glob("audit/firmware-*")).read_text()

        # without its turn, the board cannot start the image before the recall
        monkeypatch.setattr(Steps, "_restart_obstacle", lambda *_: Pending("not its turn", Wait.SCHEDULE))
        number = site.offer("firmware", "boiler", "1.6.0", {"boiler.bin": maker.image("1.6.0")}, BRIEF)
        board = partial(Machine.from_locations(site.locations).gateway.firmware, "boiler")
        until(lambda: has_ended("install") or board().is_busy, "the upload starts", within_s=120)
        until(lambda: board().step == "staged", "the image waits for the restart", within_s=120)
        until(lambda: has_ended("go_back"), "the recall ends", within_s=120)
        assert (site.update(number).phase, board().version, board().is_busy) == ("returned", "1.4.0", False)
    assert site.installed() == ["firmware boiler 1.4.0"]
    assert {line["issuer"] for line in gateway.audit() if "issuer" in line} == {"fleet"}


def test_cluster_member_updates_only_while_the_others_are_online(tmp_path: Path) -> None:
    members = Members(tmp_path / "cluster", election=STABLE_ELECTION)
    try:
        members.start_all()
        leader = members.leader()
        local, other = (number for number in members.numbers if number != leader)
        gateway = members.gateways[local]
        site = JoinedSite(
            Locations.from_state_dir(gateway.state, gateway.config_dir),
            SignedRepository(tmp_path / "repository"),
        )
        text = (
            (gateway.config_dir / "gateway.yaml")
            .read_text()
            .replace("{", '{"journal": {"commit": "30ms"},', 1)
        )
        snapshot = Machine.from_locations(site.locations).gateway.snapshot
        members.gateways[other].kill()
        until(lambda: snapshot().cluster_trouble, "it misses the other member")
        number = site.offer("configuration", "plant", "2", {"gateway.yaml": text}, BRIEF)
        install(site)
        assert (site.update(number).phase, str(other) in site.update(number).reason) == ("retrying", True)
        members.launch(other)
        until(lambda: not snapshot().cluster_trouble, "all members are there", within_s=60)
        site.write_request("install", number)
        install(site)
        assert (site.update(number).phase, gateway.log.count("gateway runs")) == ("kept", 2), site.update(
            number
        )
    finally:
        members.stop()


def real_release(folder: Path, version: str, start: str = "") -> Path:
    """Create a release from this checkout and its libraries.

    `start` is a Python expression that is evaluated before the gateway starts.
    """
    shutil.rmtree(write_release(folder, version) / "gateway")
    lines = [
        str(ROOT),
        *python_site.getsitepackages(),
        f"import os, sys; 'run' in sys.orig_argv and ({start or 0})",
    ]
    (folder / "checkout.pth").write_text("\n".join(lines) + "\n")
    return folder


class Supervisor(threading.Thread):
    """Starts the gateway through the launcher and restarts it when it exits, as systemd does."""

    def __init__(self, locations: Locations) -> None:
        super().__init__()
        self._locations = locations
        self._pid_file = locations.state.with_name("pid")
        self._is_ending = threading.Event()
        self.restart = ("sh", "-c", f'kill "$(cat {self._pid_file})" || true')

    def run(self) -> None:
        launch = [sys.executable, "-I", "-S", str(self._locations.programs / "launcher.py")]
        args = ["run", "run", str(self._locations.configuration), "--state", str(self._locations.state)]
        while not self._is_ending.is_set():
            subprocess.run([*launch, "count"], check=True, stderr=subprocess.DEVNULL)
            with subprocess.Popen([*launch, *args], stderr=subprocess.DEVNULL) as process:
                self._pid_file.write_text(str(process.pid))
                while process.poll() is None and not self._is_ending.wait(0.05):
                    pass
                self._pid_file.write_text("")
                process.kill()

    def end(self) -> None:
        self._is_ending.set()
        self.join()


@pytest.mark.usefixtures("system_python")
@pytest.mark.long  # joins what test_kinds, test_launcher and test_releases show
def test_working_release_is_kept_and_crashing_release_is_rolled_back(
    site: JoinedSite, tmp_path: Path
) -> None:
    locations, releases = site.locations, Releases(site.locations)
    real_release(locations.programs / f"lib/python{SERIES}/site-packages", "1")
    shutil.copy(launcher.__file__, locations.programs)
    releases.ensure_first_release()
    supervisor, gateway = Supervisor(locations), Machine.from_locations(locations).gateway

    def running() -> str:
        return releases.describe(releases.release_of(gateway.snapshot().pid)).version

    supervisor.start()
    try:
        until(lambda: not connection_error(locations.state), "the gateway starts", within_s=60)
        until(lambda: gateway.snapshot().uplinks["broker"].is_sending, "values reach the broker")
        good = site.offer("release", "gateway", "2", real_release(tmp_path / "2", "2"), BRIEF)
        install(site, *supervisor.restart)
        assert (site.update(good).phase, running()) == ("kept", "2"), site.update(good)
        bad = site.offer("release", "gateway", "3", real_release(tmp_path / "3", "3", "os._exit(1)"), BRIEF)
        install(site, *supervisor.restart)
        assert (site.update(bad).phase, running()) == ("failed", "2")
        assert site.update(bad).reason == "the gateway was started 3 times and did not keep running"
        site.write_request("go_back", good)
        install(site, *supervisor.restart)
        assert (site.update(good).phase, running(), releases.state().is_on_probation) == (
            "returned",
            "1",
            False,
        )
    finally:
        supervisor.end()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be another user")
def test_root_accesses_the_gateways_folders_as_the_gateway_user(config: dict[str, Any]) -> None:
    with tempfile.TemporaryDirectory() as name:
        top = Path(name)
        top.chmod(0o755)
        config_dir, state, private = top / "config", top / "state", top / "private"
        for folder, mode, owner in (
            (config_dir, 0o775, 0),
            (config_dir / "credentials", 0o700, 0),
            (state, 0o700, NOBODY),
            (private, 0o700, 0),
        ):
            folder.mkdir()
            os.chown(folder, owner, NOBODY if folder in {config_dir, state} else 0)
            folder.chmod(mode)
        (config_dir / "gateway.yaml").write_text("version: 1\n")
        locations = Locations(
            programs=top / "programs", updates=top / "updates", state=state, configuration=config_dir
        )
        site = JoinedSite(locations, SignedRepository(top / "repository"))
        config["uplinks"]["broker"] |= {"username": "gw", "password_file": "credential:broker"}
        files = {"gateway.yaml": json.dumps(config), "credentials/broker": "secret"}

        (config_dir / "devices").symlink_to(private)
        number = site.offer("configuration", "plant", "1", {**files, "devices/a.yaml": "devices: {}"}, BRIEF)
        install(site)
        assert "devices: found a symlink" in site.update(number).reason
        (config_dir / "credentials").rename(config_dir / "moved")
        (config_dir / "credentials").symlink_to(private)
        number = site.offer("configuration", "plant", "2", files, BRIEF)
        install(site)
        assert "credentials: Permission denied" in site.update(number).reason
        (config_dir / "credentials").unlink()
        (config_dir / "moved").rename(config_dir / "credentials")
        locations.inbox.rename(private / "inbox")
        locations.inbox.symlink_to(private / "inbox")
        site.write_request("install", number, attempt=2)
        install(site)
        assert "Permission denied" in site.update(number).reason
        locations.inbox.unlink()
        (private / "inbox").rename(locations.inbox)
        assert list(private.iterdir()) == []

        credentials = top / "handed"  # like the directory in which systemd passes credentials
        credentials.mkdir(0o755)
        (credentials / "gateway_broker").write_text("secret")
        args = f"--reuid={NOBODY} --regid={NOBODY} --clear-groups {sys.executable}"
        args += f" -B -m gateway.cli.main run {config_dir} --state {state}"
        script = (
            f"cd /; CREDENTIALS_DIRECTORY={credentials} setpriv {args} >/dev/null 2>&1 & echo $! > {top}/pid"
        )
        site.write_request("install", number, attempt=3)
        try:
            install(site, "sh", "-c", script)
        finally:
            if (top / "pid").exists():
                os.kill(int((top / "pid").read_text()), 9)
        assert site.update(number).phase == "kept", site.update(number)
        secret, main = (config_dir / "credentials/broker").stat(), (config_dir / "gateway.yaml").stat()
        assert (secret.st_uid, secret.st_mode & 0o777, main.st_uid) == (0, 0o600, NOBODY)
        assert [
            path
            for path in state.rglob("*")
            if path.lstat().st_uid == 0 and locations.inbox not in (path, *path.parents)
        ] == []
