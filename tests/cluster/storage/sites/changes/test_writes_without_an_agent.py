"""Writes that are made while a site has no agent, as just after a restore, are never lost silently."""

from __future__ import annotations

from asyncio import sleep
from types import SimpleNamespace

import msgspec
import pytest

from gateway.cluster.clients import execute
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.origin_markers import MARKERS, Marker
from gateway.cluster.storage.entries import DETAILS, Details
from gateway.cluster.storage.sites.ports import AGENT
from gateway.cluster.wire.commands import Delete, Put, Request, Transaction
from gateway.cluster.wire.frames import ClientRequest
from tests.cluster.storage.sites.agreement.agreement_rig import A, B, C, dead_lettered_writes, play
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.recording import management_request
from tests.cluster.storage.sites.restore_command import restore_with_command
from tests.cluster.storage.sites.stream_sites import write

pytestmark = pytest.mark.slow


def dated_put(site, value):
    """Return the operations of a write through the storage platform, which stores its time."""
    details = Details(written_ms=site.clock.wall_ns() // 10**6)
    return Put(A, value), Put(DETAILS + A, msgspec.msgpack.encode(details))


async def set_aside(sites):
    return [kind for site in sites.sites.values() for kind in (await dead_lettered_writes(site)).values()]


@pytest.mark.parametrize(
    ("kind", "by"),
    [("plain", "ask"), ("plain", "newest"), ("deletion", "ask"), ("dated", "ask"), ("dated", "fields")],
)
def test_write_that_keeps_the_origin_of_the_backup_is_set_aside_if_it_loses(kind, by) -> None:
    """Such a write goes directly to etcd, through a member without `sites`, or spans the restore."""

    async def story(sites):
        north = sites["north"]
        await write(north, Put(A, b'{"a":1}'))
        await sleep(1)
        backup = north.engine.store.encode()
        for number in range(2, 6):
            await write(north, Put(A, b'{"a":%d}' % number))
            await sleep(1)
        await north.crash()
        north.engine.store = Store.decode(backup)
        await sleep(60)
        changes = {
            "plain": [Put(A, b'{"a":0}')],
            "deletion": [Delete(A)],
            "dated": dated_put(north, b'{"a":0}'),
        }
        await write(north, *changes[kind])
        await north.start()
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{A: b'{"a":5}'}] * 2
        assert {*await set_aside(sites)} == {"deletion" if kind == "deletion" else "value"}

    play(story, lead="", both_changed=by)


@pytest.mark.parametrize("by", ["ask", "fields"])
def test_dated_write_that_the_backup_holds_without_a_record_is_not_set_aside(by) -> None:
    async def story(sites):
        north, backups = sites["north"], []
        for value in (b'{"a":1}', b'{"a":2}', b'{"a":3}'):
            await write(north, *dated_put(north, value))
            backups.append(north.engine.store.encode())
            await sleep(1)
        await sites.restore("north", backups[1])
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{A: b'{"a":3}'}] * 2
        assert not await set_aside(sites)

    play(story, lead="", both_changed=by)


@pytest.mark.parametrize("had_agent", [True, False], ids=["lost write with an agent", "without one"])
def test_write_at_a_restored_leader_before_its_agent_starts_is_set_aside(had_agent) -> None:
    async def story(sites):
        north = sites["north"]
        await sleep(10)
        await sites.write("north", Put(A, b"first"))
        await sleep(1)
        backup = north.engine.store.encode()
        for value in (b"second", b"lost"):
            if not had_agent:
                await north.crash()
            await write(north, Put(A, value))
            if not had_agent:
                await north.start()
            await sites.converge()
        await north.crash()
        north.engine.store = Store.decode(backup)
        await write(north, Put(A, b"new"))
        await north.start()
        await sites.converge()
        assert [user_keys(site)[A] for site in sites.sites.values()] == [b"lost"] * 2
        assert await set_aside(sites) == ["value"]

    play(story)


@pytest.mark.parametrize("has_history", [True, False])
def test_keys_that_are_deleted_together_without_an_agent_disappear_together(has_history) -> None:
    async def story(sites):
        north, transactions = sites["north"], []
        for key in (A, B, C):
            await sites.write("north", Put(key, b"1"))
            await sleep(1)
        await north.crash()
        await north.engine.change(Transaction((), (Delete(A), Delete(C))))
        if not has_history:
            north.engine.store = Store.decode(north.engine.store.encode())
        sites.isolate("north")
        await north.start()
        await sleep(1)
        [changes] = [part for part in north.parts if "conflicts" in part.operator_handlers]
        assert changes.stream.entry(A).record.sets == changes.stream.entry(C).record.sets != ()
        sites["south"].engine.on_changes = lambda new: transactions.append({change.key for change in new})
        await sites.converge()
        assert [keys & {A, B, C} for keys in transactions if keys & {A, B, C}] == [{A, C}]

    play(story, lead="")


def test_deletion_through_a_member_that_has_left_the_sites_deletes_nothing_elsewhere() -> None:
    async def story(sites):
        north, store = sites["north"], sites["north"].engine.store
        await sites.write("north", Put(A, b"1"))
        await sleep(1)
        await north.crash()
        await write(north, Delete(AGENT))

        def submit(operation, on_result, *_, **_options):
            on_result(store.apply(store.applied_index + 1, Request(1, operation)))

        execute(SimpleNamespace(store=store, submit=submit), None, ClientRequest(1, Delete(A)), [].append, 0)
        assert store.get(A) is None
        await north.start()
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{A: b"1"}] * 2
        assert await set_aside(sites) == ["deletion"]

    play(story, lead="")


@pytest.mark.parametrize("by", ["fields", "set", "sum"])
@pytest.mark.parametrize("is_deletion", [False, True])
@pytest.mark.parametrize("other_writes", [0, 1, 2])
def test_undated_write_to_a_merged_key_is_set_aside_if_it_loses(by, is_deletion, other_writes) -> None:
    """With two other writes before it, it has the revision of the last lost write."""
    form = {"fields": b'{"a":%d}', "set": b"[%d]", "sum": b"%d"}[by]

    async def story(sites):
        north = sites["north"]
        await write(north, Put(A, form % 1))
        await sleep(1)
        backup = north.engine.store.encode()
        await write(north, Put(A, form % 2))
        await write(north, Put(A, form % 3))
        await write(north, Put(A, form % 4))
        await sleep(1)
        await north.crash()
        north.engine.store = Store.decode(backup)
        await sleep(60)
        for _ in range(other_writes):
            await write(north, Put(b"\x00other", b""))
        await write(north, Delete(A) if is_deletion else Put(A, form % 0))
        await north.start()
        await sites.converge()
        await north.crash()
        await north.start()
        await sites.converge()
        first, second = (user_keys(site).get(A) for site in sites.sites.values())
        has_won = first is None if is_deletion else b"0" in first
        assert first == second
        assert has_won or {*await set_aside(sites)} == {"deletion" if is_deletion else "value"}

    play(story, lead="", both_changed=by)


@pytest.mark.parametrize("has_agent", [True, False])
def test_addition_that_is_overwritten_just_as_a_process_starts_is_counted_once(has_agent) -> None:
    """The writer has checked for unrecorded writes of other origins before the other's marker is stored."""

    async def story(sites):
        north = sites["north"]
        await write(north, Put(A, b"1"))
        await sleep(1)
        if not has_agent:
            await north.crash()
        await write(north, Put(A, b"11"))
        backup = north.engine.store.encode()
        marker = Marker(north.clock.wall_ns() // 10**6)
        await write(north, Put(MARKERS + b"other", msgspec.msgpack.encode(marker)))
        await write(north, Put(A, b"111"))
        if not has_agent:
            await north.start()
        await sites.converge()
        await sites.restore("north", backup)
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{A: b"111"}] * 2

    play(story, lead="", both_changed="sum")


def test_addition_that_directly_follows_the_election_is_counted_once() -> None:
    async def story(sites):
        north, backups = sites["north"], []
        await write(north, Put(A, b"1"))
        await sleep(1)
        await north.crash()

        def add_after_election(changes):
            if any(change.key == AGENT for change in changes):
                store, north.engine.on_changes = north.engine.store, None
                store.apply(store.applied_index + 1, Request(1, Put(A, b"11")))
                backups.append(store.encode())

        north.engine.on_changes = add_after_election
        await north.start()
        await sites.converge()
        await sites.restore("north", *backups)
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{A: b"11"}] * 2

    play(story, lead="", both_changed="sum")


@pytest.mark.parametrize("is_dated", [False, True])
def test_sum_that_may_count_an_addition_twice_is_reported_and_can_be_recovered(is_dated) -> None:
    """Only the backup has a trace of the addition, which the next write included."""

    async def story(sites):
        north = sites["north"]

        async def put(value):
            await write(north, *dated_put(north, value)[: 1 + is_dated])
            await sleep(1)

        await put(b"1")
        await north.crash()
        await put(b"11")
        backup = north.engine.store.encode()
        marker = Marker(north.clock.wall_ns() // 10**6)
        await write(north, Put(MARKERS + b"other", msgspec.msgpack.encode(marker)))
        await put(b"111")
        for image in (north.engine.store.encode(), backup):  # the first only drops the history
            await sites.restore("north", image)
            await sites.converge()
        holders = [site for site in sites.sites.values() if await dead_lettered_writes(site)]
        assert holders
        await management_request(holders[0], "set-aside", {"do": "recover", "key": A.decode()})
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{A: b"111"}] * 2

    play(story, lead="", both_changed="sum")


def test_an_addition_after_a_restore_is_not_in_doubt() -> None:
    async def story(sites):
        north = sites["north"]

        async def put(value):
            await write(north, *dated_put(north, value))
            await sleep(1)

        await put(b"10")
        backup = restore_with_command(north.engine.store.encode())
        await put(b"15")
        await sites.converge()
        sites.cut("north", "south")
        await sites.restore("north", backup)
        await put(b"11")
        sites.heal()
        await sites.converge()
        assert [user_keys(site) for site in sites.sites.values()] == [{A: b"16"}] * 2
        assert not [site for site in sites.sites.values() if await dead_lettered_writes(site)]

    play(story, lead="", both_changed="sum")
