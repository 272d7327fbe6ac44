"""A Modbus TCP device for the conformance suite."""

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
from gateway.core.command import Outcome
from tests.conformance.memory_state import memory_state, pulsed, switch

ADDRESSES = {LEVEL: 0, SETPOINT: 1, NEIGHBOUR: 2, FLOW: 200, "beside_flow": 201}
EXTREMES = {  # tag: address, keys, registers, exact value
    "nan": (10, {"type": "float32"}, struct.pack(">f", math.nan), None),
    "infinity": (12, {"type": "float32"}, struct.pack(">f", math.inf), None),
    "above_double": (14, {"type": "int64"}, struct.pack(">q", 2**53 + 1), 2**53 + 1),
    "largest": (18, {"type": "uint64"}, b"\xff" * 8, 2**64 - 1),
    "latin1": (22, {"type": "string", "length": 3}, "Größe\0".encode("latin-1"), "Größe"),
    "no_date": (25, {"type": "ymdhms"}, struct.pack(">6H", 65535, 13, 32, 0, 0, 0), None),
    "last_date": (31, {"type": "unix32"}, b"\xff" * 4, "2106-02-07T06:28:15Z"),
}
# offsets in the memory, whose last byte holds the coils
NUMBERS = {SETPOINT: 3, NEIGHBOUR: 5, "high_byte": 80, "low_byte": 81}
BITS = {"brake": (83, 0), "light": (83, 1), "horn": (82, 1), "valve": (-1, 0), "bell": (-1, 1)}
ILLEGAL_ADDRESS, ILLEGAL_VALUE, DEVICE_FAILURE, ACKNOWLEDGE, TARGET_SILENT = 2, 3, 4, 5, 11


class ModbusDevice(Adapter):
    stale_after_s = 8
    timeout_fails_device = True
    bit_write = "rmw"

    async def start(self, stack):
        self.memory = bytearray(1024)
        self.memory[50:62] = struct.pack(">6H", 2020, 1, 1, 0, 0, 0)
        self.memory[82:84] = b"\xa4\x58"  # bits that no tag has
        self.requests = 0
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()

    def link(self):
        return {"driver": "modbus", "host": f"127.0.0.1:{self.cable.port}"}

    def device(self):
        tags = {tag: {"at": f"hr:{address}", "type": "uint16"} for tag, address in ADDRESSES.items()}
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        tags |= {tag: {"at": f"hr:{address}", **keys} for tag, (address, keys, _, _) in EXTREMES.items()}
        return {"unit": 1, "bit_write": self.bit_write, "tags": tags}

    def output_tags(self):
        tags = self.device()["tags"]
        return {
            SETPOINT: OutputTag.number(tags[SETPOINT], is_set_locally=True),
            NEIGHBOUR: OutputTag.number(tags[NEIGHBOUR]),
            "high_byte": OutputTag.number(
                {"at": "hr:40", "type": "uint8", "byte": "high"}, is_set_locally=True
            ),
            "low_byte": OutputTag.number({"at": "hr:40", "type": "uint8", "byte": "low"}),
            "word": OutputTag(
                keys={"at": "hr:40", "type": "uint16", "write": {}},
                values=(0x0203, 0x0405, 0x3301, 0x0100),
                parts=lambda word: {"high_byte": word >> 8, "low_byte": word & 0xFF},
            ),
            "brake": switch({"at": "hr:41", "type": "bool", "bit": 0}),
            "light": switch({"at": "hr:41", "type": "bool", "bit": 1}),
            "horn": pulsed({"at": "hr:41", "type": "bool", "bit": 9}),
            "valve": switch({"at": "co:0"}),
            "bell": pulsed({"at": "co:1"}),
        }

    def device_state(self):
        return memory_state(self.memory, numbers=NUMBERS, bits=BITS)

    def set_value(self, tag, value):
        if tag in ADDRESSES:
            self.store(ADDRESSES[tag], value.to_bytes(2))
        else:
            self.memory[NUMBERS[tag]] = value

    def store(self, address, data):
        self.memory[2 * address : 2 * address + len(data)] = data

    async def slow_devices(self, line, *, devices, tags):
        self.memory += bytes(400 * tags)
        self.cable.line = line
        line.set_values = lambda value: self.store(512, value.to_bytes(2) * 200 * tags)
        keys = {f"t{n}": {"at": f"hr:{512 + 200 * n}", "type": "uint16"} for n in range(tags)}
        return [{"unit": 1 + n, "tags": keys} for n in range(devices)]

    def lose_link(self):
        self.cable.cut()

    def silence(self):
        self.is_silent = True

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        self.is_silent = self.is_flow_silent = self.is_flow_missing = self.is_unit_unreachable = False
        self.is_failing = False
        self.write_fault = None
        self.cable.repair()

    def outages(self):
        return self.silence, self.cable.cut, self.withhold_values, partial(setattr, self, "is_failing", True)

    def silence_part(self):
        self.is_flow_silent = True

    def remove_point(self):
        self.is_flow_missing = True

    def request_count(self):
        return self.requests

    def withhold_values(self):
        self.is_unit_unreachable = True

    def extremes(self):
        return [
            Extreme(tag=tag, send=partial(self.store, address, data), exact=exact)
            for tag, (address, _, data, exact) in EXTREMES.items()
        ]

    def write_faults(self):
        def fault(name, outcome, *, executes, code):
            return WriteFault(
                name=name, outcome=outcome, arm=partial(setattr, self, "write_fault", (executes, code))
            )

        return [
            fault("illegal value", Outcome.REJECTED, executes=False, code=ILLEGAL_VALUE),
            fault("no response", Outcome.UNKNOWN, executes=True, code=None),
            fault("failure while executing", Outcome.UNKNOWN, executes=True, code=DEVICE_FAILURE),
            fault("accepted for later", Outcome.UNKNOWN, executes=True, code=ACKNOWLEDGE),
            fault("a gateway lost the response", Outcome.UNKNOWN, executes=True, code=TARGET_SILENT),
        ]

    async def serve(self, reader: asyncio.StreamReader, writer):
        while True:
            transaction, _, size, unit = struct.unpack(">HHHB", await reader.readexactly(7))
            request = await reader.readexactly(size - 1)
            self.requests += 1
            if not self.is_silent and (response := self.respond(request)):
                writer.write(struct.pack(">HHHB", transaction, 0, len(response) + 1, unit) + response)
            if request[0] in {5, 6, 22}:
                self.record_state()

    def respond(self, request):
        function = request[0]
        if self.is_unit_unreachable:
            return bytes([function | 0x80, TARGET_SILENT])
        if self.is_failing:
            return bytes([function | 0x80, DEVICE_FAILURE])
        if function not in {1, 3, 5, 6, 22}:
            return bytes([function | 0x80, 1])
        address, number = struct.unpack_from(">HH", request, 1)
        if function == 1:
            return bytes([1, 1, self.memory[-1] >> address & (1 << number) - 1])
        if function == 5:
            self.memory[-1] = self.memory[-1] & ~(1 << address) | bool(number) << address
            return request
        if function == 22:
            word = int.from_bytes(self.memory[2 * address : 2 * address + 2])
            self.store(address, (word & number | int.from_bytes(request[5:7]) & ~number).to_bytes(2))
            return request
        if function == 6:
            executes, code = self.write_fault or (True, 0)
            if executes:
                self.store(address, request[3:5])
                self.writes += [(tag, number) for tag, at in ADDRESSES.items() if at == address]
            return request if code == 0 else code and bytes([0x86, code])
        if address <= ADDRESSES[FLOW] < address + number:
            if self.is_flow_silent:
                return None
            if self.is_flow_missing:
                return bytes([0x83, ILLEGAL_ADDRESS])
        return bytes([3, 2 * number]) + self.memory[2 * address : 2 * (address + number)]
