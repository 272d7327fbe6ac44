"""Renews a key and a password as root, updates the package, reboots, repairs the files, and purges.

`script/test all appliance` runs it.
"""

from __future__ import annotations

import json
import re
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Final

from tests.appliance.appliance import BROKER, HERE, PASSWORD, WAIT_S, Appliance, CheckTable, verify_delivery
from tests.appliance.machine import Machine, cached_root, until
from tests.appliance.run import leftovers
from tests.support.certificates import Authority

ETC: Final = "/etc/edge-gateway"
KEY: Final = f"{ETC}/gw.key"
LINK_PASSWORD: Final = f"{ETC}/sensors.password"
COUNT_AFTER_REBOOT: Final = 1_000_000
CONFIG: Final = """\
version: 1
gateway: {name: gw1, site: lab}
http: {listen: "127.0.0.1:80"}
journal: {commit: 20ms}
scan: {fast: 100ms}
links:
  pump: {driver: modbus, host: "127.0.0.1:5020", timeout: 30s}  # a repeated read leaves a gap in the count
  sensors: {driver: mqtt, url: "mqtt://127.0.0.1", username: gw, password_file: sensors.password}
devices:
  pump: {link: pump, unit: 1, tags: {count: {at: "hr:0", type: uint32, scan: fast}}}
  room: {link: sensors, topic: sensors/room, tags: {temperature: {at: temperature, type: float}}}
uplinks:
  broker:
    kind: mqtt
    url: "mqtts://127.0.0.1"
    ca: plant.pem
    cert: gw.pem
    key_file: gw.key
    username: gw
    password_file: credential:mqtt-password
    backoff: {min: 100ms, max: 300ms}
publish:
  - {match: "pump/*", uplink: broker, topic: "plant/{device}/{tag}"}
"""
TLS_LISTENER: Final = """\
listener 8883 127.0.0.1
cafile /etc/mosquitto/plant.pem
certfile /etc/mosquitto/broker.pem
keyfile /etc/mosquitto/broker.key
require_certificate true
"""
# The gateway starts after these units, and stops before them.
UNIT: Final = """\
[Unit]
After=mosquitto.service
Before=edge-gateway.service
StartLimitIntervalSec=0
[Service]
ExecStart={command}
Restart=always
RestartSec=200ms
StandardOutput=append:{output}
StandardError=journal
[Install]
WantedBy=multi-user.target
"""
FIRST_ADMINISTRATOR: Final = """
import json, sys, urllib.error, urllib.request as r
body = json.dumps({"name": "erik", "password": "long enough 1", "code": sys.argv[1]}).encode()
try:
    print(r.urlopen("http://127.0.0.1:8081/api/v1/first-administrator", body).status)
except urllib.error.HTTPError as error:
    print(error.code, error.read())
except OSError:
    print(503)
"""


class Renewal(Appliance):
    """The checks, in order. Each returns a summary of the evidence."""

    def __init__(self, machine: Machine, work: Path) -> None:
        super().__init__(machine)
        self._work: Final = work
        self._authority: Final = Authority(work, "plant", days=400)
        self._counts: list[int] = []  # that the gateway has shown, and must therefore deliver

    def installs(self) -> str:
        run = self.machine.run
        self._start_environment()
        output = run("dpkg", "--force-unsafe-io", "-i", "/srv/1.deb")
        code = re.search(r"#code=(\S+)", output)
        assert code is not None, output

        def response() -> str:
            text = run("python3", "-c", FIRST_ADMINISTRATOR, code[1])
            return "" if text.startswith("503") else text

        text = until(response, "the console responds", within_s=WAIT_S)
        assert text.startswith("20"), text
        output = run("systemd-sysusers")
        assert "onflict" not in output, output
        assert "dialout" in run("id", "edge-gateway")
        return "the printed address creates the administrator; no conflict of groups"

    def delivers(self) -> str:
        run, root = self.machine.run, self.machine.root
        self.configure(CONFIG)
        self._renew()
        run("chgrp", "edge-gateway", KEY, LINK_PASSWORD)
        run("chmod", "640", KEY, LINK_PASSWORD)
        # a file that only a group of the unit may read, as with ssl-cert
        run("groupadd", "certificates")
        run("install", "-m", "640", "-g", "certificates", "/etc/mosquitto/plant.pem", ETC)
        drop_in = root / "etc/systemd/system/edge-gateway.service.d/groups.conf"
        drop_in.parent.mkdir()
        drop_in.write_text("[Service]\nSupplementaryGroups=certificates\n")
        run("systemctl", "daemon-reload")
        run("systemctl", "restart", "edge-gateway")
        self.wait_for_values()
        self._wait_until_up("links", "sensors")
        output = run("gateway", "check", ETC)
        assert "no errors" in output, output
        assert "in memory" not in output, output
        assert not self._file_warnings(), self._file_warnings()
        return "over mutual TLS; `check` accepts root's credential and the unit's group"

    def names_the_files(self) -> str:
        self._renew()
        until(lambda: len(self._file_warnings()) == 2, "health names both files", within_s=WAIT_S)
        output = self.machine.run("sh", "-c", f"gateway check {ETC}; echo exit $?")
        assert "exit 78" in output, output
        for path in (KEY, LINK_PASSWORD):
            assert f"chgrp edge-gateway {path}" in output, output
        self.wait_for_values()
        return self._file_warnings()[0]

    def updates(self) -> str:
        before = self.pid()
        output = self.machine.run("dpkg", "--force-unsafe-io", "-i", "/srv/1.deb")
        assert KEY in output, output
        assert "the previous version is still running" in output, output
        assert self.pid() == before
        self.wait_for_values()
        return "it names the key, and the gateway keeps running"

    def reboots(self) -> str:
        self._write_plant_unit(COUNT_AFTER_REBOOT)
        self._counts.append(self._wait_for_count(1))
        self.machine.shut_down()
        self.machine.boot()
        first = self._wait_for_count(COUNT_AFTER_REBOOT + 1)
        self._counts += [first, self._wait_for_count(first + 30)]
        assert self.machine.show("NRestarts") == "0"
        assert (self._state_of("uplinks", "broker"), self._state_of("links", "sensors")) == ("down", "down")
        assert len(self._file_warnings()) == 2, self._file_warnings()
        assert not any((message["v"] or 0) > COUNT_AFTER_REBOOT for message in self.received())
        return f"the pump is read, and {self.backlog()} values wait"

    def recovers(self) -> str:
        before = self.pid()
        self._follow_advice(KEY)
        self._wait_until_up("uplinks", "broker")
        assert self._state_of("links", "sensors") == "down"
        self._follow_advice(LINK_PASSWORD)
        self._wait_until_up("links", "sensors")
        until(lambda: not self._file_warnings(), "the warnings end", within_s=WAIT_S)
        assert self.pid() == before
        last = self._wait_for_count(COUNT_AFTER_REBOOT + 1)
        expected = {*self._counts, *range(self._counts[1], last + 1)}
        until(lambda: expected <= {message["v"] for message in self.received()}, "all", within_s=WAIT_S)
        return f"each starts by itself; {verify_delivery(self.received(), [])}"

    def purges(self) -> str:
        run = self.machine.run
        run("gateway", "backup", "/srv/backup", "--with-secrets")
        run("systemctl", "stop", "edge-gateway")
        run("gateway", "restore", "/srv/backup", "--force")
        search = (
            "grep",
            "-rlsF",
            "-e",
            PASSWORD,
            "-e",
            self._key_line(),
            "/etc",
            "/var/lib",
            "/opt",
            "/root",
        )
        assert ".before-" in run(*search, check=False), "the restore has left no copy"
        run("dpkg", "--purge", "edge-gateway")
        # the subscriber's unit has the same password
        remaining = [line for line in run(*search, check=False).split() if "subscriber" not in line]
        assert not remaining, remaining
        assert leftovers(self.machine) == "", leftovers(self.machine)
        return "no password and no key, also of a restore's copies"

    def _start_environment(self) -> None:
        """Start the plant, the broker and a subscriber as units, which outlast a reboot."""
        run, root = self.machine.run, self.machine.root
        for path in (self._authority.file, *self._authority.issue("broker", days=400)):
            shutil.copyfile(path, root / "etc/mosquitto" / path.name)
            (root / "etc/mosquitto" / path.name).chmod(0o644)
        (root / "etc/mosquitto/conf.d/appliance.conf").write_text(BROKER + TLS_LISTENER)
        run("mosquitto_passwd", "-c", "-b", "/etc/mosquitto/passwords", "gw", PASSWORD)
        run("chmod", "644", "/etc/mosquitto/passwords")
        run("systemctl", "restart", "mosquitto")
        shutil.copy(HERE / "plant.py", root / "srv/plant.py")
        self._write_plant_unit(0)
        subscribe = (
            f"mosquitto_sub -h 127.0.0.1 -i subscriber -c -q 1 -u gw -P '{PASSWORD}' -t plant/# -F %%p"
        )
        unit = UNIT.format(command=subscribe, output="/srv/heard")
        (root / "etc/systemd/system/subscriber.service").write_text(unit)
        run("systemctl", "enable", "--now", "plant", "subscriber")

    def _write_plant_unit(self, count: int) -> None:
        unit = UNIT.format(
            command=f"python3 /srv/plant.py 5020 /srv/plant.ready {count}", output="/srv/plant.log"
        )
        (self.machine.root / "etc/systemd/system/plant.service").write_text(unit)

    def _renew(self) -> None:
        """Install a new certificate, key and password as root does: the secrets get the mode 600."""
        for path in self._authority.issue("gw", days=400):
            shutil.copyfile(path, self.machine.root / "srv" / path.name)
        self.machine.run("install", "-m", "644", "/srv/gw.pem", ETC)
        self.machine.run("install", "-m", "600", "/srv/gw.key", KEY)
        (self.machine.root / "srv/password").write_text(f"{PASSWORD}\n")
        self.machine.run("install", "-m", "600", "/srv/password", LINK_PASSWORD)

    def _key_line(self) -> str:
        return (self._work / "gw.key").read_text().splitlines()[2]

    def _file_warnings(self) -> list[str]:
        warnings = until(self.status, "the gateway responds", within_s=WAIT_S)["health"]["warnings"]
        return [text for text in warnings if re.match(r"the next start|\w+ \w+ is stopped", text)]

    def _follow_advice(self, path: str) -> None:
        [warning] = [text for text in self._file_warnings() if path in text]
        self.machine.run("sh", "-c", warning.partition("run: ")[2].replace("sudo ", ""))

    def _state_of(self, kind: str, name: str) -> str:
        return next((part["state"] for part in self.status().get(kind, ()) if part["name"] == name), "")

    def _wait_until_up(self, kind: str, name: str) -> None:
        until(lambda: self._state_of(kind, name) == "up", f"{name} is up", within_s=WAIT_S)

    def _wait_for_count(self, least: int) -> int:
        def count() -> int:
            is_ok, body = self.get("/v1/points")
            points = json.loads(body)["points"] if is_ok else []
            value = next((point["value"] for point in points if point["name"] == "pump/count"), None) or 0
            return value if value >= least else 0

        return until(count, f"the pump's count reaches {least}", within_s=WAIT_S)


def main(package: str) -> int:
    """Run the checks on a new machine."""
    table = CheckTable()
    with tempfile.TemporaryDirectory(prefix="edge-gateway-renewal-") as work:
        machine = Machine(cached_root()[0], Path(work))
        try:
            shutil.copy(package, machine.root / "srv/1.deb")
            machine.simulate_synchronised_clock()
            machine.boot()
            steps = Renewal(machine, Path(work))
            table.check("the package installs", steps.installs)
            for label, step in (
                ("values flow", steps.delivers),
                ("root renews a key and a password", steps.names_the_files),
                ("a package update", steps.updates),
                ("a reboot", steps.reboots),
                ("the repair", steps.recovers),
            ):
                table.check(label, step)
            if table.failed:
                print(machine.log("-n", "80"))
            table.check("restore and purge", steps.purges)
        finally:
            machine.shut_down()
    print(f"renewal: {'FAILED: ' + ', '.join(table.failed) if table.failed else 'passed'}")
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
