"""Writes that are confirmed once another site has them."""

from __future__ import annotations

import asyncio
import random

import pytest

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.sites.agreement.asking_engine import AskingEngine
from gateway.cluster.storage.sites.agreement.waiting import WaitingWrites
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.wire.commands import Check, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.agents import parts_with
from tests.cluster.storage.sites.agreement.troubles import trouble
from tests.cluster.storage.sites.invariants import check
from tests.cluster.storage.sites.plant import Plant, held
from tests.cluster.storage.sites.recording import Recorder
from tests.virtual_time import run

RULES = [
    SiteRule(match="alarms/*", at=["north", "south"], send="wait"),
    SiteRule(match="notes/*", at=["north", "south"], send="wait", alone="continue"),
]


def parts(site):
    return parts_with(RULES, site)


def test_a_write_waits_until_another_site_has_it() -> None:
    async def main() -> None:
        async with Plant(1, parts) as plant:
            await asyncio.sleep(5)
            north, south, west = plant.sites.values()
            engine = AskingEngine(north.engine, north.copy)
            outcome = await engine.change(Put(b"alarms/1", b"a"))
            assert south.engine.store.get(b"alarms/1").value == b"a"
            assert held(west) == {}
            condition = Check(b"alarms/1", revision=outcome.revision)
            assert (await engine.change(Transaction((condition,), (Put(b"alarms/1", b"b"),)))).is_done
            plant.cut("north", "south")
            with pytest.raises(GatewayError, match="nothing was written: no other site answers"):
                await engine.change(Put(b"alarms/1", b"c"))
            assert north.engine.store.get(b"alarms/1").value == b"b"
            assert (await engine.change(Put(b"notes/1", b"c"))).is_done
            (trouble,) = north.parts[0].troubles()
            assert trouble == "notes/*: writes go on without another site that has them"
            assert (await engine.change(Put(b"others", b"c"))).is_done
            plant.heal()
            await asyncio.sleep(60)
            assert not north.parts[0].troubles()
            plant.cut("south", "north", one_way=True)  # it arrives, and nobody hears so
            north.is_reached = lambda _site: True
            with pytest.raises(NoAnswer, match="no other site has confirmed it yet"):
                await engine.change(Put(b"alarms/1", b"d"))

    run(main())


def simulate(seed) -> int:
    """Nothing that was acknowledged is lost when the site that took it dies."""

    async def main() -> int:
        chance, acknowledged, now_s = random.Random(f"waiting {seed}"), 0, asyncio.get_running_loop().time
        async with Plant(seed, parts, names=("north", "south")) as plant:
            plant.choose_disks()
            recorder = Recorder(plant, RULES)
            north, south = plant.sites.values()
            copy = StoreCopy(north.engine)
            running = asyncio.create_task(copy.run())
            until_s = now_s() + 10 + chance.random() * 100

            async def write() -> int:
                engine, number, acknowledged = AskingEngine(north.engine, copy), 0, 0
                while now_s() < until_s:
                    number += 1
                    await asyncio.sleep(chance.random())
                    try:
                        await recorder.write("north", engine.change, Put(b"alarms/1", b"%d" % number))
                        acknowledged = number
                    except GatewayError:
                        await asyncio.sleep(chance.random() * 5)
                return acknowledged

            writing = asyncio.create_task(write())
            await trouble(plant, chance, until_s=until_s)
            await north.crash()  # for ever, with its store
            running.cancel()
            if not south.is_running:
                await south.start()
            acknowledged = await writing
            item = south.engine.store.get(b"alarms/1")
            found = 0 if item is None else int(item.value)
            assert found >= acknowledged, f"seed {seed}: {acknowledged} was acknowledged, south has {found}"
            assert not [*north.failures, *south.failures]
            check(recorder.history)  # north stays lost, so there is no final state to compare
        return acknowledged

    return run(main())


def test_no_acknowledged_write_is_lost_when_a_site_dies() -> None:
    assert sum(map(simulate, range(4))) > 20


@pytest.mark.long
def test_no_acknowledged_write_is_lost_over_many_seeds() -> None:
    for seed in range(4, 60):
        simulate(seed)


@pytest.mark.long
def test_an_early_confirmation_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(WaitingWrites, "concerns", lambda *_: False)
    with pytest.raises(AssertionError, match="was acknowledged, south has"):
        sum(map(simulate, range(20)))
