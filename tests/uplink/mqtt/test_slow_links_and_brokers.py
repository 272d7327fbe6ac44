"""Slow links, and brokers that drop, delay or reject messages: nothing is lost, hidden or stuck."""

from __future__ import annotations

import asyncio

import pytest

from gateway.kit.mqtt.wire.terms import Version
from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Broker, Rig

pytestmark = pytest.mark.slow


class Throttling(Broker):
    """A broker that silently drops messages above a rate, as AWS IoT Core does."""

    def __init__(self, rate):
        super().__init__()
        self.rate, self.second, self.count = rate, -1, 0

    def accepts(self, wire, topic, payload):
        second = int(wire.loop.time())
        self.count = self.count + 1 if second == self.second else 1
        self.second = second
        return self.count <= self.rate


def assert_in_order(broker):
    """Assert that the last value received for each tag is its newest."""
    for topic, numbers in broker.values().items():
        assert numbers[-1] == max(numbers), topic


@pytest.mark.integration
@pytest.mark.parametrize("rate", [10, 100])
def test_a_broker_that_drops_above_a_rate_gets_everything(rate):
    async def main():
        broker = Throttling(rate)
        async with Rig(broker) as rig:
            rig.outbox.offer(rate * 30)
            assert await rig.command_latency() < 0.1
            assert await rig.until_delivered(120) > 25
            assert broker.delivered_count() == rate * 30
            await asyncio.sleep(30)
            assert_in_order(broker)
            assert rig.line.opened == 1

    run(main())


@pytest.mark.integration
def test_steady_traffic_below_the_rate_limit_keeps_up():
    async def main():
        broker = Throttling(100)
        async with Rig(broker, tags=40) as rig:
            rig.outbox.offer(400)  # more than the broker accepts at once
            for _ in range(300):
                rig.outbox.offer(50)
                await asyncio.sleep(1)
            assert await rig.until_delivered(20) < 10
            await asyncio.sleep(30)
            assert_in_order(broker)

    run(main())


@pytest.mark.parametrize(
    ("bits_per_s", "latency_s"),
    [
        (8_000, 0.02),
        (8_000, 2),
        pytest.param(20_000, 0.02, marks=pytest.mark.long),
        (20_000, 0.7),
        pytest.param(100_000, 0.7, marks=pytest.mark.long),
        (1_000_000, 2),
    ],
)
def test_slow_link_is_fully_used_and_never_dropped(bits_per_s, latency_s):
    async def main():
        broker = Broker()
        async with Rig(broker, bits_per_s=bits_per_s, latency_s=latency_s) as rig:
            window = 256 / 2 / latency_s  # messages per second that the in-flight limit allows
            count = int(120 * min(bits_per_s / 8 / 110, window))  # two minutes' worth
            rig.outbox.offer(count)
            await asyncio.sleep(30)
            assert await rig.command_latency() < latency_s + 0.1
            took_s = await rig.until_delivered(400)
            assert rig.line.opened == 1
            assert took_s < (150 if latency_s < 1 else 300)
            assert len(broker.messages) < 1.02 * count + 10  # nothing was sent twice

    run(main())


@pytest.mark.integration
@pytest.mark.parametrize(
    ("bits_per_s", "buffer_bytes", "in_flight"),
    [
        (8_000, 0, 65_000),
        pytest.param(20_000, 0, 65_000, marks=pytest.mark.long),
        pytest.param(20_000, 0, 20, marks=pytest.mark.long),
        pytest.param(20_000, 0, 100, marks=pytest.mark.long),
        (8_000, 4_000_000, 65_000),  # behind a proxy with a large buffer that drains slowly
        pytest.param(8_000, 4_000_000, 20, marks=pytest.mark.long),
    ],
)
def test_saturated_slow_link_runs_ten_minutes_without_reconnects_or_duplicates(
    bits_per_s, buffer_bytes, in_flight
):
    async def main():
        broker = Broker()
        async with Rig(
            broker, bits_per_s=bits_per_s, latency_s=0.3, buffer_bytes=buffer_bytes, in_flight=in_flight
        ) as rig:
            for _ in range(600):
                rig.outbox.offer(bits_per_s // 500)  # about twice the link's capacity
                await asyncio.sleep(1)
                assert rig.uplink._flow.congestion_window.in_flight_bytes < 10 * bits_per_s / 8
            assert rig.line.opened == 1
            assert all(len(numbers) == len(set(numbers)) for numbers in broker.values().values())
            assert broker.delivered_count() * 100 > 0.8 * 600 * bits_per_s / 8

    run(main())


def test_data_in_flight_on_a_slow_link_is_limited_to_a_few_seconds():
    async def main():
        async with Rig(Broker(), bits_per_s=8_000) as rig:
            rig.outbox.offer(2_000)
            for _ in range(100):
                await asyncio.sleep(1)
                assert rig.uplink.endpoint.levels()[0].depth < 5_000

    run(main())


def test_slow_link_causes_only_a_few_dozen_wakeups_per_second():
    async def main():
        async with Rig(Broker(), bits_per_s=8_000) as rig:
            rig.outbox.offer(2_000)
            await asyncio.sleep(10)
            loop, waits = asyncio.get_running_loop(), []
            advance = loop.advance
            loop.advance = lambda seconds: (waits.append(seconds), advance(seconds))
            await asyncio.sleep(60)
            assert len(waits) / 60 < 80

    run(main())


@pytest.mark.parametrize("delay_s", [0.5, 3, 8, 20])
def test_late_acknowledgements_cause_few_duplicates(delay_s):
    class Late(Broker):
        def acknowledge(self, wire, number):
            wire.respond(b"\x40\2" + number, delay_s)

    async def main():
        broker = Late()
        async with Rig(broker) as rig:
            for _ in range(300):
                rig.outbox.offer(10)
                await asyncio.sleep(1)
            assert await rig.command_latency() < 0.1
            await rig.until_delivered(3 * delay_s + 10)
            assert len(broker.messages) < 3_600
            assert rig.line.opened == 1
            assert_in_order(broker)

    run(main())


def test_acknowledgements_in_bursts_are_enough():
    class Bursts(Broker):
        held = b""

        def acknowledge(self, wire, number):
            if not self.held:
                wire.loop.call_later(2, self.burst, wire)
            self.held += b"\x40\2" + number

        def burst(self, wire):
            wire.respond(self.held)
            self.held = b""

    async def main():
        broker = Bursts()
        async with Rig(broker) as rig:
            rig.outbox.offer(5_000)
            await rig.until_delivered(60)
            assert len(broker.messages) < 5_100

    run(main())


def test_one_topic_that_is_never_acknowledged_does_not_stop_the_others():
    class Deaf(Broker):
        def accepts(self, wire, topic, payload):
            return topic != "t/7"

    async def main():
        broker = Deaf()
        async with Rig(broker, tags=10) as rig:
            for _ in range(600):
                rig.outbox.offer(10)
                await asyncio.sleep(1)
            await rig.until_delivered(200)
            assert broker.delivered_count() == 5_400
            assert rig.uplink.counters.quarantined == 600

    run(main())


def test_vanished_broker_is_detected_within_a_minute():
    async def main():
        async with Rig(Broker()) as rig:
            rig.line.is_cut = True
            rig.outbox.offer(10)
            await asyncio.sleep(45)
            assert not rig.uplink.is_connected
            rig.line.is_cut = False
            assert await rig.until_delivered(70) > 0
            assert_in_order(rig.broker)

    run(main())


def test_large_message_on_a_slow_link_does_not_time_out():
    async def main():
        async with Rig(Broker(), bits_per_s=8_000, size_bytes=60_000) as rig:
            rig.outbox.offer(2)
            assert await rig.until_delivered(140) > 110
            assert rig.line.opened == 1

    run(main())


def test_message_is_not_resent_while_it_is_still_being_transmitted():
    """eclipse-mosquitto/mosquitto#62: 30 kB at 1 kB/s was sent several times because of a 20 s timer."""

    async def main():
        broker = Broker()
        async with Rig(broker, bits_per_s=8_000, size_bytes=30_000) as rig:
            rig.outbox.offer(3)
            await rig.until_delivered(100)
            await asyncio.sleep(120)
            assert sum(len(payload) > 29_000 for _, _, payload in broker.messages) == 3
            assert rig.line.opened == 1

    run(main())


def test_message_that_makes_the_broker_disconnect_is_found_and_quarantined():
    class HangsUp(Broker):
        left = None

        def accepts(self, wire, topic, payload):
            if payload.startswith(b"70 "):
                wire.hang_up()
                self.left = wire
            return wire is not self.left

    async def main():
        broker = HangsUp()
        async with Rig(broker) as rig:
            rig.outbox.offer(200)
            await rig.until_delivered(120)
            assert broker.delivered_count() == 199
            assert rig.uplink.counters.quarantined == 1
            assert_in_order(broker)

    run(main())


@pytest.mark.parametrize("reason", [0x97, 0x80, 0x83])
def test_temporarily_rejected_messages_are_resent(reason):
    class Exhausted(Broker):
        def acknowledge(self, wire, number):
            is_over = wire.loop.time() - self.started_s > 30
            wire.respond(b"\x40\2" + number if is_over else b"\x40\3" + number + bytes([reason]))

    async def main():
        broker = Exhausted()
        async with Rig(broker, version=Version.V5) as rig:
            rig.outbox.offer(300)
            await rig.until_delivered(200)
            assert rig.uplink.counters.quarantined == 0
            await asyncio.sleep(30)
            assert_in_order(broker)

    run(main())


def test_broker_without_retain_and_qos_support_still_gets_the_values():
    class Plain(Broker):
        connack = bytes([0x25, 0, 0x24, 0])  # Retain Available 0, Maximum QoS 0

        def publish(self, wire, first, body):
            assert not first & 7
            super().publish(wire, first, body)

    async def main():
        broker = Plain()
        async with Rig(broker, version=Version.V5, retain=True) as rig:
            rig.outbox.offer(300)
            await rig.until_delivered(20)
            assert broker.delivered_count() == 300
            assert rig.uplink.counters.quarantined == 0

    run(main())


def test_qos_0_values_are_paced_to_the_link():
    async def main():
        async with Rig(Broker(), bits_per_s=20_000, qos=0) as rig:
            rig.outbox.offer(1_000)
            for _ in range(40):
                await asyncio.sleep(1)
                assert rig.uplink.endpoint.levels()[0].depth < 8_000
            await rig.until_delivered(20)
            assert rig.line.opened == 1

    run(main())


def test_duplicate_client_id_is_diagnosed():
    """MQTT 3.1.1 §3.1.4: the broker closes the older connection without giving a reason."""

    async def main():
        broker = Broker()
        async with Rig(broker) as rig:
            for _ in range(3):
                assert "client id" not in rig.uplink.rejection_reason
                await asyncio.sleep(10)
                broker.wire.hang_up()
                await asyncio.sleep(1)
            assert "client id 'gw'" in rig.uplink.rejection_reason
            await asyncio.sleep(60)
            assert "client id" in rig.uplink.rejection_reason or rig.uplink.is_connected
            await asyncio.sleep(30)
            assert rig.uplink.rejection_reason == ""

    run(main())


def test_session_takeover_is_reported_at_once():
    async def main():
        broker = Broker()
        async with Rig(broker, version=Version.V5) as rig:
            broker.wire.respond(b"\xe0\1\x8e")
            await asyncio.sleep(3)
            assert rig.uplink.is_connected
            assert "another client is using the client id 'gw'" in rig.uplink.rejection_reason

    run(main())


@pytest.mark.parametrize("code", [1, 2, 3, 4, 5])
def test_each_mqtt_3_1_1_connack_error_has_advice(code):
    class Refusing(Broker):
        def connack_code(self, connect):
            return code

    async def main():
        async with Rig(Refusing()) as rig:
            expected = {1: "version", 2: "client_id", 3: "retrying", 4: "password_file", 5: "access rules"}
            assert expected[code] in rig.uplink.rejection_reason

    run(main())
