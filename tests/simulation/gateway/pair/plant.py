"""The devices and the broker of a simulated pair, which note all that they see in the trace.

`plc` returns a new number for each read, so a receiver's value identifies the reading. `meter` counts slowly,
so most of its scans make no record. `bus` is a serial line behind a converter, and has the same counter.
"""

from __future__ import annotations

import asyncio
import json
import struct
from contextlib import closing, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, Self

from examples.deduplicate import Deduplicator
from gateway.core.alarms import Alarms
from gateway.core.pair.duty import Duty
from tests.features.redundancy.machine_rig import MachineRig
from tests.features.redundancy.rig import member_of
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.oracle.pair_facts import (
    ESTABLISHED,
    SCANS_PER_COUNT,
    SPAN_S,
    AlarmEvent,
    Figure,
    Message,
    Reading,
    Request,
    Role,
    Total,
    Upset,
)
from tests.simulation.gateway.parts.modbus import READ, WRITE_ONE, frame, read_frame
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.simulation.gateway.stream import Stream
from tests.simulation.gateway.trace import Note, Trace
from tests.simulation.gateway.write_tap import tap_writes

PORTS = {"plc": 5020, "meter": 5021, "actuator": 5022, "bus": 5023, "broker": 1883}
OUTPUTS = ("setpoint", "valve", "follower", "heartbeat")  # the registers of `actuator`


def site_of(options: dict[str, Any]) -> dict[str, Any]:
    """Return the configuration of both gateways."""
    names = ["plc", "meter", "actuator", *(["bus"] if "bus" in options else [])]
    links = {name: {"driver": "modbus", "host": f"127.0.0.1:{PORTS[name]}"} for name in names}
    devices = {
        name: {"link": name, "unit": 1, "tags": {"count": {"at": "hr:0", "type": "uint16"}}} for name in names
    }
    devices["actuator"]["tags"] = {
        tag: {"at": f"hr:{address}", "type": "uint16", "scan": "slow", "write": {"max": 60000}}
        for address, tag in enumerate(OUTPUTS[:3])
    }
    if "heartbeat" in options:
        devices["actuator"]["heartbeat"] = {"at": "hr:3", "every": "500ms"}
    if "bus" in options:
        links["bus"]["transport"] = "rtu_over_tcp"
    site = {
        "scan": {"normal": f"{options.get('scan', 1) * 1000:g}ms", "slow": "5s"},
        "links": links,
        "devices": devices,
        "uplinks": {"cloud": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{PORTS['broker']}"}},
        "publish": [
            {"uplink": "cloud", "match": "*/count", "topic": "{gateway}/{device}/{tag}", "retain": True}
        ],
        "commands": [{"uplink": "cloud", "match": "actuator/*", "topic": "set", "reply": "ack"}],
        "bridge": [{"from": "meter/count", "to": "actuator/follower"}] if "bridge" in options else [],
    }
    if "figures" in options:
        _add_figures(site)
        _add_total(site, ESTABLISHED if "convert" in options else 0)
    return site


def _add_figures(site: dict[str, Any]) -> None:
    """Give each counter a window, an alarm that lasts, and one that comes and goes."""
    for name in {"meter", "bus"} & site["devices"].keys():
        tags = site["devices"][name]["tags"]
        tags["count"]["alarm"] = {"high": 2}
        tags["used"] = {"expr": "delta(count)", "every": f"{SPAN_S}s"}
        tags["phase"] = {"expr": "count % 8 if count < 24 else 0", "alarm": {"high": 4}}
    site["publish"].append({"uplink": "cloud", "match": "*/used", "topic": "used/{device}/{tag}"})
    site["alarms"] = {"publish": [{"uplink": "cloud", "topic": "alarms"}]}


def _add_total(site: dict[str, Any], established: int) -> None:
    """Add up the meter's increase. Its first step also adds `established`."""
    site["devices"]["meter"]["tags"] |= {
        "parts": {"expr": f"count + {established} if count > 0 else 0"},
        "made": {"expr": "prev + parts - prev(parts)", "start": 0},
    }
    site["publish"].append({"uplink": "cloud", "match": "meter/made", "topic": "total/{tag}"})


class SimulatedPair(MachineRig):
    """The three members and their peers."""

    def __init__(self, seed: int, trace: Trace, folder: Path) -> None:
        self.trace, self.options = trace, trace.site["pair"]
        super().__init__(folder, site_of(self.options), seed=seed, has_peers=False)
        trace.origin_ns = self[1].clock.true_ns()
        for member, machine in self.machines.items():
            machine.clock.drift_ppm = self.options.get(f"drift{member}", 0)
        self.seed = seed
        self.places = {member: member for member in self.machines}  # by number in the consensus
        self.network.on_send = self._on_send
        tap_writes(self.network, self.note)
        self._widths = {1: 1, 2: 1}  # the registers of `plc` that each gateway reads
        self._difference: Upset | None = None
        self._serials = count(1)
        self._deduplicator = Deduplicator()

    async def __aenter__(self) -> Self:
        for name, port in PORTS.items():
            serve = {"broker": self._serve_broker, "bus": self._serve_bus}.get(name)
            await asyncio.start_server(serve or partial(self._serve_device, name), port=port)
        if "convert" not in self.options:
            return await super().__aenter__()
        try:
            await self._start_by_conversion()
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def _start_by_conversion(self) -> None:
        """Let a single gateway count, convert it, and start the members in the order of `convert`."""
        self.note("role", Role(0, 1, "active"))
        await self.start_single("north")
        await asyncio.sleep((SCANS_PER_COUNT + 2) * self.options.get("scan", 1))
        self.convert()
        for member in map(int, str(self.options["convert"])):
            from_s = self.now_s() if member == 1 else 0
            if member == 1:
                await self[1].stop()
            await self[member].start()
            self.note("upset", Upset("stop", member, from_s, self.now_s()))
            await asyncio.sleep(self.options.get("convert_s", 0.5))
        await self.until(self.active)
        await asyncio.sleep(1)

    def install(self, machine: Machine, *, number: int) -> None:
        """Put a machine in the place of the one with the same name."""
        machine.logs.extend(self[machine.name].logs)
        self.machines[machine.name], self.places[number] = machine, machine.name

    def note(self, kind: str, data: object) -> None:
        self.trace.notes.append(Note(self.now_s(), "pair", kind, data))

    def in_command(self) -> tuple[int, ...]:
        """Return the gateways that would write now, even if they are paused."""
        return tuple(member for member in (1, 2) if self.duty(member) in {Duty.ACTIVE, Duty.SINGLE})

    def active_alarms(self, members: tuple[int, ...]) -> list[str]:
        """Return the published alarms that are active on any of these gateways."""
        if "figures" not in self.options:
            return []
        services = [self.ports(member).service(Alarms) for member in members if self[member].has_started]
        return sorted({state.name for service in services for state in service.current() if state.is_active})

    def is_forced(self, member: int) -> bool:
        return self.duty(member) is Duty.ACTIVE and self.service(member).pair.role.is_forced

    def duty(self, member: int) -> Duty | None:
        return super().duty(member) if self[member].has_started else None

    def _on_send(self, stream: Stream, data: bytes) -> None:
        """Note a request when it starts, because no lease limits its time in the network."""
        if (member := stream.host) not in self.machines:
            return
        if stream.port == PORTS["bus"]:
            output, value = "bus", 0
        elif stream.port == PORTS["actuator"] and data[7] != READ:
            function, address, value = struct.unpack(">BHH", data[7:])
            assert function == WRITE_ONE
            output = OUTPUTS[address]
        else:
            return
        self.note(
            "request", Request(self.now_s(), member, output, value, self.in_command(), self.is_forced(member))
        )

    def _read(self, device: str, member: int) -> int:
        step_s = SCANS_PER_COUNT * self.options.get("scan", 1)
        value = next(self._serials) if device == "plc" else int(self.now_s() / step_s)
        self.note("reading", Reading(self.now_s(), member, device, value))
        return value

    def _note_width(self, member: int, registers: int) -> None:
        """Note the periods in which the gateways have different tags, as after the rollback of one."""
        if self._widths[member] == registers:
            return
        self._widths[member] = registers
        if self._difference is None:
            self._difference = Upset("tags", member, self.now_s())
            self.note("upset", self._difference)
        else:
            self._difference.to_s, self._difference = self.now_s(), None

    async def _serve_device(self, name: str, reader: Any, writer: Any) -> None:
        with closing(writer), suppress(EOFError, OSError):
            while True:
                transaction, request = await read_frame(reader)
                function, address, word = struct.unpack(">BHH", request)
                if name == "plc":
                    self._note_width(member_of(writer), word)
                if function == WRITE_ONE:
                    self.registers[address], response = word, request
                    await asyncio.sleep(self.options.get("write_s", 0))
                else:
                    words = self.registers if name == "actuator" else [self._read(name, member_of(writer)), 0]
                    response = struct.pack(f">BB{word}H", READ, 2 * word, *words[address:][:word])
                writer.write(frame(transaction, response))

    async def _serve_bus(self, reader: Any, writer: Any) -> None:
        with closing(writer), suppress(EOFError, OSError):
            while await reader.readexactly(8):
                writer.write(
                    _with_crc(struct.pack(">BBBH", 1, READ, 2, self._read("bus", member_of(writer))))
                )

    async def _serve_broker(self, reader: Any, writer: Any) -> None:
        client = BrokerConnection(writer, lambda topic, data: self._receive(client, topic, json.loads(data)))
        self._clients.append(client)
        with closing(writer), suppress(EOFError, OSError):
            while True:
                await client.serve_packet(reader)

    def _receive(self, client: BrokerConnection, topic: str, body: Any) -> bool:
        if topic == "ack":
            self.note("reply", (body["id"], body["outcome"], body.get("reason")))
        elif topic == "alarms":
            state = body["name"], body["sequence"], body["active"]
            self.note("alarm", AlarmEvent(self.now_s(), member_of(client.writer), *state))
        elif topic.startswith("used/"):
            if body["t"] % (SPAN_S * 1000) == 0:  # otherwise it only states that no span has ended yet
                result = (body["t"] - self.trace.origin_ns // 10**6) / 1000, body["v"], body["q"] == "good"
                self.note(
                    "figure", Figure(self.now_s(), member_of(client.writer), topic.split("/")[1], *result)
                )
        elif topic == "total/made":
            if body["q"] == "good":
                read_s = (body["t"] - self.trace.origin_ns // 10**6) / 1000
                self.note("total", Total(self.now_s(), member_of(client.writer), read_s, body["v"]))
        elif topic == "gateway/north/status":
            self._deduplicator.status("north", body)
        elif topic.startswith("north/") and self._deduplicator.accept("north", topic, body["e"], body["n"]):
            member, device = member_of(client.writer), topic.split("/")[1]
            self.note("message", Message(self.now_s(), member, device, body["v"], client.is_retained))
        return True


def _with_crc(data: bytes) -> bytes:
    crc = 0xFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0xA001 if crc & 1 else 0)
    return data + crc.to_bytes(2, "little")
