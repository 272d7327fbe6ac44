"""An S7 controller for the conformance suite: PUT/GET over ISO on TCP (RFC 1006)."""

import math
import struct
from functools import partial
from itertools import accumulate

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
from tests.conformance.memory_state import PARAMETERS, SharedWrites, memory_state, pulsed, switch

VARIABLES = {LEVEL: (1, 0), SETPOINT: (1, 2), NEIGHBOUR: (1, 3), FLOW: (2, 0), "b": (2, 1), "c": (2, 2)}
EXTREMES = {  # tag: offset in DB1, type, bytes, exact value
    "nan": (4, "Real", struct.pack(">f", math.nan), None),
    "above_double": (8, "LInt", struct.pack(">q", 2**53 + 1), 2**53 + 1),
    "largest": (16, "ULInt", b"\xff" * 8, 2**64 - 1),
    "undefined_character": (24, "String[8]", b"\x08\x03a\x81b", None),
    "too_long": (34, "String[8]", b"\x08\xffab", None),
}
SUCCESS, NO_OBJECT, ACCESS_DENIED, HARDWARE_FAULT = 0xFF, 0x0A, 0x03, 0x01
SETUP, READ, WRITE, BIT, WRONG_FRAME = 0xF0, 4, 5, 1, 0x8500
NUMBERS = {SETPOINT: 2, NEIGHBOUR: 3, "first": 56, "second": 57}  # offsets in DB1
NUMBERS |= {name: 44 + n for n, name in enumerate(PARAMETERS)}
BITS = {"brake": (58, 0), "light": (58, 1), "horn": (58, 2), "lamp": (59, 0), "fan": (59, 1)}


class S7Controller(SharedWrites, Adapter):
    stale_after_s = 5
    timeout_fails_device = True

    async def start(self, stack):
        self.blocks = {1: bytearray(64), 2: bytearray(8)}
        self.blocks[1][24] = self.blocks[1][34] = 8
        self.blocks[1][58:60] = b"\xa8\x54"  # bits that no tag has
        self.requests = 0
        self.start_shared_writes()
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()

    def link(self):
        return {"driver": "s7", "host": f"127.0.0.1:{self.cable.port}"} | (
            {"max_items": 1} if self.cable.line else {}
        )

    def device(self):
        tags = {tag: {"at": f"DB{block}.DBB{offset}"} for tag, (block, offset) in VARIABLES.items()}
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        tags |= {
            tag: {"at": f"DB1.{offset}.0", "type": name} for tag, (offset, name, _, _) in EXTREMES.items()
        }
        return {"tags": tags}

    def output_tags(self):
        tags = self.device()["tags"]
        return {
            SETPOINT: OutputTag.number(tags[SETPOINT], is_set_locally=True),
            NEIGHBOUR: OutputTag.number(tags[NEIGHBOUR]),
            **{name: OutputTag.number({"at": f"DB1.DBB{NUMBERS[name]}"}) for name in PARAMETERS},
            "first": OutputTag.number({"at": "DB1.DBB56"}),
            "second": OutputTag.number({"at": "DB1.DBB57"}),
            "word": OutputTag(
                keys={"at": "DB1.DBW56", "type": "Word", "write": {}},
                values=(0x0203, 0x0405, 0x3301, 0x0100),
                parts=lambda word: {"first": word >> 8, "second": word & 0xFF},
            ),
            "array": OutputTag(
                keys={"at": "DB1.56.0", "type": "Array[0..1] of Byte", "write": {}},
                values=([6, 7], [8, 9], [51, 1], [1, 0]),
                parts=lambda array: {"first": array[0], "second": array[1]},
            ),
            "brake": switch({"at": "DB1.DBX58.0"}),
            "light": switch({"at": "DB1.DBX58.1"}),
            "horn": pulsed({"at": "DB1.DBX58.2"}),
            "fan": switch({"at": "DB1.DBX59.1"}),
            "bits": OutputTag(
                keys={"at": "DB1.59.0", "type": "Array[0..1] of Bool", "write": {}},
                values=([True, False], [False, True]),
                parts=lambda array: {"lamp": array[0], "fan": array[1]},
            ),
        }

    def device_state(self):
        return memory_state(b"".join(self.blocks.values()), numbers=NUMBERS, bits=BITS)

    def set_value(self, tag, value):
        self.store(*VARIABLES[tag], bytes([value]))

    def store(self, block, offset, data):
        self.blocks[block][offset : offset + len(data)] = data

    async def slow_devices(self, line, *, devices, tags):
        self.blocks[3], self.cable.line = bytearray(100 * tags), line
        line.set_values = lambda value: self.store(3, 0, value.to_bytes(2) * 50 * tags)
        return [
            {"tags": {f"t{n}": {"at": f"DB3.DBW{100 * n}", "type": "Int"} for n in range(tags)}}
        ] * devices

    def silence(self):
        self.is_silent = True

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        self.is_silent = self.is_flow_silent = self.is_flow_missing = self.is_stopped = False
        self.ignores_reads = False
        self.write_fault = None
        self.cable.repair()

    def outages(self):
        return self.silence, self.cable.cut

    def freezes(self):
        return [partial(setattr, self, "is_stopped", True)]

    def silence_part(self):
        self.is_flow_silent = True

    def remove_point(self):
        self.is_flow_missing = True

    def request_count(self):
        return self.requests

    def withhold_values(self):
        self.ignores_reads = True

    def extremes(self):
        return [
            Extreme(tag=tag, send=partial(self.store, 1, offset, data), exact=exact)
            for tag, (offset, _, data, exact) in EXTREMES.items()
        ]

    def write_faults(self):
        def fault(name, outcome, *, executes, code):
            return WriteFault(
                name=name, outcome=outcome, arm=partial(setattr, self, "write_fault", (executes, code))
            )

        return [
            fault("access denied", Outcome.REJECTED, executes=False, code=ACCESS_DENIED),
            fault("no response", Outcome.UNKNOWN, executes=True, code=None),
            fault("hardware fault", Outcome.UNKNOWN, executes=True, code=HARDWARE_FAULT),
        ]

    async def serve(self, reader, writer):
        while True:
            (size,) = struct.unpack(">2xH", await reader.readexactly(4))
            packet = await reader.readexactly(size - 4)
            if not self.is_silent and (response := self.respond(packet)):
                writer.write(struct.pack(">BxH", 3, len(response) + 4) + response)

    def respond(self, packet):
        if packet[1] == 0xE0:  # connection request
            return packet[:1] + b"\xd0" + packet[4:6] + b"\0\1\0" + packet[7:]
        if packet[1] != 0xF0:
            return None
        kind, reference, size = struct.unpack_from(">xB2xHH", packet, 3)
        parameters, data = packet[13 : 13 + size], packet[13 + size :]
        if kind == 7:  # system status list: the operating mode
            record = data[4:8] + struct.pack(
                ">HH3BB16x", 20, 1, 0x51, 0x44, 0xFF, 4 if self.is_stopped else 8
            )
            parameters = b"\0\1\x12\x08\x12\x84\1\1\0\0\0\0"
            data = struct.pack(">BBH", SUCCESS, 9, len(record)) + record
            header = struct.pack(">BB2xHHH", 0x32, 7, reference, len(parameters), len(data))
        elif parameters[0] == WRITE and not self.accepts_write(parameters[1]):
            return b"\2\xf0\x80" + struct.pack(">BB2xH4xH", 0x32, 2, reference, WRONG_FRAME)
        else:
            if parameters[0] != SETUP:
                parameters, data = parameters[:2], self.job(parameters, data)
            if data is None:
                return None
            header = struct.pack(">BB2xHHH2x", 0x32, 3, reference, len(parameters), len(data))
        return b"\2\xf0\x80" + header + parameters + data

    def job(self, parameters, data):
        self.requests += 1
        items = [parameters[at : at + 12] for at in range(2, len(parameters), 12)]
        if parameters[0] == WRITE:
            sizes = [int.from_bytes(item[4:6]) for item in items]
            starts = accumulate((4 + size + size % 2 for size in sizes), initial=0)
            writes = list(zip(items, starts, strict=False))
            codes = [self.access(WRITE, item, data[start:]) for item, start in reversed(writes)]
            return None if None in codes else b"".join(reversed(codes))
        results = [self.access(READ, item, data) for item in items]
        if None in results:
            return None
        return b"".join(result + bytes(len(result) % 2) for result in results[:-1]) + results[-1]

    def access(self, function, item, data):
        count, block = struct.unpack_from(">HH", item, 4)
        offset = int.from_bytes(item[9:12]) // 8
        if function == READ:
            if self.ignores_reads or (block == 2 and self.is_flow_silent):
                return None
            if block == 2 and self.is_flow_missing:
                return bytes([NO_OBJECT, 0, 0, 0])
            return struct.pack(">BBH", SUCCESS, 4, 8 * count) + self.blocks[block][offset : offset + count]
        if any((block, offset) == (1, NUMBERS[tag]) for tag in self.protected):
            return bytes([ACCESS_DENIED])
        executes, code = self.write_fault or (True, SUCCESS)
        if executes:
            written = data[4 : 4 + count]
            if item[3] == BIT:
                bit = item[11] % 8
                written = bytes([self.blocks[block][offset] & ~(1 << bit) | written[0] << bit])
            self.store(block, offset, written)
            self.record_state()
            self.writes += [
                (tag, self.blocks[block][at])
                for tag, (its_block, at) in VARIABLES.items()
                if its_block == block and offset <= at < offset + count
            ]
        return code and bytes([code])
