"""The broker's session of an exclusive MQTT or Sparkplug link moves with the role."""

import asyncio
import json
from contextlib import closing, suppress

import pytest

from gateway.kit.sparkplug.wire.payload import Metric, Payload, encode_payload
from tests.features.redundancy.rig import SITE, PairRig, member_of
from tests.simulation.gateway.peers.broker import CONNECT, BrokerConnection
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
PORT, PUBACK, INT64 = 1884, 4, 4


class Broker:
    """Keeps an MQTT 3.1.1 session for each client id, and queues every message for all of them."""

    def __init__(self):
        self.queues, self.clients, self.connects, self._count = {}, {}, [], 0

    def publish(self, topic, payload):
        self._count += 1
        number = self._count.to_bytes(2)
        for client_id, queue in self.queues.items():
            queue[number] = len(topic).to_bytes(2) + topic.encode() + number + payload
            self.clients[client_id].deliver(queue[number])

    async def serve(self, reader, writer):
        client = Client(writer, self)
        with closing(writer), suppress(EOFError, OSError):
            while True:
                await client.serve_packet(reader)


class Client(BrokerConnection):
    def __init__(self, writer, broker):
        super().__init__(writer, lambda *_: True)
        self._broker, self._queue = broker, {}

    def deliver(self, body):
        if not self.writer.is_closing():
            self._send(0x32, body)

    def _send(self, first, body):
        if first != 0x20:  # CONNACK depends on the client id
            super()._send(first, body)

    def after_packet(self, kind, body):
        broker = self._broker
        if kind == PUBACK:
            self._queue.pop(body, None)
        elif kind == CONNECT:
            client_id = body[12:]
            broker.connects.append(member_of(self.writer))
            if client_id in broker.clients:
                broker.clients[client_id].writer.close()
            if body[7] & 2:
                broker.queues.pop(client_id, None)
            super()._send(0x20, bytes([client_id in broker.queues, 0]))
            broker.clients[client_id], self._queue = self, broker.queues.setdefault(client_id, {})
            for message in self._queue.values():
                self.deliver(message)


def scenario(folder, play, link, device):
    site = {
        "links": {"field": {"url": f"mqtt://127.0.0.1:{PORT}", "version": "3.1.1"} | link},
        "devices": {"meter": {"link": "field", "tags": {"n": {"at": "n", "type": "int"}}} | device},
        "uplinks": SITE["uplinks"],
        "publish": [{"uplink": "cloud", "match": "meter/n", "topic": "{device}/{tag}"}],
    }

    async def main():
        rig, broker = PairRig(folder, site), Broker()
        await asyncio.start_server(broker.serve, port=PORT)
        async with rig:
            await asyncio.sleep(2)
            await play(rig, broker)

    run(main())


def received(rig):
    reports = [json.loads(message.payload) for message in rig.messages if message.topic == "meter/n"]
    return [(report["v"], report.get("q", "good")) for report in reports if report["v"] is not None]


@pytest.mark.parametrize("fault", ["kill", "partition"])
def test_no_message_is_lost_at_a_takeover(tmp_path, fault):
    async def play(rig, broker):
        for number in range(30):
            if number == 3 and fault == "kill":
                await rig[1].kill()
            elif number == 3:
                rig.isolate(1)
            elif number == 22:
                broker.connects.clear()
            broker.publish("in", b'{"n": %d}' % number)
            await asyncio.sleep(1)
        assert {value for value, _ in received(rig)} == set(range(30))
        assert not broker.connects, "the gateways keep displacing each other"
        assert [member_of(client.writer) for client in broker.clients.values()] == [2]

    scenario(tmp_path, play, {"driver": "mqtt"}, {"topic": "in"})


def test_a_shared_link_has_a_session_for_each_gateway(tmp_path):
    async def play(_rig, broker):
        assert set(broker.clients) == {b"gateway-north-1-link-field", b"gateway-north-2-link-field"}

    scenario(tmp_path, play, {"driver": "mqtt", "shared": True}, {"topic": "in"})


def test_stored_aliases_are_not_trusted_after_the_partner_had_the_session(tmp_path):
    async def play(rig, broker):
        async def send(kind, seq, *metrics):
            payload = Payload(timestamp=rig.ports(1).clock.wall_ns() // 10**6, seq=seq, metrics=metrics)
            broker.publish(f"spBv1.0/plant/{kind}/edge", encode_payload(payload))
            await asyncio.sleep(3)

        def birth(*names):
            return [
                Metric(name=name, alias=at, datatype=INT64, long_value=1) for at, name in enumerate(names)
            ]

        await send("NBIRTH", 0, *birth("bdSeq", "n", "other"))
        await rig.switch()
        await asyncio.sleep(3)
        await send("NBIRTH", 0, *birth("bdSeq", "other", "n"))
        await rig[2].kill()
        await send("NDATA", 1, Metric(alias=1, long_value=99))
        await asyncio.sleep(8)
        assert [quality.split("/")[0] for value, quality in received(rig) if value == 99] == ["uncertain"]

    scenario(
        tmp_path, play, {"driver": "sparkplug", "client_id": "north"}, {"group": "plant", "node": "edge"}
    )
