"""Values keep flowing while the uplink searches for the topic filters that make a broker disconnect."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.virtual_time import run
from tests.uplink.mqtt.strict_broker import Strict, scan, site

FORBIDDEN = [f"c/no{n:02}" for n in range(20)]


@pytest.mark.parametrize("qos", [0, 1])
def test_values_are_delivered_between_probes(qos, tmp_path):
    async def main():
        broker = Strict(*FORBIDDEN)
        async with site(tmp_path, broker, subscriptions=["c/a", *FORBIDDEN, "c/z"], qos=qos) as (rig, store):
            for _ in range(20):
                offered = rig.outbox.offered
                await scan(rig, 3)
                assert broker.delivered_count() >= offered
            assert "c/no00 and 19 more" in rig.uplink.report().restrictions
            assert ["c/z"] in broker.subscribes
            assert not store.topics

    run(main())


def test_a_long_backlog_does_not_stop_the_search(tmp_path):
    async def main():
        broker = Strict("c/no")
        async with site(tmp_path, broker, subscriptions=["c/no", "c/z"], bits_per_s=20_000) as (rig, store):
            rig.outbox.offer(2000)
            await asyncio.sleep(40)
            assert ["c/z"] in broker.subscribes
            assert 200 < broker.delivered_count() < 2000
            assert not store.topics

    run(main())


def test_a_forbidden_topic_is_not_blamed_on_a_filter(tmp_path):
    async def main():
        broker = Strict("c/no", "t/1")
        async with site(tmp_path, broker, subscriptions=["c/a", "c/no", "c/z"]) as (rig, store):
            await scan(rig, 30)
            assert "subscription to c/no:" in rig.uplink.report().restrictions
            assert list(store.topics) == [b"t/1"]
            assert len(set(broker.values()["t/0"])) >= 28

    run(main())
