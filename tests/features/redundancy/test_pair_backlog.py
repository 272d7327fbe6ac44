"""A receiver of a pair gets every value, and duplicates only around a change."""

import asyncio
import json
from collections import Counter
from contextlib import closing, suppress
from functools import partial

import pytest

from examples.deduplicate import Deduplicator
from gateway.core.pair.duty import Duty
from gateway.kit.sparkplug.wire.payload import decode_payload
from gateway.pipeline.delivery.deliveries import Deliveries
from tests.features.redundancy.rig import BROKER, PLC, SITE, PairRig, member_of
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.support import virtual_time

pytestmark = pytest.mark.slow

TOPIC, STATUS = "north/plc/count", "gateway/north/status"
RULE = {"uplink": "cloud", "match": "plc/*"}
RETAINING = SITE | {"publish": [RULE | {"topic": "{gateway}/{device}/{tag}", "retain": True}]}
SPARKPLUG = SITE | {
    "uplinks": {"cloud": {"kind": "sparkplug", "url": f"mqtt://127.0.0.1:{BROKER}", "group": "plant"}},
    "publish": [RULE],
    "commands": [],
}
OVERLAP = 3  # values, of which there is one every 2 s


class Client(BrokerConnection):
    """A connection that records its CONNECT packet and the flags of the current packet."""

    connect, flags = b"", 0

    async def serve_packet(self, reader):
        self._reader, self.flags = reader, None
        await super().serve_packet(self)

    async def readexactly(self, size):
        data = await self._reader.readexactly(size)
        self.flags = data[0] if self.flags is None else self.flags
        return data

    def after_packet(self, _kind, body):
        self.connect = self.connect or body


class Rig(PairRig):
    """Its broker forwards messages to other clients, and records the retained ones."""

    def __init__(self, folder, site=RETAINING):
        super().__init__(folder, site)
        self.retained = []

    async def _serve_broker(self, reader, writer):
        def on_message(topic, payload):
            if client.flags & 1 and topic == TOPIC:
                self.retained.append(json.loads(payload))
            for other in self._clients:
                if other is not client:
                    other.publish(topic, payload)
            return self._on_message(member_of(writer), topic, payload)

        client = Client(writer, on_message)
        self._clients.append(client)
        with closing(writer), suppress(EOFError, OSError):
            while True:
                await client.serve_packet(reader)

    def connections(self):
        return [(member_of(c.writer), c.connect) for c in self._clients if not c.writer.is_closing()]

    def payloads(self, topic=TOPIC):
        return [json.loads(message.payload) for message in self.messages if message.topic == topic]

    def check(self, values, *, changes):
        """Assert that there is no gap, and that only `changes` short periods after the start are repeated."""
        counts = Counter(value for value in values if value is not None)
        assert not set(range(1, self.registers[0])) - set(counts), counts
        assert sum(count > 1 for value, count in counts.items() if value > 3) <= changes * OVERLAP, counts
        for member in (1, 2):
            if self[member].is_running:
                for account in self.ports(member).host(Deliveries).ledger.accounts():
                    assert not account.unaccounted
                    assert not account.dropped
                assert not [record for record in self[member].logs if record.exc_info], self.log()


def scenario(folder, play, site=RETAINING):
    async def main():
        async with Rig(folder, site) as rig:
            await asyncio.sleep(16)
            await play(rig)

    virtual_time.run(main())


async def restart(member, rig):
    await rig[member].kill()
    await asyncio.sleep(12)
    await rig[member].start()


async def outage(members, port, seconds, rig):
    for member in members:
        rig.cut(member, port)
    await asyncio.sleep(seconds)
    rig.heal()


async def die_with_backlog(rig):
    rig.cut(1, BROKER)
    await asyncio.sleep(14)
    await rig[1].kill()
    rig.heal()
    await restart(1, rig)


async def return_with_the_only_copy(rig):
    rig.cut(2, PLC)
    rig.cut(1, BROKER)
    await asyncio.sleep(8)
    rig.heal()
    rig.cut(1, BROKER)
    await asyncio.sleep(8)
    await rig[1].kill()
    rig.heal()
    await restart(1, rig)


async def switch_without_broker(rig):
    rig.cut(1, BROKER)
    await rig.until_active(2, 120)
    await asyncio.sleep(4)
    for client in rig._clients:
        if member_of(client.writer) == 1:
            client.writer.close()
    rig.heal()


async def restart_both_without_broker(rig):
    for member in (1, 2):
        rig.cut(member, BROKER)
    await asyncio.sleep(24)
    for member in (2, 1):
        await rig[member].kill()
        await rig[member].start()
        await asyncio.sleep(4)
    rig.heal()
    await asyncio.sleep(20)


FAULTS = {
    "both restart with a backlog": (restart_both_without_broker, 2),
    "standby restarts": (partial(restart, 2), 0),
    "standby loses the device": (partial(outage, [2], PLC, 12), 0),
    "active restarts": (partial(restart, 1), 1),
    "active loses the device": (partial(outage, [1], PLC, 7), 2),
    "active dies with a backlog": (die_with_backlog, 1),
    "active has the only copy": (return_with_the_only_copy, 2),
    "active loses the broker": (switch_without_broker, 1),
}
# "active has the only copy" includes both of these.
SIMPLER = {"standby loses the device", "active restarts"}


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.long if name in SIMPLER else ()) for name in FAULTS]
)
def test_no_gap_and_a_short_overlap(tmp_path, name):
    async def play(rig):
        fault, changes = FAULTS[name]
        await fault(rig)
        await asyncio.sleep(12)
        deduplicator, values = Deduplicator(), []
        for message in rig.messages:
            payload = json.loads(message.payload)
            if message.topic == STATUS:
                deduplicator.status("north", payload)
            elif message.topic == TOPIC and deduplicator.accept("north", TOPIC, payload["e"], payload["n"]):
                assert payload["e"] % 2 == message.member - 1
                values.append(payload["v"])
        rig.check(values, changes=changes)
        retained = [payload["v"] for payload in rig.retained if payload["v"] is not None]
        assert retained == sorted(retained)
        assert rig.retained[-1]["v"] >= rig.registers[0] - 1
        assert changes or None not in values

    scenario(tmp_path, play)


def test_the_late_messages_of_a_dead_gateway_replace_no_retained_value(tmp_path):
    async def play(rig):
        rig.network.lenient_ports.clear()
        await return_with_the_only_copy(rig)
        await asyncio.sleep(12)
        retained = [payload["v"] for payload in rig.retained if payload["v"] is not None]
        assert retained == sorted(retained)

    scenario(tmp_path, play)


def test_only_the_active_gateway_has_a_will_and_it_corrects_a_late_one(tmp_path):
    async def play(rig):
        count = len(rig.payloads(STATUS))
        await rig.switch()
        await asyncio.sleep(5)
        assert {status["state"] for status in rig.payloads(STATUS)[count:]} == {"online"}
        assert [member for member, connect in rig.connections() if connect[7] & 4] == [2]
        assert all(b"gateway-north-%d" % member in connect for member, connect in rig.connections())
        count = len(rig.payloads(STATUS))
        rig.publish(STATUS, {"state": "offline"})
        await asyncio.sleep(3)
        (status,) = rig.payloads(STATUS)[count:]
        assert (status["state"], status["gateway"], status["delivered"]) == ("online", "north", [0, 0])

    scenario(tmp_path, play)


def test_an_isolated_gateway_does_not_report_a_device_that_it_could_not_read(tmp_path):
    async def play(rig):
        rig.cut(2, PLC)
        await asyncio.sleep(10)
        count = len(rig.payloads())
        rig.isolate(2)
        await rig.until(lambda: rig.duty(2) is Duty.ISOLATED)
        await asyncio.sleep(4)
        assert {payload["e"] % 2 for payload in rig.payloads()[count:]} == {0}

    scenario(tmp_path, play)


def test_sparkplug_has_one_session_which_ends_at_the_partners_birth(tmp_path):
    async def play(rig):
        assert [member for member, _ in rig.connections()] == [1]
        assert "records that cloud may lack" in str(rig.service(2).health().notices)
        rig.isolate(1)
        await rig.until_active(2)
        await asyncio.sleep(4)
        assert [member for member, _ in rig.connections()] == [2]
        rig.heal()
        await asyncio.sleep(20)
        await rig[2].kill()
        await rig.until_active(1)
        await asyncio.sleep(4)
        values = []
        for message in rig.messages:
            metrics = decode_payload(message.payload).metrics
            if message.topic == "spBv1.0/plant/NBIRTH/north":
                assert [m.long_value // 128 for m in metrics if m.name == "bdSeq"] == [message.member - 1]
            elif message.topic == "spBv1.0/plant/DDATA/north/plc":
                values += [metric.int_value or metric.long_value for metric in metrics]
        rig.check(values, changes=4)

    scenario(tmp_path, play, SPARKPLUG)


def setpoints(rig):
    return [payload["v"] for payload in rig.payloads("north/plc/setpoint") if not payload.get("h")]


async def hold_a_setpoint(rig):
    """Leave the value 1 in the kernel of the active gateway."""
    rig.network.lenient_ports.clear()
    rig.network.cut(1, BROKER)
    rig.registers[1] = 1
    await asyncio.sleep(2)


def test_a_gateway_that_hands_over_discards_its_delayed_messages(tmp_path):
    async def play(rig):
        await hold_a_setpoint(rig)
        await rig.switch()
        rig.registers[1] = 2
        await asyncio.sleep(8)
        rig.heal()
        await asyncio.sleep(15)
        assert setpoints(rig) == sorted(setpoints(rig))
        assert setpoints(rig)[-1] == 2

    scenario(tmp_path, play)


def test_a_retained_value_is_restored_after_a_delayed_message_of_the_former_active_gateway(tmp_path):
    async def play(rig):
        await hold_a_setpoint(rig)
        rig[1].pause()
        await rig.until(lambda: rig.duty(2) is Duty.ACTIVE)
        rig.registers[1] = 2
        await asyncio.sleep(4)
        rig.heal()
        await rig.until(lambda: setpoints(rig)[-1] == 1)
        rig[1].resume()
        await asyncio.sleep(15)
        assert setpoints(rig)[-3:] == [2, 1, 2]

    scenario(tmp_path, play)
