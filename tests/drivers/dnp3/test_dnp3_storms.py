"""No event is lost over lossy, slow or broken links, or with a journal that is slow or crashes.

The outstation retains unconfirmed events. The journal retains committed events and loses the rest when the
gateway crashes. A seed reproduces a failure.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import tempfile
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.dnp3.assemble import LinkParts, make_driver
from drivers.dnp3.wire.events import Event, Unconfirmed
from gateway.config.load import load
from gateway.core.errors import StorageFull
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.history_rule import history_streams
from gateway.runtime.store import Store
from tests.config.kinds import kinds
from tests.disk.small import SmallDisk
from tests.drivers.dnp3.plant import ONLINE, point_event
from tests.drivers.dnp3.remote_end import Outstation, RemoteEnd, compile_parts
from tests.drivers.iec104.plant import Disk, PlantClock
from tests.simulation.gateway.threads import LoopEnvironment
from tests.support.seeds import seeds
from tests.support.virtual_time import now_ns, run
from tests.system.process import dump_journal

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

SEEDS: Final = 160
BLOCKS: Final = 20  # blocks of seeds, to keep each test short
JOURNAL_SEEDS: Final = 40
JOURNAL_BLOCKS: Final = 10
EVENTS: Final = 80
STORM_S: Final = 60
SITE: Final = """
links:
  line: {driver: dnp3, host: 10.0.0.5, timeout: 2s, confirm_within: 1500ms, reconnect: {max: 3s}%s}
devices:
  rtu: {link: line, remote: 10, demote: {after: 3, retry: 5s}, tags: {count: {at: "ctr:1"}}}
"""
HEAD: Final = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
journal: {unsynchronised: trust, history: {}}
"""


class TrackingOutstation(Outstation):
    """An outstation with numbered events that records which ones were unconfirmed and may be repeated."""

    def __init__(self, rng: random.Random) -> None:
        size = rng.choice((300, 2048))
        super().__init__(
            confirm_s=2,
            fragment_size=size,
            unsolicited=rng.random() < 0.8,
            retry_s=1,
            retries=rng.randint(0, 3),
        )
        self.doubtful: set[object] = set()

    def happen(self, number: int) -> None:
        self.buffer.add(1 + number % 2, [point_event(22, 1, 1, ONLINE, number, token=number)], now_ns())

    def handle_event(self, event: Event) -> None:
        super().handle_event(event)
        if isinstance(event, Unconfirmed):
            self.doubtful.update(event.tokens)


class Weather:
    """Generates events while links break, drop data, slow down or go silent, and the gateway crashes."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.station = TrackingOutstation(self.rng)
        self.far = RemoteEnd(self.station)
        self.far.network.install()
        self.disk = SmallDisk()
        self.link = self.rng.choice(("", ", unsolicited: [1, 2]", ", unsolicited: [1], poll: {class2: 3s}"))

    async def storm(self, start: Callable[[], object], end: Callable[[], object]) -> None:
        rng, remote, loop = self.rng, self.far, asyncio.get_running_loop()
        until_s, number = loop.time() + STORM_S, 0
        while number < EVENTS or loop.time() < until_s:
            await asyncio.sleep(rng.expovariate(2))
            for _ in range(rng.choice((1, 1, 3, 20))):
                if number < EVENTS:
                    number += 1
                    self.station.happen(number)
            if remote.network.wires:
                remote.flush()
            chance = rng.random()
            if chance < 0.08 and remote.network.wires:
                remote.cut()
            elif chance < 0.10:
                remote.is_unresponsive = not remote.is_unresponsive
            elif chance < 0.13:
                remote.network.is_listening = not remote.network.is_listening
            elif chance < 0.2:
                remote.delay_s = rng.choice((0.0, 0.01, 0.3, 1.2, 3.0))
            elif chance < 0.24:
                remote.loss = rng.choice((0.0, 0.05, 0.3))
            elif chance < 0.27:
                end()
                await asyncio.sleep(rng.uniform(0, 5))
                start()
            elif chance < 0.3:
                self.disk.is_full = not self.disk.is_full
        remote.network.is_listening, remote.delay_s, remote.loss, remote.is_unresponsive = (
            True,
            0.01,
            0.0,
            False,
        )
        self.disk.is_full = False
        await asyncio.sleep(100)

    def check_committed(self, committed: list[int]) -> None:
        """Check that all events were committed in order, and only unconfirmed ones twice."""
        assert self.station.buffer.capacity(1) == self.station.buffer.capacity(2) == 1000
        firsts = list(dict.fromkeys(committed))
        assert sorted(firsts) == list(range(1, EVENTS + 1))
        for event_class in (0, 1):  # order holds within a class
            in_class = [number for number in firsts if number % 2 == event_class]
            assert in_class == sorted(in_class)
        assert {number for number in firsts if committed.count(number) > 1} <= self.station.doubtful


@seeds(1, of=BLOCKS, name="block")
def test_every_event_is_committed_in_order_and_only_the_unconfirmed_twice(block: int) -> None:
    for seed in range(block, SEEDS, BLOCKS):
        try:
            weather(seed)
        except BaseException as failure:
            failure.add_note(f"seed {seed}")
            raise


@given(st.integers(min_value=SEEDS, max_value=1 << 32))
@settings(max_examples=5, deadline=None)
def test_random_seeds_lose_no_event(seed: int) -> None:
    weather(seed)


@cache
def site(link: str) -> LinkParts:
    return compile_parts(SITE % link)


def weather(seed: int) -> None:

    async def main() -> None:
        sky = Weather(seed)
        disk, loop = Disk(sky.rng), asyncio.get_running_loop()
        writing = loop.create_task(disk.work())
        running: list[asyncio.Task[None]] = []

        def begin() -> None:
            driver = make_driver(site(sky.link), sink=disk, clock=PlantClock())
            running.append(loop.create_task(driver.run()))

        def end() -> None:
            """Crash the gateway and its connections without a clean shutdown."""
            disk.waiting.clear()
            running.pop().cancel()

        begin()
        await sky.storm(begin, end)
        for task in (*running, writing):
            task.cancel()
        await asyncio.wait([*running, writing])
        for task in running:
            assert task.cancelled(), task.exception()
        sky.check_committed(disk.committed)

    with LoopEnvironment(seed=seed).as_current():
        run(main())


@seeds(2, of=JOURNAL_BLOCKS, name="block")
def test_no_event_is_lost_with_the_real_journal(block: int) -> None:
    """The gateway restarts repeatedly, and its disk is sometimes full."""
    for seed in range(block, JOURNAL_SEEDS, JOURNAL_BLOCKS):
        try:
            journal_weather(seed)
        except BaseException as failure:
            failure.add_note(f"seed {seed}")
            raise


def journal_weather(seed: int) -> None:
    disk = SmallDisk()

    async def main(folder: Path) -> None:
        sky, running = Weather(seed), list[asyncio.Task[None]]()
        sky.disk = disk
        (folder / "gateway.yaml").write_text(HEAD + SITE % sky.link)

        def begin() -> None:
            running.append(asyncio.create_task(gateway(folder, after=running[-1] if running else None)))

        def end() -> None:
            running[-1].cancel()

        begin()
        await sky.storm(begin, end)
        running[-1].cancel()
        await asyncio.wait(running)
        for task in running:
            assert task.cancelled(), task.exception()
        committed = [
            value
            for record in dump_journal(folder / "state")
            for point, value, *_ in record.batch.rows()
            if point.tag == "count" and isinstance(value, int) and value
        ]
        sky.check_committed(committed)

    with (
        tempfile.TemporaryDirectory() as name,
        LoopEnvironment(seed=seed, filesystem=disk).as_current(),
    ):
        run(main(Path(name)))


async def gateway(folder: Path, after: asyncio.Task[None] | None) -> None:
    """Run the driver, hub and journal until cancelled.

    `after` is the previous run, which must finish first.
    """
    if after is not None:
        await asyncio.wait([after])
    loaded = load(folder, kinds())
    compiled, clock, loop = compile_site(loaded), PlantClock(), asyncio.get_running_loop()

    def fail(error: BaseException) -> None:
        raise AssertionError(error)

    store = Store(
        loaded, state=folder / "state", clock=clock, notify=loop.call_soon_threadsafe, fail=fail,
        live_only=lambda: None,
    )  # fmt: skip
    store.open(compiled.layouts)
    image = Image(compiled.layouts)
    hub = Hub(clock=clock, journal=store, epoch=store.epoch, image=image, set_alarm=lambda _ns: None)
    hub._connect([(stream, ()) for stream in history_streams(loaded, compiled.layouts)], image)
    driver = loop.create_task(make_driver(compiled.links["line"], sink=hub, clock=clock).run())
    try:
        while not driver.done():
            await asyncio.wait([driver], timeout=1)
            store.maintain()
        await driver
    finally:
        driver.cancel()
        await asyncio.wait([driver])
        with contextlib.suppress(StorageFull):  # events that could not be stored were not confirmed
            store.close()
