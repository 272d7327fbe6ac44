"""A Sparkplug host that requests a rebirth when it returns or finds a gap in `seq`."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import asynccontextmanager

import pytest

from gateway.kit.sparkplug.wire.payload import DataType, Metric, Payload, decode_payload, encode_payload
from tests.simulation.gateway import runner
from tests.simulation.gateway.parts.uplinks import Scada
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.simulation.gateway.trace import Trace
from tests.simulation.gateway.world import World
from tests.support.virtual_time import run

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

REBIRTH = Metric(name="Node Control/Rebirth", datatype=DataType.BOOLEAN, boolean_value=True)


class Site:
    """A gateway, and a broker that drops what does not fit into its queue for the host."""

    def __init__(self, world):
        self.world, self.trace, self.scada = world, world.trace, world.parts["scada"]
        self.queue, self.read_s, self.gaps, self.forbidden = asyncio.Queue(60), 0, 0, None

    def offer(self, topic, payload):
        if not self.queue.full() and topic.split("/")[2] != self.forbidden:
            self.queue.put_nowait((topic, payload))
        return True

    async def read(self, on_message):
        expected = None
        while True:
            topic, payload = await self.queue.get()
            seq = decode_payload(payload).seq
            if "NBIRTH" not in topic and seq not in {None, expected}:
                self.gaps += 1
                self.request_rebirth()
            expected = None if seq is None else (seq + 1) % 256
            on_message(self.scada, topic, payload)
            await asyncio.sleep(self.read_s)

    def request_rebirth(self):
        self.scada.publish("spBv1.0/plant/NCMD/gw", encode_payload(Payload(metrics=[REBIRTH])))

    async def do(self, *steps):
        for step in steps:
            await runner.perform(self.world, step)

    async def owed(self):
        receivers = (await self.world.machine.request("GET", "/v1/status")).json()["receivers"]
        return sum(account["waiting"] for account in receivers if account["name"].endswith("(host scada)"))

    async def losses(self):
        losses = (await self.world.machine.request("GET", "/v1/losses")).json()["losses"]
        return [(loss["kind"], loss["reason"]) for loss in losses]

    def missing(self, before_s):
        sent = {n for n, value in self.trace.values.items() if value.sent_s and value.sent_s[0] < before_s}
        return sent - {arrival.number for arrival in self.trace.arrivals if arrival.receiver == "scada"}


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.uplink.sparkplug.hosts._BURST", 30)
    monkeypatch.setattr("gateway.uplink.sparkplug.hosts._RECORDS_PER_S", 10)

    @asynccontextmanager
    async def started(change_s=1.01):
        monkeypatch.setattr("tests.simulation.gateway.parts.device.CHANGE_S", change_s)
        async with World(1, Trace({"plc": {}, "scada": {}}), tmp_path) as world:
            await runner.start_parts(world)
            site, on_message = Site(world), Scada.on_message
            monkeypatch.setattr(Scada, "on_message", lambda _, *message: site.offer(*message))
            world.spawn(site.read(on_message))
            await world.start()
            await site.do("wait 8")
            yield site
            await world.stop()

    return started


def test_a_slow_host_gets_everything_and_the_status_shows_what_it_lacks(start):
    async def main():
        async with start() as site:
            await site.do("scada host stops", "wait 120")
            assert await site.owed() > 120
            site.read_s = 1 / 4
            await site.do("scada host returns")
            owed = []
            while owed[-3:] != [0, 0, 0]:  # a gap is known only when the host has read the broker's queue
                assert len(owed) < 60
                await site.do("wait 10")
                owed.append(await site.owed())
            assert site.gaps
            assert max(owed[2:]) > 120  # it is sent again
            assert not site.missing(site.world.now_s() - 20)

    run(main())


def test_a_gap_that_follows_an_overrun_at_once_is_filled(start):
    async def main():
        async with start() as site:
            await site.do("scada host stops", "wait 40", "scada host returns", "wait 15")
            site.request_rebirth()
            await site.do("wait 1.5")
            site.forbidden = "DDATA"
            await site.do("wait 2")
            site.forbidden = None
            await site.do("wait 40")
            assert site.gaps == 1
            assert not site.missing(100)

    run(main())


@pytest.mark.parametrize("is_primary", [False, True])
def test_a_single_dropped_message_is_sent_again(start, monkeypatch, is_primary):
    add_uplink, keys = Scada.add_uplink, {"primary_host": "scada"} if is_primary else {}
    monkeypatch.setattr(
        Scada, "add_uplink", lambda self, config, uplink, rule: add_uplink(self, config, uplink | keys, rule)
    )

    async def main():
        async with start(change_s=7) as site:
            await site.do("wait 24")
            site.forbidden = "DDATA"
            await site.do("wait 7")
            site.forbidden = None
            assert site.missing(39)
            await site.do("wait 40")
            assert site.gaps == 1
            assert not site.missing(70)

    run(main())


def test_a_rebirth_request_on_return_does_not_slow_the_backlog(start):
    async def main():
        async with start() as site:
            await site.do("scada host stops", "wait 100", "scada host returns", "wait 6")
            await site.do("scada host stops", "wait 3", "scada host returns", "wait 2")
            site.request_rebirth()
            await site.do("wait 8")
            return Counter(int(arrival.at_s) for arrival in site.trace.arrivals if arrival.is_historical)

    per_second = run(main())
    assert per_second[124] >= 0.8 * per_second[111] > 0


@pytest.mark.parametrize(("wait_s", "has_all"), [(3, False), (30, True)])
def test_forgetting_an_online_host_loses_only_what_it_lacks(start, wait_s, has_all):
    async def main():
        async with start() as site:
            await site.do("scada host stops", "wait 60", "scada host returns", f"wait {wait_s}")
            request, path = site.world.machine.request, "/v1/uplinks/refused?do=forget&uplink=scada&host="
            assert "the uplink scada knows no host scdaa" in str(
                (await request("PUT", f"{path}scdaa")).json()
            )
            owed = await site.owed()
            assert (owed == 0) == has_all == (not site.missing(68))
            assert (await request("PUT", f"{path}scada")).json()["messages"] == owed
            losses = (await request("GET", "/v1/losses")).json()["losses"]
            assert [loss["records"] for loss in losses] == ([] if has_all else [owed])

    run(main())


def test_dropped_data_is_a_warning_and_missing_read_access_only_a_note(start, monkeypatch):
    publish = BrokerConnection.publish

    def publish_readable(connection, topic, payload, **flags):
        return "/DDATA/" not in topic and publish(connection, topic, payload, **flags)

    monkeypatch.setattr(BrokerConnection, "publish", publish_readable)

    async def main():
        async with start(change_s=7) as site:
            for _ in range(5):  # requests for other reasons
                await site.do("wait 29")
                site.request_rebirth()
            assert {sample.components["uplink/scada"][0] for sample in site.trace.samples[2:]} == {"ok"}
            assert "let this client write and read" in site.trace.samples[-1].components["uplink/scada"][1]
            assert not await site.losses()
            site.forbidden = "DDATA"
            await site.do("wait 100")
            assert await site.losses() == [("rule", "rejected")]
            state, reason = site.trace.samples[-1].components["uplink/scada"]
            assert (state, reason.partition(":")[0]) == ("degraded", "values are being lost")
            site.forbidden = None
            await site.do("wait 130")
            assert site.trace.samples[-1].components["uplink/scada"][0] == "ok"

    run(main())
