"""A running CAN driver, its bus, and sample recordings."""

from __future__ import annotations

import asyncio
import datetime
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager, suppress

from drivers.can.driver import CanDriver
from drivers.can.recording.open import open_writer
from drivers.can.recording.recorded import Recorded
from drivers.can.transmitting import Transmitter
from drivers.can.wire.frame import BIT_RATE_SWITCH, ERROR_STATE, EXTENDED, FD, REMOTE
from tests.drivers.can.rig import SystemClock
from tests.drivers.can.signals_rig import Rig

SITE = """
links: {{bus: {{driver: can, {link}, reconnect: {{min: 10ms, max: 20ms}}}}}}
scan: {{fast: 50ms, at-once: continuous}}
devices:
  pump:
    link: bus
    tags:
      speed: {{at: "0x123:0|8@1+", scan: fast, write: {{}}}}
      run: {{at: "0x124:8|8@1+", type: bool, scan: fast}}
      level: {{at: "0x0123x:0|8@1+", scan: at-once}}
  fan: {{link: bus, tags: {{speed-2: {{at: "0x123:8|8@1+", scan: at-once}}}}}}
"""


@asynccontextmanager
async def running(driver: CanDriver) -> AsyncIterator[None]:
    """Run the driver in a task, as the supervisor does."""
    task = asyncio.create_task(driver.run())
    try:
        yield
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


MS = 1_000_000


class LoopClock(SystemClock):
    """A clock that follows the event loop's time, which is virtual in these tests."""

    def monotonic_ns(self) -> int:
        return int(asyncio.get_running_loop().time() * 1e9)


def send_within(transmitter: Transmitter, identifier: int, wait_ms: int) -> Coroutine[object, object, None]:
    deadline_ns = LoopClock().monotonic_ns() + wait_ms * MS
    return transmitter.send((identifier, b"", 0), deadline_ns=deadline_ns)


PLAIN = """devices:
  pump:
    link: bus
    tags:
      speed: {{at: "0x101:0|8@1+", {keys}}}
      door: {{at: "0x102:0|8@1+"}}
      {more}
"""


def pump(folder, keys="", more=""):
    return Rig(folder, PLAIN.format(keys=keys, more=more))


def send(rig, count, period_ms, *, counts=False):
    for number in range(count):
        rig.receive(0x101, f"07{number % 256 if counts else 0:02x}")
        rig.pass_ms(period_ms)


START_NS = 1_622_547_830_084_000_000
FRAMES = [
    Recorded((0x123, b"", START_NS), "can0"),
    Recorded((0x123 | EXTENDED, b"\x01\xff", START_NS + 600_000), "can0", is_sent=True),
    Recorded((0x7FF | REMOTE, b"", START_NS + 1_000_000), "can0"),
    Recorded((0x18FEF100 | EXTENDED, bytes(range(8)), START_NS + 2_000_000_000), "can0"),
    Recorded((0x321 | FD, bytes(range(12)), START_NS + 3_000_000_000), "can0"),
    Recorded((0x1ABCDEF0 | EXTENDED | FD | BIT_RATE_SWITCH, bytes(64), START_NS + 3_000_001_000), "can0"),
    Recorded((0x322 | FD | BIT_RATE_SWITCH | ERROR_STATE, b"\x05", START_NS + 4_000_000_000), "can0"),
]


def written(path, frames, zone=datetime.UTC):
    writer = open_writer(path, zone)
    for frame in frames:
        writer.write(frame)
    writer.close()
    return path
