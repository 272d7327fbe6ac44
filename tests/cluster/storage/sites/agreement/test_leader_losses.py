"""Keys with a leading site survive empty, restored and deposed leaders."""

from __future__ import annotations

import asyncio
from functools import partial

import msgspec
import pytest

from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.objects.set_aside import set_aside_chunks
from gateway.cluster.storage.sites.agreement.leadership_records import BESIDE, FOLLOWED, Cursor, encode
from gateway.cluster.storage.sites.changes.records import IDENTITY, Identity
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites import workload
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
from tests.cluster.storage.sites.combinations import Kind
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.recording import management_request
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("options", [{}, {"send": "wait"}, AUTOMATIC])
@pytest.mark.parametrize("has_backup", [False, True])
def test_a_leader_gets_its_keys_back_before_it_checks_conditions(options, has_backup) -> None:
    async def story(sites) -> None:
        await sites.write("north", Put(B, b"deleted later"))
        await asyncio.sleep(1)
        await sites.write("north", Put(C, b"in the backup, but without a version"))
        backup = sites["north"].engine.store.encode()
        for operation in (Put(A, b"1"), Delete(B), Put(C, b"2")):
            await asyncio.sleep(1)
            await sites.write("north", operation)
        await asyncio.sleep(1)
        await sites.restore("north", backup if has_backup else None)
        await asyncio.sleep(0.001 * has_backup)
        assert not await sites.write("north", Transaction((Check(A, revision=0),), (Put(A, b"again"),)))
        await asyncio.sleep(1)
        assert user_keys(sites["north"]) == user_keys(sites["south"]) == {A: b"1", C: b"2"}
        assert not warnings(sites["south"])

    play(story, **options)


def test_writes_of_a_deposed_leader_are_recovered_or_dismissed() -> None:
    async def story(sites) -> None:
        north, south = sites["north"], sites["south"]
        for key in (B, C):
            await sites.write("north", Put(key, b"old"))
        await asyncio.sleep(1)
        sites.isolate("north")
        await sites.write("north", await workload.writing(north, Kind.OBJECT, A, b"drawing", "urgent"))
        stored = [north.engine.store.get(key).value for key in (A, DETAILS + A)]
        await sites.write("north", Put(B, b"only north"))
        await sites.write("north", Delete(C))
        await sites.fail_over_to("south")
        await sites.converge()
        assert user_keys(north) == user_keys(south) == {B: b"old", C: b"old"}
        assert await dead_lettered_writes(north) == {
            "orders/a": "object",
            "orders/b": "value",
            "orders/c": "deletion",
        }
        assert set_aside_chunks(north.copy) == set(north.contents.chunks)
        [warning] = warnings(north)
        assert "3 writes that the other sites do not have are set aside (orders/a, " in warning

        set_aside_request = partial(management_request, north, "set-aside")
        assert await set_aside_request({"do": "dismiss", "key": "orders/b"}) == {
            "done": 1,
            "left": 0,
            "failed": {},
        }
        assert await set_aside_request({"do": "dismiss", "key": "orders/b"}) is None
        assert await set_aside_request({"do": "dismiss"}) is None
        sites.isolate("north")
        assert (
            "does not respond"
            in (await set_aside_request({"do": "recover", "is_all": True}))["failed"]["orders/a"]
        )
        await sites.converge()
        assert (await set_aside_request({"do": "recover", "is_all": True}))["done"] == 2
        assert user_keys(north) == user_keys(south) == {A: stored[0], B: b"old"}
        assert south.copy.get(DETAILS + A).value == stored[1]
        assert b"drawing" in south.contents.chunks.values()
        assert not warnings(north)

    play(story)


def test_a_leader_that_never_had_a_copy_removes_nothing() -> None:
    async def story(sites) -> None:
        for key in (A, B):
            await sites.write("north", Put(key, b"north"))
        sites.isolate("north")
        await sites.restore("south")
        await sites.fail_over_to("south")
        await sites.write("south", Put(B, b"south"))
        await sites.converge()
        assert user_keys(sites["north"]) == user_keys(sites["south"]) == {A: b"north", B: b"south"}
        assert (await management_request(sites["north"], "leads"))["beside"] == {"orders/b": "north"}

    play(story)


@pytest.mark.parametrize("first", ["north", "west"])
def test_failover_keeps_what_a_third_site_confirmed(first) -> None:
    async def story(sites) -> None:
        sites.isolate("south")
        await sites.write("north", Put(A, b"confirmed by west"))
        await sites.fail_over_to("south")
        sites.heal()
        sites.isolate("west" if first == "north" else "north")
        await asyncio.sleep(45)
        assert not await sites.write("south", Transaction((Check(A, revision=0),), (Put(A, b"again"),)))
        await sites.converge()
        for site in sites.sites.values():
            assert user_keys(site) == {A: b"confirmed by west"}
            assert not await dead_lettered_writes(site)

    play(story, THREE, send="wait")


def test_the_replacement_of_a_deposed_leader_learns_who_leads() -> None:
    async def story(sites) -> None:
        await sites.fail_over_to("south")
        await sites.write("south", Put(A, b"south"))
        await asyncio.sleep(1)
        sites.isolate("north")
        await sites.restore("north")
        await sites.write("north", Put(A, b"in the old epoch"))
        await sites.converge()
        assert user_keys(sites["north"]) == user_keys(sites["south"]) == {A: b"south"}
        assert await dead_lettered_writes(sites["north"]) == {"orders/a": "value"}

    play(story)


def test_an_empty_witness_waits_for_the_lease_of_its_predecessor() -> None:
    async def story(sites) -> None:
        async def leaders() -> list[str]:
            return [
                name for name in TWO if (await management_request(sites[name], "leads"))["leads"][0]["is_own"]
            ]

        await sites.fail_over_to("south")
        sites.isolate("south")
        await sites.restore("west")
        await sites.restore("north")  # it assumes that it is the leader, in the first epoch
        for _ in range(20):
            assert len(await leaders()) < 2
            await asyncio.sleep(1)
        await sites.converge()
        assert len(await leaders()) == 1

    play(story, **AUTOMATIC)


def test_lagging_copy_is_a_warning_at_both_sites() -> None:
    async def story(sites) -> None:
        north, south = sites["north"], sites["south"]
        await sites.write("north", await workload.writing(north, Kind.OBJECT, A, b"drawing"))
        chunks, north.contents.chunks = north.contents.chunks, {}
        await asyncio.sleep(70)
        [lead_view] = (await management_request(south, "leads"))["leads"]
        assert (lead_view["missing"], lead_view["is_whole"]) == (1, False)
        assert lead_view["age_s"] == pytest.approx(70, abs=1)
        assert any("the local copy is stale" in text for text in warnings(south))
        assert any("the copy at south is 1 keys behind" in text for text in warnings(north))
        north.contents.chunks = chunks
        await asyncio.sleep(70)
        assert not warnings(north) + warnings(south)

    play(story)


@pytest.mark.parametrize("is_replaced", [False, True])
def test_keys_without_versions_migrate(is_replaced) -> None:
    async def main() -> None:
        sites = Sites()
        north, south = sites["north"], sites["south"]
        copied = {A: b"same", B: b"stale", C: b"deleted"}
        for key, value in copied.items():
            await south.engine.change(Put(key, value))
        await south.engine.change(Put(FOLLOWED + MATCH.encode(), encode(Cursor("run", 3))))
        await south.engine.change(Put(BESIDE + b"orders/d", b"listed before"))
        led = (
            {}
            if is_replaced
            else {A: b"same", B: b"new", IDENTITY: msgspec.msgpack.encode(Identity("north"))}
        )
        for key, value in led.items():
            await north.engine.change(Put(key, value))
        async with sites:
            await asyncio.sleep(20)
            assert (
                user_keys(north) == user_keys(south) == (copied if is_replaced else {A: b"same", B: b"new"})
            )
            expected = {"orders/d": "listed before"} | ({} if is_replaced else {"orders/c": "deleted"})
            assert (await management_request(south, "leads"))["beside"] == expected
            await management_request(south, "set-aside", {"do": "recover", "key": "orders/d"})
            assert user_keys(north)[b"orders/d"] == b"listed before"

    run(main())


def test_a_forwarded_file_reaches_the_leader_with_its_content() -> None:
    async def story(sites) -> None:
        await sites.write("south", await workload.writing(sites["south"], Kind.FILE, A, b"manual"))
        assert b"manual" in sites["north"].contents.files.values()
        with pytest.raises(GatewayError, match="found an object"):
            await sites.write("south", await workload.writing(sites["south"], Kind.OBJECT, B, b"drawing"))

    play(story)
