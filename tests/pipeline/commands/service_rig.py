"""The whole command service for a compiled site, in virtual time, with a device that records its writes."""

from __future__ import annotations

import asyncio
import json
import tempfile
from functools import cache, wraps
from pathlib import Path

from gateway.config.load import load
from gateway.core.command import Arrival, Outcome, RejectionCause
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.sparkplug.wire.commands import read_commands
from gateway.kit.sparkplug.wire.payload import DataType, Metric, Payload, encode_payload
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.uplink.sparkplug.metric_commands import MetricCommands
from tests.pipeline.commands.gatekeeper_rig import DIRECTORY, WALL, GatekeeperRig, LoopClock
from tests.support.virtual_time import run

SITE = """
version: 1
gateway: {name: g}
http: {commands: {hmi: {token_file: token, match: "oven/*"}}}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  bay: {driver: iec104, host: 127.0.0.1}
devices:
  oven:
    link: plc
    unit: 1
    tags:
      sp: {at: "hr:0", type: float32, write: {min: 0, max: 250}}
      speed: {at: "hr:2", type: uint16, write: {queue: latest}}
      gas: {at: "hr:3", type: uint16, write: {role: engineer}}
      mode: {at: "hr:4", type: uint16, enum: {0: idle, 1: auto}, write: {enum: strict}}
      baud: {at: "hr:5", type: uint16, enum: {0: "9600", 1: "19200"}, write: {}}
      start: {at: "co:0", write: {}}
      jog: {at: "co:1", write: {queue: every}}
      inverted: {at: "co:2", enum: {0: "On", 1: "Off"}, write: {queue: every}}
      horn: {at: "co:3", write: {pulse: 500ms, latch: true, queue: every}}
      lamp: {at: "co:4", write: {pulse: 500ms, latch: true}}
  bay:
    link: bay
    common_address: 1
    tags:
      breaker: {at: 1, type: double, write: {}}
      tap: {at: 2, type: step, write: {}}
uplinks:
  cloud: {kind: mqtt, url: "mqtt://127.0.0.1"}
  scada: {kind: sparkplug, url: "mqtt://127.0.0.1", group: north}
publish:
  - {uplink: cloud, topic: "state/{device}/{tag}", retain: true, home_assistant: true}
  - {uplink: scada}
commands:
  - {uplink: cloud, topic: "json/{device}/{tag}", reply: "ack/{device}/{tag}"}
  - {uplink: cloud, topic: "raw/{device}/{tag}", format: raw, match: ["*/*", "!oven/start"]}
  - {uplink: cloud, topic: recipe, reply: done, match: oven/gas, rule: {ttl: 2s}}
  - {uplink: cloud, topic: recipe, reply: done}
  - {uplink: scada}
"""


@cache
def compiled_site():
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "gateway.yaml").write_text(SITE)
        (folder / "token").write_text("a" * 32)
        return compile_site(load(folder, kinds()))


class Service:
    """Create it inside the event loop. The device needs `write_s` for a write, and rejects `failing` tags."""

    def __init__(self, disk=None, *, write_s=0.5):
        self.write_s, self.failing = write_s, set()
        self.commands, self.replies, self.tasks = [], [], []
        site = GatekeeperRig(disk, LoopClock())
        self.disk, self.gatekeeper, self.now_ms = site.disk, site.gatekeeper, WALL // 1_000_000
        self.dispatcher = CommandDispatcher(
            gatekeeper=site.gatekeeper,
            clock=site.clock,
            launch=self.launch,
            target_of=lambda _device: self,
            hold=lambda: None,
            release=lambda: None,
        )
        self.compiled = compiled_site()
        self.dispatcher.set_rules(self.compiled.site, self.compiled.layouts, self.compiled.writables)

    def launch(self, _name, work):
        self.tasks.append(asyncio.ensure_future(work))

    async def execute(self, command, _on_sent):
        if command.tag in self.failing:
            return command.result(Outcome.REJECTED, "blocked", cause=RejectionCause.DEVICE)
        self.commands.append(command)
        await asyncio.sleep(self.write_s)
        return command.result(Outcome.SENT)

    @property
    def writes(self):
        return [(command.tag, command.value) for command in self.commands]

    @property
    def failures(self):
        return self.dispatcher.status().failures

    def publish(self, topic, payload):
        message = CommandMessage(
            uplink="cloud",
            topic=topic,
            payload=payload if isinstance(payload, bytes) else json.dumps(payload).encode(),
            arrival=Arrival(),
            acknowledge=lambda: None,
            reply=lambda _topic, reply, _qos: self.replies.append(json.loads(reply)),
        )
        self.dispatcher.on_message(message)

    async def finish(self):
        await asyncio.gather(*self.tasks)

    async def request(self, topic, payload):
        """Publish a message, and return the last response once all commands have finished."""
        self.publish(topic, payload)
        await self.finish()
        return self.replies[-1]

    def audit(self, series):
        names = sorted(name for name in self.disk.listdir(DIRECTORY) if name.startswith(series))
        files = [self.disk.open_read(DIRECTORY / name) for name in names]
        text = b"".join(file.pread(file.size(), 0).rstrip(b"\0") for file in files)
        return [json.loads(line) for line in text.splitlines()]

    def sparkplug(self):
        """Return the Sparkplug uplink's commands, and a function that sends it a DCMD."""
        commands = MetricCommands("scada", commands=self.dispatcher, launch=self.launch)
        commands.set_rules(self.compiled.site, self.compiled.layouts)

        def send(device, **values):
            payload = encode_payload(Payload(metrics=[_metric(*item) for item in values.items()]))
            tags = self.compiled.site.devices[device].tags
            requests = read_commands(
                payload, lambda metric: tags[metric.name].point, kind_of=commands.kind_of
            )
            commands.on_command(
                requests,
                Message(
                    topic=f"spBv1.0/north/DCMD/g/{device}", payload=payload, qos=0, retain=False, dup=False
                ),
            )

        return commands, send


def _metric(name, value):
    datatype, field = {
        bool: (DataType.BOOLEAN, "boolean_value"),
        int: (DataType.INT32, "int_value"),
        float: (DataType.DOUBLE, "double_value"),
        str: (DataType.STRING, "string_value"),
    }[type(value)]
    return Metric(name=name, datatype=datatype, **{field: value})


def in_virtual_time(test):
    """Decorate an async test so that it runs in virtual time."""

    @wraps(test)
    def run_test(*arguments, **fixtures):
        run(test(*arguments, **fixtures))

    return run_test
