"""A meter with a line protocol, and the plug-in file that reads it."""

import json
import os
import tempfile
from pathlib import Path
from unittest.mock import patch

from driver_conformance import FLOW, LEVEL, NEIGHBOUR, SETPOINT, Adapter, Cable, Extreme, WriteFault, listen
from gateway.core.command import Outcome

PLUGIN = """
import functools, json, socket, struct
from gateway.kit.functions import Reject

@functools.cache
def connect(port):
    connection = socket.create_connection(("127.0.0.1", port))
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    return connection.makefile("rw")

def request(port, *words):
    print(*words, file=connect(port), flush=True)
    return json.loads(connect(port).readline())

def read(port):
    return request(port, "GET")

def write(field, value, port):
    if not request(port, "SET", field, value):
        raise Reject("the meter is locked")
"""


class PythonDevice(Adapter):
    stale_after_s = 8
    timeout_fails_device = True

    async def start(self, stack):
        self.requests = 0
        self.values = dict.fromkeys((LEVEL, FLOW, SETPOINT, NEIGHBOUR, "extra", "text", "huge"), 0)
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()
        plugins = stack.enter_context(tempfile.TemporaryDirectory())
        Path(plugins, "meter.py").write_text(PLUGIN)  # noqa: ASYNC240 - before the gateway starts
        stack.enter_context(patch.dict(os.environ, GATEWAY_PLUGINS=plugins))

    async def serve(self, reader, writer):
        async for line in reader:
            self.requests += 1
            verb, *arguments = line.decode().split()
            if verb == "GET":
                response = {tag: value for tag, value in self.values.items() if tag != self.missing}
            elif response := self.fault != "locked":
                self.values[arguments[0]] = float(arguments[1])
                self.writes.append((arguments[0], float(arguments[1])))
                self.record_state()
            if self.fault != f"silent {verb}":
                writer.write(f"{json.dumps(response)}\n".encode())

    def link(self):
        return {"driver": "python", "plugin": "meter"}

    def device(self):
        writable = {tag: {"at": tag, "write": {}} for tag in (SETPOINT, NEIGHBOUR)}
        special = {"huge": {"at": "huge", "type": "int"}, **writable}
        return {
            "settings": {"port": self.cable.port},
            "tags": {tag: {"at": tag} for tag in self.values} | special,
        }

    def set_value(self, tag, value):
        self.values[tag] = value

    def silence(self):
        self.fault = "silent GET"

    silence_part = silence

    def remove_point(self):
        self.missing = FLOW

    def resume(self):
        self.fault = self.missing = None
        self.cable.repair()

    def request_count(self):
        return self.requests

    def extremes(self):
        return [
            Extreme(tag="extra", send=lambda: self.set_value("extra", float("nan"))),
            Extreme(tag="text", send=lambda: self.set_value("text", "none")),
            Extreme(tag="huge", send=lambda: self.set_value("huge", 2**53 + 1), exact=2**53 + 1),
        ]

    def write_faults(self):
        return [
            WriteFault(name=name, arm=lambda name=name: setattr(self, "fault", name), outcome=outcome)
            for name, outcome in (("locked", Outcome.REJECTED), ("silent SET", Outcome.UNKNOWN))
        ]

    def hold_responses(self):
        self.cable.hold_responses()

    def losing_packets(self, after):
        return self.cable.losing_packets(after)
