"""A broker that rejects a device, a subscription or a large metric of an edge node."""

from __future__ import annotations

import asyncio

from tests.support.virtual_time import run
from tests.uplink.mqtt.strict_broker import Strict
from tests.uplink.rejected_store import stored_counts
from tests.uplink.sparkplug.uplink_rig import (
    PUMP_DATA,
    VALVE,
    VALVE_DATA,
    has_received,
    node,
)


def test_a_forbidden_device_delays_no_other_and_its_values_arrive_later(tmp_path):
    async def main():
        broker = Strict("spBv1.0/g/DBIRTH/n/pump", PUMP_DATA)
        async with node(tmp_path, broker) as (uplink, outbox, store):
            for number in range(5):
                outbox.put(2 * number + 1, text=f"value {number}")
                outbox.put(2 * number + 2, of=VALVE, text=f"value {number}")
            await asyncio.sleep(10)
            assert all(has_received(broker, VALVE_DATA, f"value {number}") for number in range(5))
            assert stored_counts(store) == {PUMP_DATA: 5}
            assert "pump" in uplink.report().restrictions
            await asyncio.sleep(30)
            broker.forbidden.clear()
            await asyncio.sleep(90)
            assert all(has_received(broker, PUMP_DATA, f"value {number}") for number in range(5))
            assert not store.topics
            assert not uplink.report().restrictions

    run(main())


def test_data_flows_without_a_forbidden_subscription(tmp_path):
    async def main():
        broker = Strict("spBv1.0/g/DCMD/n/+")
        async with node(tmp_path, broker) as (uplink, outbox, _):
            outbox.put(1, text="value")
            await asyncio.sleep(8)
            assert has_received(broker, PUMP_DATA, "value")
            assert "DCMD" in uplink.report().restrictions

    run(main())


def test_a_metric_that_is_too_large_arrives_when_the_limit_is_raised(tmp_path):
    async def main():
        broker = Strict()
        async with node(tmp_path, broker, 400) as (_, outbox, store):
            outbox.put(1, text="z" * 500)
            await asyncio.sleep(12)
            assert stored_counts(store) == {PUMP_DATA: 1}
            assert outbox.acknowledged == [1]
        async with node(tmp_path, broker) as (_, outbox, store):
            await asyncio.sleep(5)
            assert has_received(broker, PUMP_DATA, "z" * 500)
            assert not store.topics

    run(main())
