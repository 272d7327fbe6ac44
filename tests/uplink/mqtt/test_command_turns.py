"""A burst of commands is spread over many event loop iterations, so that scans run between them."""

import asyncio
import struct
from collections import Counter

import pytest

from gateway.core.command import Outcome
from gateway.core.point import Point, ValueType
from gateway.pipeline.commands.checks import Writable
from tests.pipeline.commands.gatekeeper_rig import GatekeeperRig
from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Broker, Rig

BURST = 3000


class Turns:
    """Counts work by the iteration of the event loop in which it happens."""

    def __init__(self):
        self.work, self._turn = Counter(), 0

    def count(self):
        if self._turn not in self.work:
            asyncio.get_running_loop().call_soon(self._advance)
        self.work[self._turn] += 1

    def _advance(self):
        self._turn += 1


class CommandingBroker(Broker):
    def __init__(self):
        super().__init__()
        self.acknowledged = []

    def packet(self, wire, first, body):
        if first == 0x40:
            self.acknowledged.append(int.from_bytes(body))
        super().packet(wire, first, body)


@pytest.mark.parametrize("payload", [b"1", b"1" * 100])
def test_a_burst_in_one_read_is_handled_and_acknowledged_in_order_and_in_small_portions(payload):
    async def scenario():
        broker, turns, handled = CommandingBroker(), Turns(), []

        def on_command(uplink, message):
            turns.count()
            handled.append(message.packet_id)
            uplink.session.acknowledge(message)

        async with Rig(broker) as rig:
            rig.uplink._on_command = on_command
            numbers = list(range(1, BURST + 1))
            head = bytes([0x32, 7 + len(payload)]) + b"\0\3c/x"
            broker.wire.respond(b"".join(head + struct.pack(">H", number) + payload for number in numbers))
            rig.outbox.offer(500)
            await rig.until_delivered(1)
            assert handled == broker.acknowledged == numbers
            assert max(turns.work.values()) < 70

    run(scenario())


class SlowDiskRig(GatekeeperRig):
    """The audit thread finishes all the jobs that it has at the same moment, as after a slow sync."""

    def __init__(self):
        super().__init__()
        self.turns, self.jobs = Turns(), []

    async def in_thread(self, work):
        loop = asyncio.get_running_loop()
        if not self.jobs:
            loop.call_later(0.001, self._finish)
        self.jobs.append((work, done := loop.create_future()))
        await done
        self.turns.count()

    def _finish(self):
        jobs, self.jobs = self.jobs, []
        for work, done in jobs:
            done.set_result(work())


def test_audited_commands_continue_in_order_and_in_small_portions():
    async def scenario():
        rig, tags = SlowDiskRig(), [f"t{number}" for number in range(300)]
        points = [Point(device="p1", tag=tag, type=ValueType.FLOAT, writable=True) for tag in tags]
        rig.gatekeeper.use_points({point.name: Writable(point=point) for point in points})
        results = await asyncio.gather(*(rig.execute(rig.command(tag, id=tag)) for tag in tags))
        assert {result.outcome for result in results} == {Outcome.VERIFIED}
        assert [command.tag for command in rig.route.seen] == tags
        assert max(rig.turns.work.values()) <= 32

    run(scenario())
