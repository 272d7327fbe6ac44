"""A key or password that the gateway cannot read: health names it, and a start stops only its connection."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.api.users.store import UserStore
from tests.console.api_client import PASSWORD
from tests.console.console_process import USERS, Console
from tests.support.certificates import Authority
from tests.support.peers import mosquitto
from tests.system.listeners import WireListener
from tests.system.plant import ANSWERS_WITHIN, CountingUnits, counting_tags
from tests.system.process import Gateway
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.interop, pytest.mark.kills]

# Like the service's user, the gateway must not bypass the modes of files.
UNPRIVILEGED = ("setpriv", "--bounding-set=-dac_override,-dac_read_search") if os.geteuid() == 0 else ()
IMPATIENT = (
    "import gateway.runtime.file_monitor as m; m.EVERY_NS = m.REPAIR_EVERY_NS = 0\n"
    "import gateway.runtime.renewed_files as r; r.SETTLE_NS = 0\n"
    "from gateway.cli.main import main; main()"
)

# A check of the files then waits behind a reload's compilation, and ends before that reload does.
SLOW = (
    "import time, gateway.runtime.file_monitor as m\n"
    "from gateway.runtime.config_loader import ConfigLoader as L\n"
    "slow = lambda work: lambda *items, **keys: time.sleep(1.5) or work(*items, **keys)\n"
    "m._take_sample, L.load = slow(m._take_sample), slow(L.load)\n"
)


class Site:
    """A Modbus device, an MQTT link and an MQTT uplink. The last two have a password each."""

    def __init__(self, gateway: Gateway, plant: CountingUnits, port: int) -> None:
        self.gateway, self.port = gateway, port
        self.link_password, self.uplink_password = gateway.config_dir / "link", gateway.config_dir / "uplink"
        for path in (self.link_password, self.uplink_password):
            path.touch(0o600)
            path.write_text("secret")
        login = {"url": f"mqtt://127.0.0.1:{port}", "username": "gw"}
        self.config: dict[str, Any] = {
            "version": 1,
            "gateway": {"name": "gw"},
            "http": {"listen": "127.0.0.1:0"},
            "scan": {"fast": "50ms"},
            "links": {
                "plc": {"driver": "modbus", "host": f"127.0.0.1:{plant.port}", "timeout": ANSWERS_WITHIN},
                "sensors": {"driver": "mqtt", **login, "password_file": "link"},
            },
            "devices": {
                "d1": {"link": "plc", "unit": 1, "tags": counting_tags("fast")},
                "room": {"link": "sensors", "topic": "room", "tags": {"t": {"at": "t", "type": "float"}}},
            },
            "uplinks": {"broker": {"kind": "mqtt", **login, "password_file": "uplink"}},
            "publish": [{"uplink": "broker", "topic": "plant/{device}"}],
        }
        gateway.configure(self.config)

    def warnings(self) -> str:
        return "\n".join(self.gateway.status()["health"]["warnings"])

    def await_warning(self, text: str) -> None:
        until(lambda: text in self.warnings(), lambda: f"{text!r}, found {self.warnings()}")


@pytest.fixture
def site(tmp_path: Path, plant: CountingUnits, make_gateway: Callable[..., Gateway]) -> Iterator[Site]:
    with mosquitto(tmp_path, "max_queued_messages 0") as broker:
        yield Site(make_gateway(program=("-c", IMPATIENT)), plant, broker.port)


def test_health_names_what_the_next_start_cannot_read(site: Site) -> None:
    site.gateway.start(*UNPRIVILEGED)
    site.gateway.await_connected()
    main_file = site.gateway.config_dir / "gateway.yaml"
    for path, owner in ((site.uplink_password, "uplink broker"), (main_file, "the gateway")):
        path.chmod(0)
        site.await_warning(f"the next start cannot read {path}, and {owner} would not run")
        assert f"run: chmod u+r {path}" in site.warnings()
        assert site.gateway.get("/healthz").code == 200
        assert "the previous one stays active" in site.gateway.reload()
        assert site.gateway.uplink()["state"] == "up"
        path.chmod(0o600)
        until(lambda: "the next start" not in site.warnings(), "the end of the warning")


def test_connections_stop_alone_and_start_when_repaired(
    site: Site, background: Background, plant: CountingUnits
) -> None:
    gateway, listener = site.gateway, WireListener(background, site.port, "plant/#")
    site.uplink_password.chmod(0)
    site.link_password.unlink()
    gateway.start(*UNPRIVILEGED)
    until(lambda: plant.counts[1] > 10, "the other device is read")
    assert f"uplink broker is stopped: cannot read {site.uplink_password}" in site.warnings()
    assert f"link sensors is stopped: cannot read {site.link_password}" in site.warnings()
    assert gateway.get("/healthz").code == 200
    assert [item["state"] for item in gateway.status()["components"] if item["kind"] == "uplink"] == ["down"]
    assert gateway.points()["room/t"]["quality"].startswith("bad")
    assert "the previous one stays active" in gateway.reload()
    assert not listener.on("plant/d1"), "the broker would accept a client without a login"

    site.uplink_password.chmod(0o600)
    gateway.await_connected()
    expected = set(range(1, plant.counts[1] + 1))
    until(lambda: expected <= {m.json["v"]["count"] for m in listener.on("plant/d1")}, "the whole backlog")
    assert gateway.link("sensors")["state"] == "down"

    site.link_password.write_text("secret")
    until(lambda: gateway.link("sensors")["state"] == "up", "the link starts")
    assert "stopped" not in site.warnings()
    assert plant.accepted == 1, "the other link has kept its connection"
    assert gateway.uplink()["reconnects_total"] <= 1


def test_a_repair_during_a_rejected_reload_starts_the_connection(site: Site) -> None:
    site.gateway._program = ("-c", SLOW + IMPATIENT)
    site.uplink_password.chmod(0)
    site.link_password.unlink()
    site.gateway.start(*UNPRIVILEGED)
    assert "the previous one stays active" in site.gateway.reload()
    site.uplink_password.chmod(0o600)
    site.gateway.await_connected()


@pytest.mark.parametrize("running", ["link", pytest.param("uplink", marks=pytest.mark.long)])
def test_repaired_connection_starts_despite_the_file_of_a_running_one(site: Site, running: str) -> None:
    gateway, passwords = site.gateway, (site.link_password, site.uplink_password)
    later, first = passwords if running == "link" else reversed(passwords)
    first.chmod(0)
    gateway.start(*UNPRIVILEGED)

    def states() -> list[str]:
        return [
            item["state"] for item in gateway.status()["components"] if item["name"] in {"sensors", "broker"}
        ]

    until(lambda: "ok" in states(), "the other connection runs")
    later.chmod(0)
    first.chmod(0o600)
    until(lambda: states() == ["ok", "ok"], lambda: f"both run, found {states()}")
    site.await_warning(f"the next start cannot read {later}")
    assert "is stopped" not in site.warnings()
    assert "the previous one stays active" in gateway.reload()
    later.chmod(0o600)
    assert "configuration unchanged" in gateway.reload(), "its file is the one that it has loaded"


def test_health_names_the_file_that_blocks_a_repaired_connection(site: Site) -> None:
    token = site.gateway.config_dir / "token"
    token.write_text("a" * 64)
    site.config["http"]["commands"] = {"hmi": {"token_file": "token"}}
    site.config["links"]["m"] = {"driver": "memory"}
    site.config["devices"]["m"] = {"link": "m", "tags": {"n": {"type": "int", "write": {"min": 0, "max": 9}}}}
    site.gateway.configure(site.config)
    site.uplink_password.chmod(0)
    site.gateway.start(*UNPRIVILEGED)
    token.chmod(0)
    site.uplink_password.chmod(0o600)
    site.await_warning(
        f"the files of uplink broker have changed, but it cannot start until {token} is readable"
    )
    token.chmod(0o600)
    site.gateway.await_connected()


def test_password_of_the_mail_server_stops_only_the_mail(site: Site) -> None:
    password = site.gateway.config_dir / "mail"
    password.touch(0)
    server = {"server": f"127.0.0.1:{site.port}", "from": "gw@plant.example", "username": "gw"}
    site.config["notify"] = {
        "server": {**server, "password_file": "mail"},
        "to": {"shift": {"mail": ["shift@plant.example"], "priority": "urgent"}},
    }
    site.gateway.configure(site.config)
    site.gateway.start(*UNPRIVILEGED)
    site.gateway.await_connected()
    site.await_warning(f"notify server is stopped: cannot read {password}")
    assert "the previous one stays active" in site.gateway.reload()
    password.chmod(0o600)
    until(lambda: "is stopped" not in site.warnings(), "the end of the warning")


def test_repair_does_not_apply_edits_that_nobody_has_reloaded(site: Site) -> None:
    site.uplink_password.chmod(0)
    site.gateway.start(*UNPRIVILEGED)
    del site.config["devices"]["d1"]["tags"]["r2"]
    site.gateway.configure(site.config)
    site.uplink_password.chmod(0o600)
    site.await_warning("reload to start it")
    assert "d1/r2" in site.gateway.points()
    site.gateway.reload()
    site.gateway.await_connected()


def test_key_of_another_certificate_stops_only_its_uplink(site: Site, tmp_path: Path) -> None:
    authority = Authority(tmp_path, "plant")
    (cert, _), (_, key) = authority.issue("new"), authority.issue("old")
    site.gateway.start()
    site.gateway.stop()
    site.config["uplinks"]["cloud"] = {
        "kind": "mqtt", "url": f"mqtts://127.0.0.1:{site.port}", "cert": str(cert), "key_file": str(key),
        "client_id": "other", "status": False,
    }  # fmt: skip
    site.gateway.configure(site.config)
    site.gateway.start()
    site.gateway.await_connected()
    site.await_warning("uplink cloud is stopped: found")
    key.write_bytes((tmp_path / "new.key").read_bytes())
    until(lambda: "is stopped" not in site.warnings(), "the uplink starts")

    new_cert, new_key = authority.issue("renewed")
    cert.write_bytes(new_cert.read_bytes())
    site.await_warning(
        f"the next start cannot use the files of uplink cloud, and it would not run: found {cert}"
    )
    key.write_bytes(new_key.read_bytes())
    until(lambda: "the next start" not in site.warnings(), "the end of the warning")


def test_probation_fails_on_a_stopped_connection(site: Site, make_gateway: Callable[..., Gateway]) -> None:
    on_probation = "import gateway.disk.written_formats as w; w.is_on_probation = lambda: True\n" + IMPATIENT
    gateway = make_gateway(program=("-c", on_probation))
    site.uplink_password.chmod(0)
    gateway.start(*UNPRIVILEGED)
    assert gateway.get("/healthz").code == 503
    # which is the `illness` that installers of all releases roll back on
    assert "uplink broker is stopped" in gateway.status()["health"]["reasons"][0]


def test_rollback_returns_to_a_stopped_connection(site: Site) -> None:
    gateway, console = site.gateway, Console(site.gateway)
    site.uplink_password.unlink()
    UserStore(gateway.state).add("erik", USERS["erik"], PASSWORD)
    gateway.start()
    before = gateway.status()["config_version"]
    console.start()
    try:
        site.config["uplinks"]["broker"]["password_file"] = "link"
        api = console.client("erik")
        based_on = {"gateway.yaml": api("GET", "config/files/gateway.yaml").json["digest"]}
        change = {"files": {"gateway.yaml": json.dumps(site.config)}, "based_on": based_on}
        assert api("POST", "config/apply", change).code == 202
        gateway.await_connected()
        api("POST", "config/rollback", {})
        site.await_warning("uplink broker is stopped")
    finally:
        console.kill()
    assert gateway.status()["config_version"] == before
