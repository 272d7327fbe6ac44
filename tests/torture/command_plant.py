"""The surroundings of the command model: troublesome devices, a broker, and their gateway's configuration."""

from __future__ import annotations

import asyncio
import json
import struct
from collections import defaultdict

from tests.aio.memory import Network
from tests.drivers.modbus.rig import Plc
from tests.torture.virtual import packet_size, varint_size

ADDRESSES = {"c0": 0, "c1": 1, "c2": 2, "horn": 3, "follower": 4,
             "sp0": 10, "sp1": 11, "limited": 12, "bridged": 13, "shared": 14}  # fmt: skip
WORD, WORD_AT_START = 20, 0x8100  # the register of b0 to b2; its other bits belong to the device
LIMIT = 10_000  # the device reduces `limited` to this, and rejects more for other set-points
SWITCHES = ("c0", "c1", "c2", "b0", "b1", "b2")  # in the order of their bits on the server
SET_POINTS = ("sp0", "sp1", "limited")
SITE = """\
version: 1
gateway: {name: gw}
http: {listen: "127.0.0.1:0"}
scan: {normal: 5s, fast: 500ms}
links:
  a: {driver: modbus, host: "127.0.0.1:1"}
  b: {driver: modbus, host: "127.0.0.1:2"}
  source: {driver: modbus, host: "127.0.0.1:3"}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
templates:
  machine:
    tags:
      c0: {at: "co:0", write: {queue: every}}
      c1: {at: "co:1", write: {queue: every}}
      c2: {at: "co:2", write: {}}
      horn: {at: "co:3", write: {pulse: 500ms}}
      follower: {at: "co:4", write: {}}
      sp0: {at: "hr:10", type: uint16, write: {max: 20000}}
      sp1: {at: "hr:11", type: uint16, write: {max: 20000, queue: latest}}
      limited: {at: "hr:12", type: uint16, write: {max: 20000, verify: readback}}
      bridged: {at: "hr:13", type: uint16, write: {}}
      shared: {at: "hr:14", type: uint16, write: {}}
      b0: {at: "hr:20", bit: 0, write: {queue: every}}
      b1: {at: "hr:20", bit: 1, write: {queue: every}}
      b2: {at: "hr:20", bit: 2, write: {}}
devices:
  a: {link: a, unit: 1, use: machine, bit_write: rmw}
  b: {link: b, unit: 1, use: machine, bit_write: mask}
  source:
    link: source
    unit: 1
    defaults: {scan: fast}
    tags:
      a-follower: {at: "hr:0", bit: 0}
      a-bridged: {at: "hr:1", type: uint16}
      b-follower: {at: "hr:2", bit: 0}
      b-bridged: {at: "hr:3", type: uint16}
bridge:
  - {from: source/a-follower, to: a/follower}
  - {from: source/a-bridged, to: a/bridged}
  - {from: source/b-follower, to: b/follower}
  - {from: source/b-bridged, to: b/bridged}
uplinks:
  cloud: {kind: mqtt, url: "mqtt://127.0.0.1:4", version: "3.1.1"}
  scada: {kind: sparkplug, url: "mqtt://127.0.0.1:5", version: "3.1.1", group: plant}
publish: [{uplink: scada}]
commands:
  - {uplink: cloud, topic: set, reply: ack}
  - {uplink: scada}
sync: [{match: "*/shared", uplink: cloud, topic: "shadow/{device}", both_changed: newest, within: 20s}]
expose:
  - link: hmi
    unit: 1
    points:
"""
SERVED_AT = {"a": 0, "b": 10}  # one register with the switches, then the set-points


def site_text():
    lines = []
    for device, at in SERVED_AT.items():
        lines += [f"{device}/{tag}: {{at: 'hr:{at}', bit: {n}" for n, tag in enumerate(SWITCHES)]
        lines += [f"{device}/{tag}: {{at: 'hr:{n}', type: uint16" for n, tag in enumerate(SET_POINTS, at + 1)]
    return SITE + "".join(f"      {line}, write: true}}\n" for line in lines)


def now():
    return asyncio.get_running_loop().time()


class Machine(Plc):
    """A device that confirms a write at once, and shows it `lag_s` later."""

    def __init__(self, name, tell):
        super().__init__()
        self.name, self.tell = name, tell
        self.lag_s = 0.0
        self.loses_response = False  # to the next write
        self.reply = Machine._reply
        self.writes = []  # (time, tag, value); for the bits of a register, only changes
        self.states = []  # (time, outputs)
        self._accepted = Plc()  # the registers as they will be when all writes are applied
        self._reset()

    def outputs(self):
        words = self._accepted.registers[1]
        bits = {f"b{n}": words[WORD] >> n & 1 for n in range(16)}
        return {tag: words[at] for tag, at in ADDRESSES.items()} | bits

    def _reset(self):
        for plc in self, self._accepted:
            plc.registers[1] = dict.fromkeys(range(WORD), 0) | {WORD: WORD_AT_START}
        self.states.append((now(), self.outputs()))

    def restart(self, down_s):
        self.network.is_listening = False
        for wire in self.network.wires:
            wire.reset()
        self._reset()
        asyncio.get_running_loop().call_later(down_s, setattr, self.network, "is_listening", True)

    def _reply(self, request):
        response = self.normal_response(request)
        if self.loses_response and request[2][0] > 4:
            self.loses_response = False
            self.tell(f"  {self.name} does not respond")
            return b""
        return response

    def respond(self, unit, pdu):
        function, at, value = struct.unpack_from(">BHH", pdu)
        if function <= 4:
            return super().respond(unit, pdu)
        if at in {ADDRESSES["sp0"], ADDRESSES["sp1"]} and value > LIMIT:
            return bytes((function | 0x80, 3))
        before = self.outputs()
        response = self._accepted.respond(unit, pdu)
        for tag, value in self.outputs().items():
            if ADDRESSES.get(tag) == at or value != before[tag]:
                self.writes.append((now(), tag, value))
                self.tell(f"  {self.name}/{tag} receives {value}")
        words = self._accepted.registers[1]
        words[ADDRESSES["limited"]] = min(words[ADDRESSES["limited"]], LIMIT)
        self.states.append((now(), self.outputs()))
        asyncio.get_running_loop().call_later(self.lag_s, self.registers[1].update, dict(words))
        return response


class Broker:
    """The broker's side of MQTT 3.1.1, for one gateway."""

    def __init__(self):
        self.network = Network(self._on_data)
        self.responses = defaultdict(list)  # (time, response) by the command's id
        self._subscriber = None

    def publish(self, topic, payload):
        data = payload if isinstance(payload, bytes) else json.dumps(payload).encode()
        body = struct.pack(">H", len(topic)) + topic.encode() + data
        high, low = divmod(len(body), 128)
        self._subscriber.feed(bytes([0x30, low | 0x80, high] if high else [0x30, low]) + body)

    def _on_data(self, wire, data):
        while data:
            size = packet_size(data)
            self._on_packet(wire, data[0], data[1 + varint_size(data) : size])
            data = data[size:]

    def _on_packet(self, wire, header, body):
        match header >> 4:
            case 1:  # CONNECT, §3.1
                wire.feed(b"\x20\x02\x00\x00")
            case 3:  # PUBLISH, §3.3
                end = 2 + int.from_bytes(body[:2])
                topic, payload = body[2:end], body[end:]
                if header & 6:
                    wire.feed(b"\x40\x02" + payload[:2])
                    payload = payload[2:]
                if topic == b"ack":
                    response = json.loads(payload)
                    self.responses[response.get("id")].append((now(), response))
            case 8:  # SUBSCRIBE, §3.8
                self._subscriber, granted, at = wire, [], 2
                while at < len(body):
                    at += 3 + int.from_bytes(body[at : at + 2])
                    granted.append(body[at - 1])
                wire.feed(bytes([0x90, 2 + len(granted), *body[:2], *granted]))
            case 12:  # PINGREQ, §3.12
                wire.feed(b"\xd0\x00")
