"""The gateway starts on a file system that is really read-only or full, in a private mount namespace."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from examples.deduplicate import Deduplicator
from gateway.features.demo.ports import free_port
from tests.support.peers import mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.listeners import PahoListener
from tests.system.plant import CountingUnits
from tests.system.process import Gateway
from tests.system.publishing.delivery_rig import site
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.integration, pytest.mark.interop]

READ_ONLY = 'mount --bind -o ro "$0" "$0"'
FULL = 'mount -t tmpfs -o size=4k tmpfs "$0" && head -c 4096 /dev/zero > "$0/ballast"'
STATUS = "gateway/gw/status"


class StatefulGateway:
    """A gateway with a history, an alarm, a total, commands, documents and the console."""

    def __init__(
        self, gateway: Gateway, plant: CountingUnits, listener: PahoListener, broker_port: int
    ) -> None:
        self.gateway, self.plant, self.listener = gateway, plant, listener
        self.hl7_port, self.console_port = free_port(), free_port()
        self.lab = gateway.folder / "lab"
        self.lab.touch()  # no folder, so documents wait
        self.config = site(
            plant,
            broker_port,
            scan={"fast": "100ms"},
            journal={"on_failure": "live_only", "history": {"keep": "30d"}},
            console={"listen": f"127.0.0.1:{self.console_port}"},
            commands=[{"uplink": "broker", "topic": "set/{device}/{tag}", "reply": "ack/{device}/{tag}"}],
            documents={
                "sources": {"ward": {"driver": "hl7", "listen": f"127.0.0.1:{self.hl7_port}"}},
                "destinations": {"lab": {"driver": "folder", "path": str(self.lab)}},
                "routes": [{"to": "lab"}],
            },
        )
        self.config["devices"]["d1"]["tags"]["limit"] = {
            "at": "hr:100",
            "type": "uint16",
            "write": {"verify": "readback"},
        }
        self.config["devices"]["sums"] = {
            "tags": {"total": {"expr": "prev + d1/count", "start": 0, "alarm": {"high": 1}}}
        }
        gateway.configure(self.config)
        gateway.state.mkdir()

    def on(self, mount: str) -> tuple[str, ...]:
        """Return the command prefix that mounts the state directory."""
        return ("unshare", "--mount", "sh", "-c", f'{mount} && exec "$@"', str(self.gateway.state))

    def await_live_value(self) -> None:
        count = self.plant.counts[1]
        until(
            lambda: any((m.json["v"].get("count") or 0) > count for m in self.listener.on("plant/d1")),
            "a live value",
        )

    def write(self, identity: str) -> Any:
        """Send a command, and return its final response."""
        self.listener.catch_up()
        before = len(self.listener.on("ack/d1/limit"))

        def final() -> list[Any]:
            replies = [message.json for message in self.listener.on("ack/d1/limit")[before:]]
            replies = [reply for reply in replies if reply["id"] == identity]
            if not replies:  # the gateway may not have subscribed yet
                self.listener.publish("set/d1/limit", json.dumps({"id": identity, "v": 7}).encode())
            return [reply for reply in replies if reply["outcome"] not in {"accepted", "sent"}]

        until(final, "a response")
        return final()[0]

    def send_document(self, number: int, within_s: float = 10) -> bytes:
        """Send an HL7 message, and return the acknowledgement code."""
        self.gateway.await_log(f"127.0.0.1:{self.hl7_port}")
        with socket.create_connection(("127.0.0.1", self.hl7_port), scaled_timeout(within_s)) as sender:
            sender.sendall(b"\x0bMSH|^~\\&|A|B|C|D|20260101||ORU^R01|%d|P|2.5\r\x1c\r" % number)
            return sender.recv(4096).partition(b"MSA|")[2][:2]

    def command(self, *arguments: str) -> str:
        command = [sys.executable, "-m", "gateway.cli.main", *arguments, "--state", str(self.gateway.state)]
        namespace = ["nsenter", "--mount", "--wd=.", f"--target={self.gateway.running.pid}"]
        result = subprocess.run([*namespace, *command], capture_output=True, text=True, check=False)
        return result.stdout + result.stderr

    def check_live_only(self, cause: str) -> None:
        gateway, writes = self.gateway, len(self.plant.writes)
        self.await_live_value()
        journal = gateway.status()["journal"]
        assert journal["state"] == "live_only"
        assert cause in journal["reason"].lower()
        assert gateway.get("/healthz").code == 503
        until(lambda: gateway.points()["sums/total"]["quality"] == "uncertain", "an uncertain total")
        response = self.write("new")
        assert response["outcome"] == "rejected"
        assert "audit" in response["reason"]
        assert len(self.plant.writes) == writes
        until(lambda: b"sums/total:high" in gateway.get("/v1/alarms").body, "the alarm")
        assert "nothing was changed" in self.command("inhibit", "d1/limit", "--why", "test")


@pytest.fixture
def rig(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> Iterator[StatefulGateway]:
    require("paho")
    if subprocess.run(["sh", "-c", "unshare --mount true"], capture_output=True, check=False).returncode:
        pytest.skip("needs a private mount namespace")
    plant = CountingUnits(background)
    plant.start()
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "plant/#", "ack/#", STATUS)
        background.at_end.append(listener.close)
        yield StatefulGateway(make_gateway(options=["--console"]), plant, listener, broker.port)


def test_live_only_with_existing_state(rig: StatefulGateway) -> None:
    gateway = rig.gateway
    gateway.start()
    rig.await_live_value()
    executed = rig.write("old")
    assert rig.send_document(1) == b"AA"
    gateway.await_log(f"127.0.0.1:{rig.console_port}")
    gateway.kill()  # leaves its sockets behind
    rig.lab.unlink()
    rig.lab.mkdir()

    gateway.start(*rig.on(READ_ONLY))
    rig.check_live_only("read-only")
    assert rig.write("old")["outcome"] == executed["outcome"] != "rejected"
    with pytest.raises(TimeoutError):  # the sender keeps the message
        rig.send_document(2, within_s=0.5)
    assert "good" in rig.command("history", "d1/count", "--from", "-1h", "--format", "csv")
    until(lambda: f":{rig.console_port}" in gateway.get("/v1/status").body.decode(), "the console")
    gateway.kill()
    assert not any(rig.lab.iterdir())

    gateway.start()
    rig.await_live_value()
    assert rig.send_document(2) == b"AA"
    until(lambda: len(list(rig.lab.glob("[!.]*"))) == 2, "both documents")
    assert "inhibited" in rig.command("inhibit", "d1/limit", "--why", "test")
    assert gateway.stop()[0] == 0
    known, messages = Deduplicator(), [message.json for message in rig.listener.on("plant/d1")]
    kept = [message for message in messages if known.accept("gw", "d1", message["e"], message["n"])]
    assert {m["v"].get("count") for m in kept} == {m["v"].get("count") for m in messages}


@pytest.mark.parametrize(
    ("mount", "cause"),
    [pytest.param(READ_ONLY, "read-only", marks=pytest.mark.long), (FULL, "space")],
    ids=["ro", "full"],
)
def test_live_only_with_empty_state(rig: StatefulGateway, mount: str, cause: str) -> None:
    rig.gateway.start(*rig.on(mount))
    rig.check_live_only(cause)
    assert "documents" in rig.gateway.get("/healthz").body.decode()
    assert rig.gateway.get("/v1/history?tag=d1/count&from=-1h").code == 200
    assert rig.gateway.get("/metrics").code == 200
    assert rig.gateway.stop()[0] == 1


def test_stop_publishes_the_cause(rig: StatefulGateway) -> None:
    rig.gateway.configure(rig.config | {"journal": {}})
    rig.gateway.launch(*rig.on(READ_ONLY))
    assert rig.gateway.wait() == 1
    rig.listener.catch_up()
    (status,) = (message.json for message in rig.listener.on(STATUS))
    assert status["state"] == "offline"
    assert "read-only" in status["reason"].lower()
    assert rig.plant.counts == {1: 0}


def test_commands_connect_although_the_state_directory_cannot_be_created(rig: StatefulGateway) -> None:
    prefix = rig.on(READ_ONLY)
    rig.gateway.state /= "missing"
    rig.gateway.start(*prefix)
    rig.check_live_only("read-only")
