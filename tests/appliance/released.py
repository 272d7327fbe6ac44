"""Upgrades from a released Debian package to the current one, back, and again: `script/test all appliance`.

At each version change, values are queued for the broker, and the history and the audit log have grown.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

from script.releases import Release
from tests.appliance.appliance import PASSWORD, WAIT_S, Appliance, CheckTable, verify_delivery
from tests.appliance.machine import (
    PYTHON_SERIES,
    Machine,
    cache_directory,
    cached_root,
    python_for_package,
    until,
)
from tests.appliance.run import leftovers

ROOT: Final = Path(__file__).parents[2]
RELEASED: Final = Release.V0_1_0
BACKLOG: Final = 30
LOGIN: Final = ("-h", "127.0.0.1", "-u", "gw", "-P", PASSWORD, "-q", "1")
OLD_CONFIG: Final = """\
version: 1
gateway: {name: gw1, site: lab}
http: {listen: "127.0.0.1:80"}
journal: {commit: 20ms, history: {keep: 1d}}
scan: {fast: 100ms}
uplinks:
  broker:
    kind: mqtt
    url: "mqtt://127.0.0.1"
    username: gw
    password_file: credential:mqtt-password
    backoff: {min: 100ms, max: 300ms}
publish:
  - {match: pump/count, uplink: broker, topic: "plant/{device}/{tag}"}
  - {match: ["*/*", "!pump/count"], uplink: broker, topic: "more/{device}/{tag}"}
commands:
  - {uplink: broker, topic: "do/{device}/{tag}", reply: "more/done/{device}/{tag}"}
links:
  pump: {driver: modbus, host: "127.0.0.1:5020", timeout: 30s}  # a repeated read leaves a gap in the count
devices:
  pump:
    link: pump
    unit: 1
    tags:
      count: {at: "hr:0", type: uint32, scan: fast}
      sp: {at: "hr:2", type: uint16, write: {}}
      run: {at: "hr:3", type: uint16, write: {}}
"""
# Adds features that the release lacks: an alarm, aggregates over time, and documents.
NEW_CONFIG: Final = f"""{OLD_CONFIG}\
      level: {{at: "hr:4", type: uint16, alarm: {{high: 5}}}}
      peak: {{expr: max(count), over: 10s}}
alarms: {{publish: [{{uplink: broker, topic: "more/alarm"}}]}}
documents:
  sources: {{ward: {{driver: folder, path: /var/lib/edge-gateway/in}}}}
  destinations: {{lab: {{driver: folder, path: /var/lib/edge-gateway/out}}}}
  routes: [{{to: lab}}]
"""


def export_commit(commit: str, directory: Path) -> Path:
    """Write all files of a commit to `directory`, and return it."""
    directory.mkdir(exist_ok=True)
    archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
    subprocess.run(["tar", "-xC", directory], input=archive, check=True)
    return directory


def released_package(commit: str, *options: str) -> Path:
    """Return the package of a released commit, built once by its own `script/package` with `options`."""
    cached = cache_directory() / f"released-{commit}{''.join(options)}-python{PYTHON_SERIES}.deb"
    if not cached.exists():
        with tempfile.TemporaryDirectory() as work:
            export_commit(commit, Path(work))
            environment = os.environ | {"PYTHON": python_for_package()}
            subprocess.run([f"{work}/script/package", "--fast", *options], env=environment, check=True)
            (built,) = Path(work, "dist").glob("*.deb")
            Path(shutil.move(built, cached.with_suffix(".partial"))).rename(cached)
    return cached


def without_new_reasons(row: dict[str, Any]) -> dict[str, Any]:
    """Return a history row as the release shows it."""
    return row | {"quality": row["quality"].removesuffix("/partial")}


class Versions(Appliance):
    """The checks, in order. Each returns a summary of the evidence."""

    def __init__(self, machine: Machine) -> None:
        super().__init__(machine)
        self.state: Final = machine.root / "var/lib/edge-gateway"
        self.commands: list[str] = []

    def released_runs(self) -> str:
        self.start_environment()
        self.machine.run("systemd-run", "--unit=more", "-pRestart=always", "-pRestartSec=200ms",
                         "-pStartLimitIntervalSec=0", "-pStandardOutput=append:/srv/more",
                         "-pStandardError=journal", "mosquitto_sub", *LOGIN, "-i", "more", "-c", "-v",
                         "-t", "more/#")  # fmt: skip
        self.machine.apt("install", "/srv/old.deb")
        self.configure(OLD_CONFIG)
        self.machine.run("systemctl", "restart", "edge-gateway")
        self.wait_for_values()
        self.machine.run("gateway", "inhibit", "pump/run", "--why", "valve 7 is open")
        self.wait_until_healthy("gateway")
        self.executes_commands()
        return f"version {self.status()['version']}, with history, a command and an inhibited control"

    def upgrades(self) -> str:
        fact = self.install_version("/srv/new.deb")
        assert self.machine.show("ActiveState", "edge-gateway-console") == "active"
        return fact

    def uses_new_features(self) -> str:
        """Use the new features, leaving an alarm, aggregates and a document queued."""
        run = self.machine.run
        run("systemctl", "stop", "mosquitto")
        run("install", "-d", "-o", "edge-gateway", "/var/lib/edge-gateway/in", "/var/lib/edge-gateway/out")
        self.configure(NEW_CONFIG)
        run("systemctl", "restart", "edge-gateway")
        run("sh", "-c", "echo 'long enough 1' | gateway user add erik --role engineer")
        run("gateway", "documents", "hold", "lab")
        (self.state / "in/report.txt").write_text("a report")
        until(lambda: not (self.state / "in/report.txt").exists(), "the document is taken", within_s=WAIT_S)
        until(
            lambda: "pump/level:high" in run("gateway", "alarms", check=False), "the alarm", within_s=WAIT_S
        )
        until(lambda: len(self.history("pump/peak")) > 2, "aggregates", within_s=WAIT_S)
        return "an alarm, aggregates and a document are queued; a user exists"

    def downgrades(self) -> str:
        peaks = self.history("pump/peak")
        self.configure(OLD_CONFIG)
        fact = self.install_version("/srv/old.deb")
        units = self.machine.run("systemctl", "list-units", "--all", "--no-legend", "edge-gateway-*")
        left = [line for line in units.splitlines() if "not-found inactive dead" not in line]
        assert not left, units  # systemd may still list a unit that was removed
        links = self.machine.run("find", "/etc/systemd/system", "-name", "edge-gateway-*")
        assert links == "", links
        expected = [without_new_reasons(row) for row in peaks]
        assert expected != peaks, "no aggregate was partial"
        actual = self.history("pump/peak")[: len(peaks)]
        assert actual == expected, f"the history shows {actual}, expected {expected}"
        delivered = {
            (message["n"], message["v"], message["q"]) for message in self.messages_on("more/pump/peak")
        }
        lost = {(row["n"], row["value"], row["quality"]) for row in expected} - delivered
        assert not lost, f"{lost} are not among {delivered}"
        assert self.messages_on("more/alarm") == [], "the release has sent an alarm"
        assert "a rule that is no longer configured" in self.machine.log(), (
            "the queued alarm is not mentioned in the log"
        )
        return f"{fact}; {len(peaks)} aggregates delivered"

    def upgrades_again(self) -> str:
        returned = self.status()["time"]
        fact = self.install_version("/srv/new.deb", warning="restore the rule (broker alarms:more/alarm)")
        self.configure(NEW_CONFIG)
        self.machine.run("systemctl", "restart", "edge-gateway")
        assert self.machine.show("ActiveState", "edge-gateway-console") == "active"
        assert "erik" in self.machine.run("gateway", "user", "list")
        self.machine.run("gateway", "documents", "release", "lab")
        delivered = until(lambda: [*self.state.glob("out/*.txt")], "the document", within_s=WAIT_S)
        assert [file.read_text() for file in delivered] == ["a report"]
        alarms = until(
            lambda: [alarm for alarm in self.messages_on("more/alarm") if alarm["active"]],
            "the alarm at the broker",
            within_s=WAIT_S,
        )
        assert alarms[0]["name"] == "pump/level:high"
        assert alarms[0]["changed"] < returned, "the queued message was not delivered"
        return f"{fact}; user, document and alarm are there"

    def loses_nothing(self) -> str:
        self.killed_at.append(self.committed())
        self.wait_for_values()
        last = self.killed_at[-1]
        until(lambda: any((m["e"], m["n"]) >= last for m in self.received()), "the end", within_s=WAIT_S)
        return verify_delivery(self.received(), self.killed_at)

    def purges(self) -> str:
        self.machine.apt("purge", "edge-gateway")
        assert leftovers(self.machine) == "", leftovers(self.machine)
        return "nothing is left of either version"

    def install_version(self, package: str, *, warning: str = "") -> str:
        """Install a package over the running version, as the manual describes, and compare the state before
        and after. `warning` is a health warning that the installed version must report.
        """
        run = self.machine.run
        run("systemctl", "stop", "mosquitto")
        until(lambda: self.backlog() >= BACKLOG, "a backlog", within_s=WAIT_S)
        history, audit, waiting, before = (
            self.history("pump/count"),
            self.audit(),
            self.backlog(),
            self.status(),
        )
        self.killed_at.append(self.committed())
        self.machine.apt("install", "--allow-downgrades", package)
        after = until(self.status, "the gateway responds", within_s=WAIT_S)
        assert after["version"] != before["version"], f"version {before['version']} still runs"
        assert after["epoch"] > before["epoch"], f"epoch {before['epoch']}, then {after['epoch']}"
        assert (self.machine.root / "etc/edge-gateway/gateway.yaml").read_text() == OLD_CONFIG
        assert len(history) >= BACKLOG
        assert self.history("pump/count")[: len(history)] == history, "the history has changed"
        assert "valve 7 is open" in run("gateway", "release"), "the control is no longer inhibited"
        run("systemctl", "start", "mosquitto")
        until(lambda: self.backlog() == 0, "the backlog is delivered", within_s=WAIT_S)
        if warning:
            self.wait_until_up("gateway")
            until(
                lambda: warning in run("gateway", "service", "status", check=False), warning, within_s=WAIT_S
            )
        else:
            self.wait_until_healthy("gateway")
        self.executes_commands()
        now = self.audit()
        assert all(now[name].startswith(lines) for name, lines in audit.items()), "the audit has changed"
        return f"to {after['version']}: {waiting} waiting values, {len(history)} in the history, audit kept"

    def executes_commands(self) -> None:
        """Check that a new command is executed, and that earlier ones get a response without being sent
        again.
        """
        self.commands.append(f"command-{len(self.commands)}")
        for name in self.commands:
            seen = len(self.messages_on("more/done/pump/sp"))
            self.machine.run(
                "mosquitto_pub", *LOGIN, "-t", "do/pump/sp", "-m", json.dumps({"id": name, "v": 7})
            )
            until(
                lambda seen=seen, name=name: any(
                    message["id"] == name and message["outcome"] in {"sent", "verified"}
                    for message in self.messages_on("more/done/pump/sp")[seen:]
                ),
                f"the answer to {name}",
                within_s=WAIT_S,
            )
        lines = [
            line for name, text in self.audit().items() if "commands-" in name for line in text.splitlines()
        ]
        accepted = [record["id"] for record in map(json.loads, lines) if record["outcome"] == "accepted"]
        assert accepted == self.commands, accepted

    def history(self, tag: str) -> list[dict[str, Any]]:
        """Return a tag's history, without the gaps between runs."""
        output = self.machine.run("gateway", "history", tag, "--format", "jsonl", "--url", "http://127.0.0.1")
        return [row for row in map(json.loads, output.splitlines()) if row["kind"] != "gap"]

    def audit(self) -> dict[str, str]:
        return {file.name: file.read_text() for file in sorted(self.state.glob("audit/*.jsonl"))}

    def messages_on(self, topic: str) -> list[dict[str, Any]]:
        """Return the messages received on a topic under `more/`."""
        lines = [line.split(" ", 1) for line in (self.machine.root / "srv/more").read_text().split("\n")[:-1]]
        return [json.loads(payload) for name, payload in lines if name == topic]


def main(package: str, commit: str = RELEASED) -> int:
    """Run the checks. `package` is the current version, and `commit` the release to start from."""
    old, table = released_package(commit), CheckTable()
    with tempfile.TemporaryDirectory(prefix="edge-gateway-released-") as work:
        machine = Machine(cached_root()[0], Path(work))
        shutil.copy(old, machine.root / "srv/old.deb")
        shutil.copy(package, machine.root / "srv/new.deb")
        versions = Versions(machine)
        downgrade = {  # these expect a release without alarms, documents and the console
            "new features": versions.uses_new_features,
            "back": versions.downgrades,
            "upgrade again": versions.upgrades_again,
        }
        try:
            machine.boot()
            for label, step in {
                f"the package of {commit}": versions.released_runs,
                "upgrade": versions.upgrades,
                **(downgrade if commit == RELEASED else {}),
                "all of this lost nothing": versions.loses_nothing,
                "purge": versions.purges,
            }.items():
                table.check(label, step)
                if table.failed:
                    print(machine.log("-n", "40", unit="edge-gateway*"))
                    break
        finally:
            machine.shut_down()
    print(f"test-appliance, from {commit}: {'FAILED' if table.failed else 'passed'}")
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
