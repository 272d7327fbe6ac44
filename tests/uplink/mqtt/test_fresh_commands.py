"""On a working line, however poor or full, no command looks older than the default limit."""

from __future__ import annotations

import asyncio
from collections import deque
from random import Random

import pytest

from gateway.kit.mqtt.wire.stall import StallDetection
from gateway.uplink.mqtt.broker import arrival_of
from tests.support.virtual_time import now_ns, run
from tests.uplink.mqtt import simulated
from tests.uplink.mqtt.simulated import Broker, Rig, S, Wire

LIMIT_S = 10
BOTH = pytest.mark.parametrize("detection", [StallDetection.ACTIVE, StallDetection.PASSIVE])


class LossyDirection:
    """TCP in one direction. A lost segment is resent after a doubling timeout, or once a later one is
    acknowledged (RFC 6298, RFC 8985).
    """

    def __init__(self, deliver, dice, latency_s):
        self._deliver, self._dice, self._latency_s = deliver, dice, latency_s
        self._loop, self._segments = asyncio.get_running_loop(), deque()

    def send(self, data):
        segment = {"data": data, "has_arrived": False, "timer": None}
        self._segments.append(segment)
        self._transmit(segment, 2 * self._latency_s + 0.3)

    def _is_lost(self):
        return self._dice.random() < 0.03

    def _transmit(self, segment, timeout_s):
        segment["sent_s"], segment["timer"] = self._loop.time(), None
        if self._is_lost():
            segment["timer"] = self._loop.call_later(timeout_s, self._transmit, segment, 2 * timeout_s)
            segment["timeout_s"] = timeout_s
        else:
            self._loop.call_later(self._latency_s, self._arrive, segment)

    def _arrive(self, segment):
        segment["has_arrived"] = True
        while self._segments and self._segments[0]["has_arrived"]:
            self._deliver(self._segments.popleft()["data"])
        if self._segments and not self._is_lost():
            self._loop.call_later(self._latency_s, self._resend_older, segment["sent_s"])

    def _resend_older(self, sent_s):
        for segment in self._segments:
            if segment["timer"] is not None and segment["sent_s"] < sent_s:
                segment["timer"].cancel()
                self._transmit(segment, segment["timeout_s"])


def lossy_wire(dice):
    class LossyWire(Wire):
        def __init__(self, pump, broker, line):
            super().__init__(pump, broker, line)
            self.write = LossyDirection(self._arrive, dice, line.latency_s).send
            self.respond = LossyDirection(self._deliver_response, dice, line.latency_s).send

    return LossyWire


async def send_commands(rig, detection, *, count, every_s, values_each=0):
    """Return for how long each command may have been held. They are sent at random times."""
    held_s, dice = [], Random(1)
    rig.uplink.session.detect_stalls(detection, now_ns())
    rig.uplink._on_command = lambda _uplink, message: held_s.append(arrival_of(message).held_ns / S)
    async with rig:
        await asyncio.sleep(10)
        for _ in range(count):
            rig.outbox.offer(values_each)
            await asyncio.sleep(dice.uniform(0, 2 * every_s))
            rig.broker.send("c/x")
        await asyncio.sleep(30)
    assert (len(held_s), rig.line.opened) == (count, 1)
    return held_s


def ages(detection, broker=None, *, count, every_s, values_each=0, **keys):
    async def main():
        rig = Rig(broker or Broker(), **keys)
        return await send_commands(rig, detection, count=count, every_s=every_s, values_each=values_each)

    return run(main())


@BOTH
@pytest.mark.parametrize("values_each", [0, 3])
def test_one_second_of_delay_each_way_and_three_percent_of_loss(monkeypatch, detection, values_each):
    monkeypatch.setattr(simulated, "Wire", lossy_wire(Random(1)))
    held_s = ages(detection, count=300, every_s=8, values_each=values_each, latency_s=1)
    assert max(held_s) <= LIMIT_S


@BOTH
def test_an_idle_line(detection):
    assert set(ages(detection, count=10, every_s=100, latency_s=0.3)) == {0}


@BOTH
@pytest.mark.parametrize("qos", [0, 1])
@pytest.mark.parametrize(("size_bytes", "values_each"), [(90, 200), (40_000, 1)])
def test_a_backlog_on_a_slow_line(detection, qos, size_bytes, values_each):
    """Each of the large messages takes 40 s, during which the broker has nothing to respond to."""
    line = {"bits_per_s": 8000, "latency_s": 0.3, "size_bytes": size_bytes, "qos": qos}
    assert max(ages(detection, count=12, every_s=15, values_each=values_each, **line)) <= LIMIT_S


@BOTH
def test_a_broker_that_never_acknowledges_one_message(detection):
    class Forgetful(Broker):
        def accepts(self, wire, topic, payload):
            return topic != "t/1"

    assert set(ages(detection, Forgetful(), count=8, every_s=15, values_each=1)) == {0}


def test_with_a_budget_an_unacknowledged_message_reveals_a_stall():
    async def main():
        rig, held_s = Rig(Broker()), []
        rig.uplink.session.detect_stalls(StallDetection.PASSIVE, now_ns())
        rig.uplink._on_command = lambda _uplink, message: held_s.append(message.held_ns / S)
        async with rig:
            await asyncio.sleep(10)
            rig.broker.wire.pause_reading()
            rig.outbox.offer(1)
            rig.broker.send("c/x")
            await asyncio.sleep(15)
            rig.broker.wire.resume_reading()
        return held_s

    assert run(main()) == [pytest.approx(15, abs=2)]
