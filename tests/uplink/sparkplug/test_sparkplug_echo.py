"""With `echo`, nothing is lost at a broker that drops forbidden messages silently."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.virtual_time import run
from tests.uplink.rejected_store import stored_counts
from tests.uplink.sparkplug.uplink_rig import PUMP_DATA, VALVE, VALVE_DATA, DroppingBroker, has_received, node


def test_the_backlog_is_kept_while_the_broker_drops_everything(tmp_path):
    async def main():
        broker = DroppingBroker("spBv1.0/")
        async with node(tmp_path, broker, needs_echo=True) as (uplink, outbox, _):
            outbox.put(1, text="value")
            await asyncio.sleep(7)
            for _ in range(20):
                assert "spBv1.0/g/NBIRTH/n: no echo" in uplink.report().refusal
                await asyncio.sleep(1)
            assert not outbox.acknowledged
            broker.forbidden = ()
            await asyncio.sleep(10)
            assert has_received(broker, PUMP_DATA, "value")
            assert outbox.acknowledged == [1]
            assert not uplink.report().refusal

    run(main())


@pytest.mark.parametrize("forbidden", [PUMP_DATA, "spBv1.0/g/DBIRTH/n/pump"])
def test_values_of_a_dropped_device_are_stored_and_arrive_later(forbidden, tmp_path):
    async def main():
        broker = DroppingBroker(forbidden)
        async with node(tmp_path, broker, needs_echo=True) as (uplink, outbox, store):
            outbox.put(1, text="value")
            outbox.put(2, of=VALVE, text="value")
            await asyncio.sleep(12)
            assert has_received(broker, VALVE_DATA, "value")
            assert "pump: no echo" in uplink.report().restrictions
            await asyncio.sleep(30)
            assert stored_counts(store) == {PUMP_DATA: 1}
            broker.forbidden, broker.messages = (), []
            await asyncio.sleep(120)
            assert has_received(broker, PUMP_DATA, "value")
            assert not store.topics
            assert not uplink.report().restrictions

    run(main())


def test_access_that_is_revoked_during_a_connection_loses_nothing(tmp_path):
    async def main():
        broker = DroppingBroker()
        async with node(tmp_path, broker, needs_echo=True) as (uplink, outbox, _):
            await asyncio.sleep(3)
            broker.forbidden = ("spBv1.0/",)
            outbox.put(1, text="value")
            await asyncio.sleep(20)
            assert uplink.report().refusal
            broker.forbidden = ()
            await asyncio.sleep(60)
            assert has_received(broker, PUMP_DATA, "value")

    run(main())


def test_echoes_may_arrive_after_the_round_trip(tmp_path):
    async def main():
        broker = DroppingBroker(delay_s=2)
        async with node(tmp_path, broker, needs_echo=True) as (uplink, outbox, _):
            for number in range(1, 31):
                outbox.put(number)
            await asyncio.sleep(30)
            assert outbox.acknowledged == list(range(1, 31))
            assert len(broker.connects) == 1
            assert not uplink.counters.commands

    run(main())


def test_by_default_the_node_subscribes_only_to_commands(tmp_path):
    async def main():
        broker = DroppingBroker()
        async with node(tmp_path, broker) as (_, outbox, _):
            outbox.put(1)
            await asyncio.sleep(2)
            assert outbox.acknowledged == [1]
            assert broker.subscribes == [["spBv1.0/g/NCMD/n", "spBv1.0/g/DCMD/n/+"]]

    run(main())


@pytest.mark.parametrize(
    ("bits_per_s", "latency_s", "is_saturated"),
    [(1e9, 0.0001, False), (1e9, 0.02, False), (32e3, 0.02, True), (32e3, 0.3, True)],
)
def test_delayed_echoes_are_not_taken_for_a_saturated_link(bits_per_s, latency_s, is_saturated, tmp_path):
    async def main():
        broker = DroppingBroker(delay_s=0.04 + 2 * latency_s)  # Nagle's algorithm waits for a delayed ACK
        link = {"bits_per_s": bits_per_s, "latency_s": latency_s}
        async with node(tmp_path, broker, link=link, needs_echo=True) as (uplink, outbox, _):
            await asyncio.sleep(5)
            for seq in range(1, 400):
                outbox.put(seq, text="x" * 200)
                uplink.wake()
                await asyncio.sleep(0.025)
            report = uplink.report()
            assert outbox.acknowledged
            assert report.is_carries_exact is is_saturated
            assert not is_saturated or 0.5 < report.carries * 8 / bits_per_s < 1.1

    run(main())
