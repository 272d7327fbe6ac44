"""The lag is the age of the oldest unsent change, and nothing postpones a key for ever."""

from __future__ import annotations

import asyncio
import random

import pytest

from gateway.cluster.replication.decision import RuleFacts, SitePolicies, Situation
from gateway.cluster.storage.sites.changes.messages import Changed
from gateway.cluster.storage.sites.changes.unsent import UNSENT
from gateway.cluster.storage.sites.ports import Sending
from gateway.cluster.wire.commands import Put
from tests.cluster.storage.sites import lag_simulation
from tests.cluster.storage.sites.change_rig import play
from tests.cluster.storage.sites.monitored_sites import TWO, MonitoredPlant
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.stream_sites import rule

pytestmark = pytest.mark.slow

RULE = {"match": "a/*", "at": TWO}


@pytest.mark.parametrize("seed", [2, 4, 5, 13, 16, 20, 27])  # each rule and each fault
def test_busy_keys_arrive_and_their_lag_is_true(seed):
    assert lag_simulation.try_seed(seed) is None


def test_a_change_during_a_transfer_starts_a_new_lag():
    plant = MonitoredPlant([RULE])

    async def story():
        plant.delay_s = 0.5
        for number in range(100):
            await plant.write("north", b"a/1", b"%d" % number)
            await asyncio.sleep(0.2)
        assert 0 < plant["north"].parts[0].backlogs()[0].oldest_s < 4

    plant.play(story)


@pytest.mark.parametrize("saved", [None, b"\xc1"])
def test_the_saved_lag_is_removed_after_the_delivery(saved):
    plant = MonitoredPlant([RULE])

    async def story():
        north = plant["north"]
        plant.cut(*TWO)
        await plant.write("north", b"a/1")
        await asyncio.sleep(10)
        assert north.copy.get(UNSENT + b"south")
        await north.crash()
        if saved:
            await plant.write("north", UNSENT + b"south", saved)
        await north.start()
        await asyncio.sleep(5)
        assert north.parts[0].backlogs()[0].oldest_s == pytest.approx(15, abs=1.5)
        plant.heal()
        await asyncio.sleep(40)
        assert not north.copy.get(UNSENT + b"south")

    plant.play(story)


def test_a_congested_stream_starves_neither_busy_nor_quiet_keys():
    class SingleChanges:
        def sending(self, _backlog):
            return Sending(batch=1)

        def sent(self, _backlog, **_):
            """Ignore the result."""

    async def story(plant):
        await asyncio.sleep(2)
        plant.delay_s = 0.5
        for number in range(100):
            await plant["north"].engine.change(Put(b"quiet/%d" % number, b""))
            await plant["north"].engine.change(Put(b"busy", b"%d" % number))
            await asyncio.sleep(0.3)
        arrived = user_keys(plant["south"])
        assert int(arrived.get(b"busy", 0)) > 70
        assert 15 < len(arrived) < 50

    play([rule()], story, send_policy=SingleChanges())


def test_a_message_may_take_longer_than_the_request_timeout_on_a_slow_link():
    plant = MonitoredPlant([RULE])
    handle_request = plant["south"].handle_request

    async def receive_slowly(sender, request):
        await asyncio.sleep(len(request.units) / 8000 if isinstance(request, Changed) else 0)
        return await handle_request(sender, request)

    async def story():
        plant["south"].handle_request = receive_slowly
        await plant.write("north", b"a/1", random.Random(1).randbytes(260_000))
        await asyncio.sleep(40)
        assert list(user_keys(plant["south"])) == [b"a/1"]

    plant.play(story)


def test_the_affordable_part_of_a_backlog_is_sent_at_the_deadline():
    # enough for 10 kB
    plant = MonitoredPlant([{**RULE, "rpo": "20s", "policies": ["cost"]}], line={"price": 1e5, "budget": 1})

    async def story():
        await plant.upload("north", b"a/large", bytes(20_000))
        for number in range(4):
            await plant.write("north", b"a/%d" % number, random.Random(number).randbytes(4000))
        await asyncio.sleep(30)
        assert list(user_keys(plant["south"])) == [b"a/0", b"a/1"]
        assert any("cost more than the remaining budget" in text for text in plant.warnings("north"))

    plant.play(story)


def test_the_advice_never_ends_within_a_day_without_an_rpo():
    policies = SitePolicies(RuleFacts(match="a/*", sites=frozenset(TWO)), "south")
    policies.advised_send = "never"
    decisions = [policies.decide(Situation(size=1, oldest_s=hours * 3600, lines=())) for hours in (1, 23)]
    assert [decision.is_due for decision in decisions] == [False, True]
