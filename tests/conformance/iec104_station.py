"""An IEC 60870-5-104 station for the conformance suite.

It answers interrogations without time tags, and sends `FLOW` periodically.
"""

import asyncio
import datetime
import math
import struct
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
from gateway.core.command import Outcome

ADDRESSES = {
    LEVEL: 1,
    FLOW: 2,
    SETPOINT: 3,
    NEIGHBOUR: 4,
    "nan": 5,
    "infinity": 6,
    "no_date": 7,
    "last_date": 8,
}
COMMAND_OFFSET, BREAKER = 100, 9
M_DP_NA_1, C_DC_NA_1 = 3, 46
M_ME_NC_1, M_ME_TF_1, C_SE_NC_1, C_IC_NA_1 = 13, 36, 50, 100
PERIODIC, SPONTANEOUS, CONFIRMATION, TERMINATION, INTERROGATED, NEGATIVE = 1, 3, 7, 10, 20, 0x40
STARTDT_ACT, STARTDT_CON = 0x07, 0x0B
U_RESPONSES = {STARTDT_ACT: STARTDT_CON, 0x13: 0x23, 0x43: 0x83}


class Connection:
    def __init__(self, writer):
        self.writer = writer
        self.sent = self.received = 0

    def send(self, type_id, cause, body):
        asdu = struct.pack("<BBBxH", type_id, 1, cause, 1) + body
        self.writer.write(
            struct.pack("<BBHH", 0x68, 4 + len(asdu), self.sent << 1, self.received << 1) + asdu
        )
        self.sent += 1


class Iec104Station(Adapter):
    stale_after_s = 35

    async def start(self, stack):
        self.values = dict.fromkeys(ADDRESSES, 0.0)
        self.connection = self.breaker = None
        self.requests = self.clock_offset_s = 0
        self.is_flow_invalid = False
        stack.callback(asyncio.create_task(self.send_periodically()).cancel)
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()

    def link(self):
        return {"driver": "iec104", "host": f"127.0.0.1:{self.cable.port}"}

    def device(self):
        tags = {tag: {"at": address, "type": "float"} for tag, address in ADDRESSES.items()}
        for tag in (SETPOINT, NEIGHBOUR):
            tags[tag]["write"] = {"at": ADDRESSES[tag] + COMMAND_OFFSET}
        return {"common_address": 1, "tags": tags}

    def set_value(self, tag, value, time_tag=None):
        self.values[tag] = value
        self.report(tag, value, time_tag or self.time_tag())

    def report(self, tag, value, time_tag, quality=0):
        if self.connection and not self.connection.writer.is_closing():
            body = ADDRESSES[tag].to_bytes(3, "little") + struct.pack("<fB", value, quality) + time_tag
            self.connection.send(M_ME_TF_1, SPONTANEOUS, body)

    def time_tag(self, age_s=0):
        seconds = self.clock.wall_ns() / 1e9 + self.clock_offset_s - age_s
        t = datetime.datetime.fromtimestamp(seconds, datetime.UTC)
        milliseconds = t.second * 1000 + t.microsecond // 1000
        return struct.pack("<H5B", milliseconds, t.minute, t.hour, t.day, t.month, t.year % 100)

    def switch_tag(self):
        return {"at": BREAKER, "type": "double", "write": {"at": BREAKER + COMMAND_OFFSET}}

    def set_switch(self, *, is_on):
        self.breaker = bytes([BREAKER, 0, 0, 2 if is_on else 1])
        if self.connection:
            self.connection.send(M_DP_NA_1, SPONTANEOUS, self.breaker)

    def silence(self):
        self.cable.stall()

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        if self.is_flow_invalid:
            self.set_value(FLOW, self.values[FLOW])
        self.is_flow_missing = self.is_flow_invalid = self.is_flow_silent = self.refuses_interrogation = False
        self.write_fault = None
        self.cable.repair()

    def outages(self):
        return self.silence, self.cable.cut

    def silence_part(self):
        self.is_flow_silent = True

    async def send_periodically(self):
        while True:
            await asyncio.sleep(1)
            if not (self.is_flow_silent or self.is_flow_missing or self.refuses_interrogation):
                self.send_untimed(self.connection, FLOW, PERIODIC)

    def send_untimed(self, connection, tag, cause):
        if connection and not connection.writer.is_closing():
            element = ADDRESSES[tag].to_bytes(3, "little") + struct.pack("<fx", self.values[tag])
            connection.send(M_ME_NC_1, cause, element)

    def remove_point(self):
        self.is_flow_missing, self.is_flow_invalid = True, self.connection is not None
        self.report(FLOW, 0, self.time_tag(), quality=0x80)

    def request_count(self):
        return self.requests

    def withhold_values(self):
        self.refuses_interrogation = True

    def extremes(self):
        return [
            Extreme(tag="nan", send=partial(self.set_value, "nan", math.nan)),
            Extreme(tag="infinity", send=partial(self.set_value, "infinity", math.inf)),
            Extreme(
                tag="no_date",
                send=partial(self.set_value, "no_date", 1, b"\xff\xff\x3f\x1f\0\x0f\x7f"),
                exact=1,
            ),
            Extreme(
                tag="last_date",
                send=partial(self.set_value, "last_date", 1, b"\0\0\x3b\x17\x1f\x0c\x63"),
                exact=1,
            ),
        ]

    def write_faults(self):
        def fault(name, outcome):
            return WriteFault(name=name, outcome=outcome, arm=partial(setattr, self, "write_fault", name))

        return [
            fault("negative confirmation", Outcome.REJECTED),
            fault("no confirmation", Outcome.UNKNOWN),
            fault("disconnect", Outcome.UNKNOWN),
        ]

    def shift_clock(self, offset_s):
        self.clock_offset_s = offset_s

    def queue_values(self, tag, values):
        self.cable.hold_responses()
        asyncio.get_running_loop().call_later(0.3, self.cable.repair)
        for value in values:
            self.set_value(tag, value)
        return values

    def send_old_event(self, tag, value, *, age_s):
        self.report(tag, value, self.time_tag(age_s))

    async def serve(self, reader, writer):
        connection = Connection(writer)
        while True:
            frame = await reader.readexactly((await reader.readexactly(2))[1])
            if frame[0] & 1 == 0:
                connection.received += 1
                self.requests += 1
                writer.write(struct.pack("<BBHH", 0x68, 4, 1, connection.received << 1))
                self.handle(connection, type_id=frame[4], body=frame[10:])
            elif frame[0] in U_RESPONSES:
                writer.write(bytes([0x68, 4, U_RESPONSES[frame[0]], 0, 0, 0]))
                if frame[0] == STARTDT_ACT:
                    self.connection = connection

    def handle(self, connection, type_id, body):
        if type_id == C_IC_NA_1 and not self.refuses_interrogation:
            connection.send(type_id, CONFIRMATION, body)
            for tag in self.values:
                if tag != FLOW or not (self.is_flow_missing or self.is_flow_silent):
                    self.send_untimed(connection, tag, INTERROGATED)
            if self.breaker:
                connection.send(M_DP_NA_1, INTERROGATED, self.breaker)
            connection.send(type_id, TERMINATION, body)
        elif type_id == C_DC_NA_1:
            is_on = {1: False, 2: True}[body[3] & 3]
            self.writes.append((SWITCH, is_on))
            connection.send(type_id, CONFIRMATION, body)
            self.set_switch(is_on=is_on)
            connection.send(type_id, TERMINATION, body)
        elif type_id == C_SE_NC_1 and self.write_fault != "negative confirmation":
            address = int.from_bytes(body[:3], "little") - COMMAND_OFFSET
            (value,) = struct.unpack_from("<f", body, 3)
            self.writes += [(tag, value) for tag, at in ADDRESSES.items() if at == address]
            self.record_state()
            if self.write_fault == "disconnect":
                self.cable.cut()
            elif self.write_fault is None:
                connection.send(type_id, CONFIRMATION, body)
                connection.send(type_id, TERMINATION, body)
        else:
            connection.send(type_id, CONFIRMATION | NEGATIVE, body)
