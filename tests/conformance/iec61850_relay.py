"""An IEC 61850 relay for the conformance suite, with a buffered block and without one."""

import asyncio
import math
from functools import partial

from driver_conformance import (
    FLOW,
    LEVEL,
    NEIGHBOUR,
    SETPOINT,
    SWITCH,
    Adapter,
    Cable,
    Extreme,
    WriteFault,
    listen,
)
from drivers.iec61850.wire import data
from gateway.core.command import Outcome
from tests.drivers.iec61850.relay_rig import RecordingRelay

TAGS = (LEVEL, FLOW, SETPOINT, NEIGHBOUR, "nan", "infinity", "last_date")
AT = {tag: f"LD0/GGIO1.{tag}.mag.f" for tag in TAGS} | {SWITCH: "LD0/CSWI1.Pos.stVal"}


class PolledRelay(Adapter):
    stale_after_s = 22

    async def start(self, stack):
        self.relay = relay = RecordingRelay(self.clock)
        relay.add_block(
            "LD0/LLN0.rcb", [relay.add(at, "double" if t == SWITCH else "float") for t, at in AT.items()]
        )
        for tag, model in ((SETPOINT, 3), (NEIGHBOUR, 1), (SWITCH, 4)):
            relay.add_control(".".join(AT[tag].split(".")[:2]), AT[tag], model)
        relay.on_operate = self.operate
        self.objects, self.removed, self.offset_s = relay.model["LD0"]["GGIO1"]["MX"], {}, 0
        self.cable = await Cable.forward_to(await listen(stack, relay.serve), stack)

    def operate(self, at, value):
        tag = next(tag for tag in AT if AT[tag] == at)
        self.writes.append((tag, value == 2 if tag == SWITCH else value))
        self.set_value(tag, value)
        self.record_state()

    def link(self):
        return {"driver": "iec61850", "host": f"127.0.0.1:{self.cable.port}"}

    def device(self):
        tags = {tag: {"at": AT[tag], "type": "float"} for tag in TAGS}
        return {"tags": tags | {tag: tags[tag] | {"write": {}} for tag in (SETPOINT, NEIGHBOUR)}}

    def switch_tag(self):
        return {"at": AT[SWITCH], "type": "double", "write": {}}

    def set_switch(self, *, is_on):
        self.set_value(SWITCH, 1 + is_on)

    def set_value(self, tag, value, time=None):
        removed = self.removed.get(tag)
        if removed:
            removed["mag"]["f"].value = data.encode_float(value)
        else:
            self.relay.set(
                AT[tag], value, time=time or data.encode_time(self.clock.wall_ns() + self.offset_s * 10**9)
            )

    def silence(self):
        self.cable.stall()

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def outages(self):
        return self.silence, self.cable.cut

    def resume(self):
        self.objects |= self.removed
        self.removed.clear()
        self.relay.faults.clear()
        self.cable.repair()

    def remove_point(self):
        self.removed[FLOW] = self.objects.pop(FLOW)
        for block in self.relay.blocks.values():
            self.relay.report(block, 2, [("LD0", "GGIO1", "MX", FLOW)])

    def request_count(self):
        return self.relay.requests

    def extremes(self):
        return [
            Extreme(tag="nan", send=partial(self.set_value, "nan", math.nan)),
            Extreme(tag="infinity", send=partial(self.set_value, "infinity", math.inf)),
            Extreme(
                tag="last_date",
                send=partial(self.set_value, "last_date", 1, b"\x91\x08" + b"\xff" * 8),
                exact=1,
            ),
        ]

    def write_faults(self):
        outcomes = {"interlocked": Outcome.REJECTED} | dict.fromkeys(
            ("failed", "disconnect"), Outcome.UNKNOWN
        )
        return [
            WriteFault(name=name, outcome=outcome, arm=partial(self.relay.faults.update, Oper=name))
            for name, outcome in outcomes.items()
        ]

    def shift_clock(self, offset_s):
        self.offset_s = offset_s


class ReportingRelay(PolledRelay):
    def device(self):
        return super().device() | {"reports": ["LD0/LLN0.rcb"]}

    def queue_values(self, tag, values):
        self.cable.hold_responses()
        asyncio.get_running_loop().call_later(0.3, self.cable.repair)
        for value in values:
            self.set_value(tag, value)
        return values
