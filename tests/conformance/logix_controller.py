"""A Logix controller for the conformance suite: the driver's simulator, with faults."""

import math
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
from drivers.logix.tools import controller as cip
from drivers.logix.tools.server import Session
from drivers.logix.wire.messages import multiple, split_multiple
from gateway.core.command import Outcome
from tests.conformance.memory_state import PARAMETERS, SharedWrites, pulsed, switch

NAMES = {LEVEL: "Level", FLOW: "Program:Main.Flow", SETPOINT: "Pair.Setpoint", NEIGHBOUR: "Pair.Neighbour"}
TAGS = {"Level": "SINT", "Program:Main.Flow": "SINT", "Pair": "Pair", "Times": "INT[100]"}
TAGS |= {"Zones": "INT[3]", "Control": "DINT", "Flags": "BOOL[32]"} | dict.fromkeys(PARAMETERS, "INT")
BITS = {"brake": 0, "light": 1, "horn": 9}  # of Control
TYPES = {"Pair": {"Setpoint": "SINT", "Neighbour": "SINT"}}
EXTREMES = {  # tag: type, address to change, value, exact value
    "nan": ("REAL", "nan", math.nan, None),
    "infinite": ("LREAL", "infinite", math.inf, None),
    "above_double": ("LINT", "above_double", 2**53 + 1, 2**53 + 1),
    "largest": ("ULINT", "largest", 2**64 - 1, 2**64 - 1),
    "undefined_character": ("STRING", "undefined_character", "a\x81b", None),
    "too_long": ("STRING", "too_long.LEN", 83, None),
    "negative_length": ("STRING", "negative_length.LEN", -1, None),
}
TAGS |= {tag: kind for tag, (kind, *_) in EXTREMES.items()}


class FaultyController(cip.Controller):
    def __init__(self, adapter):
        super().__init__(TAGS, TYPES)
        self.adapter = adapter

    def respond(self, request, room):
        adapter, service = self.adapter, request[0]
        if service == 0x0A and adapter.cable.line:  # no Multiple Service Packets
            return cip.response(service, b"", 0x08)
        _, logical, data = cip.split_request(request)
        if service == cip.MULTIPLE:
            spans = split_multiple(data, int.from_bytes(data[:2], "little"))
            if data[spans[0][0]] == cip.WRITE:
                return self.write_backwards([data[start:end] for start, end in spans], room)
        elif service in {cip.WRITE, cip.MODIFY} and not logical:
            adapter.accepts_write(1)
        return self.respond_to_one(request, room)

    def write_backwards(self, requests, room):
        if not self.adapter.accepts_write(len(requests)):
            return cip.response(cip.MULTIPLE, b"", 0x15)  # too much data
        replies = [self.respond_to_one(request, room) for request in reversed(requests)][::-1]
        status = 0x1E if any(reply[2] for reply in replies) else 0
        return cip.response(cip.MULTIPLE, cip.split_request(multiple(replies))[2], status)

    def respond_to_one(self, request, room):
        adapter, service = self.adapter, request[0]
        steps, logical, _ = cip.split_request(request)
        name = ".".join(map(str, steps))
        if service in {cip.READ, cip.READ_FRAGMENT} and not logical:
            adapter.drops_response |= adapter.ignores_reads or (
                adapter.is_flow_silent and name == NAMES[FLOW]
            )
            if adapter.is_flow_missing and name == NAMES[FLOW]:
                return cip.response(service, b"", 0x04, 0)
        if service != cip.WRITE:
            response = super().respond(request, room)
            if service not in {cip.READ, cip.READ_FRAGMENT} and not logical:
                adapter.record_state()
            return response
        executes, status = (False, 0x0F) if name in adapter.protected else adapter.write_fault or (True, 0)
        if executes:
            assert super().respond(request, room)[2] == 0
            adapter.writes += [(tag, self.get(at)) for tag, at in NAMES.items() if at == name]
            adapter.record_state()
        adapter.drops_response |= status is None
        return cip.response(service, b"", status or 0)


class LogixController(SharedWrites, Adapter):
    stale_after_s = 5
    timeout_fails_device = True

    async def start(self, stack):
        self.start_shared_writes()
        self.controller = FaultyController(self)
        self.controller.set("Control", 0x5858)  # bits that no tag has
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()

    def link(self):
        return {"driver": "logix", "host": f"127.0.0.1:{self.cable.port}"}

    def device(self):
        tags = {tag: {"at": at, "type": "SINT"} for tag, at in NAMES.items()}
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        return {"tags": tags | {tag: {"at": tag, "type": TAGS[tag]} for tag in EXTREMES}}

    def output_tags(self):
        tags = self.device()["tags"]
        return {
            SETPOINT: OutputTag.number(tags[SETPOINT], is_set_locally=True),
            NEIGHBOUR: OutputTag.number(tags[NEIGHBOUR]),
            **{name: OutputTag.number({"at": name, "type": "INT"}) for name in PARAMETERS},
            "zone0": OutputTag.number({"at": "Zones[0]", "type": "INT"}),
            "zone1": OutputTag.number({"at": "Zones[1]", "type": "INT"}),
            "zones": OutputTag(
                keys={"at": "Zones", "type": "INT[2]", "write": {}},
                values=([6, 7], [8, 9], [51, 1], [1, 0]),
                parts=lambda array: {"zone0": array[0], "zone1": array[1]},
            ),
            "brake": switch({"at": "Control.0"}),
            "light": switch({"at": "Control.1"}),
            "horn": pulsed({"at": "Control.9"}),
            "flag3": switch({"at": "Flags[3]", "type": "BOOL"}),
            "flag4": pulsed({"at": "Flags[4]", "type": "BOOL"}),
        }

    def device_state(self):
        get = self.controller.get
        return {
            **{tag: get(at) for tag, at in NAMES.items()},
            **{name: get(name) for name in PARAMETERS},
            **{f"zone{n}": get(f"Zones[{n}]") for n in range(3)},
            **{f"flag{n}": get(f"Flags[{n}]") for n in range(32)},
            **{tag: bool(get("Control") >> bit & 1) for tag, bit in BITS.items()},
            "other bits": get("Control") & ~sum(1 << bit for bit in BITS.values()),
        }

    def set_value(self, tag, value):
        self.controller.set(NAMES[tag], value)

    async def slow_devices(self, line, *, devices, tags):
        self.cable.line = line
        line.set_values = lambda value: [self.controller.set(f"Times[{n}]", value) for n in range(tags)]
        return [{"tags": {f"t{n}": {"at": f"Times[{n}]", "type": "INT"} for n in range(tags)}}] * devices

    def silence(self):
        self.is_silent = True

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        self.is_silent = self.is_flow_silent = self.is_flow_missing = self.ignores_reads = False
        self.controller.is_running = True
        self.write_fault = None
        self.cable.repair()

    def outages(self):
        return self.silence, self.cable.cut

    def freezes(self):
        return [partial(setattr, self.controller, "is_running", False)]

    def silence_part(self):
        self.is_flow_silent = True

    def remove_point(self):
        self.is_flow_missing = True

    def request_count(self):
        return self.controller.packets

    def withhold_values(self):
        self.ignores_reads = True

    def extremes(self):
        return [
            Extreme(tag=tag, send=partial(self.controller.set, at, value), exact=exact)
            for tag, (_, at, value, exact) in EXTREMES.items()
        ]

    def write_faults(self):
        def fault(name, outcome, *, executes, status):
            arm = partial(setattr, self, "write_fault", (executes, status))
            return WriteFault(name=name, outcome=outcome, arm=arm)

        return [
            fault("privilege violation", Outcome.REJECTED, executes=False, status=0x0F),
            fault("no response", Outcome.UNKNOWN, executes=True, status=None),
            fault("connection lost on the route", Outcome.UNKNOWN, executes=True, status=0x07),
        ]

    async def serve(self, reader, writer):
        session = Session(self.controller)
        while True:
            header = await reader.readexactly(24)
            frame = header + await reader.readexactly(int.from_bytes(header[2:4], "little"))
            if self.is_silent:
                continue
            self.drops_response = False
            response = session.receive(frame, self.clock.monotonic_ns() / 1e9)
            if response is None:
                return
            if not self.drops_response:
                writer.write(response)
