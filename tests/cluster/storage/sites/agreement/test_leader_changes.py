"""Failover to restored sites, and rules whose `lead` is added or changed."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from gateway.cluster.storage.sites.agreement.leadership_records import FOLLOWED, Cursor, encode
from gateway.cluster.storage.sites.changes.records import SHARED
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.agreement_rig import (
    AUTOMATIC,
    MATCH,
    THREE,
    TWO,
    A,
    B,
    C,
    Sites,
    dead_lettered_writes,
    play,
    warnings,
)
from tests.cluster.storage.sites.combinations import make_sites_section
from tests.cluster.storage.sites.plant import PlantSite, user_keys
from tests.cluster.storage.sites.recording import management_request

pytestmark = pytest.mark.slow

WITNESSED = {"take_over": "automatic", "witness": "west"}


async def write_after_backup(sites: Sites) -> bytes:
    """Return a backup of south that lacks a replacement, a new key and a deletion."""
    for key in (A, C):
        await sites.write("north", Put(key, b"old"))
    await asyncio.sleep(6)
    backup = sites["south"].engine.store.encode()
    if "west" in sites.sections["north"].rules[0].at:
        sites.isolate("west")
    for operation in (Put(A, b"new"), Put(B, b"new"), Delete(C)):
        assert await sites.write("north", operation)
    return backup


async def check_nothing_is_lost(sites: Sites, names: list[str]) -> None:
    await sites.converge()
    for name in names:
        assert user_keys(sites[name]) == {A: b"new", B: b"new"}
        assert not await dead_lettered_writes(sites[name])


async def leader_at(site: PlantSite) -> str:
    return (await management_request(site, "leads"))["leads"][0]["site"]


async def restart(sites: Sites, name: str, **options: object) -> None:
    await sites[name].crash()
    sites.sections[name] = make_sites_section(name, TWO, [{"match": MATCH, "at": TWO, **options}])
    await sites[name].start()
    await asyncio.sleep(6)


async def give_back(site: PlantSite) -> None:
    [handler] = [part.operator_handlers["leads"] for part in site.parts if "leads" in part.operator_handlers]
    await handler("POST", msgspec.json.encode({"match": MATCH, "do": "give-back"}), "test")


@pytest.mark.parametrize(
    ("options", "has_led"),
    [
        (AUTOMATIC, True),
        (AUTOMATIC, False),
        (WITNESSED, True),
        ({"send": "wait"}, True),
        ({"send": "wait"}, False),
    ],
)
def test_a_restored_site_that_takes_over_gets_confirmed_writes_back(options, has_led) -> None:
    async def story(sites) -> None:
        backup = await write_after_backup(sites)
        if has_led:
            await sites.fail_over_to("south")
        sites.isolate("north")
        await sites.restore("south", backup)
        if "witness" not in options:
            await sites.fail_over_to("south")
        await asyncio.sleep(30)
        assert await leader_at(sites["south"]) == "south"
        await check_nothing_is_lost(sites, TWO)

    play(story, **options)


def test_failover_keeps_what_a_restored_third_site_confirmed() -> None:
    async def story(sites) -> None:
        backup = await write_after_backup(sites)
        sites.heal()
        sites.isolate("north")
        await sites.restore("south", backup)
        await sites.fail_over_to("west")
        await asyncio.sleep(30)
        await check_nothing_is_lost(sites, THREE)

    play(story, THREE, send="wait")


@pytest.mark.parametrize(("options", "is_restarted"), [(AUTOMATIC, False), (WITNESSED, True)])
def test_a_write_that_no_site_can_have_confirmed_is_set_aside(options, is_restarted) -> None:
    async def story(sites) -> None:
        await asyncio.sleep(6)
        sites.loss = 1.0  # the links still appear to be up
        writing = asyncio.create_task(sites.write("north", Put(A, b"unconfirmed")))
        await asyncio.sleep(1)
        sites.loss = 0.0
        sites.isolate("north")
        if is_restarted:
            await sites.restore("south", sites["south"].engine.store.encode())
        await asyncio.sleep(40)
        await asyncio.gather(writing, return_exceptions=True)
        await sites.converge()
        assert user_keys(sites["north"]) == user_keys(sites["south"]) == {}
        assert await dead_lettered_writes(sites["north"]) == {"orders/a": "value"}

    play(story, **options)


def test_key_deleted_by_the_leader_before_its_upgrade_stays_deleted() -> None:
    async def story(sites) -> None:
        north, south = sites["north"], sites["south"]
        for key in (A, B):
            await sites.write("north", Put(key, b"plain"))
        await asyncio.sleep(2)
        for site in (north, south):  # leave the stores as the previous release does
            await site.crash()
            await site.engine.change(Delete(SHARED))
        await south.engine.change(Put(FOLLOWED + MATCH.encode(), encode(Cursor("run", 3))))
        await north.engine.change(Delete(A))
        for name in ("south", "north"):
            await restart(sites, name, lead="north")
        assert user_keys(north) == user_keys(south) == {B: b"plain"}

    play(story, lead="")


@pytest.mark.parametrize("has_moved", [False, True])
def test_a_changed_lead_that_has_no_effect_is_a_warning(has_moved) -> None:
    async def story(sites) -> None:
        north, south = sites["north"], sites["south"]
        if has_moved:
            await sites.fail_over_to("north")
            assert not warnings(north) + warnings(south)
            await give_back(north)
        for name in ("south", "north"):
            await restart(sites, name, lead="north")
        for site in (north, south):
            [warning] = warnings(site)
            assert "`lead` names north, but south still leads" in warning
            assert 'run `gateway cluster give-back "orders/*"` at south' in warning
        with pytest.raises(GatewayError, match=r"south leads orders/\*: run `give-back` at south"):
            await give_back(north)
        await give_back(south)
        assert await leader_at(north) == await leader_at(south) == "north"
        assert not warnings(north) + warnings(south)

    play(story, lead="south")
