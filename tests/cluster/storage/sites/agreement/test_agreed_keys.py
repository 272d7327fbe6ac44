"""Keys under `all_or_none` are versioned, and the change stream replicates them to a site that lacks them."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import msgspec
import pytest

from gateway.cluster.keyvalue.rejections import WriteDeniedError
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.sites.agreement.messages import DecideWrite, Prepare
from gateway.cluster.storage.sites.agreement.records import PROMISES, content_of
from gateway.cluster.storage.sites.changes.records import RECORDS, Record
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.histories import record
from tests.cluster.storage.sites.agreement.programs import BOTH, labelled_write, make_rule, running_sites
from tests.cluster.storage.sites.plant import user_keys
from tests.support.virtual_time import run

THREE = [*BOTH, "west"]
AGREED = {"match": "a/*", "all_or_none": True}
EMPTY = Store().encode()


def version_at(site, key: bytes):
    return msgspec.msgpack.decode(site.engine.store.get(RECORDS + key).value, type=Record).version


@pytest.mark.parametrize("kind", [True, "undo"])
def test_quick_writes_of_several_sites_leave_one_version_and_no_conflict(kind) -> None:
    async def main() -> None:
        async with running_sites({**AGREED, "all_or_none": kind}, names=THREE) as sites:
            histories = [record(site) for site in sites.sites.values()]
            values = [b"%d" % number for number in range(6)]
            for number, value in enumerate(values):
                await sites.program(THREE[number // 2]).change(labelled_write(b"a/1", value))
            await asyncio.sleep(1)
            for site in sites.sites.values():
                assert version_at(site, b"a/1") == version_at(sites["west"], b"a/1")
            await asyncio.sleep(30)
            assert all(history[b"a/1"] == values for history in histories)
            assert not sites.errors()

    run(main())


@pytest.mark.parametrize("lost", BOTH)
@pytest.mark.parametrize("is_empty", [True, False])
def test_an_empty_or_restored_site_gets_the_keys(lost: str, is_empty: bool) -> None:
    async def main() -> None:
        async with running_sites(AGREED) as sites:
            program = sites.program("north")
            await program.change(Transaction((), (Put(b"a/1", b"old"), Put(b"a/2", b"old"))))
            await asyncio.sleep(1)
            backup = EMPTY if is_empty else sites.backup(lost)
            await program.change(Transaction((), (Put(b"a/1", b"new"), Delete(b"a/2"), Put(b"a/3", b"new"))))
            await asyncio.sleep(1)
            await sites.restart(lost, backup=backup)
            await asyncio.sleep(40)
            assert user_keys(sites["north"]) == user_keys(sites["south"]) == {b"a/1": b"new", b"a/3": b"new"}
            assert not sites.errors()

    run(main())


def test_empty_site_does_not_evaluate_a_condition_on_missing_keys() -> None:
    async def main() -> None:
        async with running_sites(AGREED) as sites:
            await sites.program("north").change(Transaction((), (Put(b"a/1", b"old"), Put(b"a/2", b"old"))))
            await asyncio.sleep(1)
            await sites.restart("south", backup=EMPTY)
            program = sites.program("south")
            create = Transaction((Check(b"a/1", revision=0),), (Put(b"a/1", b"new"),))
            created, written = await asyncio.gather(
                program.change(create), program.change(Put(b"a/2", b"new")), return_exceptions=True
            )
            assert isinstance(created, GatewayError) or not created.is_done
            assert written.is_done
            await asyncio.sleep(40)
            assert user_keys(sites["north"]) == user_keys(sites["south"]) == {b"a/1": b"old", b"a/2": b"new"}
            assert not sites.errors()

    run(main())


def test_keys_without_versions_merge_if_equal_and_conflict_if_not() -> None:
    async def main() -> None:
        async with running_sites() as sites:
            for name in BOTH:
                for key, value in (
                    (b"a/same", b"x"),
                    (b"a/differs", name.encode()),
                    (b"a/" + name.encode(), b"x"),
                ):
                    await sites[name].engine.change(Put(key, value))
                await sites.restart(name, rules=[make_rule(**AGREED, both_changed="north")])
            await asyncio.sleep(40)
            for name in BOTH:
                same = {b"a/same": b"x", b"a/north": b"x", b"a/south": b"x"}
                assert user_keys(sites[name]) == {**same, b"a/differs": name.encode()}
            assert all("a key that several sites changed" in text for text in sites.errors())
            assert sites.errors()
            await sites.program("south").change(Put(b"a/differs", b"agreed"))
            await asyncio.sleep(1)
            assert user_keys(sites["north"]) == user_keys(sites["south"])
            assert not sites.errors()

    run(main())


def test_step_is_not_streamed_and_its_rollback_restores_the_labels() -> None:
    async def main() -> None:
        async with running_sites({**AGREED, "all_or_none": "undo"}, names=THREE) as sites:
            north, south, west = sites.sites.values()
            await sites.program("north").change(labelled_write(b"a/1", b"old", state="released"))
            await asyncio.sleep(1)
            before, histories = version_at(south, b"a/1"), [record(north), record(west)]
            sites.knows_outages = False
            sites.cut("north", "west")
            with pytest.raises(GatewayError, match="west does not respond"):
                await sites.program("north").change(Put(b"a/1", b"step"))
            sites.cut("north", "south")
            await sites.restart("south")
            await asyncio.sleep(40)
            assert user_keys(south) == {b"a/1": b"step"}
            sites.heal()
            await asyncio.sleep(40)
            assert histories == [{}, {}]
            assert content_of(south.copy, b"a/1") == content_of(north.copy, b"a/1")
            assert version_at(south, b"a/1") == before
            assert not sites.errors()

    run(main())


def test_write_committed_manually_against_the_coordinator_reaches_all_sites() -> None:
    async def main() -> None:
        async with running_sites(AGREED) as sites:
            south = sites["south"]
            writing = asyncio.create_task(sites.program("north").change(Put(b"a/1", b"x")))
            async with aclosing(south.copy.subscribe(PROMISES, end_of(PROMISES))) as updates:
                name = (await anext(updates)).changes[0].key.removeprefix(PROMISES).decode()
            sites.cut("north", "south")
            with pytest.raises(GatewayError, match="south does not respond"):
                await writing
            body = msgspec.json.encode({"name": name, "do": "write"})
            await south.parts[0].operator_handlers["promises"]("POST", body, "ann")
            sites.heal()
            await asyncio.sleep(60)
            assert user_keys(sites["north"]) == user_keys(south) == {b"a/1": b"x"}
            (warning,) = sites.errors()
            assert "all sites get the write" in warning

    run(main())


def test_writes_of_a_coordinator_that_sends_no_versions_are_applied() -> None:
    async def main() -> None:
        async with running_sites(AGREED) as sites:
            north, south = sites.sites.values()
            for number in range(2):
                name, put = f"north-old-{number}", Put(b"a/1", b"%d" % number)
                assert not (await north.request("south", Prepare(name, ("south",), (put,)))).locked
                assert (await north.request("south", DecideWrite(name, True))).is_known
            await asyncio.sleep(5)
            assert user_keys(north) == user_keys(south) == {b"a/1": b"1"}
            assert not sites.errors()

    run(main())


def test_a_site_with_another_rule_denies_the_write() -> None:
    async def main() -> None:
        async with running_sites(AGREED) as sites:
            await sites.restart("south", rules=[])
            with pytest.raises(WriteDeniedError, match="expected the same rules at all sites"):
                await sites.program("north").change(Put(b"a/1", b"x"))

    run(main())


def test_the_stream_does_not_bypass_an_open_promise_without_versions() -> None:
    async def main() -> None:
        async with running_sites(AGREED) as sites:
            north, south = sites.sites.values()
            name, put = "north-old-1", Put(b"a/1", b"promised")
            await north.request("south", Prepare(name, ("south",), (put,)))
            await north.store.change([put])
            await asyncio.sleep(1)
            await north.store.change([Put(b"a/2", b"other")])
            await asyncio.sleep(10)
            assert user_keys(south) == {b"a/2": b"other"}
            await north.request("south", DecideWrite(name, True))
            await asyncio.sleep(70)
            assert user_keys(south) == user_keys(north)
            assert not sites.errors()

    run(main())
