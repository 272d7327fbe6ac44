"""An alarm is sent next, ahead of all other queued messages."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Broker, Rig


def before_alarm(broker, since):
    """Return how many messages arrived between the index `since` and the alarm."""
    topics = [topic for _, topic, _ in broker.messages[since:]]
    return topics.index("alarm/1" if "alarm/1" in topics else "alarm/0")


@pytest.mark.parametrize("per_record", [1, 1_000], ids=["small records", "a record of a thousand messages"])
@pytest.mark.parametrize("in_flight", [20, 65_000])
def test_alarm_waits_for_at_most_one_message(per_record, in_flight):
    async def main():
        broker = Broker()
        async with Rig(
            broker, bits_per_s=20_000, latency_s=0.01, per_record=per_record, in_flight=in_flight
        ) as rig:
            rig.outbox.offer(5_000 // per_record)
            await asyncio.sleep(20)
            sent = rig.uplink.counters.published
            rig.alarms.offer(1)
            await asyncio.sleep(10)
            assert before_alarm(broker, sent) <= 1

    run(main())


def test_alarm_does_not_wait_for_resends_from_an_earlier_connection():
    class Deaf(Broker):
        is_deaf = True

        def acknowledge(self, wire, number):
            if not self.is_deaf:
                super().acknowledge(wire, number)

    async def main():
        broker = Deaf()
        async with Rig(broker, bits_per_s=20_000, latency_s=0.01) as rig:
            rig.outbox.offer(1_000)
            rig.alarms.offer(1)
            await asyncio.sleep(4)
            broker.is_deaf = False
            rig.uplink.endpoint.drop("a test")
            received = len(broker.messages)
            rig.alarms.offer(1)
            await asyncio.sleep(5)
            topics = [topic for _, topic, _ in broker.messages[received:]]
            assert topics[:3] == ["status", "alarm/0", "alarm/0"]
            assert [payload[:2] for _, _, payload in broker.messages[received + 1 : received + 3]] == [
                b"1 ",
                b"2 ",
            ]

    run(main())
