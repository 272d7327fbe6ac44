"""The service under test, observed from outside, and the final check of its delivered values."""

from __future__ import annotations

import itertools
import json
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from tests.appliance.machine import Machine, until

HERE: Final = Path(__file__).parent
PASSWORD: Final = "only for this machine"
WAIT_S: Final = 45.0
CONFIG: Final = """\
version: 1
gateway: {name: gw1, site: lab}
http: {listen: "127.0.0.1:80"}          # below 1024: CAP_NET_BIND_SERVICE
journal: {commit: 20ms}
scan: {fast: 100ms}
links:
  pump: {driver: modbus, host: "127.0.0.1:5020", timeout: 30s}  # a repeated read leaves a gap in the count
devices:
  pump:
    link: pump
    unit: 1
    tags: {count: {at: "hr:0", type: uint32, scan: fast}}
uplinks:
  broker:
    kind: mqtt
    url: "mqtt://127.0.0.1"
    username: gw
    password_file: credential:mqtt-password
    backoff: {min: 100ms, max: 300ms}
publish:
  - {match: "*/*", uplink: broker, topic: "plant/{device}/{tag}"}
"""
BROKER: Final = """\
listener 1883 127.0.0.1
allow_anonymous false
password_file /etc/mosquitto/passwords
max_queued_messages 0
"""
# For bash, which starts much faster than Python.
HTTP_GET: Final = r"""
exec 3<>/dev/tcp/127.0.0.1/80 || exit
printf 'GET %s HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n' "$1" >&3
exec cat <&3
"""


class CheckTable:
    """Runs checks and prints one line for each as it finishes."""

    def __init__(self) -> None:
        self.failed: list[str] = []
        self.unchecked: list[str] = []

    def check(self, label: str, work: Callable[[], str]) -> None:
        """Run one check. `work` returns a summary of the evidence, or raises `AssertionError`."""
        started = time.monotonic()
        try:
            fact, verdict = work(), "ok"
        except Exception as error:  # noqa: BLE001 - the remaining checks should still run
            fact, verdict = str(error) or repr(error), "FAILED"
            self.failed.append(label)
        print(f"  {verdict:<7}{label:<34} {time.monotonic() - started:5.1f} s  {fact}", flush=True)

    def skip(self, label: str, reason: str) -> None:
        """Record a check that cannot run on this machine."""
        self.unchecked.append(label)
        print(f"  {'-':<7}{label:<34}          not checked: {reason}", flush=True)


class Appliance:
    """The service under test and its environment."""

    def __init__(self, machine: Machine) -> None:
        self.machine: Final = machine
        self.killed_at: list[tuple[int, int]] = []  # the committed (epoch, seq) at each kill

    # The environment

    def start_environment(self) -> None:
        """Start the plant, the broker and a subscriber with a persistent session."""
        run, root = self.machine.run, self.machine.root
        shutil.copy(HERE / "plant.py", root / "srv/plant.py")
        (root / "etc/mosquitto/conf.d/appliance.conf").write_text(BROKER)
        run("mosquitto_passwd", "-c", "-b", "/etc/mosquitto/passwords", "gw", PASSWORD)
        run("chmod", "644", "/etc/mosquitto/passwords")
        run("systemctl", "restart", "mosquitto")
        run("systemd-run", "--unit=plant", "python3", "/srv/plant.py", "5020", "/srv/plant.ready")
        until((root / "srv/plant.ready").exists, "the plant listens", within_s=10)
        run("systemd-run", "--unit=subscriber", "-pRestart=always", "-pRestartSec=200ms",
            "-pStartLimitIntervalSec=0", "-pStandardOutput=append:/srv/heard", "-pStandardError=journal",
            "mosquitto_sub", "-h", "127.0.0.1", "-i", "subscriber", "-c", "-q", "1", "-u", "gw",
            "-P", PASSWORD, "-t", "plant/#", "-F", "%p")  # fmt: skip

    def configure(self, text: str = CONFIG) -> None:
        """Write the configuration and its secret."""
        etc = self.machine.root / "etc/edge-gateway"
        (etc / "gateway.yaml").write_text(text)
        secret = etc / "credentials/mqtt-password"
        secret.write_text(f"{PASSWORD}\n")
        secret.chmod(0o600)

    def received(self) -> list[dict[str, Any]]:
        """Return all messages that the subscriber has received."""
        path = self.machine.root / "srv/heard"
        text = path.read_text() if path.exists() else ""
        return [json.loads(line) for line in text.splitlines()[: None if text.endswith("\n") else -1]]

    # The service

    def get(self, path: str) -> tuple[bool, str]:
        """Request a path from the gateway's HTTP service. Return whether the status is 200, and the body."""
        head, _, body = self.machine.run("bash", "-c", HTTP_GET, "bash", path, check=False).partition("\n\n")
        return head.startswith("HTTP/1.1 200"), body

    def status(self) -> dict[str, Any]:
        """Return the gateway's status, or an empty dict if it does not respond."""
        is_ok, body = self.get("/v1/status")
        return json.loads(body) if is_ok else {}

    def pid(self) -> int:
        """Return the process ID of the service, or 0 if it is down."""
        show = self.machine.show
        return int(show("MainPID")) if show("ActiveState") in {"active", "reloading"} else 0

    def wait_until_up(self, gateway: str) -> None:
        """Wait until `service status` reports that the link and the uplink are up."""
        until(
            lambda: self.machine.run(gateway, "service", "status", check=False).startswith(
                "edge-gateway runs: links 1 of 1 up, uplinks 1 of 1 up"
            ),
            "`service status` finds link and uplink up",
            within_s=WAIT_S,
        )

    def wait_until_healthy(self, gateway: str) -> None:
        """Like `wait_until_up`, but also require that there are no warnings."""
        self.wait_until_up(gateway)
        self.machine.run(gateway, "service", "status")

    def wait_for_values(self) -> bool:
        """Wait until three more values have arrived."""
        before = len(self.received())
        until(lambda: len(self.received()) > before + 2, "values at the subscriber", within_s=WAIT_S)
        return True

    def committed(self) -> tuple[int, int]:
        """Return the (epoch, seq) of the last record that is committed to disk."""
        journal = until(self.status, "the gateway responds", within_s=WAIT_S)["journal"]
        return journal["committed_epoch"], journal["committed_seq"]

    def wait_for_restart(self, before: int) -> int:
        """Wait for the service to restart, and return its new process ID."""
        until(lambda: self.pid() not in {0, before}, "it runs again", within_s=WAIT_S)
        return self.pid()

    def watchdog_fired(self, since: str) -> bool:
        """Return whether systemd's watchdog has killed the service since `since`."""
        return "Watchdog timeout" in self.machine.log("--since", since)

    def backlog(self) -> int:
        """Return the approximate number of values queued for the broker."""
        uplinks = until(self.status, "the gateway responds", within_s=WAIT_S)["uplinks"]
        return int(sum(uplink["backlog"] for uplink in uplinks))

    def now(self) -> str:
        """Return the machine's time in the format that journalctl accepts."""
        return self.machine.run("date", "+%Y-%m-%d %H:%M:%S").strip()


def verify_delivery(messages: list[dict[str, Any]], killed_at: list[tuple[int, int]]) -> str:
    """Assert that no value was lost, invented or repeated under another sequence number. Return a summary."""
    epochs: dict[int, dict[int, int]] = {}
    for message in messages:
        if message["q"] != "good":
            continue
        numbers = epochs.setdefault(message["e"], {})
        first_value = numbers.setdefault(message["n"], message["v"])
        assert first_value == message["v"], (
            f"number {message['n']} has two values: {first_value} and {message['v']}"
        )
    values: set[int] = set()
    for epoch, numbers in sorted(epochs.items()):
        counts = numbers.values()
        gaps = [(a, b) for a, b in itertools.pairwise(sorted(numbers.items())) if b[1] != a[1] + 1]
        assert not gaps, f"epoch {epoch}: the count does not go on by one; (number, count): {gaps[:3]}"
        assert not values & set(counts), f"epoch {epoch} has values of an epoch before"
        values |= set(counts)
    for epoch, seq in killed_at:
        last = max(epochs.get(epoch, {0: 0}))
        assert last >= seq, f"epoch {epoch}: {seq} was committed, {last} is the last that arrived"
    extra = len(messages) - sum(map(len, epochs.values()))
    return f"{len(values)} values in {len(epochs)} epochs, none lost, {extra} of them twice or not good"
