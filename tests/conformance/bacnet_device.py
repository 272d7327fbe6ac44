"""A BACnet/IP device for the conformance suite, read by polling or by COV subscriptions."""

import itertools
import math
from contextlib import asynccontextmanager
from functools import partial

from driver_conformance import FLOW, LEVEL, NEIGHBOUR, SETPOINT, Adapter, Extreme, WriteFault
from drivers.bacnet.tools.simulated_network import SimulatedNetwork
from drivers.bacnet.wire.services import PropertyError
from drivers.bacnet.wire.values import Signed
from gateway.core.command import Outcome
from tests.conformance.slow_datagrams import slow_relay
from tests.drivers.bacnet.bacnet_site import FaultyDevice

OBJECTS = {
    LEVEL: "analog-input:1",
    FLOW: "analog-input:2",
    SETPOINT: "analog-value:1",
    NEIGHBOUR: "analog-value:2",
}
EXTREMES = {  # tag: object, usual value, extreme value, exact value
    "nan": ("analog-input:10", 1.0, math.nan, None),
    "infinite": ("analog-input:11", 1.0, math.inf, None),
    "largest": ("positive-integer-value:1", 1, 2**64 - 1, 2**64 - 1),
    "smallest": ("integer-value:1", Signed(1), Signed(-(2**63)), -(2**63)),
    "wrong_type": ("analog-input:12", 1.0, "text", None),
}


class BacnetDevice(Adapter):
    stale_after_s = 14
    timeout_fails_device = True  # until the silent object is isolated
    options = {}  # noqa: RUF012

    async def start(self, stack):
        self.stack = stack
        self.peer = FaultyDevice(1001)
        self.objects = {tag: self.peer.add(at, 0.0, commandable="value" in at) for tag, at in OBJECTS.items()}
        self.objects |= {tag: self.peer.add(at, usual) for tag, (at, usual, _, _) in EXTREMES.items()}
        self.peer.on_write = self.record
        self.network = SimulatedNetwork([self.peer], clock=self.clock)
        self.network.open("127.0.0.1", 0)
        stack.callback(self.network.close)

    def record(self, write):
        self.writes += [
            (tag, write.value) for tag, at in OBJECTS.items() if at == str(write.reference.object)
        ]
        self.record_state()

    def link(self):
        return {
            "driver": "bacnet",
            "listen": "127.0.0.1:0",
            "broadcast": f"127.0.0.1:{self.network.address[1]}",
        }

    def device(self):
        tags = {tag: {"at": str(each.identifier), **self.options} for tag, each in self.objects.items()}
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        return {"instance": 1001, "tags": tags}

    def set_value(self, tag, value):
        if tag in {SETPOINT, NEIGHBOUR}:
            self.objects[tag].command(float(value), 16)
        else:
            self.objects[tag].set(float(value))

    async def slow_devices(self, line, *, devices, tags):
        peers = [FaultyDevice(2000 + n, network=5, mac=bytes([1 + n])) for n in range(devices)]
        for peer in peers:
            peer.add(OBJECTS[SETPOINT], 0.0, commandable=True)
            self.network.add(peer)
        inputs = [peer.add(f"analog-input:{n}", 0.0) for peer in peers for n in range(tags)]
        line.set_values = lambda value: [each.set(float(value)) for each in inputs]
        port = await slow_relay(self.stack, line, self.network.address[1])
        keys = {"address": f"127.0.0.1:{port}", "network": 5, "max_objects": 1 if tags > 1 else 100}
        keys["tags"] = {f"t{n}": {"at": f"analog-input:{n}"} for n in range(tags)}
        return [{"instance": 2000 + n, "mac": 1 + n, **keys} for n in range(devices)]

    def silence(self):
        self.peer.is_silent = True

    @asynccontextmanager
    async def losing_packets(self, after):
        receive, requests = self.peer.receive, itertools.count()
        self.peer.receive = lambda *request: receive(*request) if next(requests) < after else None
        yield
        del self.peer.receive

    def hold_responses(self):
        self.silence()

    def resume(self):
        peer, flow = self.peer, self.objects[FLOW]
        peer.is_silent, peer.ignored, peer.system_status, peer.write_fault = False, set(), 0, None
        peer.objects[flow.identifier] = flow

    def outages(self):
        return self.silence, lambda: (self.peer.restart(), self.silence())

    def freezes(self):
        return [partial(setattr, self.peer, "system_status", 4)]

    def silence_part(self):
        self.peer.ignored = {OBJECTS[FLOW]}

    def remove_point(self):
        self.peer.remove(OBJECTS[FLOW])

    def request_count(self):
        return self.peer.requests.total()

    def extremes(self):
        return [
            Extreme(tag=tag, send=partial(self.objects[tag].set, value), exact=exact)
            for tag, (_, _, value, exact) in EXTREMES.items()
        ]

    def write_faults(self):
        def fault(name, outcome, *, executes, error):
            arm = partial(setattr, self.peer, "write_fault", (executes, error))
            return WriteFault(name=name, outcome=outcome, arm=arm)

        return [
            fault("write-access-denied", Outcome.REJECTED, executes=False, error=PropertyError(2, 40)),
            fault("no response", Outcome.UNKNOWN, executes=True, error=None),
            fault("operational-problem", Outcome.UNKNOWN, executes=True, error=PropertyError(0, 25)),
        ]


class BacnetCovDevice(BacnetDevice):
    stale_after_s = 90  # for one object; a silent device is detected sooner
    timeout_fails_device = False
    options = {"cov": True}  # noqa: RUF012

    def grant_less(self):
        self.peer.lifetime_s_max = 60
        return "60 s"
