"""A control centre whose connections break all the time, in virtual time: it misses no event."""

from __future__ import annotations

import random
import re
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.iec104.server_link import ANYBODY
from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Cause
from gateway.pipeline.plan.subscriptions import taker_name
from tests.aio.memory import until
from tests.drivers.iec104.controlled import ControlledSite, Master
from tests.seeds import seeds
from tests.system.process import dump_journal
from tests.virtual_time import run

pytestmark = pytest.mark.simulation

CUTS = 12  # of one run


def counts_of(master: Master, first: int = 0) -> list[int]:
    """What the counting register was, event by event."""
    return [
        one.columns[0][place]
        for one in master.told[first:]
        if one.cause == Cause.SPONTANEOUS
        for place, address in enumerate(one.addresses)
        if address == 100
    ]


def committed(state: Path) -> list[int]:
    """The same, as the journal has it for the control centre."""
    return [
        int(value or 0)
        for record in dump_journal(state)
        if record.stream == taker_name("scada", ANYBODY)
        for point, value, *_ in record.batch.rows()
        if point.tag == "count"
    ]


class Breaking:
    """One control centre over many connections, each cut, held until a timer ends it, or stopped in order."""

    def __init__(self, site: ControlledSite, seed: int) -> None:
        self.random = random.Random(seed)
        k = self.random.randint(1, 12)
        settings = Settings(k=12, w=self.random.randint(1, k), t1_s=4, t2_s=1, t3_s=3)
        self.master = Master(site, settings=settings)
        self.master.delay_s = lambda: self.random.choice((0.001, 0.01, 0.3, 1.5))
        self.server = f", k: {k}, t1: 4s, t2: 1s, t3: 3s"
        self.repeatable: set[int] = set()  # events that the gateway could not know to be here

    async def connection(self) -> None:
        """From STARTDT to its end."""
        master, chance = self.master, self.random
        master.is_held = False
        begin = len(master.told)
        await master.start()
        await master.rest(chance.choice((0.05, 0.5, 3.0, 8.0)))
        if chance.random() < 0.3:
            master.interrogate()
            await master.rest(chance.random())
        how = chance.random()
        if how < 0.2:
            master.session.stop()
            master.flush()
            await master.rest(chance.random() * 2)
        elif how < 0.4:
            master.is_held = True
            await master.until(lambda: master.is_cut, within_s=40)
        known = max(begin, master.acknowledged)
        self.repeatable |= set(counts_of(master, known))
        master.cut()
        await master.rest(chance.choice((0.01, 1.0, 10.0)))


@seeds(1, of=6)
def test_over_many_cuts_every_event_arrives_in_order_and_only_unconfirmed_ones_twice(
    tmp_path: Path, seed: int
) -> None:
    break_it(tmp_path, seed)


@given(st.integers(min_value=100, max_value=1 << 32))
@settings(max_examples=1, deadline=None)
def test_no_other_row_of_cuts_loses_an_event(seed: int) -> None:
    with tempfile.TemporaryDirectory() as folder:
        break_it(Path(folder), seed)


def break_it(folder: Path, seed: int) -> None:
    """The gateway started twice, and in each run one broken connection after another."""
    site = ControlledSite(folder, scan="500ms")

    async def main() -> None:
        master: Master | None = None
        breaking = Breaking(site, seed)
        path = site.config / "gateway.yaml"
        path.write_text(path.read_text().replace("listen: 10.0.0.1}", f"listen: 10.0.0.1{breaking.server}}}"))
        master = breaking.master
        for _ in range(2):  # the gateway is started twice: what was not confirmed is in the journal
            async with site.serving():
                for _ in range(CUTS):
                    await breaking.connection()
                await master.start()
                master.delay_s = lambda: 0.001
                await master.until(lambda: site.plant.counts[1] - max(counts_of(master)) <= 2)
                breaking.repeatable |= set(counts_of(master, master.acknowledged))
                last = site.plant.counts[1]
                master.cut()
        kept = committed(site.state)
        assert last - kept[-1] <= 1
        seen: set[int] = set()
        for count in counts_of(master):
            if count in seen:
                assert count in breaking.repeatable, f"{count} was confirmed, and came again"
                continue
            assert count == kept[len(seen)], f"{kept[len(seen)]} is missing before {count}"
            seen.add(count)
        assert len(kept) - len(seen) <= 4, "up to the end"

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
                    re.sub(r"listen: 10.0.0.1[^}]*}", f"listen: 10.0.0.1, cyclic: {period}s}}", text)
                )
                before = site.server
                await gateway._reloader._reload_config()
                assert site.server is not before
                assert master.is_cut
                await until(lambda: site.server.is_up)
                master.cut()
                await master.start()
            await master.rest(3)
        found = [count for n, count in enumerate(counts_of(master)) if count not in counts_of(master)[:n]]
        assert found == committed(site.state)[: len(found)]
        assert len(committed(site.state)) - len(found) <= 4

    run(main())


def test_with_a_buffer_that_spills_cuts_lose_nothing_either(tmp_path: Path) -> None:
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
            found = list(dict.fromkeys(counts_of(master)))
            assert found == list(range(found[0], found[-1] + 1))
            assert site.plant.counts[1] - found[-1] <= 2
            assert 0 < len(committed(site.state)) < len(found), "what was confirmed in time was never written"

    run(main())
