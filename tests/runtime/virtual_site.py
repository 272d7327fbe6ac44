"""The production gateway in virtual time: the real runtime, journal, driver and MQTT session, with no
network.

Devices and broker are peers on in-memory links, and can be taken offline. Unlike on a `Machine`, the gateway
shares the event loop of the test, which can therefore call its parts, and nothing is delayed.
"""

from __future__ import annotations

import asyncio
import itertools
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import msgspec

from examples.deduplicate import Deduplicator
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import LoopClock, Network, Wire
from tests.disk.small import SmallDisk
from tests.drivers.modbus.rig import Plc
from tests.simulation.gateway import network
from tests.simulation.gateway.threads import LoopEnvironment

PLANT_PORT: Final = 502
BROKER_PORT: Final = 1883
GATEWAY: Final = "gw"


class SteppingClock(LoopClock):
    """A wall clock whose time and synchronisation state the test can set."""

    def __init__(self) -> None:
        super().__init__()
        self.synchronised = True

    def is_synchronised(self) -> bool:
        return self.synchronised

    def set_wall_ns(self, wall_ns: int) -> None:
        """Step the wall clock, like `date --set`."""
        self.step_ns += wall_ns - self.wall_ns()


class Subscriber:
    """A broker and its subscriber in one: it accepts every message and verifies the values."""

    def __init__(self, plant: CountingPlc) -> None:
        self.network = Network(self._on_data)
        self.deduplicator = Deduplicator(one_message=True)
        self.connects = 0
        self.values = 0
        self.statuses: list[dict[str, Any]] = []  # the most recent ones
        self.rows: list[dict[str, Any]] = []  # filled only if `is_keeping`
        self.is_keeping = False
        self._plant = plant
        self._early: dict[Wire, bytes] = {}

    def _on_data(self, wire: Wire, data: bytes) -> None:
        wire.sent.clear()
        data = self._early.pop(wire, b"") + data
        while (size := packet_size(data)) is not None and size <= len(data):
            self._packet(wire, data[:size])
            data = data[size:]
        if data:
            self._early[wire] = data

    def _packet(self, wire: Wire, packet: bytes) -> None:
        """Handle a packet. Its type is the upper half of the first byte (MQTT 3.1.1 §2.2.1)."""
        kind, flags = packet[0] >> 4, packet[0] & 0xF
        if kind == 1:  # CONNECT → CONNACK, §3.2
            self.connects += 1
            wire.feed(b"\x20\x02\x00\x00")
        elif kind == 3:  # PUBLISH, §3.3
            body = packet[1 + varint_size(packet) :]
            (length,) = struct.unpack_from(">H", body)
            topic, rest = body[2 : 2 + length].decode(), body[2 + length :]
            if flags >> 1 & 3:  # PUBACK, §3.4
                wire.feed(b"\x40\x02" + rest[:2])
                rest = rest[2:]
            self._message(topic, msgspec.json.decode(rest), is_retained=False)
        elif kind == 8:  # SUBSCRIBE → SUBACK, §3.9
            body, at, count = packet[1 + varint_size(packet) :], 2, 0
            while at < len(body):  # each filter has a length and a QoS
                at, count = at + 3 + int.from_bytes(body[at : at + 2]), count + 1
            wire.feed(bytes([0x90, 2 + count]) + body[:2] + bytes(count))
        elif kind == 12:  # PINGREQ → PINGRESP, §3.13
            wire.feed(b"\xd0\x00")

    def _message(self, topic: str, payload: dict[str, Any], *, is_retained: bool) -> None:
        if not topic.startswith("plant/"):
            self.deduplicator.status(GATEWAY, payload, is_retained=is_retained)
            self.statuses[:] = [*self.statuses[-3:], payload]
            return
        if not self.deduplicator.accept(GATEWAY, topic, payload["e"], payload["n"], payload.get("p", 0)):
            return
        self.values += 1
        if "count" in payload["v"] and payload["v"]["count"] is not None:
            unit = int(topic.rpartition("/d")[2])
            assert payload["v"]["double"] == 2 * payload["v"]["count"] % 65536, payload
            assert payload["v"]["count"] <= self._plant.counts[unit], payload
        if self.is_keeping:
            self.rows.append(payload)


class CountingPlc(Plc):
    """Register 0 counts the reads, register 1 is twice that."""

    def __init__(self, *units: int) -> None:
        super().__init__(*units)
        self.counts = dict.fromkeys(units, 0)
        self.scans_ns: list[int] = []  # filled only if `is_keeping`
        self.is_keeping = False

    def respond(self, unit: int, pdu: bytes) -> bytes:
        self.asked.clear()
        self.network.wire.sent.clear()
        if pdu[:3] == b"\x03\x00\x00":
            self.counts[unit] += 1
            if self.is_keeping:
                self.scans_ns.append(asyncio.get_running_loop().now_ns)  # type: ignore[attr-defined]  # virtual
            count = self.counts[unit]
            self.registers[unit] |= {0: count >> 16, 1: count & 0xFFFF, 2: 2 * count % 65536}
        return super().respond(unit, pdu)


def varint_size(data: bytes) -> int:
    return next((n for n in range(1, 5) if n < len(data) and not data[n] & 0x80), 0)


def packet_size(data: bytes) -> int | None:
    """Return the size of the packet, or None if its length is incomplete.

    The length has seven bits per byte, least significant first (MQTT 3.1.1 §2.2.3).
    """
    size = varint_size(data)
    if not size:
        return None
    return 1 + size + sum((data[1 + n] & 0x7F) << 7 * n for n in range(size))


class _WiredNetwork(network.Network):
    """Connects the gateway to the scripted peer of each port."""

    def __init__(self, site: VirtualSite) -> None:
        super().__init__()
        self._site = site

    async def create_connection(self, factory: Any, host: str, port: Any, **options: Any) -> Any:
        peer = self._site.networks.get(port)
        if peer is None:
            return await super().create_connection(factory, host, port, **options)
        peer.wires[:] = [wire for wire in peer.wires if wire.is_open]
        peer.attempts_ns.clear()
        return await peer._connect(factory, host, port, **options)


class SiteEnvironment(LoopEnvironment):
    """Listens on the simulated network of the running loop."""

    def server_socket(self, family: int, kind: int) -> Any:
        return network.ServerSocket(asyncio.get_running_loop().network, family, kind)


SITE: Final = """\
version: 1
gateway: {{name: {name}}}
http: {{listen: "127.0.0.1:8080"}}
journal: {{commit: 20ms, unsynchronised: {unsynchronised}}}
links:
  plc: {{driver: modbus, host: "127.0.0.1:{plant}"}}
scan: {{slow: {scan}}}
templates:
  meter:
    defaults: {{scan: slow}}
    tags:
      count: {{at: "hr:0", type: uint32, atomic: row}}
      double: {{at: "hr:2", type: uint16, atomic: row}}
devices:
{devices}
uplinks:
  broker: {{kind: mqtt, url: "mqtt://127.0.0.1:{broker}", version: "3.1.1"}}
publish:
  - uplink: broker
    topic: "plant/{{device}}"
    report: {{on: scan}}
    buffer: {{keep: 1h}}
    fields: {{v: value, q: quality, t: time, ts: time_origin, tq: time_quality, e: epoch, n: seq}}
"""


class VirtualSite:
    """A gateway between a simulated PLC with several units and a subscriber."""

    def __init__(
        self,
        folder: Path,
        *,
        units: int = 2,
        scan: str = "1s",
        unsynchronised: str = "mark",
    ) -> None:
        self.state = folder / "state"
        self.config = folder / "config"
        self.config.mkdir(parents=True)
        devices = "\n".join(
            f"  d{unit}: {{link: plc, unit: {unit}, use: meter}}" for unit in range(1, units + 1)
        )
        text = SITE.format(
            name=GATEWAY,
            plant=PLANT_PORT,
            broker=BROKER_PORT,
            scan=scan,
            devices=devices,
            unsynchronised=unsynchronised,
        )
        (self.config / "gateway.yaml").write_text(text)
        self.plant = CountingPlc(*range(1, units + 1))
        self.subscriber = Subscriber(self.plant)
        self.clock = SteppingClock()
        self.disk = SmallDisk()
        self.networks = {PLANT_PORT: self.plant.network, BROKER_PORT: self.subscriber.network}
        self.environment_class = SiteEnvironment
        self._runs = itertools.count()
        self.gateway: Gateway

    @asynccontextmanager
    async def running(self, *, exit_code: int = 0) -> AsyncIterator[Gateway]:
        """Run the gateway for the duration of the block, then stop it cleanly."""
        _WiredNetwork(self)
        with self.environment_class(
            seed=next(self._runs), clock=self.clock, filesystem=self.disk
        ).as_current():
            self.gateway = Gateway(self.config, state=self.state)
            task = asyncio.create_task(self.gateway.run(load(self.config, kinds(state=self.state))))
            try:
                yield self.gateway
            finally:
                self.gateway._stop.set()
                code = await task
            assert code == exit_code
