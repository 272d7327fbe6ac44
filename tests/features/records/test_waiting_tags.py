"""A record waits for the calculated tags that wait for events of the same time, and never ends their wait."""

from __future__ import annotations

import asyncio
import json

import pytest

from gateway.features.records.plan import Column, Source
from gateway.features.records.reader import Moment, Reader
from gateway.kit.sparkplug.wire.payload import DataType, Metric, Payload, encode_payload
from tests.pipeline.flow.calculated.replay_rig import ReplayRig
from tests.simulation.gateway.message_line import Line, Node, running
from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.oracle.transit import messages
from tests.simulation.gateway.peers.queueing_broker import Queued
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

SITE = {"power": {"expr": "meter-1/p + meter-2/p"}, "high": {"expr": "power > 500"}}
ON_HIGH = {"trigger": "site/high", "on": "rise"}


class Meters(Line):
    def configure(self, config):
        super().configure(config)
        devices = config["devices"]
        for name in ("meter-1", "meter-2"):
            tags = {key: {"at": key, "type": "float"} for key in ("p", "n")}
            devices[name] = devices["tool"] | {"topic": name, "tags": tags}
        devices["meter-2"]["tags"]["ack"] = {"at": "ack", "type": "int", "write": {"topic": "ack"}}
        devices["site"] = {"tags": SITE}
        config["publish"].append({"uplink": "cloud", "match": "site/*", "topic": "record/{tag}"})

    def put(self, number, time_ms, report=lambda _: None, **fields):
        self.session.topic = f"meter-{number}"
        self.session.add(Queued(json.dumps({"time": time_ms, **fields}).encode(), report))

    async def report(self, first, second, **fields):
        time_ms = self.now_ms()
        for number, power in ((1, first), (2, second)):
            self.put(number, time_ms, p=power, **fields)
            await asyncio.sleep(0.03)
        await asyncio.sleep(1)

    def shown(self, tag):
        return {item["v"] for _, item in messages(Timeline(self.trace), f"record/{tag}")} - {None}

    def rows(self):
        assert not any(record.get("q") for record in self.records())
        return [record["v"] for record in self.records()]


def meters(folder, **record):
    return running(folder, ("timed",), kind=Meters, **record)


def test_a_trigger_fires_only_for_whole_instants(tmp_path):
    async def story():
        async with meters(tmp_path, **ON_HIGH, match=["site/power", "meter-1/n"]) as line:
            powers = [(50, 350), (350, 50), (50, 350), (350, 350), (350, 50), (50, 550)]
            for number, pair in enumerate(powers):
                await line.report(*pair, n=number)
            assert line.shown("power") == {400, 700, 600}
            assert line.rows() == [{"power": 700, "n": 3}, {"power": 600, "n": 5}]

    run(story())


def test_each_message_of_a_burst_keeps_its_values_while_the_trigger_waits_in_vain(tmp_path):
    async def story():
        async with meters(tmp_path, **ON_HIGH, match=["meter-1/n"], latest=["site/power"]) as line:
            await line.report(50, 350, n=0)
            for number, power in enumerate([200, 50, 300, 50, 400], 1):
                line.put(1, line.now_ms() - 500 + 20 * number, p=power, n=number)
            await asyncio.sleep(1)
            assert line.rows() == [{"n": 1, "power": 550}, {"n": 3, "power": 650}, {"n": 5, "power": 750}]
            assert not line.session.queue

    run(story())


def test_a_message_that_waits_is_not_acknowledged_before_its_record_is_on_disk(tmp_path):
    async def story():
        async with meters(tmp_path, **ON_HIGH, match=["meter-1/n"]) as line:
            await line.report(50, 350, n=0)
            await line.report(50, 350, n=0)
            events = []
            line.put(1, line.now_ms(), events.append, p=350, n=1)
            await asyncio.sleep(0.09)
            assert (events, line.records()) == (["sent"], [])
            await asyncio.sleep(1)
            assert events == ["sent", "acknowledged"]
            await line.restart("kill")
            assert line.rows() == [{"n": 1}]

    run(story())


def test_a_message_that_waits_at_a_stop_has_its_record(tmp_path):
    async def story():
        async with meters(tmp_path, **ON_HIGH, match=["meter-1/n"]) as line:
            await line.report(50, 350, n=0)
            await line.report(50, 350, n=0)
            line.put(1, line.now_ms(), p=350, n=1)
            await asyncio.sleep(0.01)
            await line.world.stop()
            await line.world.start()
            await asyncio.sleep(2)
            assert {record["v"]["n"] for record in line.records()} == {1}

    run(story())


def test_a_handshake_acknowledges_only_a_whole_instant(tmp_path):
    async def story():
        record = {**ON_HIGH, "match": ["meter-1/n"], "acknowledge": "meter-2/ack"}
        async with meters(tmp_path, **record) as line:
            for number, pair in enumerate([(50, 350), (350, 50), (50, 350)]):
                await line.report(*pair, n=number, ack=0)
            line.put(1, line.now_ms(), p=350, n=3)
            await asyncio.sleep(1)
            assert line.rows() == [{"n": 3}]
            assert [payload for topic, payload in line.session.received if topic == "ack"] == [b"1"]

    run(story())


def test_a_record_of_a_message_waits_for_its_sum(tmp_path):
    async def story():
        record = {"trigger": "meter-1/n", "on": "message", "match": ["meter-1/n"], "latest": ["site/power"]}
        async with meters(tmp_path, **record) as line:
            for number, pair in enumerate([(50, 350), (350, 51), (50, 352)]):
                await line.report(*pair, n=number)
            assert line.shown("power") == {400, 401, 402}
            rows = [(record["v"], record.get("q")) for record in line.records()[1:]]
            assert rows == [({"n": 1, "power": 401}, None), ({"n": 2, "power": 402}, None)]

    run(story())


class Nodes(Node):
    def configure(self, config):
        super().configure(config)
        devices, tags = config["devices"], {"p": {"at": "p"}}
        devices["meter-1"] = devices["tool"] | {"device": "one", "tags": tags}
        devices["meter-2"] = devices["tool"] | {"device": "two", "tags": tags}
        devices["site"] = {"tags": SITE}

    def of_device(self, kind, device, time_ms, power):
        self.seq += 1
        metric = Metric(name="p", datatype=DataType.DOUBLE, double_value=power, timestamp=time_ms)
        self.session.topic = f"spBv1.0/plant/{kind}/n/{device}"
        self.session.add(Queued(encode_payload(Payload(timestamp=time_ms, seq=self.seq, metrics=[metric]))))


def test_an_omitted_metric_has_its_value_of_the_instant_that_fires(tmp_path):
    async def story():
        record = {**ON_HIGH, "match": ["site/power", "meter-*/p"], "rename": {"meter-2/p": "other"}}
        async with running(tmp_path, kind=Nodes, **record) as node:
            node.publish("NBIRTH", {"serial": 0, "force": 5})
            for kind, pair in (("DBIRTH", (50, 350)), ("DDATA", (350, 50)), ("DDATA", (300, 300))):
                await asyncio.sleep(1)
                time_ms = node.now_ms()
                for device, power in zip(("one", "two"), pair, strict=True):
                    node.of_device(kind, device, time_ms, power)
                    await asyncio.sleep(0.03)
            await asyncio.sleep(1)
            rows = [(record["v"], record.get("q")) for record in node.records()]
            assert rows == [({"power": 600, "p": 300, "other": 300}, None)]

    run(story())


STATIONS = """
version: 1
gateway: {name: gw}
links: {rtu: {driver: iec104, host: 127.0.0.1}}
devices:
  x: {link: rtu, common_address: 1, tags: {p: {at: 2, type: float}}}
  y: {link: rtu, common_address: 2, tags: {p: {at: 2, type: float}}}
  bay: {tags: {power: {expr: x/p + y/p}}}
"""


@pytest.mark.parametrize(("second", "power"), [(51.0, 401), (None, 700)])
def test_a_read_waits_for_its_sum(second, power):
    async def story():
        rig = ReplayRig(STATIONS)
        rig.put([("x/p", 50.0, rig.now)])
        rig.put([("y/p", 350.0, rig.now)])
        rig.wait(1000)
        rig.put([("x/p", 350.0, at_ns := rig.now)])
        reader = Reader(hub=rig.hub, devices=None, clock=rig.rig.clock)
        sources = [Source(Column(*rig.hub.image.place("bay", "power")), ())]
        options = {"timeout_ns": 10**9, "wake": asyncio.Event(), "is_wanted": lambda: True}
        read = asyncio.create_task(reader.read(sources, Moment(rig.now), **options))
        await asyncio.sleep(0.01)
        rig.wait(100) if second is None else rig.put([("y/p", second, at_ns)])
        assert (await read).samples == ((power, 0),)
        assert {record.value for record in rig.records("power")} - {None} == {400, power}

    run(story())


def test_a_waiting_record_of_every_message_survives_a_kill(tmp_path):
    async def story():
        async with running(tmp_path, on="message", match=["tool/serial", "plc/a"]) as line:
            await line.world.parts["plc"].do_goes("silent")
            await line.send({"serial": 1}, wait_s=1.5)
            assert (line.session.queue, line.records()) == ({}, [])
            await line.restart("kill")
            assert line.values("a") == [(1, None)]

    run(story())
