"""A restore neither repeats nor hides a change, and a confirmed write survives the loss of its site."""

from __future__ import annotations

import json
import random
from asyncio import sleep

import pytest

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.conflicting_values import CONFLICTING, conflicting_chunks
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.sites.agreement.messages import DecideWrite
from gateway.cluster.storage.sites.agreement.records import BEGUN
from gateway.cluster.storage.sites.agreement.routing_engine import programs_engine
from gateway.cluster.storage.sites.ports import SiteUnreachableError
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, Transaction
from tests.cluster.storage.sites import stream_sites
from tests.cluster.storage.sites.agreement.agreement_rig import THREE, A, play, warnings
from tests.cluster.storage.sites.agreement.histories import observe
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.recording import management_request
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow


def values(sites):
    return [user_keys(site).get(A) for site in sites.sites.values()]


def addition(site, amount):
    item = site.engine.store.get(A)
    return Put(A, b"%d" % (int(item.value if item else 0) + amount))


async def resolve(site, winner):
    assert await management_request(site, "conflicts", {"key": A.decode(), "site": winner}) is not None


@seeds(4, of=12)
def test_sum_counts_each_addition_once_whenever_the_backup_was_made(seed) -> None:
    chance = random.Random(seed)

    async def story(sites):
        north, backups, total = sites["north"], [], 0
        for _ in range(3):
            for _ in range(4):
                name = chance.choice(("north", "north", "south"))
                await sites[name].copy.catch_up()
                await sites.write(name, addition(sites[name], amount := chance.randrange(1, 1000)))
                total += amount
                backups.append(north.engine.store.encode())
                await sleep(chance.choice((0.001, 0.03, 1)))
            await sleep(60)
            await north.crash()
            north.engine.store = Store.decode(chance.choice(backups))
            if chance.random() < 0.5:  # a program writes before an agent runs
                copy = StoreCopy(north.engine)
                north.spawn(copy.run())
                await copy.catch_up()
                rules = sites.sections["north"].rules
                engine = programs_engine(north.engine, copy, rules, "north", clock=north.clock)
                await engine.change(addition(north, 5))
                total += 5
                await north.crash()
            await north.start()
        await sites.converge()
        assert values(sites) == [b"%d" % total] * 2

    play(story, lead="", both_changed="sum")


def test_unrecorded_addition_counts_once_if_another_process_starts_an_origin() -> None:
    async def story(sites):
        north, rules = sites["north"], sites.sections["north"].rules
        await north.crash()
        copy = StoreCopy(north.engine)
        north.spawn(copy.run())
        await copy.catch_up()
        first, second = (
            programs_engine(north.engine, copy, rules, "north", clock=north.clock) for _ in range(2)
        )
        await first.change(Put(A, b"1000"))
        backup = north.engine.store.encode()
        await second.change(Put(A + b"2", b"1"))
        await sleep(1)
        await first.change(Put(A, b"1030"))
        await north.crash()
        await north.start()
        await sites.converge()
        await north.crash()
        await sites.restore("north", backup)
        await sites.converge()
        assert values(sites) == [b"1030"] * 2

    play(story, lead="", both_changed="sum")


async def conflict_with_a_lost_write(sites):
    """Leave "lost" at west and "new" at the restored north. Return the name of each value's choice."""
    await sites.write("north", Put(A, b"first"))
    await sleep(1)
    backup = sites["north"].engine.store.encode()
    sites.isolate("south")
    await sites.write("north", Put(A, b"lost"))
    await sites["north"].crash()
    sites.heal()
    sites.isolate("west")
    await sites.restore("north", backup)
    await sites.write("north", Put(A, b"new"))
    await sites.converge()
    [conflict] = await management_request(sites["south"], "conflicts")
    return {choice["value"]: choice["site"] for choice in conflict["choices"]}


@pytest.mark.parametrize("chosen", ["lost", "new"])
def test_write_at_a_restored_site_conflicts_with_a_lost_write_at_a_third_site(chosen) -> None:
    async def story(sites):
        names = await conflict_with_a_lost_write(sites)
        await resolve(sites["south"], names[chosen])
        await sites.converge()
        assert values(sites) == [chosen.encode()] * 3

    play(story, THREE, lead="", send="wait")


@pytest.mark.parametrize("by", ["ask", "north", "newest", "fields", "set"])
@pytest.mark.parametrize("successor", ["north", "south"])
@pytest.mark.parametrize("change", [Put(A, b'{"a":[1]}'), Delete(A)], ids=["put", "delete"])
def test_unrecorded_change_in_a_backup_loses_to_its_successor(by, successor, change) -> None:
    async def story(plant, north, south):
        for operation in (Put(A, b"{}"), change):
            await sleep(1)
            await stream_sites.write(north, operation)
        backup = north.engine.store.encode()
        await sleep(1)
        await stream_sites.write(plant[successor], Put(A, b'{"a":[2]}'))
        await sleep(1)
        await north.crash()
        north.engine.store = Store.decode(backup)
        await north.start()
        await sleep(30)
        assert values(plant) == [b'{"a":[2]}'] * 2
        assert stream_sites.warnings(north) == stream_sites.warnings(south) == ""

    stream_sites.play([stream_sites.rule(both_changed=by)], story)


@pytest.mark.parametrize(
    ("by", "restarts"), [("sum", 40), ("ask", 40), pytest.param("sum", 1000, marks=pytest.mark.long)]
)
def test_version_vectors_stay_bounded_and_old_backups_stay_valid(by, restarts) -> None:
    async def story(plant, north, south):
        backups = []
        for count in range(restarts):
            site = south if count % 3 == 0 else north
            await stream_sites.restart(site)
            await stream_sites.write(site, addition(site, 1))
            await sleep(4)
            assert len(north.stream.entry(A).record.version.seen) <= 44
            if count < 40 and count % 7 == 2:
                backups.append(north.engine.store.encode())
        total = restarts
        for backup in backups:
            await north.crash()
            north.engine.store = Store.decode(backup)
            north.clock.off_ns -= 3600 * 10**9
            await north.start()
            if by == "sum":
                await stream_sites.write(north, addition(north, 5))
                total += 5
            await sleep(40)
            assert values(plant) == [b"%d" % total] * 2
            assert not await stream_sites.conflicts(north)

    stream_sites.play([stream_sites.rule(both_changed=by)], story)


@pytest.mark.parametrize("options", [{}, {"lead": "", "all_or_none": True}], ids=["lead", "all_or_none"])
def test_origins_are_retired_under_every_kind_of_rule(options) -> None:
    async def story(sites):
        backups = []
        for count in range(20):
            backups.append(sites["north"].engine.store.encode())
            await sites.restore("north", backups[-1])
            await sites.write("north", Put(A, b"%d" % count))
            await sleep(4)
        await sites.restore("north", backups[2])
        await sites.converge()
        for site in sites.sites.values():
            assert (user_keys(site), warnings(site)) == ({A: b"19"}, [])
            assert site.copy.get(b"\x00sites/r/" + A).value.count(b"north~") <= 14

    play(story, **options)


@pytest.mark.parametrize("kind", [True, "undo"])
def test_confirmed_all_or_none_write_survives_the_loss_of_its_coordinator(kind) -> None:
    async def story(sites):
        north, backups = sites["north"], []
        observe(north, lambda key, _: key.startswith(BEGUN) and backups.append(north.engine.store.encode()))
        assert await sites.write("north", Put(A, b"confirmed"))
        sites.cut("south", "west")
        await sites.restore("north", backups[0])
        await sleep(4)
        assert values(sites)[1:] == [b"confirmed"] * 2
        await sites.converge()
        assert values(sites) == [b"confirmed"] * 3

    play(story, THREE, lead="", all_or_none=kind)


def test_all_or_none_write_is_not_confirmed_while_no_other_site_has_the_decision() -> None:
    async def story(sites):
        send = sites["north"].request

        async def lose_decisions(site, request, **options):
            if isinstance(request, DecideWrite):
                raise SiteUnreachableError("lost", may_have_happened=False)
            return await send(site, request, **options)

        sites["north"].request = lose_decisions
        with pytest.raises(NoAnswer, match="no other site has confirmed") as raised:
            await sites.write("north", Put(A, b"x"))
        assert raised.value.may_have_happened

    play(story, lead="", all_or_none=True)


@pytest.mark.parametrize("size", [4000, 450_000])
def test_waiting_write_during_a_conflict_survives_the_loss_of_its_site(size) -> None:
    async def story(sites):
        south = sites["south"]
        sites.isolate("north")
        for name in sites.sites:
            await sites.write(name, Put(A, name.encode()))
        await sites.converge()
        value, details = stream_sites.labelled_puts(A, b"x" * size, line="7")
        assert await sites.write("north", Transaction((), (value, details)))
        assert not any("no other site has them" in text for text in warnings(sites["north"]))
        await sites["north"].crash()
        await stream_sites.restart(south, rules=())
        await sleep(40)
        await resolve(south, "north")
        assert (south.copy.get(A).value, south.copy.get(details.key).value) == (value.value, details.value)
        await sleep(40)
        assert south.engine.store.size_bytes < size + 3000

    play(story, lead="", send="wait", alone="continue")


def test_content_of_a_conflicting_object_is_retained_until_the_conflict_is_resolved() -> None:
    async def story(plant, north, south):
        plant.cut("north", "south")
        await stream_sites.write(north, *stream_sites.an_object(north, A, b"drawing"))
        await stream_sites.write(south, Put(A, b"text"))
        await sleep(1)
        plant.heal()
        await sleep(60)
        assert [south.contents.chunks[digest] for digest in conflicting_chunks(south.copy)] == [b"drawing"]
        north.contents.chunks.clear()  # restored without its objects
        await stream_sites.restart(north)
        await sleep(60)
        assert list(north.contents.chunks.values()) == [b"drawing"]
        await resolve(south, "south")
        await sleep(20)
        assert not conflicting_chunks(south.copy)

    stream_sites.play([stream_sites.rule()], story)


@pytest.mark.parametrize("by", ["sum", "fields", "set"])
@pytest.mark.parametrize("seed", [28, 56, 118])
def test_restore_from_any_transaction_changes_no_part_of_a_replicated_value(by, seed) -> None:
    chance = random.Random(seed)

    async def story(plant, north, south):
        backups, value = [], {}
        await sleep(1)
        north.engine.on_changes = lambda _: backups.append(north.engine.store.encode())
        for turn in range(3):
            for _ in range(8):
                field, number = chance.choice("abc"), chance.randrange(4)
                value[field] = sorted({*value.get(field, ())} ^ {number}) if by == "set" else number
                await stream_sites.write(north, Put(A, json.dumps(value).encode()))
                await sleep(chance.choice((0.001, 0.03, 0.2)))
            await sleep(5)
            await north.crash()
            north.engine.store = Store.decode(chance.choice(backups))
            await north.start()
            await sleep(40)
            assert [json.loads(stored) for stored in values(plant)] == [value] * 2, turn
            assert not await stream_sites.conflicts(south)

    stream_sites.play([stream_sites.rule(both_changed=by)], story)


@reaches("gateway.cluster.storage.sites.changes.versioning.retired.RETIRED_MAX")
def test_backup_older_than_the_list_of_retired_origins_is_not_counted_again(monkeypatch) -> None:
    monkeypatch.setattr("gateway.cluster.storage.sites.changes.versioning.retired.RETIRED_MAX", 12)

    async def story(plant, north, south):
        backups = []
        for _ in range(36):
            await stream_sites.restart(north)
            await stream_sites.write(north, addition(north, 1))
            await sleep(4)
            backups.append(north.engine.store.encode())
        for backup, value in ((backups[-6], b"36"), (backups[2], b"3"), (Store().encode(), b"36")):
            await north.crash()
            north.engine.store = Store.decode(backup)
            await north.start()
            await sleep(130)
            assert values(plant) == [value, b"36"]
            assert ("too old" in stream_sites.warnings(north)) == (value == b"3")

    stream_sites.play([stream_sites.rule(both_changed="sum")], story)


def test_write_gets_a_new_origin_if_the_store_is_restored_under_a_running_gateway() -> None:
    async def story(sites):
        north, rules = sites["north"], sites.sections["north"].rules
        copy = StoreCopy(north.engine)
        sites["south"].spawn(copy.run())  # it outlives north's agent
        await copy.catch_up()
        engine = programs_engine(north.engine, copy, rules, "north", clock=north.clock)
        for amount in (1000, 30):
            backup = north.engine.store.encode()
            await engine.change(addition(north, amount))
            await sleep(5)
        await north.crash()
        north.engine.failure = "stopped"
        await sleep(30)
        north.engine.store, north.engine.failure = Store.decode(backup), ""
        try:
            await engine.change(addition(north, 5))
        except NoAnswer:
            await sleep(5)
            await engine.change(addition(north, 5))
        await north.start()
        await sites.converge()
        assert values(sites) == [b"1035"] * 2

    play(story, lead="", both_changed="sum")


def test_site_that_only_receives_gets_the_content_that_its_backup_lacks() -> None:
    async def story(_plant, north, south):
        await stream_sites.write(north, *stream_sites.an_object(north, A, b"drawing"))
        await sleep(60)
        south.contents.chunks.clear()
        await stream_sites.restart(south)
        await sleep(60)
        assert list(south.contents.chunks.values()) == [b"drawing"]

    stream_sites.play([stream_sites.rule()], story)


def test_lost_write_of_an_earlier_release_can_only_be_chosen_where_it_is_shown() -> None:
    async def story(sites):
        lost = (await conflict_with_a_lost_write(sites))["lost"]
        for site in sites.sites.values():  # earlier releases did not store the other sites' values
            await site.engine.change(Delete(CONFLICTING, end_of(CONFLICTING)))
        decision = json.dumps({"key": A.decode(), "site": lost}).encode()
        for name in ("north", "south"):
            [part] = [part for part in sites[name].parts if "conflicts" in part.operator_handlers]
            response = await part.operator_handlers["conflicts"]("POST", decision, "ann")
            assert "north does not have that value: resolve the key at a site that shows it" in response.fault
        assert values(sites) == [b"new", b"new", b"lost"]
        await resolve(sites["west"], lost)
        await sites.converge()
        assert values(sites) == [b"lost"] * 3

    play(story, THREE, lead="", send="wait")
