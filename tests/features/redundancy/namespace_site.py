"""A pair of real processes with TLS, each in a network namespace, and third-party peers at their switch."""

from __future__ import annotations

import json
import shutil
import subprocess
from contextlib import closing

from examples.deduplicate import Deduplicator
from gateway.cluster.embedded.initialise import initialise_member
from gateway.features.demo.mqtt_client import MqttClient
from gateway.features.demo.ports import free_port
from gateway.features.redundancy.starter import create_pair
from gateway.terminal.control_client import call
from tests.cluster.networks import SUBNET, network
from tests.conversions.ends import ModbusDevice, Remote
from tests.support.peers import LOOPBACK, mosquitto, require
from tests.support.postgres import postgres
from tests.system.process import Gateway
from tests.system.waiting import until

SWITCH = f"{SUBNET}.254"
WITHIN_S = 90
SITE = """
scan: {normal: 200ms}
journal: {unsynchronised: trust}
links:
  plc: {driver: modbus, host: "%(plc)s", timeout: 10s}
  station: {driver: iec104, host: "%(station)s"}
  rtu: {driver: dnp3, host: "%(rtu)s"}
devices:
  plc:
    link: plc
    unit: 1
    tags:
      count: {at: "hr:0", type: int16}
      setpoint: {at: "hr:1", type: int16, write: {min: 0, max: 9999, verify: none}}
  station:
    link: station
    common_address: 1
    tags:
      count: {at: 2, type: M_ME_NB_1}
      setpoint: {at: 1, type: M_ME_NB_1, write: {at: 10001, min: 0, max: 9999, verify: none}}
  rtu:
    link: rtu
    remote: 10
    tags:
      count: {at: "ai:0"}
      setpoint: {at: "ao:1", write: {min: 0, max: 9999, verify: none}}
uplinks:
  broker: {kind: mqtt, url: "mqtt://%(broker)s"}
  db: %(db)s
publish:
  - {uplink: broker, match: "*/count", topic: "{gateway}/{device}/{tag}", retain: true}
  - {uplink: db, match: "*/count"}
commands: [{uplink: broker, topic: "set/{device}/{tag}", reply: "ack/{device}/{tag}"}]
"""


class NamespaceSite:
    """pymodbus is on a shared link, and c104 and opendnp3 are on exclusive ones. `stack` ends everything."""

    def __init__(self, folder, stack):
        for peer in ("socat", "pymodbus", "c104", "opendnp3"):
            require(peer)
        self.network = stack.enter_context(network((1, 2, 3)))
        stack.enter_context(self.network.entered())
        site = self._start_peers(folder, stack)
        self.values = {name: [] for name in self.devices}  # at the subscriber
        self.replies = []
        self._deduplicator = Deduplicator()
        self.members = {member: Gateway(folder / str(member)) for member in self.network.numbers}
        configs = create_pair(folder / "pair", "north", list(map(self.network.host, self.members)), days=365)
        for (member, gateway), config in zip(self.members.items(), configs, strict=True):
            shutil.copytree(config, gateway.config_dir, dirs_exist_ok=True)
            with (gateway.config_dir / "gateway.yaml").open("a") as file:
                file.write(site if member != 3 else "")
            gateway.state.mkdir()
            initialise_member(gateway.config_dir, gateway.state, is_joining=False)
            stack.callback(gateway.kill)
        self.start(*self.members)

    def _start_peers(self, folder, stack):
        """Start the peers, and return the configuration for them."""
        ports = {name: free_port() for name in ("plc", "station", "rtu")}
        self.devices = {
            "plc": ModbusDevice(stack, ports["plc"], []),
            "station": Remote(
                "c104_ends", "Device", stack, ports["station"], [("scaled", 1, 0), ("scaled", 2, 0)]
            ),
            "rtu": Remote("opendnp3_ends", "Device", stack, ports["rtu"], [("ai", 0, 0), ("ao", 1, 0)]),
        }
        self.database = stack.enter_context(postgres()).create_database()
        ports |= {"broker": stack.enter_context(mosquitto(folder)).port, "db": self.database.server.port}
        for port in ports.values():  # the peers listen only on the loopback address
            command = ["socat", f"TCP-LISTEN:{port},bind={SWITCH},fork,reuseaddr", f"TCP:{LOOPBACK}:{port}"]
            stack.callback(stack.enter_context(subprocess.Popen(command)).kill)
        self.client = stack.enter_context(
            closing(MqttClient(host=LOOPBACK, port=ports["broker"], client_id="test"))
        )
        self.client.connect(timeout_s=WITHIN_S)
        self.client.subscribe("#", timeout_s=WITHIN_S)
        uplink = json.dumps(self.database.uplink(folder)).replace(LOOPBACK, SWITCH)
        return SITE % ({name: f"{SWITCH}:{port}" for name, port in ports.items()} | {"db": uplink})

    def start(self, *members):
        for member in members:
            self.members[member].launch(*self.network.command_prefix(member))
        self.until(lambda: all("gateway runs" in self.members[member].log for member in members), "the start")

    def request(self, member, method, path, **query):
        return json.loads(call(method, path, self.members[member].state, query, timeout_s=WITHIN_S))

    def until(self, condition, description):
        """Receive messages until a condition is true, and return its result."""

        def poll():
            for message in self.client.messages(wait_s=0.1):
                self._receive(message.topic, json.loads(message.payload))
            return condition()

        def report():
            return "\n\n".join([description, *(gateway.log[-2000:] for gateway in self.members.values())])

        return until(poll, report, within_s=WITHIN_S)

    def _receive(self, topic, body):
        if topic.startswith("ack/") and body["outcome"] != "accepted":
            self.replies.append(body)
        elif topic == "gateway/north/status":
            self._deduplicator.status("north", body)
        elif topic.startswith("north/") and self._deduplicator.accept("north", topic, body["e"], body["n"]):
            self.values[topic.split("/")[1]].append(body["v"])

    def rows(self, device):
        """Return the values of a device in the database."""
        if not self.database.query("SELECT 1 WHERE to_regclass('gateway.readings') IS NOT NULL"):
            return []
        query = "SELECT value FROM gateway.readings WHERE gateway = 'north' AND device = $1"
        return [value for (value,) in self.database.query(query, device)]

    def send(self, device, value):
        """Send a command, and return its id, which is derived from its value."""
        identity = f"{device}-{value}"
        payload = json.dumps({"v": value, "id": identity}).encode()
        self.client.publish(f"set/{device}/setpoint", payload, timeout_s=WITHIN_S)
        return identity

    def command(self, device, value):
        """Send a command, and return the reply."""
        start, identity = len(self.replies), self.send(device, value)
        return self.until(
            lambda: [r for r in self.replies[start:] if r["id"] == identity], f"reply to {identity}"
        )[0]
