"""A site evicts an unused copy, but never the last one, and eviction is never mistaken for deletion."""

from __future__ import annotations

import asyncio
import hashlib
from types import SimpleNamespace

import msgspec
import pytest

from gateway.cluster.keyvalue.evicted_copies import NEEDLESS, WANTED
from gateway.cluster.replication import adaptive
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS, Details, Manifest, object_line, version_key
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.generated.error_pb2 import REASON_COMPACTED
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.cluster.storage.sites.agreement.routing_engine import AgentRoutingEngine
from gateway.cluster.storage.sites.changes.sending import copy_source
from gateway.cluster.storage.sites.use import UseCounter
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Transaction
from tests.cluster.storage.sites.change_rig import MemoryChunks, play
from tests.cluster.storage.sites.changes_simulation import SITES, rule
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.policies.policy_sites import make_plant, management_get, pass_time
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

RULES = [rule("recipes/*", always_at=["north"]), rule("notes/*")]
RECIPES = {b"recipes/1": b"a", b"recipes/2": b"b", b"recipes/3": b"c"}
CALL = SimpleNamespace(application=SimpleNamespace(name="test", may_read=lambda _key: True))


async def fill(plant) -> None:
    for (key, value), site in zip(RECIPES.items(), plant.sites.values(), strict=True):
        await site.engine.change(Put(key, value))
    await asyncio.sleep(30)


async def evict(site) -> None:
    """Mark the site's copy as unused, as the policy does, and wait for its eviction."""
    await site.engine.change(Put(NEEDLESS + b"recipes/", b""))
    await asyncio.sleep(60)


def service_at(site) -> StorageService:
    copies = DroppedCopies(site.engine, site.copy)
    engine = AgentRoutingEngine(site.engine, site.copy, copies=copies)
    return StorageService(engine, site.copy, clock=site.clock, dropped_copies=copies)


def test_policy_evicts_an_unused_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(adaptive, "UNUSED_HOURS", 4)
    rules = [{"match": "recipes/*", "at": list(SITES), "always_at": ["north"], "policies": ["adaptive"]}]

    async def main() -> None:
        async with make_plant(rules) as plant:
            north, south, west = plant.sites.values()
            await fill(plant)
            use = UseCounter(["recipes/*"], west.engine, member="1", run="a", on_demand=["recipes/*"])
            counting = asyncio.create_task(use.run())
            for hour in range(5):
                assert hour > 2 or user_keys(south) == RECIPES
                use.count_access(b"r", b"s")  # as a watch does
                await pass_time(plant, 1)
            counting.cancel()
            assert user_keys(south) == {}
            assert user_keys(north) == user_keys(west) == RECIPES
            assert (
                "is evicted until"
                in (await management_get(south, "explain", b'"recipes/1"'))["lead"][0]["says"]
            )
            assert not any(site.failures for site in plant.sites.values())

    run(main())


def test_copy_used_once_a_week_is_kept() -> None:
    hours, eviction_days = 0, []
    for hour in range(1, 24 * 40):
        hours, is_time = adaptive.count_unused(hours, is_used=hour % 168 == 0 and hour < 24 * 30)
        eviction_days += [hour // 24] * is_time
    assert eviction_days == [36, 37, 38, 39]


def test_evicted_copy_receives_nothing_until_a_client_reads(monkeypatch) -> None:
    monkeypatch.setattr(copy_source, "PAGE_KEYS", 2)

    async def story(plant) -> None:
        north, south, west = plant.sites.values()
        await fill(plant)
        await evict(south)
        await south.crash()
        await south.start()
        await north.engine.change(Delete(b"recipes/1"))
        await west.engine.change(Put(b"recipes/4", b"d"))
        await north.engine.change(Put(b"notes/1", b"n"))
        await asyncio.sleep(120)
        assert user_keys(south) == {b"notes/1": b"n"}
        assert not [key for key, _ in south.copy.range(b"\x00") if key.endswith(tuple(RECIPES))]
        assert not [backlog for site in plant.sites.values() for backlog in site.parts[0].backlogs()]
        read = await service_at(south).Read(messages.ReadRequest(key="recipes/2"), CALL)
        assert read.entry.value == b"b"
        assert user_keys(south) == user_keys(north) == user_keys(west)
        assert len(user_keys(south)) == 4
        await south.engine.change(Put(b"recipes/2", b"of south"))
        await north.engine.change(Put(b"recipes/3", b"of north"))
        await asyncio.sleep(30)
        assert user_keys(south) == user_keys(north) == user_keys(west)
        assert not [warning for site in plant.sites.values() for warning in site.parts[0].warnings()]

    play(RULES, story, names=SITES)


def test_clients_do_not_see_evicted_keys_as_deleted() -> None:
    async def story(plant) -> None:
        south = plant["south"]
        service = service_at(south)
        await fill(plant)
        watch = service.Watch(messages.WatchRequest(), CALL)
        await anext(watch)
        await evict(south)
        with pytest.raises(Failure) as ended:
            await anext(watch)
        assert ended.value.reason == REASON_COMPACTED
        assert len((await service.List(messages.ListRequest(), CALL)).entries) == 3
        await evict(south)
        read = await service.ReadMany(messages.ReadManyRequest(keys=["recipes/3"]), CALL)
        assert read.entries[0].value == b"c"
        await evict(south)
        create = Transaction((Check(b"recipes/1", revision=0),), (Put(b"notes/1", b""),))
        assert not (await service._engine.change(create)).is_done

    play(RULES, story, names=SITES)


def test_read_error_names_the_sites_with_a_copy_while_unreachable() -> None:
    async def story(plant) -> None:
        south = plant["south"]
        await fill(plant)
        await evict(south)
        plant.cut("south", "north")
        plant.cut("south", "west")
        with pytest.raises(NoAnswer, match="given up its copy of these keys, which are stored at north"):
            await service_at(south).Read(messages.ReadRequest(key="recipes/2"), CALL)
        assert "recipes/* is needed at this site but cannot be fetched" in south.parts[0].warnings()[0]
        plant.heal()
        plant.cut("south", "north")
        await asyncio.sleep(10)
        assert user_keys(south) == RECIPES  # fetched from west, which also has a copy
        assert not south.parts[0].warnings()

    play(RULES, story, names=SITES)


async def only_here(plant) -> None:
    plant["south"].parts[0]._senders["north"].pace.wait_ms = lambda *_, **__: 2000
    plant.cut("south", "west")
    await plant["south"].engine.change(Put(b"recipes/2", b"new"))


async def cut_off(plant) -> None:
    plant.cut("south", "north")


async def in_conflict(plant) -> None:
    for site in ("north", "south"):
        await plant[site].engine.change(Put(b"recipes/1", site.encode()))


async def with_a_lease(plant) -> None:
    engine = plant["south"].engine
    await engine.change(Put(b"recipes/2", b"b", (await engine.change(Grant(10**9))).revision))


async def with_older_versions(plant) -> None:
    await plant["south"].engine.change(Put(version_key(b"recipes/2", 1), b""))


@pytest.mark.parametrize("scenario", [only_here, cut_off, in_conflict, with_a_lease, with_older_versions])
def test_last_copy_of_any_data_is_not_evicted(scenario) -> None:
    async def story(plant) -> None:
        await fill(plant)
        await scenario(plant)
        await asyncio.sleep(5)
        await evict(plant["south"])
        assert user_keys(plant["south"]).keys() == RECIPES.keys()
        await plant["south"].engine.change(Put(b"recipes/4", b""))  # no guard is left

    play(RULES, story, names=SITES)


def test_copy_is_not_evicted_if_the_sites_rules_differ() -> None:
    async def story(plant) -> None:
        await fill(plant)
        plant["north"].parts[0]._rules.all[0].always_at = ("south",)
        await evict(plant["south"])
        assert user_keys(plant["south"]) == RECIPES

    play(RULES, story, names=SITES)


def test_site_that_must_have_a_copy_keeps_or_refetches_it() -> None:
    rules = list(RULES)

    async def story(plant) -> None:
        await fill(plant)
        for site in plant.sites.values():
            await evict(site)
        assert [user_keys(site) for site in plant.sites.values()] == [RECIPES, {}, {}]
        rules[0] = rule("recipes/*")
        await plant["south"].crash()
        await plant["south"].start()
        await asyncio.sleep(10)
        assert user_keys(plant["south"]) == RECIPES

    play(rules, story, names=SITES)


def test_a_copy_stays_until_the_other_site_has_read_its_objects_back() -> None:
    shelves = {name: MemoryChunks() for name in SITES}
    digest = hashlib.sha256(b"picture").digest()
    manifest = Manifest(7, digest, digest)
    details = Put(DETAILS + b"recipes/p", msgspec.msgpack.encode(Details(manifest=manifest)))

    async def story(plant) -> None:
        south = plant["south"]
        shelves["south"].chunks[digest] = b"picture"
        await south.engine.change(Transaction((), (Put(b"recipes/p", object_line(manifest, "")), details)))
        await asyncio.sleep(30)
        del shelves["north"].chunks[digest]
        await evict(south)
        assert b"recipes/p" in user_keys(south)
        shelves["north"].chunks[digest] = b"picture"
        await evict(south)
        assert not user_keys(south)

    play(RULES, story, names=SITES, shelves=shelves)


def test_refetched_objects_include_their_content() -> None:
    shelves = {name: MemoryChunks() for name in SITES}
    digest = hashlib.sha256(b"picture").digest()
    manifest = Manifest(7, digest, digest)
    details = Put(DETAILS + b"recipes/p", msgspec.msgpack.encode(Details(manifest=manifest)))

    async def story(plant) -> None:
        north, south, _ = plant.sites.values()
        await fill(plant)
        await evict(south)
        shelves["north"].chunks[digest] = b"picture"
        await north.engine.change(Transaction((), (Put(b"recipes/p", object_line(manifest, "")), details)))
        await asyncio.sleep(30)
        assert not shelves["south"].chunks
        await south.engine.change(Put(WANTED + b"recipes/", b""))
        await asyncio.sleep(1)
        assert south.copy.details(b"recipes/p", south.copy.get(b"recipes/p")).manifest == manifest
        assert shelves["south"].chunks == {digest: b"picture"}

    play(RULES, story, names=SITES, shelves=shelves)
