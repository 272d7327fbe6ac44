"""`gateway container run` with the real gateway, as a plain process."""

import json
import os
import re
import signal
import socket
import subprocess
from contextlib import suppress

import pytest
import yaml
from click.testing import CliRunner

from gateway.cli.consoles.console_address import invitation
from gateway.cli.container.volume import Volume
from gateway.cli.main import cli
from gateway.config.starter import starter
from gateway.core.errors import StorageError
from gateway.features.demo.ports import free_port
from gateway.fleet.locations import Locations
from gateway.fleet.rollout import Policy
from tests.cli.container.rig import GATEWAY, descendants, entry_point, is_running, started
from tests.console.api_client import PASSWORD
from tests.console.http_requests import log_in, send_request
from tests.fleet.installer.sites import JoinedSite
from tests.fleet.repositories import SignedRepository
from tests.support.dead_port import dead_port
from tests.system.waiting import until


def configure(folder, **sections):
    site = {
        "version": 1,
        "gateway": {"name": "gw1"},
        "http": {"listen": "127.0.0.1:0"},
        "console": {"listen": "127.0.0.1:0"},
        **sections,
    }
    file = folder / "data/config/gateway.yaml"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(yaml.safe_dump(site))
    return site


def create_administrator(container):
    container.wait_for_log("#code=")
    code = re.search(rf"{container.url}/login#code=(\S+)", container.log)[1]
    body = {"code": code, "name": "anna", "password": PASSWORD}
    return send_request(container.url, "POST", "api/v1/first-administrator", body).code


def health_command(container):
    result = CliRunner().invoke(
        cli, ["container", "health", "--volume", str(container.volume.root), "--json"]
    )
    return result.exit_code, json.loads(result.output)["status"]


@pytest.mark.integration
def test_an_empty_volume_starts_stays_alive_with_a_dead_device_and_stops_cleanly(tmp_path):
    with entry_point(tmp_path) as container:
        assert [create_administrator(container), create_administrator(container)] == [200, 409]
        with pytest.raises(StorageError, match="only one gateway may use"), container.volume.opened(""):
            pass
        device = {
            "host": f"127.0.0.1:{dead_port()}",
            "unit": 1,
            "tags": {"speed": {"at": 40001, "type": "uint16"}},
        }
        configure(tmp_path, devices={"pump": device})
        container.process.send_signal(signal.SIGHUP)
        until(lambda: "links 0 of 1 up" in container.health()[1], lambda: container.log)
        assert health_command(container)[0] == 0
        processes = list(descendants(container.process.pid))
        container.process.terminate()
        assert container.exit_code() == 0
        assert len(processes) >= 2
        assert not any(map(is_running, processes))
        assert "stopped  exit=0" in container.log
        code, output = health_command(container)
        assert (code, "does not respond" in output) == (1, True)


def test_a_start_keeps_the_configuration_and_deletes_temporary_files(tmp_path):
    volume = Volume(tmp_path / "data")
    site = configure(tmp_path)
    (volume.temporary / "folder").mkdir(parents=True)
    (volume.temporary / "link").symlink_to(volume.config)
    with volume.opened("0.0.0.0:8443"):
        assert not volume.reopen_console("0.0.0.0:8443")
    assert not list(volume.temporary.iterdir())
    assert yaml.safe_load((volume.config / "gateway.yaml").read_text()) == site


def test_the_setup_address_is_the_published_one(tmp_path, monkeypatch):
    monkeypatch.setenv("GATEWAY_CONTAINER", "1")
    text = "\n".join(invitation(tmp_path, f"https://{socket.gethostname()}:8443"))
    assert "https://localhost:8443/login#code=" in text
    assert "docker exec CONTAINER gateway console code" in text
    assert "A published port does not reach" in "\n".join(invitation(tmp_path, "http://127.0.0.1:8081"))


@pytest.mark.integration
def test_an_invalid_configuration_ends_the_container_with_its_errors(tmp_path):
    configure(tmp_path, version=7)
    with entry_point(tmp_path) as container:
        assert container.exit_code() == 78
        assert "found version 7, expected version: 1" in container.log


@pytest.mark.integration
def test_the_console_keeps_its_address_after_a_factory_reset(tmp_path):
    with entry_point(tmp_path) as container:
        assert create_administrator(container) == 200
        token = log_in(container.url, "anna", PASSWORD)
        response = send_request(container.url, "POST", "api/v1/reset", {"gateway": "gw1"}, token=token)
        assert response.code in {200, 202, 204}, response
        container.wait_for_log("wrote a starter configuration", 2)
        file = container.volume.config / "gateway.yaml"
        assert file.read_bytes() == starter(container.url.removeprefix("http://"))
        container.wait_for_log("Enter it on the console's start page")
        code = re.search(r"(?m)^\w{4}-\w{4}$", container.log)[0]
        body = {"code": code, "name": "ben", "password": PASSWORD}

        def accepts_the_code():
            with suppress(ConnectionError):  # the console may still be moving back from the default address
                return send_request(container.url, "POST", "api/v1/first-administrator", body).code == 200
            return False

        until(accepts_the_code, lambda: container.log)


@pytest.mark.integration
def test_configured_processes_run_and_end_when_the_gateway_dies(tmp_path):
    address = ("127.0.0.1", free_port())
    cluster = {"name": "plant", "member": 1, "members": {1: f"127.0.0.1:{free_port()}"}}
    configure(tmp_path, cluster=cluster, storage={"listen": f"127.0.0.1:{address[1]}"})
    subprocess.run(
        [*GATEWAY, "cluster", "init", "config", "--state", "state"], cwd=tmp_path / "data", check=True
    )

    def is_listening():
        with socket.socket() as client:
            return client.connect_ex(address) == 0

    with entry_point(tmp_path) as container:
        until(is_listening, lambda: container.log)
        storage = container.child("storage")
        os.kill(container.child("--console"), signal.SIGKILL)
        assert container.exit_code() == 137
        assert not is_running(storage)

    configure(tmp_path, cluster=cluster)  # the killed gateway has left its store socket
    with entry_point(tmp_path) as container:
        container.wait_for_log("console listens")
        assert "program=storage" not in container.log


@pytest.mark.integration
@pytest.mark.timeout(300)
def test_a_fleet_installs_a_configuration_and_rolls_it_back_after_a_crash(tmp_path):
    config = configure(tmp_path)
    with entry_point(tmp_path) as container:
        container.wait_for_log("gateway runs")
        volume = container.volume
        site = JoinedSite(
            Locations.from_state_dir(volume.state, volume.config),
            SignedRepository(tmp_path / "repository"),
            url=f"https://127.0.0.1:{dead_port()}",
        )

        def offer(version, watch_s):
            files = {"gateway.yaml": json.dumps({**config, "scan": {"fast": f"{version}00ms"}})}
            return site.offer("configuration", "plant", version, files, Policy(watch_s=watch_s))

        def phases():
            return [update.phase for update in site.status().updates]

        offer("2", 1)
        until(lambda: phases() == ["kept"], lambda: container.log, within_s=60)
        number = offer("3", 3600)
        container.wait_for_log("configuration applied", 2)
        os.kill(container.child("--console"), signal.SIGKILL)
        until(lambda: site.update(number).phase == "failed", lambda: container.log, within_s=60)
        assert "program=fleet-agent" in container.log
        assert "200ms" in (volume.config / "gateway.yaml").read_text()


def test_a_file_that_is_mounted_as_the_volume_is_reported(tmp_path):
    (tmp_path / "data").touch()
    with (
        pytest.raises(StorageError, match=r"cannot use the volume .*/data: "),
        Volume(tmp_path / "data").opened(""),
    ):
        pass


@pytest.mark.integration
@pytest.mark.parametrize("has_run", [pytest.param(False, marks=pytest.mark.long), True])
def test_live_only_starts_on_a_read_only_volume(tmp_path, has_run):
    if subprocess.run(["sh", "-c", "unshare --mount true"], capture_output=True, check=False).returncode:
        pytest.skip("needs a private mount namespace")
    configure(tmp_path, journal={"on_failure": "live_only"})
    if has_run:
        with entry_point(tmp_path) as container:
            container.wait_for_log("gateway runs")
    volume = str(tmp_path / "data")
    mounts = 'mount --bind -o ro "$0" "$0" && mount -t tmpfs tmpfs /dev/shm && exec "$@"'
    gateway = ["env", "-u", "GATEWAY_REGISTRY", "-u", "XDG_RUNTIME_DIR", "GATEWAY_CONTAINER=1", *GATEWAY]
    command = ["unshare", "--mount", "sh", "-c", mounts, volume, *gateway, "container", "run"]
    with started(tmp_path, [*command, "--volume", volume]) as container:
        container.wait_for_log("gateway runs")

        def execute(*arguments):
            namespace = ["nsenter", "--mount", "--wd=.", f"--target={container.process.pid}"]
            return subprocess.run([*namespace, *gateway, *arguments], capture_output=True, check=False).stdout

        assert execute("container", "health", "--volume", volume).startswith(b"alive")
        status = execute("status", "--state", f"{volume}/state")
        assert b"journal" in status
        assert b"read-only" in status.lower()
    assert "Traceback" not in container.log, container.log
