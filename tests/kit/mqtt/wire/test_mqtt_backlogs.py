"""A session against a model of a broker that works through a backlog after a freeze or a cut."""

from __future__ import annotations

import itertools
from collections import deque

import pytest

from gateway.kit.mqtt.wire.events import Message
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.stall import StallDetection
from gateway.kit.mqtt.wire.terms import Version
from gateway.pipeline.commands.checks import HELD_NS_MAX

MS = 10**6
STEP_MS, WINDOW, LIMIT_MS = 20, 20, HELD_NS_MAX // MS
PINGREQ, PINGRESP = b"\xc0\0", b"\xd0\0"


class Broker:
    """In each step, it reads all packets from the gateway, and then a few from the publisher."""

    def __init__(self, published_ms, qos):
        self._unread, self._queue, self._qos = deque(published_ms), deque(), qos
        self._ids, self._in_flight = itertools.count(1), 0

    def step(self, now_ms, data):
        out = b""
        while data:
            if data.startswith(PINGREQ):
                out, data = out + PINGRESP, data[2:]
            else:
                self._in_flight, data = self._in_flight - 1, data[4:]
        for _ in range(5):
            if self._unread and self._unread[0] <= now_ms:
                self._queue.append(self._unread.popleft())
        while self._queue and self._in_flight < WINDOW:
            packet_id = next(self._ids).to_bytes(2) if self._qos else b""
            body = b"\0\1c" + packet_id + b"%d" % self._queue.popleft()
            out += bytes([0x30 | self._qos << 1, len(body)]) + body
            self._in_flight += self._qos
        return out


def _take(line, until_ms):
    return [line.popleft()[1] for _ in range(sum(at_ms <= until_ms for at_ms, _ in line))]


def deliveries(published_ms, *, fault, during_ms, qos, latency_ms, disk_ms=0):
    """Return for each command when it was published, when it arrived, and whether it looked too old."""
    session = ClientSession(
        Settings(client_id="gw", version=Version.V311, clean_start=True, silence_max_s=30)
    )
    session.detect_stalls(StallDetection.ACTIVE, 0)
    session.connect(0)
    session.to_send(0)
    session.receive(b"\x20\2\0\0", 0)
    broker, up, down, disk, found = Broker(published_ms, qos), deque(), deque(), deque(), []
    for now_ms in range(0, 90_000, STEP_MS):
        now_ns, is_faulty = now_ms * MS, now_ms in during_ms
        is_cut = is_faulty and fault == "cut"
        if is_cut or not is_faulty:
            data = b"" if is_cut else b"".join(_take(up, now_ms - latency_ms))
            if data := broker.step(now_ms, data):
                down.append((now_ms, data))
        for data in () if is_cut else _take(down, now_ms - latency_ms):
            for event in session.receive(data, now_ns):
                if isinstance(event, Message):
                    found.append((int(event.payload), now_ms, event.held_ns > HELD_NS_MAX))
                    disk.append((now_ms, event))
        session.acknowledge_all(_take(disk, now_ms - disk_ms))
        if session.deadline_ns() <= now_ns:
            session.on_deadline(now_ns)
        if data := b"".join(session.to_send(now_ns)):
            up.append((now_ms, data))
        if len(found) == len(published_ms):
            return found
    raise AssertionError(f"only {len(found)} commands arrived")


@pytest.mark.parametrize("fault", ["freeze", "cut"])
@pytest.mark.parametrize("qos", [0, 1])
@pytest.mark.parametrize("length_ms", [10_500, 12_000, 25_000])
def test_no_command_from_the_start_of_a_long_silence_looks_fresh(fault, qos, length_ms):
    lines = [(1, 0, 0), (300, 0, 0), (2000, 0, 0), (300, 200, 0), (100, 0, 1000)]
    for start_ms, (count, latency_ms, disk_ms) in itertools.product([600, 2800], lines):
        found = deliveries(
            [start_ms + 100] * count,
            fault=fault,
            during_ms=range(start_ms, start_ms + length_ms),
            qos=qos,
            latency_ms=latency_ms,
            disk_ms=disk_ms,
        )
        assert all(at_ms - sent_ms > LIMIT_MS for sent_ms, at_ms, _ in found)
        assert sum(is_old for _, _, is_old in found) == count, (start_ms, count, latency_ms, disk_ms)


@pytest.mark.parametrize("fault", ["freeze", "cut"])
@pytest.mark.parametrize("qos", [0, 1])
@pytest.mark.parametrize(
    ("every_ms", "latency_ms", "fresh_from_ms"), [(1000, 20, 14_500), (100, 20, 26_000), (500, 1000, 30_000)]
)
def test_a_steady_stream_becomes_fresh_again(fault, qos, every_ms, latency_ms, fresh_from_ms):
    stream = range(0, 40_000, every_ms)
    found = deliveries(stream, fault=fault, during_ms=range(1000, 13_000), qos=qos, latency_ms=latency_ms)
    assert 0 < max(sent_ms for sent_ms, _, is_old in found if is_old) < fresh_from_ms
