"""A site and a broker that rejects some of its messages."""

from __future__ import annotations

import asyncio
import contextlib

from tests.uplink.mqtt.simulated import Broker, Rig
from tests.uplink.rejected_store import rejected_store


class Strict(Broker):
    """A broker that rejects forbidden messages: with a reason code in MQTT 5, by disconnecting in 3.1.1."""

    def __init__(self, *forbidden, filters_max=100):
        super().__init__()
        self.forbidden, self.filters_max = set(forbidden), filters_max
        self.poison = ()
        self.closed_wire = None

    def packet(self, wire, first, body):
        if wire is not self.closed_wire:
            super().packet(wire, first, body)

    def disconnect(self, wire):
        self.closed_wire = wire
        wire.hang_up()

    def publish(self, wire, first, body):
        end = 2 + body[1]
        if body[2:end].decode() not in self.forbidden and not body[end + 2 :].startswith(self.poison):
            super().publish(wire, first, body)
        elif wire.version == 5:
            wire.respond(b"\x40\3" + body[end : end + 2] + b"\x87")
        else:
            self.disconnect(wire)

    def subscribe(self, wire, body):
        if body.count(b"c/") > self.filters_max or any(name.encode() in body for name in self.forbidden):
            self.disconnect(wire)
        else:
            super().subscribe(wire, body)


@contextlib.asynccontextmanager
async def site(path, broker, buffer=None, **options):
    async with rejected_store(path) as store:
        rig = Rig(broker, refused=store, **{"tags": 2, **options})
        store.attach(rig.uplink.wake, {} if buffer is None else {rig.outbox: buffer})
        async with rig:
            yield rig, store


async def scan(rig, seconds):
    for _ in range(seconds):
        rig.outbox.offer(rig.outbox.tags)
        await asyncio.sleep(1)


def unique(numbers):
    return list(dict.fromkeys(numbers))
