"""The change stream follows the policies' decisions, and `explain` gives the reasons."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from gateway.cluster.storage.sites.policies import UseHere, shift_of
from gateway.cluster.storage.sites.ports import LinkMetrics
from gateway.cluster.storage.sites.use import UseCounter
from gateway.cluster.wire.commands import Put
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.change_rig import AT, verdicts
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.policies.policy_sites import make_plant, management_get, pass_time
from tests.support.virtual_time import run


def test_changes_wait_for_a_cheaper_link_as_long_as_the_rpo_allows() -> None:
    rules = [
        {"match": "alarms/*", "at": AT, "priority": "urgent", "policies": ["cost"]},
        {"match": "*", "at": AT, "rpo": "4h", "policies": ["cost"]},
    ]

    async def main() -> None:
        async with make_plant(rules, lines={"fibre": {}, "lte": {"price": 4}}) as plant:
            north, south = plant["north"], plant["south"]
            north.metrics = lambda _site: LinkMetrics(line="lte", round_trip_s=0.05, bytes_per_s=1e5)
            await north.engine.change(Put(b"alarms/1", b"a"))
            await north.engine.change(Put(b"recipes/1", b"a"))
            await asyncio.sleep(20)
            assert user_keys(south) == {b"alarms/1": b"a"}
            cost = verdicts(await management_get(north, "explain", b'"recipes/1"'))["cost"]
            assert cost["says"] == "waiting for a cheaper line"
            assert cost["figures"]["price of lte"] == 4
            await pass_time(plant, 3.3)
            assert user_keys(south) == {b"alarms/1": b"a", b"recipes/1": b"a"}
            await north.engine.change(Put(b"recipes/2", b"a"))
            await asyncio.sleep(20)
            assert b"recipes/2" not in user_keys(south)
            north.metrics = lambda _site: LinkMetrics(line="fibre", round_trip_s=0.05)
            await asyncio.sleep(20)
            assert user_keys(south)[b"recipes/2"] == b"a"
            assert not any(site.failures for site in plant.sites.values())

    run(main())


@pytest.mark.integration
def test_unread_copy_is_paused_until_it_is_read() -> None:
    rules = [{"match": "recipes/*", "at": AT, "policies": ["adaptive"]}]

    async def main() -> None:
        async with make_plant(rules) as plant:
            north, south = plant["north"], plant["south"]
            for hour in range(30):
                await north.engine.change(Put(b"recipes/1", b"%d" % hour * 1000))
                await pass_time(plant, 1)
            resting = user_keys(south)[b"recipes/1"]
            assert resting != user_keys(north)[b"recipes/1"]
            verdict = verdicts(await management_get(north, "explain", b'"recipes/*"'))["adaptive"]
            assert verdict["says"].startswith("paused")
            assert verdict["rivals"]["no copy"] < verdict["rivals"]["a copy always"]
            reads = UseCounter(["recipes/*"], south.engine, member="1", run="a")
            reads.read(b"recipes/1", 1000)
            counting = asyncio.create_task(reads.run())
            await asyncio.sleep(60)
            counting.cancel()
            assert user_keys(south) == user_keys(north)
            assert not any(site.failures for site in plant.sites.values())

    run(main())


@pytest.mark.integration
def test_recipes_of_a_shift_are_replicated_before_it_begins() -> None:
    """They are not read in other shifts, and change at any time."""
    rules = [{"match": "recipes/*", "at": AT, "policies": ["predictive"]}]

    async def main() -> None:
        async with make_plant(rules) as plant:
            north, south = plant["north"], plant["south"]
            fresh = []
            for hour in range(24 * 16):
                shift = shift_of(south.clock.wall_ns() / 1e9)
                begins = shift_of(south.clock.wall_ns() / 1e9 - 3600) != shift
                if hour % 4 == 0:
                    await north.engine.change(Put(b"recipes/1", b"%d" % hour))
                    before = b"%d" % hour
                if shift % 3 == 1:
                    if begins:
                        fresh.append(user_keys(south).get(b"recipes/1") == before)
                    await south.request("north", UseHere({"recipes/*": 10}, {}, {}))
                for site in plant.sites.values():
                    site.clock.off_ns += 3600 * 10**9
                await asyncio.sleep(12)
            assert not fresh[0]  # nothing has been learned yet
            assert sum(fresh[-7:]) >= 6, fresh

    run(main())


def test_invalid_measurements_are_ignored_and_reported_once() -> None:
    rules = [{"match": "recipes/*", "at": AT, "policies": ["cost", "adaptive"]}]

    async def main() -> None:
        async with make_plant(rules) as plant:
            north = plant["north"]
            policies = north.parts[1]
            north.metrics = lambda _site: LinkMetrics(line="line", bytes_per_s=float("nan"))
            for _ in range(3):
                await plant["south"].request("north", UseHere({"recipes/*": -(10**9)}, {}, {}))
                before = await management_get(north, "explain", b'"recipes/1"')
            assert verdicts(before)["cost"]["says"] == "send now over line"
            # two are link speeds
            assert len([warning for warning in policies.warnings() if "the value is ignored" in warning]) == 3

    run(main())


def test_explain_shows_the_tuned_settings() -> None:
    rules = [{"match": "recipes/*", "at": AT, "policies": ["auto_tune"]}]

    async def main() -> None:
        async with make_plant(rules) as plant:
            north = plant["north"]
            for number in range(30):
                await north.engine.change(Put(b"recipes/%d" % number, b"a"))
                await asyncio.sleep(0.1)
            verdict = verdicts(await management_get(north, "explain", b'"recipes/*"'))["auto_tune"]
            assert verdict["says"] == "about 256 changes per message"
            assert verdict["figures"] == {"batch": 256, "gather_ms": 0, "compress_from": 0}
            assert 0 < verdict["rivals"]["policy"] <= verdict["rivals"]["as configured"] < 1

    run(main())


@pytest.mark.integration
def test_learned_state_survives_an_agent_restart() -> None:
    rules = [{"match": "recipes/*", "at": AT, "policies": ["adaptive", "auto_tune"]}]

    async def main() -> None:
        async with make_plant(rules) as plant:
            north = plant["north"]
            for hour in range(30):
                await north.engine.change(Put(b"recipes/1", b"%d" % hour * 1000))
                await pass_time(plant, 1)
            before = verdicts(await management_get(north, "explain", b'"recipes/1"'))["adaptive"]["rivals"]
            assert before["a copy always"] > 0
            await north.crash()
            await north.start()
            await asyncio.sleep(20)
            after = verdicts(await management_get(north, "explain", b'"recipes/1"'))["adaptive"]["rivals"]
            assert after == before
            assert "no rule matches" in await management_get(north, "explain", msgspec.json.encode("own/1"))

    run(main())


@pytest.mark.slow
def test_leadership_moves_to_the_site_with_the_most_writes() -> None:
    rules = [{"match": "orders/*", "at": AT, "lead": "north", "policies": ["latency"]}]

    async def main() -> None:
        async with make_plant(rules) as plant:
            north, south = plant["north"], plant["south"]
            await asyncio.sleep(10)
            await north.engine.change(Put(b"orders/1", b"a"))
            writes = UseCounter(["orders/*"], south.engine, member="1", run="a")
            counting = asyncio.create_task(writes.run())
            for _ in range(4):
                for _ in range(100):
                    writes.write(b"orders/1")
                await pass_time(plant, 1)
            counting.cancel()
            verdict = (await management_get(north, "explain", b'"orders/1"'))["lead"][0]
            assert verdict["says"] == "south leads, south is the nearest"
            waits_s = verdict["figures"]
            assert min(waits_s, key=waits_s.get) == "seconds of waiting per hour if south leads"
            with pytest.raises(GatewayError, match="by way of south, which leads these keys"):
                await north.engine.change(Put(b"orders/1", b"b"))
            await south.engine.change(Put(b"orders/1", b"b"))
            await asyncio.sleep(20)
            assert user_keys(north) == {b"orders/1": b"b"}
            for _ in range(24):
                await pass_time(plant, 1)
            verdict = (await management_get(north, "explain", b'"orders/1"'))["lead"][0]
            assert verdict["says"].startswith("south leads")  # an idle day is no reason to move
            for site in north, south:  # nor is a restart
                await site.crash()
                await site.start()
            for _ in range(2):
                await pass_time(plant, 1)
            verdict = (await management_get(north, "explain", b'"orders/1"'))["lead"][0]
            assert verdict["says"].startswith("south leads")

    run(main())


def test_leadership_follows_the_writers_on_every_day() -> None:
    rules = [{"match": "orders/*", "at": AT, "lead": "north", "policies": ["latency"]}]

    async def main() -> None:
        async with make_plant(rules) as plant:
            await asyncio.sleep(15)
            for name, hours in ("south", 26), ("north", 2), ("south", 2):
                writes = UseCounter(["orders/*"], plant[name].engine, member="1", run=str(hours))
                counting = asyncio.create_task(writes.run())
                for _ in range(hours):
                    for _ in range(100):
                        writes.write(b"orders/1")
                    await asyncio.sleep(25)
                    await pass_time(plant, 1)
                counting.cancel()
                verdict = (await management_get(plant["north"], "explain", b'"orders/1"'))["lead"][0]
                assert verdict["says"] == f"{name} leads, {name} is the nearest"

    run(main())


@pytest.mark.parametrize("together", ["", "recipes/{name}/*"])
def test_set_under_together_is_never_partially_visible(together) -> None:
    """Its keys are written one at a time, and the link fails repeatedly."""

    async def main() -> int:
        halves = 0
        async with make_plant([{"match": "recipes/*", "at": AT, "together": together}]) as plant:
            north, south = plant["north"], plant["south"]
            for number in range(9):
                prefix = b"recipes/%d/" % number
                for at, key in enumerate((b"text", b"picture", b"limits")):
                    await north.engine.change(Put(prefix + key, b"a"))
                    await asyncio.sleep(0.3)
                    if at == number % 3:
                        plant.cut("north", "south")
                        halves += sum([name.startswith(prefix) for name in user_keys(south)]) in {1, 2}
                await asyncio.sleep(2)
                plant.heal()
                await asyncio.sleep(2)
            await asyncio.sleep(60)
            assert user_keys(south) == user_keys(north)
        return halves

    assert bool(run(main())) == (not together)
