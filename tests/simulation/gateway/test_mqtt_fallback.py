"""An uplink without `version` uses MQTT 3.1.1 for each connection at which the broker rejects version 5."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager, closing, suppress

import pytest

from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import Network
from tests.simulation.gateway.peers.broker import CONNECT, BrokerConnection
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

OLD_FRAME, NEW_FRAME, NEW_CODE = b"\0\x01", b"\0\x01\0", b"\0\x84\0"
NOT_AUTHORIZED = b"\0\x05"
SPARKPLUG = {"kind": "sparkplug", "group": "plant", "node": "gw"}


class Broker:
    """`rejections` has the body of a CONNACK for each protocol level that is rejected."""

    def __init__(self, rejections):
        self.rejections = rejections
        self.levels, self.messages, self.client = [], [], None
        self.payload_bytes_max = 10**6

    def _accept(self, topic, payload):
        self.messages.append((topic, payload))
        return len(payload) <= self.payload_bytes_max

    async def serve(self, reader, writer):
        client = BrokerConnection(writer, self._accept)
        with closing(writer), suppress(EOFError, OSError):
            first = await reader.read(4096)
            assert first[0] >> 4 == CONNECT
            self.levels.append(level := first[first.index(b"MQTT") + 4])
            if body := self.rejections.get(level):
                writer.write(bytes([0x20, len(body)]) + body)
                return
            self.client, replay = client, asyncio.StreamReader()
            replay.feed_data(first)
            await client.serve_packet(replay)
            while True:
                await client.serve_packet(reader)


@asynccontextmanager
async def running(directory, brokers, *, commands=(), tag_count=1, **keys):
    uplink = {"kind": "mqtt", "url": "mqtt://127.0.0.1:1883", **keys}
    topic = {"topic": "plant/{device}"} if uplink["kind"] == "mqtt" else {}
    tags = {f"text{n}": {"type": "string", "write": {}} for n in range(tag_count)}
    site = {
        "version": 1,
        "gateway": {"name": "gw"},
        "links": {"memory": {"driver": "memory"}},
        "devices": {"panel": {"link": "memory", "tags": tags}},
        "uplinks": {"cloud": uplink},
        "publish": [{"uplink": "cloud", **topic}],
        "commands": commands,
    }
    machine = Machine(1, directory, network=Network("fallback"))
    machine.configure("".join(f"{key}: {json.dumps(value)}\n" for key, value in site.items() if value))
    for port, broker in enumerate(brokers, 1883):
        await asyncio.start_server(broker.serve, port=port)

    async def health_after(seconds):
        await asyncio.sleep(seconds)
        components = (await machine.request("GET", "/v1/status")).json()["components"]
        [item] = [item for item in components if item["id"] == "uplink/cloud"]
        return f"{item['state']}: {item['reason']}"

    await machine.start()
    try:
        yield health_after
    finally:
        await machine.kill()


@pytest.mark.parametrize(("rejection", "keys"), [(OLD_FRAME, {}), (NEW_CODE, {}), (NEW_FRAME, SPARKPLUG)])
def test_each_connection_tries_version_5_first(tmp_path, rejection, keys):
    async def main():
        broker = Broker({5: rejection})
        async with running(tmp_path, [broker], **keys) as health_after:
            assert (await health_after(3)).startswith("ok: uses MQTT 3.1.1")
            assert any(topic.endswith("/panel") for topic, _ in broker.messages)
            broker.client.writer.close()
            assert (await health_after(5)).startswith("ok: uses MQTT 3.1.1")
            broker.rejections = {}
            broker.client.writer.close()
            assert await health_after(10) == "ok: "
            assert broker.levels == [5, 4, 5, 4, 5]

    run(main())


def test_a_written_version_is_kept(tmp_path):
    async def main():
        broker = Broker({5: NEW_FRAME})
        async with running(tmp_path, [broker], version=5) as health_after:
            assert 'set a different version: "3.1.1"' in await health_after(10)
            assert set(broker.levels) == {5}

    run(main())


def test_a_rejected_login_is_named_and_backs_off(tmp_path):
    async def main():
        broker = Broker({5: OLD_FRAME, 4: NOT_AUTHORIZED})
        async with running(tmp_path, [broker]) as health_after:
            assert "not authorized" in (await health_after(120)).lower()
            assert 4 <= len(broker.levels) < 20

    run(main())


def test_only_the_broker_that_rejects_version_5_gets_the_older_one(tmp_path):
    async def main():
        old, new = Broker({5: OLD_FRAME}), Broker({})
        more = ["mqtt://127.0.0.1:1884"]
        async with running(tmp_path, [old, new], **SPARKPLUG, more_brokers=more) as health_after:
            assert (await health_after(5)).startswith("ok")
            assert (old.levels, new.levels) == ([5], [5])

    run(main())


def test_a_command_that_needs_an_expiry_is_rejected(tmp_path):
    rule = {"uplink": "cloud", "topic": "set", "reply": "done"}
    rule["rule"] = {"ttl": "5s", "age_proof": "live_delivery"}

    async def main():
        broker = Broker({5: OLD_FRAME})
        async with running(tmp_path, [broker], commands=[rule]) as health_after:
            assert "age_proof: live_delivery" in await health_after(3)
            assert broker.client.publish("set", b'{"device":"panel","tag":"text0","v":"b"}')
            await asyncio.sleep(2)
            assert b"age cannot be verified" in dict(broker.messages)["done"]

    run(main())


@pytest.mark.parametrize("keys", [{"status": False}, SPARKPLUG])
def test_a_hang_up_at_a_large_message_names_its_size(tmp_path, keys):
    async def main():
        broker = Broker({5: NEW_FRAME})
        broker.payload_bytes_max = 1000
        async with running(tmp_path, [broker], tag_count=100, **keys) as health_after:
            assert "bytes: if the broker limits the size, set `max_packet`" in await health_after(60)

    run(main())
