"""Fuzz test: random frames do not make J1939 crash, hang or grow without bound, and it still works
afterwards.

Each example has a thousand frames, so `script/torture --fuzz 1000` runs a million.
"""

from __future__ import annotations

import functools
import random

from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.can.wire.frame import EXTENDED, Frame
from drivers.can.wire.j1939.receiving import CONNECTIONS_MAX, LONG_CONNECTIONS_MAX, LONG_MESSAGE_BYTES_MAX
from tests.drivers.can.j1939_bench import MS, Bench, S

FRAMES = 1000
SITE = """
links: {bus: {driver: can, channel: can0, address: 0xF9, name: 0x80001C0000000005}}
devices:
  engine:
    link: bus
    source: 0x00
    tags: {speed: {at: "spn:190"}, oil: {at: "dm1:100/1"}, vin: {at: vin}, past: {at: dm2}}
  gearbox: {link: bus, name: transmission@0x03, tags: {gear: {at: "spn:523"}, lamps: {at: dm1:lamps}}}
"""
BYTES_MAX = (254 + CONNECTIONS_MAX) * 1785 + LONG_CONNECTIONS_MAX * LONG_MESSAGE_BYTES_MAX

# Meaningful PDU formats and destinations, and the first bytes of control messages.
FORMATS = (0x00, 0xC7, 0xC8, 0xE8, 0xEA, 0xEB, 0xEC, 0xEE, 0xEF, 0xF0, 0xFE)
PDU_SPECIFICS = (0xFF, 0xF9, 0x00, 0x04, 0xCA, 0xCB, 0xD8, 0xEC)
SOURCES = (0x00, 0x03, 0xF9, 0xFE, 0xFF)
CONTROLS = (1, 2, 3, 16, 17, 19, 20, 21, 22, 23, 32, 255)


def random_frame(chance: random.Random) -> Frame:
    """Return a random frame, usually an almost valid one."""
    pdu_specific = chance.choice(PDU_SPECIFICS) if chance.random() < 0.9 else chance.randrange(256)
    source = chance.choice(SOURCES) if chance.random() < 0.8 else chance.randrange(256)
    data = chance.randbytes(8 if chance.random() < 0.8 else chance.randrange(9))
    if data and chance.random() < 0.8:
        data = bytes([chance.choice(CONTROLS)]) + data[1:]
    identifier = chance.randrange(8) << 26 | chance.choice(FORMATS) << 16 | pdu_specific << 8 | source
    return identifier | EXTENDED, data, 0


@functools.cache
def shared_bench() -> Bench:
    """Return a shared bench, because loading the configuration takes longer than running an example."""
    return Bench(SITE)


@settings(deadline=None)
@given(st.integers(0, 1 << 32))
def test_random_frames_have_no_lasting_effect(seed: int) -> None:
    chance, bench = random.Random(seed), shared_bench()
    bench.restart()
    bench.wait(S)
    for _ in range(FRAMES // 20):
        for _ in range(20):
            bench.receive_frame(random_frame(chance))
        bench.wait(bench.clock.now_ns + chance.randrange(300) * MS)
        receiver = bench.protocol._transport.receiver
        assert len(receiver) <= receiver.capacity
        assert receiver.size_bytes() <= BYTES_MAX
        assert len(bench.pop_sent()) < 1000
    bench.wait(bench.clock.now_ns + 30 * S)
    assert [level.depth for level in bench.protocol.levels()] == [0, 0]
    bench.receive("18FECA00 00FF00000000FFFF\n18FECA00 10FF64000103FFFF\n0CF00400 F0FF7D803EFFFFFF")
    assert bench.devices["engine"].now["oil"] == (True, "good")
    assert bench.devices["engine"].now["speed"] == (2000.0, "good")
