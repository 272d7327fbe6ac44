"""From the `fleet: server:` section of a running gateway to a working fleet server."""

from __future__ import annotations

import base64
from contextlib import ExitStack
from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.core.errors import ConfigError
from gateway.fleet.config import FleetSpec
from gateway.fleet.locations import Locations
from gateway.fleet.service import server_settings
from gateway.fleet.settings import Address, ClusterSettings, WebhookSettings
from gateway.pipeline.plan.kinds import kinds
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.servers import ServerClient, fleet_server
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, until

SITE = """\
version: 1
gateway: {name: keeper}
cluster: {name: plant, member: 2, members: {2: "127.0.0.1:7400"}}
fleet:
  server:
    repository: repository
    stream: 10.0.0.5
    readers: anybody
    webhooks:
      - {url: "https://pager.example/fleet", secret_file: hook.secret}
"""


def write_site(folder: Path, text: str) -> Path:
    (folder / "gateway.yaml").write_text(text)
    (folder / "hook.secret").write_bytes(b"\xef\xbb\xbfwhsec_" + base64.b64encode(b"secret") + b"\r\n")
    (folder / "hook.secret").chmod(0o600)
    return folder


def test_section_is_converted_to_server_settings(tmp_path: Path) -> None:
    settings = server_settings(load(write_site(tmp_path, SITE), kinds()).section(FleetSpec))
    assert settings.cluster == ClusterSettings(name="plant", member=2)
    assert (settings.stream, settings.serves_anybody) == (Address("10.0.0.5", 7444), True)
    assert settings.webhooks == (WebhookSettings(url="https://pager.example/fleet", key=b"secret"),)


@pytest.mark.parametrize(
    ("old", "new", "fault"),
    [
        ("https://pager", "pager", "gateway.yaml:10:.*expected a URL such as"),
        ("example/", "example:99999/", "gateway.yaml:10:.*expected a URL such as"),
        ("hook.secret", "none.secret", "gateway.yaml:10:.*none.secret"),
    ],
)
def test_webhook_error_is_reported_with_its_line(tmp_path: Path, old: str, new: str, fault: str) -> None:
    with pytest.raises(ConfigError, match=fault):
        load(write_site(tmp_path, SITE.replace(old, new)), kinds())


@pytest.mark.integration
@pytest.mark.timeout(180)
def test_gateway_health_includes_its_fleet_server(tmp_path: Path) -> None:
    server = {"listen": f"{LOOPBACK}:0", "repository": str(tmp_path / "repository")}
    site = {"version": 1, "gateway": {"name": "keeper"}, "http": {"listen": f"{LOOPBACK}:0"}}
    gateway = Gateway(tmp_path / "keeper", {**site, "fleet": {"server": server}})
    client = ServerClient(Locations.from_state_dir(gateway.state), tmp_path)

    def health() -> str:
        return gateway.get("/healthz").body.decode()

    with ExitStack() as at_end:
        at_end.callback(gateway.kill)
        gateway.start()
        until(lambda: "the fleet server is not running" in health(), health)
        process = at_end.enter_context(fleet_server(gateway))
        until(lambda: "a directory that `gateway fleet init` created" in health(), health)
        SignedRepository(tmp_path / "repository")
        client.await_serving()
        client.check_in(client.pair("pump-7"))
        until(lambda: "fleet server" not in health(), health)

        gateway.configure(site)
        gateway.reload()
        until(lambda: process.poll() == 0, "the server ends with its section")
