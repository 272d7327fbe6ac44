"""Random frames on a bus with raw CAN, J1939 and CANopen: the driver keeps running with bounded memory.

Each example has a thousand frames, so `script/torture --fuzz 1000` sends a million.
"""

from __future__ import annotations

import asyncio
import functools
import random
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.can import driver as driver_module
from drivers.can.assemble import LinkParts, compile_link
from drivers.can.bus.interface import BusReport, FramesCallback
from drivers.can.routing import RECEIVERS_MAX
from drivers.can.wire.frame import BIT_RATE_SWITCH, EXTENDED, FD, REMOTE, Frame
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.can.rig import Received, SystemClock

FRAMES = 1000
SITE = """\
version: 1
gateway: {name: g}
scan: {at-once: continuous}
links: {bus: {driver: can, channel: can0, database: a.dbc, address: 0xF9}}
devices:
  pump:
    link: bus
    defaults: {scan: at-once}
    tags: {speed: {at: Pump.Speed}, page-1: {at: Pages.One}, bits: {at: "0x300:3|13@0-"}}
  engine:
    link: bus
    source: 0
    defaults: {scan: at-once}
    tags: {speed: {at: "spn:190"}, faults: {at: dm1}}
  drive:
    link: bus
    node: 5
    defaults: {scan: at-once}
    tags: {state: {at: nmt}, word: {at: "0x6041/0:uint16"}}
"""
DATABASE = """\
BU_: A
BO_ 291 Pump: 8 A
 SG_ Speed : 0|16@1+ (1,0) [0|0] "" A
BO_ 292 Pages: 8 A
 SG_ Page M : 0|8@1+ (1,0) [0|0] "" A
 SG_ One m1 : 8|16@1+ (1,0) [0|0] "" A
 SG_ Two m2 : 8|32@1- (1,0) [0|0] "" A
"""
J1939 = (0x0CF00400, 0x18FECA00, 0x18ECFF00, 0x18EBFF00)
KNOWN = (291, 292, 0x300, 0x705, 0x185, 0x585, 0x85, 0x0, *[number | EXTENDED for number in J1939])


def random_frame(chance: random.Random) -> Frame:
    identifier = chance.choice(KNOWN)
    if chance.random() < 0.3:
        identifier = (
            chance.randrange(1 << 29) | EXTENDED if chance.random() < 0.5 else chance.randrange(1 << 11)
        )
    length = chance.choice((8, 8, 8, 0, chance.randrange(9)))
    if chance.random() < 0.05:
        identifier, length = identifier | FD | chance.choice((0, BIT_RATE_SWITCH)), chance.choice((12, 64))
    if chance.random() < 0.02:
        identifier, length = identifier & ~FD | REMOTE, 0
    return identifier, chance.randbytes(length), time.time_ns()


class RandomBus:
    """A `Bus` that delivers random frames, then one valid frame."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.is_over = asyncio.Event()

    async def receive(self, on_frames: FramesCallback) -> None:
        for _ in range(FRAMES // 20):
            on_frames([random_frame(self.chance) for _ in range(20)])
            await asyncio.sleep(0)
        on_frames([(291, b"\x39\x05" + bytes(6), time.time_ns())])
        self.is_over.set()
        await asyncio.get_running_loop().create_future()

    def send(self, _frame: Frame) -> bool:
        return self.chance.random() < 0.9

    def levels(self) -> tuple[()]:
        return ()

    def report(self) -> BusReport:
        return BusReport()


@functools.cache
def parts() -> LinkParts:
    """Return the compiled link.

    It is cached because loading the configuration takes longer than an example.
    """
    with TemporaryDirectory() as folder:
        (Path(folder) / "a.dbc").write_text(DATABASE)
        (Path(folder) / "gateway.yaml").write_text(SITE)
        site = load(Path(folder) / "gateway.yaml", kinds())
        link_parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
    assert not link_parts.problems
    return link_parts


@settings(deadline=None)
@given(st.integers(0, 1 << 32))
def test_random_frames_do_not_stop_link(seed: int) -> None:
    async def main() -> None:
        sink, bus = Received(), RandomBus(seed)

        @asynccontextmanager
        async def open_bus(*_arguments: object, **_options: object) -> AsyncIterator[RandomBus]:
            yield bus

        with pytest.MonkeyPatch.context() as patched:
            patched.setattr(driver_module, "open_bus", open_bus)
            driver = parts().make_driver(sink=sink, clock=SystemClock())
            task = asyncio.create_task(driver.run())
            over = asyncio.create_task(bus.is_over.wait())
            await asyncio.wait([task, over], return_when=asyncio.FIRST_COMPLETED)
            if task.done():
                await task  # re-raises the exception that ended the task
            report = driver.report(0)
            assert report.is_up
            assert (report.connects, report.counters["frames received"]) == (1, FRAMES + 1)
            assert len(driver._router._receivers) <= RECEIVERS_MAX
            assert all(level.depth <= level.limit for level in driver.levels())
            assert driver._readings["pump"]._values[0] == 1337
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

    asyncio.run(main())
