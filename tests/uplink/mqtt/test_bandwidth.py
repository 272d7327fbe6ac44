"""The bandwidth estimate, derived from acknowledgements, matches the throughput of a full backlog."""

from __future__ import annotations

import asyncio
import gzip

import pytest

from gateway.uplink.mqtt.record_sender import compress_if_smaller
from tests.support.virtual_time import now_ns, run
from tests.uplink.mqtt.simulated import Broker, Rig

pytestmark = pytest.mark.slow

S = 1_000_000_000
GPRS, EDGE, UMTS, LTE = (20_000, 0.35), (120_000, 0.2), (2_000_000, 0.05), (20_000_000, 0.025)


async def throughput(rig, for_s):
    """Measure the throughput at the broker, in bytes per second."""
    before, start_ns = len(rig.broker.messages), now_ns()
    await asyncio.sleep(for_s)
    received = rig.broker.messages[before:]
    return sum(len(topic) + len(payload) + 6 for _, topic, payload in received) * S / (now_ns() - start_ns)


class BatchingBroker(Broker):
    """A broker that acknowledges in batches, every 0.2 s."""

    held = b""

    def acknowledge(self, wire, number):
        if not self.held:
            wire.loop.call_later(0.2, self.burst, wire)
        self.held += b"\x40\2" + number

    def burst(self, wire):
        acks, self.held = self.held, b""
        wire.respond(acks)


async def offer(rig):
    """Keep the backlog full indefinitely."""
    while True:
        if len(rig.outbox.waiting) < 10_000:
            rig.outbox.offer(10_000)
        await asyncio.sleep(0.1)


@pytest.mark.parametrize(
    ("broker", "qos", "steps"),
    [
        pytest.param(
            Broker,
            1,
            (GPRS, EDGE, UMTS, LTE, GPRS, UMTS, EDGE),
            marks=pytest.mark.long,
            id="2G to LTE and back",
        ),
        pytest.param(Broker, 1, (GPRS, EDGE, GPRS), id="2G to EDGE and back"),
        pytest.param(
            BatchingBroker,
            1,
            (GPRS, EDGE, UMTS, LTE, EDGE),
            marks=pytest.mark.integration,
            id="acknowledged in groups",
        ),
        pytest.param(Broker, 0, (GPRS, UMTS, EDGE), marks=pytest.mark.integration, id="QoS 0"),
    ],
)
def test_estimate_matches_the_throughput_ten_seconds_after_each_change(broker, qos, steps):
    async def main():
        async with Rig(broker(), bits_per_s=GPRS[0], latency_s=GPRS[1], qos=qos) as rig:
            task = asyncio.create_task(offer(rig))
            for bits_per_s, latency_s in steps:
                rig.line.bytes_per_s, rig.line.latency_s = bits_per_s / 8, latency_s
                await asyncio.sleep(10)
                estimate = rig.uplink.bandwidth
                assert estimate.is_exact
                assert estimate.bytes_per_s == pytest.approx(await throughput(rig, 10), rel=0.15)
            task.cancel()

    run(main())


@pytest.mark.parametrize(
    "latency_s",
    [0.35, *(pytest.param(other, marks=pytest.mark.long) for other in (0.1, 0.3, 0.45, 0.5, 0.6, 1.0))],
)
def test_link_is_fully_used_after_its_speed_drops_and_latency_grows(latency_s):
    async def main():
        async with Rig(Broker(), bits_per_s=UMTS[0], latency_s=LTE[1]) as rig:
            task = asyncio.create_task(offer(rig))
            await asyncio.sleep(2)
            rig.line.bytes_per_s, rig.line.latency_s = 2_500, latency_s
            await asyncio.sleep(90)
            assert await throughput(rig, 30) > 0.85 * 2_500
            task.cancel()

    run(main())


def test_estimate_is_a_lower_bound_if_the_link_is_never_saturated():
    async def main():
        async with Rig(Broker(), bits_per_s=2_000_000, latency_s=0.05) as rig:
            for _ in range(20):
                rig.outbox.offer(1)
                await asyncio.sleep(1)
            estimate = rig.uplink.bandwidth
            assert not estimate.is_exact
            assert 500 < estimate.bytes_per_s < 250_000

    run(main())


def test_bursts_with_pauses_are_enough_for_an_exact_estimate():
    async def main():
        async with Rig(Broker(), bits_per_s=20_000, latency_s=0.3) as rig:
            for _ in range(10):
                rig.outbox.offer(20)  # one second's worth of data
                await asyncio.sleep(20)
            estimate = rig.uplink.bandwidth
            assert estimate.is_exact
            assert estimate.bytes_per_s == pytest.approx(2_500, rel=0.15)

    run(main())


def test_reconnect_resets_the_estimate():
    async def main():
        async with Rig(Broker(), bits_per_s=20_000) as rig:
            rig.outbox.offer(200)
            await asyncio.sleep(30)
            assert rig.uplink.bandwidth.is_exact
            rig.uplink.endpoint.drop("a test")
            await asyncio.sleep(5)
            assert not rig.uplink.bandwidth.is_exact

    run(main())


def test_payloads_are_compressed_while_their_rule_requests_it():
    async def main():
        broker = Broker()
        async with Rig(broker, size_bytes=2_000) as rig:
            rig.outbox.is_compressing = True
            rig.outbox.offer(1)
            await asyncio.sleep(1)
            rig.outbox.is_compressing = False
            rig.outbox.offer(1)
            await asyncio.sleep(1)
            (_, _, packed), (_, _, uncompressed) = broker.messages[-2:]
            assert len(packed) < 100
            assert gzip.decompress(packed) == b"1 " + b"." * 2_000
            assert uncompressed == b"2 " + b"." * 2_000

    run(main())


def test_payload_that_compression_would_enlarge_is_unchanged():
    assert compress_if_smaller(b"21.5") == b"21.5"
