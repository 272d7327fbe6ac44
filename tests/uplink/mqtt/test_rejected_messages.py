"""Messages that a broker rejects stay on disk, delay nothing else, and are delivered once it accepts them."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.clock import NS_PER_S
from gateway.kit.mqtt.wire.terms import Version
from gateway.pipeline.delivery import rejected
from gateway.pipeline.delivery.rejected_changes import RejectedBuffer
from gateway.pipeline.flow.uplink import Route
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run
from tests.uplink.mqtt.strict_broker import Strict, scan, site, unique
from tests.uplink.rejected_store import stored_counts

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("version", [Version.V5, Version.V311])
def test_a_forbidden_topic_delays_no_other_and_is_delivered_in_order(version, tmp_path, caplog):
    async def main():
        broker = Strict("t/1")
        async with site(tmp_path, broker, version=version, retain=True) as (rig, store):
            await scan(rig, 15)
            await rig.until_delivered(2)
            assert unique(broker.values()["t/0"]) == list(range(2, 31, 2))
            assert stored_counts(store) == {"t/1": 15}
            broker.forbidden.clear()
            await scan(rig, 25)
            assert broker.values()["t/1"] == list(range(1, 80, 2))
            assert not store.topics
            assert store.republished == ["t"]
            assert broker.retained["t/1"].startswith(b"79 ")
            assert not rig.uplink.rejection_reason

    run(main())
    assert [record.topic for record in caplog.records if "were rejected" in record.message] == ["t/1"]


def test_stored_messages_survive_a_restart_and_replace_no_retained_value(tmp_path):
    async def main():
        async with site(tmp_path, Strict("t/1"), version=Version.V5, retain=True) as (rig, _):
            rig.outbox.offer(1_400)
            await rig.until_delivered(10)
        broker = Strict()
        broker.retained["t/1"] = b"newer"
        async with site(tmp_path, broker, version=Version.V5, retain=True) as (rig, store):
            await asyncio.sleep(5)
            assert broker.values()["t/1"] == list(range(1, 1_400, 2))
            assert broker.retained["t/1"] == b"newer"
            assert not stored_counts(store)

    run(main())


@pytest.mark.parametrize("poison", [(b"3 ",), (b"3 ", b"5 ")])
def test_messages_that_cause_a_disconnect_do_not_block_their_topic(poison, tmp_path):
    async def main():
        broker = Strict()
        broker.poison = poison
        async with site(tmp_path, broker) as (rig, store):
            await scan(rig, 10)
            await asyncio.sleep(5 if len(poison) == 1 else 400)
            assert broker.delivered_count() == 20 - len(poison)
            assert stored_counts(store) == {"t/1": len(poison)}

    run(main())


def test_a_forbidden_topic_is_found_with_qos_0(tmp_path):
    async def main():
        broker = Strict("t/1")
        async with site(tmp_path, broker, qos=0) as (rig, store):
            await scan(rig, 20)
            assert store.holds(b"t/1")
            assert broker.values()["t/0"][-1] == 40

    run(main())


@pytest.mark.parametrize("forbidden", ["status", "c/3"])
def test_forbidden_status_topic_or_subscription_is_reported_and_retried(forbidden, tmp_path):
    async def main():
        broker = Strict(forbidden)
        async with site(tmp_path, broker, subscriptions=[f"c/{n}" for n in range(6)]) as (rig, store):
            await scan(rig, 12)
            assert broker.delivered_count() == 24
            assert forbidden in rig.uplink.report().restrictions
            assert not store.topics
            assert not rig.uplink.rejection_reason
            await scan(rig, 60)
            assert broker.delivered_count() == 144
            broker.forbidden.clear()
            await asyncio.sleep(130)
            assert not rig.uplink.report().restrictions
            assert "status" in broker.retained
            assert any("c/3" in filters for filters in broker.subscribes)

    run(main())


def test_a_subscribe_with_too_many_filters_is_repeated_with_fewer(tmp_path):
    async def main():
        broker, filters = Strict(filters_max=8), [f"c/{n}" for n in range(60)]
        async with site(tmp_path, broker, subscriptions=filters) as (rig, _):
            await scan(rig, 6)
            assert [name for request in broker.subscribes for name in request] == filters
            assert broker.delivered_count() == 12
            assert not rig.uplink.report().restrictions

    run(main())


def test_a_window_that_is_full_of_unacknowledged_messages_does_not_stall(tmp_path):
    async def main():
        broker = Strict()
        async with site(tmp_path, broker, in_flight=2) as (rig, _):
            broker.disconnect(broker.wire)
            rig.outbox.offer(10)
            await rig.until_delivered(10)

    run(main())


def test_stored_messages_are_marked_as_historical(tmp_path):
    def messages(_batch, *, historical):
        return [(b"t/1", b"1 past" if historical else b"1 live")]

    async def main():
        broker = Strict("t/1")
        async with site(tmp_path, broker, version=Version.V5) as (rig, _):
            route = Route(rule=0, messages=messages, qos=1, retain=False, live_first=False)
            rig.uplink.connect_outboxes([[rig.outbox]], lambda _stream, _layout: (route,))
            await scan(rig, 1)
            broker.forbidden.clear()
            await asyncio.sleep(8)
            assert [payload for _, topic, payload in broker.messages if topic == "t/1"] == [b"1 past"] * 2

    run(main())


def test_oldest_messages_are_dropped_when_the_buffer_is_full(tmp_path):
    async def main():
        broker, buffer = Strict("t/1"), RejectedBuffer("t", max_bytes=4_000, keep_ns=100 * NS_PER_S)
        async with site(tmp_path, broker, buffer, version=Version.V5) as (rig, store):
            rig.outbox.offer(200)
            await rig.until_delivered(5)
            assert 3_500 < store.contents.buffers["t"] <= 4_000
            assert store.contents.dropped == 100 - stored_counts(store)["t/1"]
            assert store.contents.oldest > (1, 150)
            await asyncio.sleep(110)
            assert store.contents.dropped == 100
            assert not store.topics

    run(main())


def test_a_blocking_buffer_drops_nothing(tmp_path):
    async def main():
        broker, buffer = Strict("t/1"), RejectedBuffer("t", max_bytes=1_000, is_blocking=True)
        async with site(tmp_path, broker, buffer, version=Version.V5) as (rig, _):
            await scan(rig, 12)
            assert rig.outbox.waiting
            broker.forbidden.clear()
            await asyncio.sleep(10)
            assert broker.delivered_count() == 24

    run(main())


@reaches("gateway.pipeline.delivery.rejected.UNSAVED_MAX")
def test_records_stay_in_the_journal_until_their_messages_are_on_disk(tmp_path, monkeypatch):
    monkeypatch.setattr(rejected, "UNSAVED_MAX", 3)
    (tmp_path / "folder").touch()  # so that no directory can be created

    async def main():
        async with site(tmp_path / "folder", Strict("t/1"), version=Version.V5) as (rig, store):
            await scan(rig, 6)
            assert store.error
            assert rig.outbox.waiting
            assert not any(number % 2 for number in rig.outbox.acknowledged)
            (tmp_path / "folder").unlink()
            await rig.until_delivered(5)
            assert stored_counts(store) == {"t/1": 6}
            assert not store.error

    run(main())


def test_messages_can_be_discarded_or_moved_to_another_topic(tmp_path):
    async def main():
        broker = Strict("t/0", "t/1")
        async with site(tmp_path, broker, version=Version.V5) as (rig, store):
            await scan(rig, 3)
            assert await store.remove(b"t/0") == 3
            assert await store.remove(b"t/1", to=b"t/new") == 3
            await asyncio.sleep(3)
            assert broker.values() == {"t/new": [1, 3, 5]}
            assert not store.topics

    run(main())


def test_a_damaged_file_is_renamed(tmp_path, caplog):
    (tmp_path / "u.db").write_bytes(b"not a database" * 100)

    async def main():
        async with site(tmp_path, Strict("t/1"), version=Version.V5) as (rig, store):
            await scan(rig, 2)
            assert stored_counts(store) == {"t/1": 2}

    run(main())
    assert (tmp_path / "u.damaged").exists()
    assert "is corrupt" in caplog.text
