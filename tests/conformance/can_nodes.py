"""Raw CAN, J1939 and CANopen nodes for the conformance suite, behind an slcan adapter on TCP."""

import asyncio
import math
import struct
from functools import partial

from driver_conformance import (
    FLOW,
    LEVEL,
    NEIGHBOUR,
    SETPOINT,
    Adapter,
    Cable,
    Extreme,
    OutputTag,
    WriteFault,
    listen,
)
from drivers.can.canopen.simulated_node import SimulatedNode, simulated_object
from drivers.can.wire.canopen.network import State
from gateway.core.command import Outcome
from tests.conformance.memory_state import switch

PERIOD_S = 0.5
ADAPTER_REJECTS, ADAPTER_SILENT = b"\a", b""


class Bus(Adapter):
    """Base class for nodes behind the adapter.

    Subclasses define `periodic_frames()` and `receive(identifier, data)`.
    """

    async def start(self, stack):
        self.writer = None
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()
        stack.callback(asyncio.create_task(self.repeat()).cancel)

    def link(self):
        channel = f"socket://127.0.0.1:{self.cable.port}"
        return {"driver": "can", "interface": "slcan", "channel": channel, "options": {"sleep_after_open": 0}}

    def silence(self):
        self.is_silent = True

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        self.is_silent = self.is_flow_silent = False
        self.write_fault = None
        self.cable.repair()

    def outages(self):
        return self.silence, self.cable.cut

    def silence_part(self):
        self.is_flow_silent = True

    remove_point = silence_part

    def request_count(self):
        return self.requests

    def write_faults(self):
        return [
            WriteFault(name=name, outcome=Outcome.UNKNOWN, arm=partial(setattr, self, "write_fault", reply))
            for name, reply in (("adapter error", ADAPTER_REJECTS), ("no acknowledgement", ADAPTER_SILENT))
        ]

    def send(self, identifier, data):
        if self.writer is not None and not self.writer.is_closing() and not self.is_silent:
            head = f"T{identifier:08X}" if identifier > 0x7FF else f"t{identifier:03X}"
            self.writer.write(f"{head}{len(data)}{data.hex().upper()}\r".encode())

    async def repeat(self):
        while True:
            await asyncio.sleep(PERIOD_S)
            for identifier, data in self.periodic_frames():
                self.send(identifier, data)

    async def serve(self, reader, writer):
        self.writer, self.requests = writer, 0
        while True:
            line = (await reader.readuntil(b"\r")).decode()[:-1]
            if line[:1] in {"t", "T"} and not self.is_silent:
                end = 4 if line[0] == "t" else 9
                self.requests += 1
                if self.write_fault in {ADAPTER_REJECTS, ADAPTER_SILENT}:
                    writer.write(self.write_fault)
                    continue
                writer.write(b"z\r" if line[0] == "t" else b"Z\r")
                self.receive(int(line[1:end], 16), bytes.fromhex(line[end + 1 :]))
                self.record_state()


class RawCanNode(Bus):
    """A raw CAN node that confirms nothing. Its database has no cycle times, like most public ones."""

    stale_after_s = 5
    DATABASE = """VERSION ""
BU_: Node Gateway
BO_ 257 Tank: 1 Node
 SG_ level : 0|8@1+ (1,0) [0|255] "" Gateway
BO_ 258 Pipe: 1 Node
 SG_ flow : 0|8@1+ (1,0) [0|255] "" Gateway
BO_ 259 Nan: 4 Node
 SG_ nan : 0|32@1- (1,0) [0|0] "" Gateway
BO_ 260 AboveDouble: 8 Node
 SG_ above_double : 0|64@1- (1,0) [0|0] "" Gateway
BO_ 261 Largest: 8 Node
 SG_ largest : 0|64@1+ (1,0) [0|0] "" Gateway
BO_ 513 Settings: 2 Gateway
 SG_ setpoint : 0|8@1+ (1,0) [0|255] "" Node
 SG_ neighbour : 8|8@1+ (1,0) [0|255] "" Node
BO_ 514 Hoist: 4 Gateway
 SG_ brake : 0|1@1+ (1,0) [0|1] "" Node
 SG_ light : 1|1@1+ (1,0) [0|1] "" Node
 SG_ speed : 8|8@1+ (1,0) [0|255] "" Node
 SG_ jog : 16|8@1+ (1,0) [0|255] "" Node
 SG_ torque : 24|8@1+ (1,0) [0|255] "" Node
BO_ 515 Charger: 2 Gateway
 SG_ current : 0|8@1+ (1,0) [0|255] "" Node
 SG_ voltage : 8|8@1+ (1,0) [0|255] "" Node
BA_DEF_ SG_ "GenSigStartValue" INT 0 255;
BA_ "GenSigStartValue" SG_ 514 brake 0;
BA_ "GenSigStartValue" SG_ 514 light 0;
BA_ "GenSigStartValue" SG_ 514 speed 5;
BA_ "GenSigStartValue" SG_ 514 jog 2;
BA_ "GenSigStartValue" SG_ 514 torque 3;
BA_ "GenSigStartValue" SG_ 515 current 0;
BA_ "GenSigStartValue" SG_ 515 voltage 4;
SIG_VALTYPE_ 259 nan : 1;
"""
    SIGNALS = (
        ("Tank", LEVEL), ("Pipe", FLOW), ("Nan", "nan"), ("AboveDouble", "above_double"),
        ("Largest", "largest"), ("Settings", SETPOINT), ("Settings", NEIGHBOUR),
    )  # fmt: skip

    async def start(self, stack):
        (self.folder / "machine.dbc").write_text(self.DATABASE)
        self.values = {SETPOINT: 0, NEIGHBOUR: 0}
        self.hoist, self.charger = bytes([0, 5, 2, 3]), bytes([100, 4])  # no node sends these
        self.messages = {259: bytes(4), 260: bytes(8), 261: bytes(8)}
        await super().start(stack)

    def link(self):
        return {**super().link(), "database": "machine.dbc"}

    def device(self):
        tags = {signal: {"at": f"{message}.{signal}"} for message, signal in self.SIGNALS}
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        return {"tags": tags}

    def output_tags(self):
        tags = self.device()["tags"]
        current = {"at": "Charger.current", "expr": "value - 100"}  # its start value is outside its limits
        jog = {"at": "Hoist.jog", "write": {"every": "500ms", "for": "3s"}}
        return {
            SETPOINT: OutputTag.number(tags[SETPOINT], is_set_locally=True),
            NEIGHBOUR: OutputTag.number(tags[NEIGHBOUR]),
            "brake": switch({"at": "Hoist.brake", "type": "bool"}, start_value=False),
            "light": switch({"at": "Hoist.light", "type": "bool"}, start_value=False),
            "speed": OutputTag.number({"at": "Hoist.speed"}, start_value=5),
            "jog": OutputTag.number(jog, start_value=2, end_value=2),
            "current": OutputTag.number(current, start_value=-100),
            "voltage": OutputTag.number({"at": "Charger.voltage"}, start_value=4),
        }

    def device_state(self):
        (bits, speed, jog, torque), (current, voltage) = self.hoist, self.charger
        hoist = {"brake": bool(bits & 1), "light": bool(bits & 2), "speed": speed, "jog": jog}
        charger = {"current": current - 100, "voltage": voltage}
        return self.values | hoist | charger | {"torque": torque, "other bits": bits >> 2}

    def set_value(self, tag, value):
        self.values[tag] = value

    def periodic_frames(self):
        yield 257, bytes([self.values[LEVEL]])
        if not self.is_flow_silent:
            yield 258, bytes([self.values[FLOW]])
        yield from self.messages.items()
        yield 513, bytes([self.values[SETPOINT], self.values[NEIGHBOUR]])  # from the local panel

    def receive(self, identifier, data):
        """A frame always carries both signals, so only a change counts as a write."""
        if identifier == 514:
            self.hoist = data
        elif identifier == 515:
            self.charger = data
        else:
            for tag, value in zip((SETPOINT, NEIGHBOUR), data, strict=True):
                if value != self.values[tag]:
                    self.values[tag] = value
                    self.writes.append((tag, value))

    def extremes(self):
        def extreme(tag, identifier, data, exact):
            return Extreme(tag=tag, send=partial(self.messages.__setitem__, identifier, data), exact=exact)

        return [
            extreme("nan", 259, struct.pack("<f", math.nan), None),
            extreme("above_double", 260, struct.pack("<q", 2**53 + 1), 2**53 + 1),
            extreme("largest", 261, b"\xff" * 8, 2**64 - 1),
        ]


class J1939Node(Bus):
    """A control unit at address 0 with proprietary messages, so the standard's cycle times do not help."""

    stale_after_s = 5
    COMMAND = 0xEF00  # proprietary A

    async def start(self, stack):
        self.values = {"not_available": 0, "error": 0, "reserved": 0}
        await super().start(stack)

    def link(self):
        return {**super().link(), "address": 0xF9}

    def device(self):
        tags = {
            LEVEL: {"at": "pgn:65280:0|8@1+"},
            FLOW: {"at": "pgn:65281:0|8@1+"},
            "not_available": {"at": "pgn:65280:8|8@1+"},
            "error": {"at": "pgn:65280:16|8@1+"},
            "reserved": {"at": "pgn:65280:24|8@1+"},
            SETPOINT: {"at": f"pgn:{self.COMMAND}:0|8@1+", "write": {}},
            NEIGHBOUR: {"at": f"pgn:{self.COMMAND}:8|8@1+", "write": {}},
        }
        return {"source": 0, "tags": tags}

    def output_tags(self):
        jog = {"at": f"pgn:{self.COMMAND}:16|8@1+", "write": {"every": "500ms", "for": "3s"}}
        return super().output_tags() | {"jog": OutputTag.number(jog)}

    def set_value(self, tag, value):
        self.values[tag] = value

    def periodic_frames(self):
        first = bytes([self.values[tag] for tag in (LEVEL, "not_available", "error", "reserved")])
        yield 0x18FF0000, first.ljust(8, b"\xff")
        if not self.is_flow_silent:
            yield 0x18FF0100, bytes([self.values[FLOW]]).ljust(8, b"\xff")

    def receive(self, identifier, data):
        if identifier >> 8 & 0xFFFF == self.COMMAND:
            pairs = zip((SETPOINT, NEIGHBOUR, "jog", *"45678"), data, strict=False)
            self.writes += [(tag, value) for tag, value in pairs if value != 0xFF]  # 0xFF: leave unchanged

    def extremes(self):
        raw = {"not_available": 0xFF, "error": 0xFE, "reserved": 0xFB}
        return [Extreme(tag=tag, send=partial(self.set_value, tag, value)) for tag, value in raw.items()]


class CanOpenNode(Bus):
    """An operational node with heartbeats. `LEVEL` and `FLOW` are in PDOs that it sends on change."""

    stale_after_s = 8
    NUMBER = 5
    TYPES = (
        (LEVEL, "uint8"), (FLOW, "uint8"), (SETPOINT, "uint8"), (NEIGHBOUR, "uint8"), ("nan", "float32"),
        ("above_double", "int64"), ("largest", "uint64"), ("latin1", "string"),
    )  # fmt: skip

    async def start(self, stack):
        self.keys = {tag: (0x2000 + number, 0) for number, (tag, _) in enumerate(self.TYPES)}
        objects = {
            self.keys[tag]: simulated_object(name, "a" if name == "string" else 0, is_writable=True)
            for tag, name in self.TYPES
        }
        pdos = [[self.keys[LEVEL]], [self.keys[FLOW]]]
        self.node = SimulatedNode(self.NUMBER, objects, sent=pdos, heartbeat_ms=round(PERIOD_S * 1000))
        self.node.state = State.OPERATIONAL
        await super().start(stack)

    def device(self):
        tags = {tag: {"at": f"{self.keys[tag][0]:#x}/0:{name}"} for tag, name in self.TYPES}
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        return {"node": self.NUMBER, "tags": tags}

    def set_value(self, tag, value):
        self.node[self.keys[tag]] = value

    def resume(self):
        super().resume()
        self.is_flow_missing = False

    def remove_point(self):
        self.is_flow_missing = True

    def periodic_frames(self):
        for identifier, data, _ in self.node.on_deadline(self.clock.monotonic_ns()):
            if identifier != 0x280 + self.NUMBER or not (self.is_flow_silent or self.is_flow_missing):
                yield identifier, data

    def receive(self, identifier, data):
        command, index = struct.unpack_from("<BH", data.ljust(8))
        is_flow = command == 0x40 and index == self.keys[FLOW][0]  # an SDO upload
        is_write = command >> 5 == 1
        abort_code = 0x06020000 if is_flow and self.is_flow_missing else 0
        if is_write:
            abort_code, outcome = self.write_fault or (0, Outcome.SENT)
            if outcome is not Outcome.REJECTED:
                self.writes += [(tag, data[4]) for tag, key in self.keys.items() if key[0] == index]
        if abort_code:
            self.send(0x580 + self.NUMBER, struct.pack("<BHxI", 0x80, index, abort_code))
        elif abort_code is not None and not (is_flow and self.is_flow_silent):
            for response_identifier, response, _ in self.node.receive((identifier, data, 0), 0):
                self.send(response_identifier, response)

    def extremes(self):
        def extreme(tag, value, exact):
            return Extreme(tag=tag, send=partial(self.set_value, tag, value), exact=exact)

        def send_latin1():
            self.node.objects[self.keys["latin1"]] = simulated_object("bytes", "Größe".encode("latin-1"))

        return [
            extreme("nan", math.nan, None),
            extreme("above_double", 2**53 + 1, 2**53 + 1),
            extreme("largest", 2**64 - 1, 2**64 - 1),
            Extreme(tag="latin1", send=send_latin1, exact="Größe"),
        ]

    def write_faults(self):
        def fault(name, abort_code, outcome):
            return WriteFault(
                name=name, outcome=outcome, arm=partial(setattr, self, "write_fault", (abort_code, outcome))
            )

        return [
            fault("value out of range", 0x06090030, Outcome.REJECTED),
            fault("no response", None, Outcome.UNKNOWN),
            fault("hardware error", 0x06060000, Outcome.UNKNOWN),
        ]
