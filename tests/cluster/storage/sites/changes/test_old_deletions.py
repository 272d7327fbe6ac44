"""A site that is restored from a backup does not bring back a key that was deleted after the backup."""

from __future__ import annotations

from asyncio import sleep

import pytest

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.objects.set_aside import iter_set_aside
from gateway.cluster.storage.sites.changes import upkeep
from gateway.cluster.wire.commands import Delete, Put
from tests.cluster.storage.sites.agreement import agreement_rig
from tests.cluster.storage.sites.agreement.agreement_rig import THREE, A, B, C, dead_lettered_writes
from tests.cluster.storage.sites.change_rig import play
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.recording import management_request
from tests.cluster.storage.sites.stream_sites import rule, write

HOUR_NS = 3600 * 10**9
REMOVALS_KEPT = 3


@pytest.mark.parametrize(
    ("later_deletions", "hours"),
    [
        pytest.param(REMOVALS_KEPT - 1, 25, id="among the last deletions"),
        pytest.param(REMOVALS_KEPT, 23, id="within the last day"),
        pytest.param(REMOVALS_KEPT, 25, id="beyond both limits"),
    ],
)
def test_deleted_key_stays_deleted_after_a_restore(later_deletions: int, hours: int) -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        keys = [b"key %d" % number for number in range(1 + later_deletions)]
        await write(south, Put(keys[0], b"old"))
        await sleep(5)
        backup = north.engine.store.encode()
        for key in keys:
            for change in (Put(key, b"new"), Delete(key)):
                await write(south, change)
                await sleep(1)
        for site in (north, south):
            site.clock.off_ns += hours * HOUR_NS
        await sleep(150)
        await north.crash()
        north.engine.store = Store.decode(backup)
        await north.start()
        await sleep(120)
        assert user_keys(north) == user_keys(south) == {}
        is_forgotten = (later_deletions, hours) == (REMOVALS_KEPT, 25)
        assert [write.value for _, write in iter_set_aside(north.copy)] == [b"old"] * is_forgotten

    play([rule()], story, removals_kept=REMOVALS_KEPT)


@pytest.fixture
def forgetful(monkeypatch):
    """Make the sites purge every deletion after a day."""
    init = upkeep.Upkeep.__init__
    monkeypatch.setattr(
        upkeep.Upkeep, "__init__", lambda *args, **other: init(*args, **{**other, "removals_kept": 0})
    )


async def backup_with_a_forgotten_key(sites, name):
    """Return a backup with A and B. A has been deleted since, and no site remembers that."""
    for key in (A, B):
        await sites.write("north", Put(key, b"old"))
    await sleep(5)
    backup = sites[name].engine.store.encode()
    await sites.write("north", Delete(A))
    await sleep(70)
    for site in sites.sites.values():
        site.clock.off_ns += 25 * HOUR_NS
    await sleep(40)
    return backup


@pytest.mark.slow
@pytest.mark.usefixtures("forgetful")
@pytest.mark.parametrize("restored", ["north", "south"])
@pytest.mark.parametrize("options", [{"lead": ""}, {}, {"lead": "", "all_or_none": True}], ids=str)
def test_key_that_only_the_backup_has_is_set_aside_until_it_is_recovered(options, restored) -> None:
    async def story(sites):
        await sites.restore(restored, await backup_with_a_forgotten_key(sites, restored))
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{B: b"old"}] * 3
        assert await dead_lettered_writes(sites[restored]) == {A.decode(): "value"}
        assert any("set aside (orders/a)" in text for text in agreement_rig.warnings(sites[restored]))
        await management_request(sites[restored], "set-aside", {"do": "recover", "key": A.decode()})
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{A: b"old", B: b"old"}] * 3

    agreement_rig.play(story, THREE, **options)


@pytest.mark.slow
@pytest.mark.usefixtures("forgetful")
def test_writes_of_a_restored_site_that_is_alone_stay_and_an_empty_site_passes_no_deleted_key_on() -> None:
    async def story(sites):
        backup = await backup_with_a_forgotten_key(sites, "north")
        sites.isolate("north")
        await sites.restore("north", backup)
        assert await sites.write("north", Put(C, b"new"))
        await sites["north"].crash()
        sites.heal()
        await sites.restore("west")
        await sites["north"].start()
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{B: b"old", C: b"new"}] * 3

    agreement_rig.play(story, THREE, lead="")


@pytest.mark.slow
@pytest.mark.usefixtures("forgetful")
@pytest.mark.parametrize("options", [{"lead": ""}, {}, {"lead": "", "all_or_none": True}], ids=str)
def test_key_stays_deleted_if_two_sites_are_restored_in_turn(options) -> None:
    """The first restore leaves a deletion that has not seen the value in the second backup."""

    async def story(sites):
        await sites.write("north", Put(A, b"older"))
        await sleep(5)
        if options == {"lead": ""}:  # the backup holds a deletion, but not yet its record
            await write(sites["south"], Delete(A))
        first = sites["south"].engine.store.encode()
        await sleep(5)
        second = await backup_with_a_forgotten_key(sites, "north")
        for name, backup in (("south", first), ("north", second)):
            await sites.restore(name, backup)
            await sleep(40)
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{B: b"old"}] * 2

    agreement_rig.play(story, **options)


@pytest.mark.slow
@pytest.mark.usefixtures("forgetful")
def test_restart_sets_no_undelivered_key_aside() -> None:
    async def story(sites):
        await backup_with_a_forgotten_key(sites, "north")
        sites.isolate("north")
        sites["north"].clock.off_ns -= 100 * HOUR_NS
        await sites.write("north", Put(C, b"new"))
        await sleep(1)
        await sites.restore("north", sites["north"].engine.store.encode())
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{B: b"old", C: b"new"}] * 2

    agreement_rig.play(story, lead="")
