"""A Mitsubishi controller for the conformance suite: the driver's simulator, with faults."""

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
from drivers.slmp.tools.controller import Controller
from drivers.slmp.wire.devices import DEVICES
from gateway.core.command import Outcome
from tests.conformance.memory_state import memory_state, pulsed, switch

WORDS = {
    LEVEL: ("D", 0),
    SETPOINT: ("D", 1),
    NEIGHBOUR: ("D", 2),
    "b": ("W", 0),
    "c": ("W", 1),
    FLOW: ("W", 2),
}
EXTREMES = {  # tag: register, type, bytes, exact value
    "nan": (4, "REAL", struct.pack("<f", math.nan), None),
    "infinite": (6, "LREAL", struct.pack("<d", -math.inf), None),
    "largest": (10, "DWORD", b"\xff" * 4, 2**32 - 1),
    "shift_jis": (12, "STRING(4)", "弁".encode("shift_jis"), None),
    "half_a_character": (14, "WSTRING(2)", b"\x00\xd8a\0", None),
}
M_START = 64  # in `device_state`, where M follows the first 32 registers
NUMBERS = {SETPOINT: 2, NEIGHBOUR: 4, "first": 40, "second": 44, "mode": M_START + 4}
BITS = {"vent": (48, 1), "bell": (49, 2)} | {
    name: (M_START + 2, bit) for bit, name in enumerate(("brake", "horn", "lamp", "fan"), 1)
}


def rejection(code):
    return bytes.fromhex("d000 00ffff0300") + struct.pack("<HH9x", 11, code)


class SlmpController(Adapter):
    stale_after_s = 5
    timeout_fails_device = True

    async def start(self, stack):
        self.controller = Controller("iq-f")
        self.memory = {name: self.controller.memory[device] for name, device in DEVICES.items()}
        self.memory["D"][48:50] = b"\x51\xa8"  # bits that no tag has
        self.memory["M"][2:6] = b"\xa1\x54\x00\x33"
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()

    def link(self):
        return {"driver": "slmp", "host": f"127.0.0.1:{self.cable.port}", "series": "iq-f"}

    def device(self):
        tags = {tag: {"at": f"{name}{number}", "type": "INT"} for tag, (name, number) in WORDS.items()}
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        tags |= {tag: {"at": f"D{number}", "type": name} for tag, (number, name, _, _) in EXTREMES.items()}
        return {"bit_write": "rmw", "tags": tags}

    def output_tags(self):
        tags = self.device()["tags"]
        return {
            SETPOINT: OutputTag.number(tags[SETPOINT], is_set_locally=True),
            NEIGHBOUR: OutputTag.number(tags[NEIGHBOUR]),
            "first": OutputTag.number({"at": "D20", "type": "DINT"}),
            "second": OutputTag.number({"at": "D22", "type": "DINT"}),
            "array": OutputTag(
                keys={"at": "D20", "type": "DINT[2]", "write": {}},
                values=([6, 7], [8, 9], [51, 1], [1, 0]),
                parts=lambda array: {"first": array[0], "second": array[1]},
            ),
            "vent": switch({"at": "D24.1"}),
            "bell": pulsed({"at": "D24.A"}),
            "mode": OutputTag.number({"at": "K2M32", "type": "WORD"}),
            "brake": switch({"at": "M17"}),
            "horn": pulsed({"at": "M18"}),
            "fan": switch({"at": "M20"}),
            "bits": OutputTag(
                keys={"at": "M19", "type": "BOOL[2]", "write": {}},
                values=([True, False], [False, True]),
                parts=lambda array: {"lamp": array[0], "fan": array[1]},
            ),
        }

    def device_state(self):
        return memory_state(self.memory["D"][:M_START] + self.memory["M"][:16], numbers=NUMBERS, bits=BITS)

    def set_value(self, tag, value):
        self.store(*WORDS[tag], value.to_bytes(2, "little"))

    def store(self, name, number, data):
        self.memory[name][2 * number : 2 * number + len(data)] = data

    async def slow_devices(self, line, *, devices, tags):
        self.cable.line = line
        line.set_values = lambda value: self.store("R", 0, value.to_bytes(2, "little") * 300 * tags)
        self.store("R", 0, bytes(600 * tags))
        return [{"tags": {f"t{n}": {"at": f"R{300 * n}", "type": "INT"} for n in range(tags)}}] * devices

    def silence(self):
        self.is_silent = True

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        self.is_silent = self.is_flow_silent = self.is_flow_missing = self.ignores_reads = False
        self.write_fault = None
        self.store("SD", 203, b"\0\0")
        self.cable.repair()

    def outages(self):
        return self.silence, self.cable.cut

    def freezes(self):
        return [partial(self.store, "SD", 203, status) for status in (b"\x12\0", b"\3\0")]

    def silence_part(self):
        self.is_flow_silent = True

    def remove_point(self):
        self.is_flow_missing = True

    def request_count(self):
        return self.controller.requests

    def withhold_values(self):
        self.ignores_reads = True

    def extremes(self):
        return [
            Extreme(tag=tag, send=partial(self.store, "D", number, data), exact=exact)
            for tag, (number, _, data, exact) in EXTREMES.items()
        ]

    def write_faults(self):
        def fault(name, outcome, *, executes, response):
            arm = partial(setattr, self, "write_fault", (executes, response))
            return WriteFault(name=name, outcome=outcome, arm=arm)

        return [
            fault("no writes in RUN", Outcome.REJECTED, executes=False, response=rejection(0x0055)),
            fault("no response", Outcome.UNKNOWN, executes=True, response=b""),
            fault("the module's timeout", Outcome.UNKNOWN, executes=True, response=rejection(0xC05E)),
            fault("an unknown end code", Outcome.UNKNOWN, executes=True, response=rejection(0x4FFF)),
            fault("another protocol", Outcome.UNKNOWN, executes=True, response=b"D00000FF03FF00"),
        ]

    async def serve(self, reader, writer):
        while True:
            header = await reader.readexactly(9)
            request = header + await reader.readexactly(int.from_bytes(header[7:], "little"))
            await asyncio.sleep(0.001)  # a record accepts only a reading that is later than its trigger
            if not self.is_silent:
                writer.write(self.respond(request))

    def respond(self, request):
        command, head, code, count = struct.unpack_from("<11xH2x3sBH", request)
        head, name = int.from_bytes(head, "little"), {0xA8: "D", 0xB4: "W", 0xA9: "SD"}.get(code)
        if command == 0x0401:
            if (self.ignores_reads and name != "SD") or (self.is_flow_silent and name == "W"):
                return b""
            response = self.controller.respond(request)
            return (
                rejection(0xC056) if self.is_flow_missing and name == "W" and head + count > 2 else response
            )
        assert command == 0x1401, "the gateway only reads and writes devices"
        executes, response = self.write_fault or (True, None)
        if executes:
            confirmation = self.controller.respond(request)
            response = confirmation if response is None else response
            self.record_state()
            self.writes += [
                (tag, int.from_bytes(self.memory[name][2 * number : 2 * number + 2], "little"))
                for tag, (its_name, number) in WORDS.items()
                if its_name == name and head <= number < head + count
            ]
        return response
