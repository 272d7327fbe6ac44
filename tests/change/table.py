"""A site with one component of each kind, and a table of breaking and harmless changes to it."""

from __future__ import annotations

import contextlib
import copy
import http.server
import socket
import socketserver
import struct
import subprocess
import sys
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from gateway.features.demo.ports import free_port
from tests.support.peers import mosquitto
from tests.support.timeouts import scaled_timeout
from tests.system.life_rig import site as plant_site
from tests.system.plant import CountingUnits
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until

Config = dict[str, Any]


class Change(NamedTuple):
    """A configuration change.

    `fault` is part of the expected rollback reason, or empty if the change is harmless.
    """

    name: str
    fault: str
    edits: dict[str, Any]  # dotted path → new value, or a function of the site; None removes the key

    def apply_to(self, site: ConfiguredPeers) -> Config:
        """Return the site's configuration with this change."""
        config = copy.deepcopy(site.config)
        for path, value in self.edits.items():
            *parents, key = path.split(".")
            section = config
            for parent in parents:
                section = section.setdefault(parent, {})
            if value is None:
                del section[key]
            else:
                section[key] = value(site) if callable(value) else value
        return config


def unused_address(_site: object = None) -> str:
    return f"127.0.0.1:{free_port()}"


def address_in_use(site: ConfiguredPeers) -> str:
    return site.config["documents"]["destinations"]["lab"]["host"]


def copy_of(path: str, **changes: Any) -> Callable[[ConfiguredPeers], Any]:
    def find(site: ConfiguredPeers) -> Any:
        section = site.config
        for key in path.split("."):
            section = section[key]
        return {**section, **{key: value(site) for key, value in changes.items()}}

    return find


def meter(host: str) -> Config:
    return {"host": host, "unit": 1, "tags": {"power": {"at": "hr:100", "type": "uint16"}}}


def dead_meter(_site: ConfiguredPeers) -> Config:
    return meter(unused_address())


LAB = "documents.destinations.lab"
WARD = "documents.sources.ward"
CHANGES = (
    Change("link", "not good: press/", {"links.press.host": unused_address}),
    Change("device", "not good: press/", {"devices.press.unit": 9}),
    Change("renamed device", "not good: main/power", {"devices.meter": None, "devices.main": dead_meter}),
    Change(
        "uplink",
        "uplink broker is not connected",
        {"uplinks.broker.url": lambda _: f"mqtt://{unused_address()}"},
    ),
    Change("server", "server scada is down", {"links.scada.listen": address_in_use}),
    Change("allow of a server", "server scada locks out 127.0.0.1", {"links.scada.allow": ["127.0.0.9"]}),
    Change("port of a server", "server scada locks out 127.0.0.1", {"links.scada.listen": unused_address}),
    Change("source", "source ward is down", {f"{WARD}.listen": lambda site: site.mail}),
    Change("allow of a source", "source ward locks out 127.0.0.1", {f"{WARD}.allow": ["127.0.0.9"]}),
    Change("idle destination", "destination lab cannot be reached", {f"{LAB}.host": unused_address}),
    Change(
        "renamed destination",
        "destination lis cannot be reached",
        {LAB: None, "documents.destinations.lis": copy_of(LAB, host=unused_address)},
    ),
    Change(
        "folder", "destination files cannot be reached", {"documents.destinations.files.path": "/no/such"}
    ),
    Change(
        "webhook",
        "recipient pager cannot be reached",
        {"notify.to.pager.webhook": lambda _: f"http://{unused_address()}/page"},
    ),
    Change("mail server", "recipient anna cannot be reached", {"notify.server.server": unused_address}),
    Change("console", "server console is down", {"console.listen": address_in_use}),
    Change("proxy", "path to the fleet", {"fleet.proxy.address": unused_address}),
    Change("proxy that is none", "path to the fleet server", {"fleet.proxy.address": lambda site: site.mail}),
    Change("new device that is not wired", "", {"devices.spare": dead_meter}),
    Change("device that was dead before", "", {"devices.broken.host": unused_address}),
    Change("renamed dead device", "", {"devices.broken": None, "devices.old": copy_of("devices.broken")}),
    Change("renamed good device", "", {"devices.meter": None, "devices.main": copy_of("devices.meter")}),
    Change("allow that admits the idle client", "", {f"{WARD}.allow": ["127.0.0.0/8"]}),
    Change("timeout of a destination", "", {f"{LAB}.timeout": "7s"}),
    Change(
        "new recipient that is unreachable",
        "",
        {"notify.to.spare.webhook": lambda _: f"http://{unused_address()}/"},
    ),
    Change(
        "removals",
        "",
        dict.fromkeys(("devices.meter", "links.scada", "expose", LAB, "notify.to.pager")),
    ),
)


def changes(*in_ci: str) -> list[object]:
    """Return all changes as parameters. All but the named ones are marked `long`."""
    assert set(in_ci) <= {change.name for change in CHANGES}
    return [
        pytest.param(change, id=change.name, marks=() if change.name in in_ci else pytest.mark.long)
        for change in CHANGES
    ]


class _Laboratory(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        data = b""
        while more := self.request.recv(4096):
            *messages, data = (data + more).split(b"\x1c\r")
            for message in messages:
                header = b"\x0bMSH|^~\\&|LAB||WARD||20260101120000||ACK|a|P|2.5\r"
                self.request.sendall(header + b"MSA|AA|%s\r\x1c\r" % message.split(b"|")[9])


class _MailServer(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(b"220 mail\r\n")
        is_in_message = False
        for line in self.rfile:
            if not is_in_message or line == b".\r\n":
                is_in_message = line.upper() == b"DATA\r\n"
                self.wfile.write(b"354 go on\r\n" if is_in_message else b"250 ok\r\n")


class _WebServer(http.server.SimpleHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        """Suppress request logging."""


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def handle_error(self, *_: Any) -> None:
        if not isinstance(sys.exception(), ConnectionError):
            raise  # noqa: PLE0704 - called while the exception is being handled


class ConfiguredPeers(contextlib.ExitStack):
    """The peers that `config` refers to. A gateway in a fleet also needs `url`, which serves `repository`."""

    def __init__(self, folder: Path, plant: CountingUnits) -> None:
        super().__init__()
        self.repository, self._folder = folder / "repository", folder
        for name in ("broker", "files"):
            (folder / name).mkdir()
        broker = self.enter_context(mosquitto(folder / "broker"))
        self.mail = self._serve(_MailServer)
        self.url = f"http://{self._serve(partial(_WebServer, directory=str(self.repository)))}"
        self.config = config = plant_site({"press": plant}, broker.port, scan={"fast": "200ms"})
        self._scada, self._ward = free_port(), free_port()
        config["links"]["scada"] = {
            "driver": "modbus",
            "role": "server",
            "listen": f"127.0.0.1:{self._scada}",
        }
        config["devices"] |= {"meter": meter(f"localhost:{plant.port}"), "broken": meter(unused_address())}
        config["expose"] = [
            {"link": "scada", "unit": 1, "points": {"press/r2": {"at": "hr:0", "type": "uint16"}}}
        ]
        config["documents"] = {
            "sources": {"ward": {"driver": "hl7", "listen": f"127.0.0.1:{self._ward}"}},
            "destinations": {
                "lab": {"driver": "hl7", "host": self._serve(_Laboratory)},
                "files": {"driver": "folder", "path": str(folder / "files")},
            },
        }
        config["notify"] = {
            "server": {"server": self.mail, "tls": "off", "from": "gw@plant.example"},
            "to": {"pager": {"webhook": f"{self.url}/page"}, "anna": {"mail": ["anna@plant.example"]}},
        }
        config["console"] = {"listen": unused_address(), "tls": "off"}
        config["fleet"] = {"ask": "1h"}
        config["alarms"] = {
            "own": False
        }  # after 90 s, the idle recipients would get one about the fleet agent

    def start_console(self, gateway: Gateway) -> None:
        """Start a console for the gateway."""
        command = [sys.executable, "-m", "gateway.cli.main", "console", "--state", str(gateway.state)]
        log = self.enter_context((self._folder / "console.log").open("wb"))
        console = self.enter_context(subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log))
        self.callback(console.kill)
        until(lambda: _states(gateway).get("server/console") == "ok", "the console runs")

    def use(self, gateway: Gateway) -> None:
        """Wait until everything works, then send one request from each client, which stays
        idle afterwards.
        """
        expected = {"link/press", "link/meter", "server/scada", "source/ward", "uplink/broker"}
        until(
            lambda: {_states(gateway).get(key) for key in expected} == {"ok"}, lambda: str(_states(gateway))
        )
        until(lambda: gateway.status()["points"]["bad"] == 1, "all tags but one are good")
        until(lambda: gateway.uplink()["messages_per_s"], "values reach the broker")
        order = b"\x0bMSH|^~\\&|WARD||LAB||20260101120000||ORM^O01|%d|P|2.5\r\x1c\r" % free_port()
        for port, request in (
            (self._scada, struct.pack(">HHHBBHH", 1, 0, 6, 1, 3, 0, 1)),
            (self._ward, order),
        ):
            with socket.create_connection(("127.0.0.1", port), scaled_timeout(5)) as client:
                client.sendall(request)
                assert client.recv(4096)
        queues = lambda: gateway.status()["services"]["documents"]["destinations"]  # noqa: E731
        until(lambda: not any(queue["waiting"] for queue in queues()), "the order is delivered")

    def _serve(self, handler: Any) -> str:
        server = self.enter_context(_Server(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.callback(server.shutdown)
        return f"127.0.0.1:{server.server_address[1]}"


def _states(gateway: Gateway) -> dict[str, str]:
    return {component["id"]: component["state"] for component in gateway.status()["components"]}
