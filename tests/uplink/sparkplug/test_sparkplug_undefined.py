"""Waiting values of renamed or removed tags and devices are set aside, and delivered once restored."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.kit.mqtt.wire.packets import Pingresp
from gateway.kit.sparkplug.wire.payload import decode_payload
from tests.support.virtual_time import run
from tests.uplink.mqtt.strict_broker import Strict
from tests.uplink.rejected_store import stored_counts
from tests.uplink.sparkplug.uplink_rig import PUMP, PUMP_DATA, VALVE, UplinkRig, node, summarise


def pump(tags, kind=ValueType.STRING):
    return Layout(device="pump", scan="s", points=[Point(device="pump", tag=tag, type=kind) for tag in tags])


def define(uplink, outbox, *layouts):
    uplink.connect_outboxes([[outbox]], {layout: tuple(range(len(layout))) for layout in layouts})


def put(outbox, tags, count):
    """Queue a backlog whose values are `a1`, `b1`, `a2` and so on."""
    layout = pump(tags)
    for seq in range(1, count + 1):
        values = tuple(f"{tag}{seq}" for tag in tags)
        outbox.waiting.append((Batch(layout=layout, values=values, received_ns=1, epoch=1, seq=seq), True))


def expected(tags, count):
    return sorted(f"{tag}{seq}" for tag in tags for seq in range(1, count + 1))


def received(broker):
    payloads = [decode_payload(payload) for _, topic, payload in broker.messages if topic == PUMP_DATA]
    return sorted(metric.string_value for payload in payloads for metric in payload.metrics)


def reasons(store):
    return [topic.reason for topic in store.topics.values()]


@pytest.mark.parametrize("hold_ns", [0, 3_000_000_000])
def test_each_value_arrives_once_as_tags_are_restored(tmp_path, hold_ns):
    async def main():
        broker = Strict()
        async with node(tmp_path, broker, hold_ns=hold_ns) as (uplink, outbox, store):
            define(uplink, outbox, pump("axy"))
            put(outbox, "abc", 30)
            await asyncio.sleep(60)
            assert received(broker) == expected("a", 30)
            assert stored_counts(store) == {f"{PUMP_DATA}/b": 30}
            assert "publishes pump/b (string), pump/c (string): restore" in reasons(store)[0]
            assert sorted(outbox.acknowledged) == list(range(1, 31))
            assert uplink.counters.quarantined == 30
            assert store.topics[f"{PUMP_DATA}/b".encode()].probes <= 12
        async with node(tmp_path, broker, hold_ns=hold_ns) as (uplink, outbox, store):
            define(uplink, outbox, pump("aby"))
            await asyncio.sleep(15)
            assert received(broker) == expected("ab", 30)
            assert stored_counts(store) == {f"{PUMP_DATA}/c": 30}
            define(uplink, outbox, pump("abc"))
            await asyncio.sleep(20)
            assert received(broker) == expected("abc", 30)
            assert not store.topics

    run(main())


def test_a_restored_tag_arrives_although_an_earlier_one_is_still_missing(tmp_path):
    async def main():
        broker = Strict()
        async with node(tmp_path, broker) as (uplink, outbox, store):
            define(uplink, outbox, pump("xy"))
            put(outbox, "ab", 3)
            await asyncio.sleep(3)
            define(uplink, outbox, pump("xb"))
            await asyncio.sleep(60)
            assert received(broker) == expected("b", 3)
            assert stored_counts(store) == {f"{PUMP_DATA}/a": 3}

    run(main())


@pytest.mark.parametrize(
    ("layout", "topic", "reason"),
    [
        (VALVE, PUMP_DATA, "the device pump"),
        (pump("abcd", ValueType.BYTES), f"{PUMP_DATA}/a", "pump/c (string) and 1 more"),
    ],
)
def test_removed_device_or_changed_type(tmp_path, layout, topic, reason):
    async def main():
        broker = Strict()
        async with node(tmp_path, broker) as (uplink, outbox, store):
            uplink._publisher._plant.value = None
            define(uplink, outbox, layout)
            put(outbox, "abcd", 3)
            await asyncio.sleep(20)
            assert stored_counts(store) == {topic: 3}
            assert reason in reasons(store)[0]
            define(uplink, outbox, pump("abcd"))
            await asyncio.sleep(10)
            assert received(broker) == expected("abcd", 3)
            assert not store.topics

    run(main())


def test_deferred_values_of_a_removed_device_are_set_aside(tmp_path):
    async def main():
        broker = Strict()
        async with node(tmp_path, broker) as (uplink, outbox, store):
            plant = uplink._publisher._plant
            plant.gone.add("pump")
            plant.calculated.add(PUMP)
            await asyncio.sleep(3)
            outbox.put(1, text="mean")
            await asyncio.sleep(2)
            assert len(uplink._publisher.deferred.records()) == 1
            define(uplink, outbox, VALVE)
            await asyncio.sleep(2)
            assert stored_counts(store) == {PUMP_DATA: 1}
            assert not uplink._publisher.deferred.records()
            plant.gone.clear()
            define(uplink, outbox, PUMP, VALVE)
            await asyncio.sleep(10)
            assert received(broker) == ["mean", "mean"]

    run(main())


def test_a_reload_sends_live_records_before_the_new_births(tmp_path):
    async def main():
        broker = Strict()
        async with node(tmp_path, broker) as (uplink, outbox, store):
            await asyncio.sleep(2)
            start = len(broker.messages)
            for seq in range(1, 16):  # more than may be in flight
                outbox.put(seq)
            outbox.put(16, of=(renamed := pump("ay")))
            define(uplink, outbox, renamed, VALVE)
            await asyncio.sleep(2)
            kinds = [topic.split("/")[2] for _, topic, _ in broker.messages[start:]]
            assert kinds == [*["DDATA"] * 15, "NBIRTH", "DBIRTH", "DBIRTH", "DDATA"]
            assert outbox.acknowledged == list(range(1, 17))
            assert (uplink.counters.quarantined, stored_counts(store)) == (0, {})

    run(main())


def test_a_partly_sent_record_is_set_aside_only_once_it_is_confirmed():
    async def main():
        rig = UplinkRig()
        define(rig.uplink, rig.outbox, pump("ay"))
        rig.connect()
        rig.outbox.put(1)
        assert summarise(rig.send())[0] == "DDATA pump x"
        rig.lose()
        assert (rig.outbox.resent, rig.uplink.counters.quarantined) == ([1], 0)
        rig.outbox.put(1)
        rig.connect()
        rig.receive(Pingresp())
        assert (rig.outbox.acknowledged, rig.uplink.counters.quarantined) == ([1], 1)

    run(main())
