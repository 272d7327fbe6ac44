"""Leases that hold keys which only the agent of a site may write."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec
import pytest

from gateway.cluster.keyvalue.leases import ENDING, Leases, request_detach
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agreement.ended_leases import DETACHED, KEYS_AT_ONCE
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Grant, Put, Renew, Revoke, Transaction
from tests.cluster.storage.sites.agreement.programs import BOTH, Sites, labelled_write, running_sites
from tests.cluster.storage.sites.plant import PlantSite, user_keys
from tests.support.virtual_time import run

NAMES = [*BOTH, "west"]
WAIT = {"match": "a/*", "at": BOTH, "send": "wait"}
LED = {"match": "a/*", "at": BOTH, "lead": "north"}
AUTOMATIC = {**LED, "take_over": "automatic", "witness": "west"}


async def write_with_lease(sites: Sites, count: int = 1) -> int:
    """Write guarded keys and `b/1` at north with a new lease of 1 s."""
    program = sites.program("north")
    lease = (await program.change(Grant(1000))).revision
    puts = [put for number in range(count) for put in labelled_write(b"a/%d" % number, b"x", unit="g").then]
    await program.change(Transaction((), tuple(msgspec.structs.replace(put, lease=lease) for put in puts)))
    await program.change(Put(b"b/1", b"y", lease))
    return lease


async def expire(site: PlantSite) -> None:
    """Expire due leases for 3 s, as the cluster leader does."""
    leases = Leases()
    for _ in range(30):
        for operation in list(leases.due(site.engine.store, site.clock.monotonic_ns())):
            await site.engine.change(operation)
        await asyncio.sleep(0.1)


def leftovers(site: PlantSite) -> list[object]:
    keys = [key for prefix in (ENDING, DETACHED) for key, _ in site.copy.range(prefix, end_of(prefix))]
    return [*keys, *site.engine.store.leases()]


@pytest.mark.parametrize("rule", [WAIT, AUTOMATIC], ids=["wait", "automatic"])
@pytest.mark.parametrize("is_revoked", [False, True])
def test_lease_ends_while_the_other_sites_are_unreachable(rule: dict[str, Any], *, is_revoked: bool) -> None:
    async def main() -> None:
        async with running_sites(rule, names=NAMES) as sites:
            north = sites["north"]
            lease = await write_with_lease(sites, KEYS_AT_ONCE + 1)
            sites.cut("north", "south")
            sites.cut("north", "west")
            await (sites.program("north").change(Revoke(lease)) if is_revoked else expire(north))
            assert (user_keys(north), leftovers(north)) == ({}, [])
            assert north.copy.get(DETAILS + b"a/0") is None
            sites.heal()
            await asyncio.sleep(40)
            assert user_keys(north) == user_keys(sites["south"]) == {}

    run(main())


def test_keys_stay_while_a_late_renewal_keeps_the_lease_alive() -> None:
    async def main() -> None:
        async with running_sites(WAIT) as sites:
            north, lease = sites["north"], await write_with_lease(sites, 2)
            await north.engine.change(request_detach(lease))
            await north.engine.change(Renew(lease))
            await asyncio.sleep(5)
            await sites.restart("north")
            await asyncio.sleep(5)
            assert user_keys(north) == {b"a/0": b"x", b"a/1": b"x", b"b/1": b"y"}
            assert north.copy.details(b"a/0", north.copy.get(b"a/0")).labels == {"unit": "g"}

            await sites.program("north").change(Put(b"a/1", b"without a lease"))
            await expire(north)
            assert user_keys(north) == user_keys(sites["south"]) == {b"a/1": b"without a lease"}
            assert not leftovers(north)

    run(main())


def test_lease_ending_at_a_follower_does_not_delete_the_leaders_key() -> None:
    async def main() -> None:
        async with running_sites(LED) as sites:
            await write_with_lease(sites)
            await sites["north"].parts[0].transfer_leadership("a/*", "south")
            await expire(sites["north"])
            await asyncio.sleep(5)
            assert user_keys(sites["north"]) == user_keys(sites["south"]) == {b"a/0": b"x"}
            assert not leftovers(sites["north"])

    run(main())


@pytest.mark.parametrize("rule", [WAIT, LED, {**LED, "send": "wait"}], ids=["wait", "lead", "both"])
def test_a_lease_from_a_backup_does_not_delete_a_later_write(rule: dict[str, Any]) -> None:
    async def main() -> None:
        async with running_sites(rule) as sites:
            await write_with_lease(sites)
            await asyncio.sleep(1)
            backup = sites.backup("north")
            await sites.program("north").change(Put(b"a/0", b"order"))
            await asyncio.sleep(1)
            sites.cut("north", "south")
            await sites.restart("north", backup=backup)
            await expire(sites["north"])
            assert not leftovers(sites["north"])
            sites.heal()
            await asyncio.sleep(40)
            assert user_keys(sites["north"]) == user_keys(sites["south"]) == {b"a/0": b"order"}

    run(main())


def test_a_revocation_without_an_agent_times_out_and_deletes_nothing() -> None:
    async def main() -> None:
        async with running_sites(WAIT) as sites:
            north, lease = sites["north"], await write_with_lease(sites)
            await north.crash()
            north.spawn(north.copy.run())
            with pytest.raises(
                NoAnswer, match="timed out waiting for the site agent to delete the keys of the lease"
            ):
                await sites.program("north").change(Revoke(lease))
            assert user_keys(north) == {b"a/0": b"x", b"b/1": b"y"}

    run(main())
