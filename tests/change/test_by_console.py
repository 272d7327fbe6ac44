"""Changes made through the console of a real gateway, which commits them, rolls them back, or restarts."""

from __future__ import annotations

import json
import socketserver
import threading
import uuid
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.request import HTTPCookieProcessor, build_opener

import pytest

from gateway.api.users.store import Role, UserStore
from gateway.change.transaction import CONFIRM_S_MAX
from gateway.features.demo.ports import free_port
from gateway.fleet.locations import Locations
from tests.change.table import Change, ConfiguredPeers, changes
from tests.console.api_client import PASSWORD, ApiClient
from tests.console.console_process import USERS, Console, config
from tests.fleet.installer.sites import JoinedSite
from tests.fleet.repositories import SignedRepository
from tests.kit.simulate.simulator import gateway as command
from tests.support.timeouts import scaled_timeout, slowness
from tests.system.conftest import background, make_gateway, plant  # noqa: F401 - fixtures
from tests.system.plant import CountingUnits
from tests.system.process import Gateway
from tests.system.waiting import until

pytestmark = pytest.mark.interop

# The gateway waits beyond the deadline for first attempts.
DEADLINE_S_MAX = 15


def apply(api: ApiClient, configuration: dict[str, Any], **options: Any) -> Any:
    digest = api("GET", "config/files/gateway.yaml").json["digest"]
    files = {"gateway.yaml": json.dumps(configuration)}
    response = api("POST", "config/apply", {"files": files, "based_on": {"gateway.yaml": digest}, **options})
    assert response.code == 202, response
    return response.json


def outcome(api: ApiClient) -> str:
    """Wait until the change is no longer pending.

    Return the rollback reason, or an empty string if committed.
    """

    def is_over() -> bool:
        try:
            return api("GET", "config/change").json is None
        except OSError:  # the console is changing its address
            return False

    until(is_over, "the change to be committed or rolled back", within_s=60)
    return str((api("GET", "config").json["reverted"] or {}).get("why", ""))


@pytest.mark.parametrize("change", changes("link", "webhook", "console", "removals"))
def test_breaking_change_is_rolled_back_and_harmless_one_is_committed(
    change: Change,
    plant: CountingUnits,  # noqa: F811
    make_gateway: Any,  # noqa: F811
    tmp_path: Path,
) -> None:
    with ConfiguredPeers(tmp_path, plant) as site:
        gateway = make_gateway(site.config)
        JoinedSite(
            Locations.from_state_dir(gateway.state, gateway.config_dir),
            SignedRepository(site.repository),
            url=site.url,
        )
        UserStore(gateway.state).add("anna", Role.ADMINISTRATOR, PASSWORD)
        gateway.start()
        site.start_console(gateway)
        site.use(gateway)
        api = ApiClient(SimpleNamespace(url=f"http://{site.config['console']['listen']}"), "anna")
        before = gateway.status()["config_version"]

        loses_console = "console.listen" in change.edits
        ends_at_deadline = change.fault and not loses_console
        confirm_s = min(round(6 * slowness()), DEADLINE_S_MAX) if ends_at_deadline else CONFIRM_S_MAX
        apply(api, change.apply_to(site), confirm_s=confirm_s)
        if not loses_console:
            assert api("POST", "config/confirm", {}).code == 202  # immediately, before any link has failed

        reason = outcome(api)
        assert change.fault in reason if change.fault else not reason, reason
        assert (gateway.status()["config_version"] == before) == bool(change.fault)


class Running:
    """A gateway with a console, at addresses that survive a restart."""

    def __init__(self, gateway: Gateway, configuration: dict[str, Any], notifications: list[str]) -> None:
        self.gateway, self.config = gateway, configuration
        self.notifications = notifications  # the first line of each message to systemd, except heartbeats
        self.console = Console(gateway)

    def alarms(self) -> dict[str, Any]:
        return {alarm["name"]: alarm for alarm in self.gateway.get("/v1/alarms").json["alarms"]}


@pytest.fixture
def running(plant: CountingUnits, make_gateway: Any, tmp_path: Path) -> Iterator[Running]:  # noqa: F811
    configuration = {**config(plant), "http": {"listen": f"127.0.0.1:{free_port()}"}}
    configuration["console"], notifications = {}, list[str]()

    class Systemd(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            line = self.request[0].decode().partition("\n")[0]
            if not line.startswith(("STATUS=", "WATCHDOG=")):
                notifications.append(line)

    address = f"change-test-{uuid.uuid4()}"
    with socketserver.UnixDatagramServer(f"\0{address}", Systemd) as systemd:
        threading.Thread(target=systemd.serve_forever, args=(0.05,), daemon=True).start()
        environment = {"NOTIFY_SOCKET": f"@{address}", "WATCHDOG_USEC": "200000000"}
        site = Running(make_gateway(configuration, env=environment), configuration, notifications)
        for name in ("erik", "otto"):
            UserStore(site.gateway.state).add(name, USERS[name], PASSWORD)
        site.gateway.start()
        site.console.start()
        until(lambda: site.gateway.status()["points"]["good"], "good tags")
        yield site
        site.console.kill()
        systemd.shutdown()


def test_startup_only_key_is_applied_by_an_announced_restart(running: Running) -> None:
    gateway, api = running.gateway, running.console.client("erik")
    changed, started = {**running.config, "journal": {"history": {}}}, gateway.status()["started"]
    effect = api("POST", "config/diff", {"files": {"gateway.yaml": json.dumps(changed)}}).json["effect"]
    assert effect["at_next_start"] == ["journal"]
    assert apply(api, changed, why="trends")["restart_for"] == ["journal"]
    assert api("POST", "restart", {}).code == 409
    until(lambda: "disconnected from the gateway" in running.console.log, "the restart")
    assert api("POST", "config/confirm", {}).code == 202  # the console waits for the gateway
    assert not outcome(api)
    assert gateway.status()["started"] != started
    assert api("GET", "restart").json == {"pending": []}
    newest = api("GET", "config/revisions").json[0]
    assert (newest["by"], newest["why"]) == ("erik", "trends")
    notifications = running.notifications
    assert "STOPPING=1" not in notifications
    assert notifications[-4:] == [
        "RELOADING=1",
        "WATCHDOG_USEC=300000000",
        "READY=1",
        "WATCHDOG_USEC=200000000",
    ]

    gateway.stop()
    (gateway.config_dir / "gateway.yaml").write_text("version: [")
    gateway.launch()
    assert gateway.wait() == 78


@pytest.mark.parametrize("section", [pytest.param("journal", marks=pytest.mark.long), "http"])
def test_failed_start_rolls_back_and_raises_an_alarm(running: Running, section: str) -> None:
    gateway, api = running.gateway, running.console.client("erik")
    file = gateway.config_dir / "gateway.yaml"
    before = file.read_text()
    broken = {
        "journal": {"directory": f"{file}/journal"},
        "http": {"listen": running.console.url.removeprefix("http://")},
    }
    apply(api, {**running.config, section: broken[section]})
    assert api("POST", "config/confirm", {"anyway": True}).code == 202
    assert outcome(api).startswith("the gateway could not start with it: ")
    assert file.read_text() == before
    name = "gw1:configuration start failed"
    until(lambda: name in running.alarms(), "the alarm")
    assert "erik applied was rolled back" in running.alarms()[name]["text"]

    apply(api, {**running.config, "scan": {"normal": "300ms"}})
    api("POST", "config/confirm", {})
    assert not outcome(api)
    assert not gateway.get("/healthz").json.get("warnings")


def test_deliberate_loss_can_be_confirmed_and_is_audited(running: Running) -> None:
    api = running.console.client("erik")
    apply(api, {**running.config, "links": {"plc": {"driver": "modbus", "host": f"127.0.0.1:{free_port()}"}}})
    until(lambda: "link plc" in api("GET", "config/change").json["down"], "the lost link")
    assert api("POST", "config/confirm", {"anyway": True}).code == 202
    assert not outcome(api)
    line = running.gateway.audit("access")[-1]
    assert line["did"] == "confirm-configuration"
    assert line["whom"].startswith("keep anyway: ")


def page(running: Running, path: str) -> str:
    opener = build_opener(HTTPCookieProcessor(running.console.client("otto").cookies))
    with opener.open(f"{running.console.url}/{path}", timeout=scaled_timeout(30)) as response:
        return str(response.read().decode())


def test_a_pending_restart_is_shown_until_an_engineer_restarts(running: Running) -> None:
    gateway, api = running.gateway, running.console.client("erik")
    for scan in ("300ms", "400ms"):  # the second reload must not forget it
        gateway.configure({**running.config, "journal": {"history": {}}, "scan": {"normal": scan}})
        gateway.reload()
    text = "estart is pending: changes to journal apply at the next start"
    assert text in command("status", "--state", str(gateway.state)).stdout
    until(lambda: text in page(running, "tags"), "the banner")
    assert running.console.client("otto")("POST", "restart", {}).code == 403

    file = gateway.config_dir / "gateway.yaml"
    valid = file.read_text()
    file.write_text("version: [")
    assert api("POST", "restart", {}).code == 422
    file.write_text(valid)
    assert api("POST", "restart", {}).code == 202
    until(lambda: api("GET", "restart").json == {"pending": []}, "the restart")
    assert text not in page(running, "tags")
    assert ("restart", "journal") in [(line["did"], line.get("whom")) for line in gateway.audit("access")]
