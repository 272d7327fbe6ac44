"""A board with the agent for the conformance suite, over UDP. `LEVEL` is a point, `FLOW` a statistic."""

import asyncio
import math
import os
from contextlib import asynccontextmanager
from functools import partial

from driver_conformance import FLOW, LEVEL, NEIGHBOUR, SETPOINT, Adapter, Extreme, WriteFault
from firmware_bridge import standard
from firmware_bridge.simulation.board import SimulatedBoard
from firmware_bridge.simulation.firmware import Firmware, PointPlan
from firmware_bridge.wire.message import RESPONSE, read_message, write_message
from gateway.core.command import Outcome

EXTREMES = {"nan": math.nan, "above_double": 2**53 + 1, "smallest": -(2**63) + 1}
POINTS = [LEVEL, SETPOINT, NEIGHBOUR, *EXTREMES]
NO_SUCH_ENTRY = 5


class RtosBoard(Adapter, asyncio.DatagramProtocol):
    stale_after_s = 10
    timeout_fails_device = True

    async def start(self, stack):
        self.numbers = dict.fromkeys([*POINTS, FLOW], 0)
        self.requests, self.last_heard = 0, math.inf
        points = tuple(PointPlan(name=name, is_writable=name in {SETPOINT, NEIGHBOUR}) for name in POINTS)
        firmware = Firmware(name="conformance", points=points, statistics=("pipe.flow",))
        self.board = SimulatedBoard(firmware, lambda: self, random_bytes=os.urandom)
        self.started_ns = self.clock.monotonic_ns()
        self.resume()
        loop = asyncio.get_running_loop()
        self.transport, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=("127.0.0.1", 0))
        stack.callback(self.transport.close)

    def link(self):
        return {"driver": "rtos", "host": f"127.0.0.1:{self.transport.get_extra_info('sockname')[1]}"}

    def device(self):
        tags = {name: {"at": f"point:{name}"} for name in POINTS}
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        return {"tags": {**tags, FLOW: {"at": "statistic:pipe.flow"}}}

    def set_value(self, tag, value):
        self.numbers[tag] = value

    def silence(self):
        self.is_silent = True

    @asynccontextmanager
    async def losing_packets(self, after):
        self.last_heard = self.requests + after
        yield
        self.last_heard = math.inf

    def hold_responses(self):
        self.silence()

    def resume(self):
        self.is_silent = self.is_flow_silent = self.is_flow_missing = False
        self.write_fault = None

    def silence_part(self):
        self.is_flow_silent = True

    def remove_point(self):
        self.is_flow_missing = True

    def request_count(self):
        return self.requests

    def extremes(self):
        return [
            Extreme(
                tag=tag, send=partial(self.set_value, tag, value), exact=None if math.isnan(value) else value
            )
            for tag, value in EXTREMES.items()
        ]

    def write_faults(self):
        return [
            WriteFault(name=name, outcome=outcome, arm=partial(setattr, self, "write_fault", name))
            for name, outcome in (("refusal", Outcome.REJECTED), ("no response", Outcome.UNKNOWN))
        ]

    def values(self, now_us):
        return [self.numbers[name] for name in POINTS]

    def write(self, point, value):
        if self.write_fault == "refusal":
            return False
        self.writes.append((POINTS[point], value))
        self.record_state()
        self.is_silent = self.write_fault == "no response"
        return True

    def datagram_received(self, data, address):
        self.requests += 1
        if self.requests > self.last_heard:
            return
        if not self.is_silent and (response := self.respond(data)) and not self.is_silent:
            self.transport.sendto(response, address)

    def respond(self, data):
        request = read_message(data)
        if (request.group, request.command) != (standard.STATISTICS, 0):
            return self.board.handle(data, (self.clock.monotonic_ns() - self.started_ns) // 1000)
        if self.is_flow_silent:
            return None
        body = (
            {"rc": NO_SUCH_ENTRY}
            if self.is_flow_missing
            else {"name": "pipe", "fields": {FLOW: self.numbers[FLOW]}}
        )
        return write_message(
            request._replace(operation=request.operation + RESPONSE, body=body), version=data[0] >> 3 & 3
        )
