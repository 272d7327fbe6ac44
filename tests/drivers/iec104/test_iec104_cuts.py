"""A control centre misses no event although its connections keep breaking (in virtual time)."""

from __future__ import annotations

import random
import re
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Cause
from gateway.config.section_models.servers import DEFAULT_GROUP
from gateway.pipeline.plan.subscriptions import consumer_name
from tests.aio.memory import until
from tests.drivers.iec104.controlled import ControlledSite, Master
from tests.support.seeds import seeds
from tests.support.virtual_time import run
from tests.system.process import dump_journal

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

CUTS = 12  # per run


def counts_of(master: Master, first: int = 0) -> list[int]:
    """Return the counting register's value in each event."""
    return [
        asdu.columns[0][index]
        for asdu in master.inbox[first:]
        if asdu.cause == Cause.SPONTANEOUS
        for index, address in enumerate(asdu.addresses)
        if address == 100
    ]


def committed_counts(state: Path) -> list[int]:
    """Return the counting register's values in the control centre's journal stream."""
    return [
        int(value or 0)
        for record in dump_journal(state)
        if record.stream == consumer_name("scada", DEFAULT_GROUP)
        for point, value, *_ in record.batch.rows()
        if point.tag == "count"
    ]


class Breaking:
    """A control centre whose connections are cut, stalled until a timeout, or stopped cleanly."""

    def __init__(self, site: ControlledSite, seed: int) -> None:
        self.random = random.Random(seed)
        k = self.random.randint(1, 12)
        settings = Settings(k=12, w=self.random.randint(1, k), t1_s=4, t2_s=1, t3_s=3)
        self.master = Master(site, settings=settings)
        self.master.delay_s = lambda: self.random.choice((0.001, 0.01, 0.3, 1.5))
        self.server = f", k: {k}, t1: 4s, t2: 1s, t3: 3s"
        self.repeatable: set[int] = set()  # events whose acknowledgement did not reach the gateway

    async def connection(self) -> None:
        """Run one connection from STARTDT to its end."""
        master, chance = self.master, self.random
        master.is_held = False
        first = len(master.inbox)
        await master.start()
        await master.rest(chance.choice((0.05, 0.5, 3.0, 8.0)))
        if chance.random() < 0.3:
            master.interrogate()
            await master.rest(chance.random())
        roll = chance.random()
        if roll < 0.2:
            master.session.stop()
            master.flush()
            await master.rest(chance.random() * 2)
        elif roll < 0.4:
            master.is_held = True
            await master.until(lambda: master.is_cut, within_s=40)
        acknowledged = max(first, master.acknowledged)
        self.repeatable |= set(counts_of(master, acknowledged))
        master.cut()
        await master.rest(chance.choice((0.01, 1.0, 10.0)))


@pytest.mark.integration
@seeds(1, of=6)
def test_events_arrive_in_order_and_only_unconfirmed_ones_repeat(tmp_path: Path, seed: int) -> None:
    break_it(tmp_path, seed)


@given(st.integers(min_value=100, max_value=1 << 32))
@settings(max_examples=1, deadline=None)
def test_random_cuts_lose_no_event(seed: int) -> None:
    with tempfile.TemporaryDirectory() as folder:
        break_it(Path(folder), seed)


def break_it(folder: Path, seed: int) -> None:
    """Start the gateway twice and break one connection after another in each run."""
    site = ControlledSite(folder, scan="500ms")

    async def main() -> None:
        master: Master | None = None
        breaking = Breaking(site, seed)
        path = site.config / "gateway.yaml"
        path.write_text(
            path.read_text().replace("listen: 127.0.0.1}", f"listen: 127.0.0.1{breaking.server}}}")
        )
        master = breaking.master
        for _ in range(2):  # unconfirmed events survive the restart in the journal
            async with site.serving():
                for _ in range(CUTS):
                    await breaking.connection()
                await master.start()
                master.delay_s = lambda: 0.001
                await master.until(lambda: site.plant.counts[1] - max(counts_of(master)) <= 2)
                breaking.repeatable |= set(counts_of(master, master.acknowledged))
                last = site.plant.counts[1]
                master.cut()
        journalled = committed_counts(site.state)
        assert last - journalled[-1] <= 1
        seen: set[int] = set()
        for count in counts_of(master):
            if count in seen:
                assert count in breaking.repeatable, f"{count} was confirmed, and came again"
                continue
            assert count == journalled[len(seen)], f"{journalled[len(seen)]} is missing before {count}"
            seen.add(count)
        assert len(journalled) - len(seen) <= 4, "up to the end"

    run(main())


def test_a_reload_that_changes_the_server_loses_nothing(tmp_path: Path) -> None:
    site = ControlledSite(tmp_path, scan="500ms")

    async def main() -> None:
        async with site.serving() as gateway:
            master = Master(site)
            await master.start()
            path = site.config / "gateway.yaml"
            for period in range(11, 17):
                await master.rest(3)
                text = path.read_text()
                path.write_text(
                    re.sub(r"listen: 127.0.0.1[^}]*}", f"listen: 127.0.0.1, cyclic: {period}s}}", text)
                )
                before = site.server
                await gateway._reloader._reload_config()
                assert site.server is not before
                assert master.is_cut
                await until(lambda: site.server.is_up)
                master.cut()
                await master.start()
            await master.rest(3)
        received = [count for n, count in enumerate(counts_of(master)) if count not in counts_of(master)[:n]]
        assert received == committed_counts(site.state)[: len(received)]
        assert len(committed_counts(site.state)) - len(received) <= 4

    run(main())


def test_cuts_lose_nothing_with_spill_durability(tmp_path: Path) -> None:
    site = ControlledSite(tmp_path, server=", buffer: {durability: spill}", scan="500ms")

    async def main() -> None:
        async with site.serving():
            master = Master(site)
            for _ in range(6):
                await master.start()
                await master.rest(4)
                master.cut()
                await master.rest(3)
            await master.start()
            await master.rest(3)
            received = list(dict.fromkeys(counts_of(master)))
            assert received == list(range(received[0], received[-1] + 1))
            assert site.plant.counts[1] - received[-1] <= 2
            assert 0 < len(committed_counts(site.state)) < len(received), (
                "events that are acknowledged in time are not written to disk"
            )

    run(main())
