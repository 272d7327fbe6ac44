"""A gateway with every kind of stored state, and helpers to inspect it as its users do."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Final

from gateway.fleet.rollout import Policy
from tests.appliance.appliance import CONFIG, HERE, WAIT_S
from tests.appliance.machine import until
from tests.appliance.member import FleetMember
from tests.appliance.operated import USER_PASSWORD, OperatedAppliance
from tests.appliance.run import PROGRAM

SERVER: Final = "https://127.0.0.1:7443"
MEMBER: Final = "/srv/member"  # state of another gateway in the fleet, which the replacement does not affect
BACKLOG: Final = 50
HL7: Final = "MSH|^~\\&|WARD|H|LAB|H|20260101120000||ORM^O01|{}|P|2.5\rPID|1||4711||Doe^Jane\r"
SEND_HL7: Final = """
import socket, sys
with socket.create_connection(("127.0.0.1", 2575), 30) as ward:
    ward.sendall(b"\\x0b" + sys.argv[1].encode() + b"\\x1c\\r")
    print(ward.recv(4096))
"""
TAGS: Final = """\
    tags:
      count: {at: "hr:0", type: uint32, scan: fast}
      sp: {at: "hr:2", type: uint16, write: {}}
      run: {at: "hr:3", type: uint16, write: {}}
      level: {at: "hr:4", type: uint16, alarm: {high: 5}}
      heat: {at: "hr:5", type: uint16, alarm: {high: 5}}
      flow: {at: "hr:6", type: uint16}
"""
EVERYTHING: Final = (
    re.sub(r"    tags: .*\n", TAGS, CONFIG)
    .replace("commit: 20ms", "commit: 20ms, history: {keep: 1d}")
    .replace('match: "*/*"', "match: pump/count")
    + """\
alarms: {own: false}  # they depend on how long the test takes
console: {listen: "0.0.0.0:8443"}
documents:
  sources: {ward: {driver: hl7, listen: "127.0.0.1:2575"}}
  destinations: {lab: {driver: folder, path: /var/lib/edge-gateway/out}}
  routes: [{to: lab}]
cluster: {name: lab, member: 1, members: {1: "127.0.0.1:7400"}}
storage:
fleet:
  ask: 1s
  server: {listen: "127.0.0.1:7443", repository: /srv/repository}
"""
)


class FullSite(FleetMember, OperatedAppliance):
    """A fully configured gateway.

    The attributes hold the credentials that users and programs keep elsewhere.
    """

    application_secret = ""
    enrolment_token = ""

    def install(self, package: Path) -> str:
        shutil.copy(package, self.machine.root / "srv/1.deb")
        shutil.copy(HERE / "console_client.py", self.machine.root / "srv")
        self.start_environment()
        self.machine.apt("install", "/srv/1.deb")
        return self.machine.run("gateway", "--version").strip()

    def start_member(self) -> None:
        self.machine.run("systemd-run", "--unit=member", "gateway", "fleet", "agent", "--state", MEMBER)

    def configures_everything(self) -> str:
        run = self.machine.run
        self.repository.renew()
        self.configure(EVERYTHING)
        run("install", "-d", "-o", "edge-gateway", "/var/lib/edge-gateway/out")
        self.gateway("cluster", "init", "/etc/edge-gateway")
        run("systemctl", "restart", "edge-gateway")
        self.wait_for_values()
        self.trust_console()
        return "device, uplink, history, alarms, documents, console with TLS, storage, fleet server"

    def is_used_by_operators(self) -> str:
        self.machine.run("sh", "-c", f"echo '{USER_PASSWORD}' | gateway user add anna --role administrator")
        session = self.log_in("anna")
        program = {"name": "audit", "role": "administrator", "reads_documents": True}
        self.token = self.request("POST", "/tokens", program, session)["token"]
        self.request(
            "POST", "/users", {"name": "otto", "role": "operator", "password": USER_PASSWORD}, session
        )
        self.request("PUT", "/config/secrets/webhook", {"value": "set in the console"}, session)
        until(self._is_change_over, "the end of the change's probation", within_s=4 * WAIT_S)
        self.request("POST", "/commands/pump/sp", {"value": 7}, self.log_in("otto"))
        self.gateway("inhibit", "pump/run", "--why", "valve 7 is open")
        self.gateway("substitute", "pump/flow", "12", "--why", "the sensor is away")
        self.wait_for("pump/heat:high", "alarms")
        self.gateway("alarms", "acknowledge", "pump/level:high")
        self.gateway("alarms", "shelve", "pump/heat:high", "--for", "4h", "--why", "known")
        return "users, a token, a secret, a command, interventions, an acknowledged and a shelved alarm"

    def _is_change_over(self) -> bool:
        """Return whether the last change is committed. Until then, a start from a backup would revert it."""
        return self.request("GET", "/config/change") is None

    def is_used_by_programs(self) -> str:
        run = self.machine.run
        self.gateway("documents", "hold", "lab")
        for number in (1, 2):
            assert "MSA|AA" in run("python3", "-c", SEND_HL7, HL7.format(number))
        add = ("app", "add", "mes", "--may", "read,write recipe*")
        self.application_secret = until(
            lambda: re.search(r"secret: (\S+)", self.gateway(*add, check=False)), "the store", within_s=WAIT_S
        )[1]
        self.writes_to_the_store()
        return "two documents wait; an application has written to the store"

    def writes_to_the_store(self) -> None:
        self.machine.run("/opt/edge-gateway/bin/python", "-c", PROGRAM, self.application_secret)

    def manages_a_fleet(self) -> str:
        self.wait_for("No gateways are waiting", "fleet", "admit")
        create = f"gateway fleet token create --group plants --url {SERVER} 2>/dev/null"
        self.machine.run("sh", "-c", f"umask 077; {create} >/srv/token; mkdir {MEMBER}")
        self.gateway("fleet", "pair", "--token-file", "/srv/token", "--name", "well-3", "--state", MEMBER)
        self.enrolment_token = self.machine.run("sh", "-c", create)
        shipped = HERE.parents[1] / "translation_maps/can/cia406-encoder.yaml"
        files = {shipped.name: shipped.read_bytes()}
        rollout = self.repository.roll_out("maps", "encoders", "1", files, policy=Policy(watch_s=1))
        self.wait_for("encoders", "fleet", "status")
        self.gateway("fleet", "stop", str(rollout.number), "--why", "not before Monday")
        return "a member, an unused enrolment token and a stopped roll-out"

    def gets_a_backlog(self) -> str:
        self.machine.run("systemctl", "stop", "mosquitto")
        until(lambda: self.backlog() >= BACKLOG, "a backlog", within_s=WAIT_S)

        def is_down() -> bool:  # reported only after a grace period, and stable from then on
            components = self.request("GET", "/status")["components"]
            return any(
                part["state"] == "down" and "has been disconnected" in part["reason"] for part in components
            )

        until(is_down, "the uplink is reported as down", within_s=WAIT_S)
        return f"{self.backlog()} values are queued"
