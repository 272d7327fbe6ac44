"""A DNP3 outstation for the conformance suite. Its events have timestamps, its static values do not."""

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
from drivers.dnp3.wire.channel import Channel
from drivers.dnp3.wire.terms import Flag, Indications, Status
from gateway.core.command import Outcome
from tests.drivers.dnp3.plant import ONLINE, StaticPoints, point_event
from tests.drivers.dnp3.remote_end import CONTROLS, Outstation

INPUTS = [LEVEL, "nan", "infinity", "last_date", "first_date", FLOW]  # a missing FLOW shortens the table
OUTPUTS = [SETPOINT, NEIGHBOUR]


class Dnp3Outstation(Adapter):
    stale_after_s = 20

    async def start(self, stack):
        self.station = Outstation()
        self.station.plant.points = StaticPoints(g30=len(INPUTS), g40=len(OUTPUTS)).points
        self.inputs = self.station.plant.points[30]
        self.read_points, self.station.plant.read = self.station.plant.read, self.read
        self.channel = Channel()
        self.channel.join(self.station.session, local=10, remote=1, now_ns=0)
        self.writer = None
        self.is_flow_offline = False
        self.requests = self.clock_offset_s = 0
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()

    def link(self):
        return {"driver": "dnp3", "host": f"127.0.0.1:{self.cable.port}"}

    def device(self):
        tags = {tag: {"at": f"ai:{index}"} for index, tag in enumerate(INPUTS)}
        tags |= {tag: {"at": f"ao:{index}", "write": {}} for index, tag in enumerate(OUTPUTS)}
        return {"remote": 10, "tags": tags}

    def set_value(self, tag, value, time_ms=None):
        if tag in OUTPUTS:
            self.station.plant.points[40][1][OUTPUTS.index(tag)] = value
            return
        self.inputs[1][INPUTS.index(tag)] = value
        if self.writer is not None:
            self.add_event(tag, value, self.time_ms() if time_ms is None else time_ms)

    def switch_tag(self):
        return {"at": "bo:0", "write": {}}

    def set_switch(self, *, is_on):
        flags = ONLINE | 0x80 * is_on
        self.station.plant.points[10] = ([flags], [0], [0])
        if self.writer is not None:
            event = point_event(11, 2, 0, flags, 0, self.time_ms())
            self.station.buffer.add(1, [event], self.clock.monotonic_ns())

    def time_ms(self):
        return self.clock.wall_ns() // 10**6 + 1000 * self.clock_offset_s

    def add_event(self, tag, value, time_ms, flags=ONLINE):
        event = point_event(32, 7, INPUTS.index(tag), flags, value, time_ms)
        self.station.buffer.add(1, [event], self.clock.monotonic_ns())

    def read(self, group, variation, indexes):
        if self.refuses_reads:
            return Indications.PARAMETER_ERROR
        count = len(INPUTS) - self.is_flow_missing
        self.station.plant.points[30] = tuple(column[:count] for column in self.inputs)
        return self.read_points(group, variation, indexes)

    def silence(self):
        self.is_silent = True

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        if self.is_flow_offline:
            self.set_value(FLOW, self.inputs[1][-1])
        self.is_silent = self.is_flow_missing = self.is_flow_offline = self.refuses_reads = False
        self.station.control_status = lambda _request: Status.SUCCESS
        self.executes_writes, self.confirms_writes = True, True
        self.cable.repair()

    def outages(self):
        return self.silence, self.cable.cut

    def remove_point(self):
        self.is_flow_missing = True
        if self.writer is not None:
            self.is_flow_offline = True
            self.add_event(FLOW, 0, self.time_ms(), flags=int(Flag.COMM_LOST))

    def request_count(self):
        return self.requests

    def withhold_values(self):
        self.refuses_reads = True

    def extremes(self):
        return [
            Extreme(tag="nan", send=partial(self.set_value, "nan", math.nan)),
            Extreme(tag="infinity", send=partial(self.set_value, "infinity", math.inf)),
            Extreme(tag="last_date", send=partial(self.set_value, "last_date", 1, 2**48 - 1), exact=1),
            Extreme(tag="first_date", send=partial(self.set_value, "first_date", 1, 1), exact=1),
        ]

    def write_faults(self):
        def arm(status, *, executes, confirms=True):
            self.station.control_status = lambda _request: status
            self.executes_writes, self.confirms_writes = executes, confirms

        return [
            WriteFault(
                name="not supported",
                outcome=Outcome.REJECTED,
                arm=partial(arm, Status.NOT_SUPPORTED, executes=False),
            ),
            WriteFault(
                name="no response",
                outcome=Outcome.UNKNOWN,
                arm=partial(arm, Status.SUCCESS, executes=True, confirms=False),
            ),
            WriteFault(
                name="hardware error",
                outcome=Outcome.UNKNOWN,
                arm=partial(arm, Status.HARDWARE_ERROR, executes=True),
            ),
        ]

    def shift_clock(self, offset_s):
        self.clock_offset_s = offset_s

    def queue_values(self, tag, values):
        for value in values:
            self.set_value(tag, value)
        return values

    def send_old_event(self, tag, value, *, age_s):
        self.add_event(tag, value, self.time_ms() - 1000 * age_s)

    async def serve(self, reader, writer):
        self.channel.lost(self.clock.monotonic_ns())
        self.channel.on_connect(self.clock.monotonic_ns())
        self.writer = writer
        while (data := await reader.read(4096)) and self.writer is writer:
            if self.is_silent:
                continue
            self.requests += 1
            now_ns = self.clock.monotonic_ns()
            for _, event in self.channel.on_deadline(now_ns) + self.channel.receive(data, now_ns):
                self.station.handle_event(event)
                if getattr(event, "function", None) in CONTROLS:
                    self.execute(event.objects)
            frames = self.channel.to_send(now_ns)
            if not self.is_silent:
                writer.writelines(frames)

    def execute(self, controls):
        if self.executes_writes:
            for control in controls:
                if control.group == 12:
                    is_on = {3: True, 4: False, 0x41: True, 0x81: False, 0x40: True, 0x80: False}[
                        control.columns[0][0]
                    ]
                    self.writes.append((SWITCH, is_on))
                    self.set_switch(is_on=is_on)
                    continue
                tags = [OUTPUTS[index] for index in control.indexes]
                self.writes += zip(tags, control.column("value"), strict=True)
                self.record_state()
        self.is_silent = not self.confirms_writes
