"""`keep` applies from the moment of the write, and a key can be written only at the sites of its rule."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.rejections import InvalidWriteError, WriteDeniedError
from gateway.cluster.storage.engine import WriteIdentity
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Revoke, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.programs import BOTH, labelled_write, make_rule, running_sites
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.policies.policy_sites import pass_time
from tests.cluster.storage.sites.site_processes import RealSites
from tests.support.virtual_time import run

KEPT = r"a/1 is locked: kept until .* by the rule a/\*"
KINDS = {
    "one site": {"at": ["north"]},
    "plain": {},
    "wait": {"send": "wait"},
    "all or none": {"all_or_none": True},
    "undo": {"all_or_none": "undo"},
    "led here": {"lead": "north"},
    "forwarded": {"lead": "south"},
}


@pytest.mark.parametrize("kind", KINDS)
def test_a_kept_key_is_locked_by_the_transaction_that_writes_it(kind: str) -> None:
    async def main() -> None:
        async with running_sites({"match": "a/*", "keep": "1d", **KINDS[kind]}) as sites:
            program, now_s = sites.program("north"), asyncio.get_running_loop().time
            identity = WriteIdentity(await program.open_session(), 1, 0)
            first = await program.change(labelled_write(b"a/1", b"failed"), identity)
            assert first.count == 2
            start_s = now_s()
            for change in (Put(b"a/1", b"passed"), Delete(b"a/1")):
                with pytest.raises(WriteDeniedError, match=KEPT):
                    await program.change(change)
            assert now_s() - start_s < 1
            assert await program.change(labelled_write(b"a/1", b"failed"), identity) == first
            await asyncio.sleep(2)
            for name in sites.rules["north"][0].at:
                store = sites[name].engine.store
                assert store.get(guard_key(b"a/1")).changed == store.get(b"a/1").changed
            await pass_time(sites, 25)
            await program.change(Put(b"a/1", b"next"))
            with pytest.raises(WriteDeniedError, match=KEPT):
                await program.change(Delete(b"a/1"))

    run(main())


def test_only_keys_that_exist_after_a_transaction_are_locked() -> None:
    async def main() -> None:
        async with running_sites({"match": "a/free/*"}, {"match": "a/*", "keep": "1d"}) as sites:
            otherwise = Put(b"a/2", b""), Put(b"a/3", b""), Delete(b"a/3"), Put(b"a/free/1", b"")
            change = Transaction((Check(b"a/0", revision=1),), (Put(b"a/1", b""),), otherwise)
            assert (await sites.program("north").change(change)).count == len(otherwise)
            keys = (b"a/1", b"a/2", b"a/3", b"a/free/1")
            assert [key for key in keys if sites["north"].engine.store.get(guard_key(key))] == [b"a/2"]

    run(main())


@pytest.mark.parametrize("kind", ["one site", "plain", "wait", "led here"])
@pytest.mark.parametrize("is_rule_new", [False, True])
def test_a_lease_ends_without_deleting_a_kept_key(kind: str, *, is_rule_new: bool) -> None:
    async def main() -> None:
        free = {"match": "a/*", **KINDS[kind]}
        with_keep = {**free, "keep": "1d"}
        async with running_sites(free if is_rule_new else with_keep) as sites:
            program = sites.program("north")
            lease = (await program.change(Grant(3_600_000))).revision
            puts = *labelled_write(b"a/1", b"x", unit="g").then, Put(b"b/1", b"")
            await program.change(
                Transaction((), tuple(msgspec.structs.replace(put, lease=lease) for put in puts))
            )
            if is_rule_new:
                for name in BOTH:
                    await sites.restart(name, rules=[make_rule(**with_keep)])
                await asyncio.sleep(20)
            assert (await sites.program("north").change(Revoke(lease))).is_done
            await asyncio.sleep(20)
            for name in make_rule(**with_keep).at:
                store = sites[name].engine.store
                assert user_keys(sites[name]) == {b"a/1": b"x"}
                assert store.get(DETAILS + b"a/1").changed == store.get(b"a/1").changed
                assert store.get(guard_key(b"a/1")) is not None
            assert not sites.errors()

    run(main())


def test_a_step_that_is_undone_leaves_no_lock() -> None:
    async def main() -> None:
        rule = {"match": "a/*", "keep": "1d", "all_or_none": "undo"}
        async with running_sites(rule, names=[*BOTH, "west"]) as sites:
            sites.cut("north", "west")
            with pytest.raises(GatewayError, match="west does not respond"):
                await sites.program("north").change(Put(b"a/1", b"x"))
            sites.heal()
            await asyncio.sleep(30)
            assert user_keys(sites["south"]) == {}
            assert (await sites.program("north").change(Put(b"a/1", b"y"))).is_done

    run(main())


def test_site_outside_the_rule_rejects_writes_but_allows_deletions() -> None:
    async def main() -> None:
        async with running_sites({"match": "a/both/*"}, {"match": "a/*", "at": ["north"]}) as sites:
            program = sites.program("south")
            for change in (Put(b"a/1", b""), labelled_write(b"a/1", b"")):
                with pytest.raises(
                    WriteDeniedError, match=r"a/1 may not be stored at south: .* only at north"
                ):
                    await program.change(change)
            await program.change(Put(b"a/both/1", b""))
            await sites["south"].engine.change(Put(b"a/2", b"from before the rule"))
            assert (await program.change(Delete(b"a/2"))).count == 1

    run(main())


def test_all_or_none_write_with_a_lease_is_invalid() -> None:
    async def main() -> None:
        async with running_sites({"match": "a/*", "all_or_none": True}) as sites:
            program = sites.program("north")
            lease = (await program.change(Grant(60_000))).revision
            with pytest.raises(InvalidWriteError, match="a key with a lease"):
                await program.change(Put(b"a/1", b"", lease))

    run(main())


@pytest.mark.kills
def test_a_member_applies_the_rules_to_commands_and_direct_clients(tmp_path: Path) -> None:
    rules = [{"match": "a/*", "at": ["north"], "keep": "1d"}, {"match": "b/*", "at": ["south"]}]
    north = RealSites(tmp_path, rules=rules)["north"]
    try:
        north.members.start_all()  # without the storage process, in which the agent runs
        assert "done" in north.cluster("put", "a/2", "x")
        assert "kept until" in north.cluster("delete", "a/2")
        assert "b/1 may not be stored at north" in north.cluster("put", "b/1", "x")
        north.put(b"a/1", b"x")
        with pytest.raises(GatewayError, match=KEPT):
            north.put(b"a/1", b"y")
        with pytest.raises(GatewayError, match="b/1 may not be stored at north"):
            north.put(b"b/1", b"x")
    finally:
        north.stop()
