"""A simulated site whose messages a test sends itself."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager

from gateway.kit.sparkplug.wire.payload import DataType, Metric, Payload, encode_payload
from tests.simulation.gateway.oracle.health import nothing_crashes
from tests.simulation.gateway.oracle.repetition import is_marked
from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.oracle.transit import messages
from tests.simulation.gateway.parts.part import Part
from tests.simulation.gateway.peers.queueing_broker import Queued
from tests.simulation.gateway.runner import start_parts
from tests.simulation.gateway.trace import Trace
from tests.simulation.gateway.world import World


class Line(Part):
    """Sends a test's own messages through the broker of `tool`. Its options are keys of the record."""

    def configure(self, config):
        config["records"][0] |= {"match": ["tool/serial", "tool/force"], **self.options}

    @property
    def session(self):
        return self.world.parts["tool"].session

    async def send(self, *payloads, wait_s=1):
        for payload in payloads:
            self.session.add(Queued(json.dumps(payload).encode()))
        await asyncio.sleep(wait_s)

    def now_ms(self):
        return self.world.to_ms(self.world.now_s())

    def records(self):
        return [record for _, record in messages(Timeline(self.trace), "record/tool-part")]

    def values(self, tag="force"):
        return [(record["v"]["serial"], record["v"][tag]) for record in self.records()]

    def marks(self):
        return [is_marked(record) for record in self.records()]

    async def status(self):
        return (await self.world.get("/v1/status"))["services"]["records"][0]

    async def restart(self, how):
        await self.world.stop(how)
        await self.world.start()
        await asyncio.sleep(2)


class Node(Line):
    seq = -1

    def configure(self, config):
        super().configure(config)
        config["links"]["tool"]["driver"] = "sparkplug"
        tags = {name: {"at": name} for name in ("serial", "force")}
        config["devices"]["tool"] = {"link": "tool", "group": "plant", "node": "n", "tags": tags}

    def publish(self, kind, *readings, past_ms=None):
        self.seq += 1
        metrics = [
            Metric(
                name=name,
                datatype=DataType.DOUBLE,
                double_value=value,
                timestamp=(past_ms or self.now_ms()) + offset,
                is_historical=bool(past_ms),
            )
            for offset, reading in enumerate(readings)
            for name, value in reading.items()
        ]
        self.session.topic = f"spBv1.0/plant/{kind}/n"
        self.session.add(
            Queued(encode_payload(Payload(timestamp=self.now_ms(), seq=self.seq, metrics=metrics)))
        )


@asynccontextmanager
async def running(folder, tool=(), kind=Line, **record):
    site = {"plc": {"scan": 30}, "cloud": {}, "tool": dict.fromkeys(tool, True)}
    async with World(0, Trace(site), folder) as world:
        await start_parts(world)
        line = world.parts["line"] = kind(world, record)
        await world.start()
        await asyncio.sleep(3)
        yield line
        await world.stop()
    assert not list(nothing_crashes(Timeline(world.trace)))
