"""Changes at one site reach the others despite failures between them."""

from __future__ import annotations

import asyncio
import hashlib
import json

import msgspec
import pytest

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.entries import DETAILS, LOCKS, Details, Manifest, object_line
from gateway.cluster.storage.sites.ports import Sending, SiteUnreachableError
from gateway.cluster.wire.commands import Delete, Put, Transaction
from tests.cluster.storage.sites.change_rig import TWO, MemoryChunks, play
from tests.cluster.storage.sites.changes_simulation import rule
from tests.cluster.storage.sites.plant import user_keys


class SingleChangePolicy:
    """A send policy with batches of one change."""

    def sending(self, _backlog):
        return Sending(batch=1)

    def sent(self, _backlog, **_):
        """Ignore the result."""


async def write(site, *changes):
    """Write the changes in one transaction."""
    await site.engine.change(Transaction((), changes))


def test_changes_replicate_to_the_sites_of_their_rule() -> None:
    async def story(plant):
        north, south, west = plant["north"], plant["south"], plant["west"]
        await write(north, Put(b"recipes/1", b"a"))
        await write(north, Put(b"pictures/1", b"p"))
        await write(south, Put(b"recipes/2", b"b"))
        await asyncio.sleep(20)
        assert user_keys(south) == {b"recipes/1": b"a", b"recipes/2": b"b"}
        assert user_keys(north) == {**user_keys(south), b"pictures/1": b"p"}
        assert user_keys(west) == {}
        await write(south, Delete(b"recipes/1"))
        await write(north, Put(b"recipes/2", b"c"))
        await asyncio.sleep(20)
        assert user_keys(south) == {b"recipes/2": b"c"}
        assert user_keys(north) == {**user_keys(south), b"pictures/1": b"p"}

    play([rule("recipes/*", TWO)], story, names=("north", "south", "west"))


def test_labels_replicate_with_their_value() -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        details = msgspec.msgpack.encode(Details(content_type="text/csv", labels={"line": 4}, written_ms=5))
        await write(north, Put(b"recipes/1", b"a"), Put(DETAILS + b"recipes/1", details))
        await asyncio.sleep(5)
        replicated = south.copy.details(b"recipes/1", south.copy.get(b"recipes/1"))
        assert replicated.labels == {"line": 4}

    play([rule("*", TWO)], story)


def test_site_that_was_down_receives_the_changes_it_missed() -> None:
    """In etcd-io/etcd#13271, changes made while a mirror was down never reached it."""

    async def story(plant):
        north, south = plant["north"], plant["south"]
        for number in range(10):
            await write(north, Put(b"recipes/%d" % number, b"a"))
        await asyncio.sleep(20)
        assert len(user_keys(south)) == 10
        await south.crash()
        await write(north, Delete(b"recipes/1"))
        await write(north, Put(b"recipes/2", b"b"))
        await north.crash()
        await north.start()
        await write(north, Put(b"recipes/3", b"c"))
        await asyncio.sleep(600)
        await south.start()
        await asyncio.sleep(60)
        assert user_keys(south) == user_keys(north)
        assert len(user_keys(south)) == 9

    play([rule("*", TWO)], story)


def test_replication_resumes_after_a_link_failure_and_lag_is_reported() -> None:
    """In etcd-io/etcd#9569, the mirror kept running but stopped copying after a link failure."""

    async def story(plant):
        north, south = plant["north"], plant["south"]
        await write(north, Put(b"recipes/1", b"a"))
        await asyncio.sleep(20)
        changes = north.parts[0]
        assert not list(changes.backlogs())
        plant.cut("north", "south")
        await write(north, Put(b"recipes/1", b"b"))
        await asyncio.sleep(300)
        (lag,) = changes.backlogs()
        assert (lag.site, lag.match, lag.keys) == ("south", "*", 1)
        assert 290 < lag.oldest_s < 310
        plant.heal()
        await asyncio.sleep(60)
        assert user_keys(south) == {b"recipes/1": b"b"}
        assert not list(changes.backlogs())

    play([rule("*", TWO)], story)


def test_missing_keys_are_not_replicated_as_deletions() -> None:
    """In hashicorp/consul-replicate#82, an empty response deleted 127,739 keys at the other site."""

    async def story(plant):
        north, south = plant["north"], plant["south"]
        for number in range(20):
            await write(north, Put(b"recipes/%d" % number, b"a"))
        await asyncio.sleep(20)
        full = user_keys(south)
        await north.crash()
        north.engine.store = type(north.engine.store)()  # a new, empty store
        await north.start()
        await asyncio.sleep(120)
        assert user_keys(south) == user_keys(north) == full

    play([rule("*", TWO)], story)


def test_transaction_is_replicated_atomically() -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        puts = [Put(b"recipes/%d" % number, b"1") for number in range(5)]
        await write(north, *puts)
        await asyncio.sleep(20)
        assert len({south.copy.get(put.key).changed for put in puts}) == 1
        plant.cut("north", "south")
        await write(north, *[Put(put.key, b"2") for put in puts])
        await write(north, Put(puts[3].key, b"3"))  # one key changes again, but the group stays atomic
        plant.heal()
        await asyncio.sleep(60)
        assert len({south.copy.get(put.key).changed for put in puts}) == 1

    play([rule("*", TWO)], story)


def test_set_written_key_by_key_is_replicated_atomically() -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        for part in (b"steps", b"picture", b"limits"):
            await write(north, Put(b"recipes/bread/" + part, b"1"))
            await asyncio.sleep(0.4)
            assert not user_keys(south)
        await asyncio.sleep(20)
        assert len(user_keys(south)) == 3
        assert len({south.copy.get(key).changed for key in user_keys(south)}) == 1

    play([rule("recipes/*", TWO, together="recipes/{name}/*")], story)


def test_object_content_is_sent_first_and_only_missing_chunks() -> None:
    shelves = {name: MemoryChunks() for name in TWO}

    async def story(plant):
        north, south = plant["north"], plant["south"]
        data = [b"%d" % number * 1000 for number in range(6)]
        digests = [hashlib.sha256(block).digest() for block in data]
        shelves["north"].chunks = dict(zip(digests, data, strict=True))
        shelves["south"].chunks = {digests[0]: data[0]}
        manifest = Manifest(6000, hashlib.sha256(b"".join(data)).digest(), b"".join(digests))
        until_ms = north.clock.wall_ns() // 1_000_000 + 86_400_000
        details = msgspec.msgpack.encode(Details(manifest=manifest, locked_until_ms=until_ms))
        original_keep = shelves["south"].keep

        async def fail_once(digest, chunk):
            assert b"pictures/1" not in user_keys(south)
            if digest == digests[3] and shelves["south"].kept == 2:
                shelves["south"].kept += 0
                shelves["south"].keep = original_keep
                raise SiteUnreachableError("the line fails", may_have_happened=True)
            await original_keep(digest, chunk)

        shelves["south"].keep = fail_once
        await write(
            north, Put(b"pictures/1", object_line(manifest, "")), Put(DETAILS + b"pictures/1", details)
        )
        await asyncio.sleep(120)
        assert user_keys(south) == user_keys(north)
        assert shelves["south"].chunks == shelves["north"].chunks
        assert shelves["south"].kept == 5
        assert south.copy.get(LOCKS + b"pictures/1").value == b"%d" % until_ms

    play([rule("*", TWO)], story, shelves=shelves)


def test_each_site_keeps_its_value_until_the_conflict_is_resolved() -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        plant.cut(*TWO)
        await write(north, Put(b"recipes/1", b"of north"))
        await write(south, Put(b"recipes/1", b"of south"))
        plant.heal()
        await asyncio.sleep(60)
        assert user_keys(north) == {b"recipes/1": b"of north"}
        assert user_keys(south) == {b"recipes/1": b"of south"}
        assert any("gateway cluster conflicts" in warning for warning in north.parts[0].warnings())
        handler = north.parts[0].operator_handlers["conflicts"]
        (conflict,) = json.loads((await handler("GET", b"", "ann")).body)
        values = {choice["site"]: choice["value"] for choice in conflict["choices"]}
        assert values == {"north": "of north", "south": "of south"}
        response = await handler("POST", b'{"key": "recipes/1", "site": "west"}', "ann")
        assert "north, south" in response.fault
        assert not (await handler("POST", b'{"key": "recipes/1", "site": "south"}', "ann")).fault
        await asyncio.sleep(60)
        assert user_keys(north) == user_keys(south) == {b"recipes/1": b"of south"}
        assert not north.parts[0].warnings()

    play([rule("*", TWO)], story)


@pytest.mark.parametrize(
    ("way", "before", "of_north", "of_south", "found"),
    [
        ("newest", "1", "2", "3", "3"),
        ("north", "1", "2", "3", "2"),
        ("fields", '{"a":1,"b":1}', '{"a":2,"b":1}', '{"a":1,"b":3}', '{"a":2,"b":3}'),
        ("sum", "10", "12", "13", "15"),
        ("set", "[1]", "[1,2]", "[1,3]", "[1,2,3]"),
    ],
)
def test_merge_rule_resolves_concurrent_changes(way, before, of_north, of_south, found) -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        await write(north, Put(b"key", before.encode()))
        await asyncio.sleep(20)
        plant.cut(*TWO)
        await write(north, Put(b"key", of_north.encode()))
        await asyncio.sleep(1)
        await write(south, Put(b"key", of_south.encode()))
        await asyncio.sleep(1)
        plant.heal()
        await asyncio.sleep(60)
        assert user_keys(north) == user_keys(south) == {b"key": found.encode()}

    play([rule("*", TWO, both_changed=way)], story)


def test_newest_rule_does_not_merge_while_clocks_differ() -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        plant.cut(*TWO)
        south.clock.off_ns = 120 * 10**9
        await write(north, Put(b"key", b"n"))
        await write(south, Put(b"key", b"s"))
        await asyncio.sleep(1)
        plant.heal()
        await asyncio.sleep(60)
        assert user_keys(north) == {b"key": b"n"}
        assert user_keys(south) == {b"key": b"s"}
        assert any("120 s ahead" in warning for warning in north.parts[0].warnings())

    play([rule("*", TWO, both_changed="newest")], story)


def test_send_policy_decides_when_keys_are_sent() -> None:
    class Night:
        is_night = False
        sizes = 0

        def sending(self, backlog):
            return Sending(is_due=self.is_night or backlog.match != "pictures/*")

        def sent(self, _backlog, *, size, transfer):
            assert len(transfer.changed_ms) == 1
            self.sizes += size

    send_policy = Night()

    async def story(plant):
        north, south = plant["north"], plant["south"]
        await write(north, Put(b"pictures/1", b"p"))
        await write(north, Put(b"recipes/1", b"r"))
        await asyncio.sleep(60)
        assert user_keys(south) == {b"recipes/1": b"r"}
        send_policy.is_night = True
        await asyncio.sleep(60)
        assert user_keys(south) == user_keys(north)
        assert send_policy.sizes > 0

    play([rule("pictures/*", TWO), rule("recipes/*", TWO)], story, send_policy=send_policy)


def test_set_stays_atomic_when_both_sites_changed_it() -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        steps, picture = b"recipes/bread/steps", b"recipes/bread/picture"
        await write(north, Put(steps, b"1"), Put(picture, b"1"))
        await asyncio.sleep(20)
        plant.cut(*TWO)
        await write(north, Put(steps, b"north"), Put(picture, b"north"))
        await write(south, Put(steps, b"south"))
        plant.heal()
        await asyncio.sleep(60)
        assert user_keys(south) == {steps: b"south", picture: b"1"}
        assert user_keys(north) == {steps: b"north", picture: b"north"}
        handler = south.parts[0].operator_handlers["conflicts"]
        decision = {"key": steps.decode(), "site": "north", "together": [picture.decode()]}
        assert not (await handler("POST", json.dumps(decision).encode(), "ann")).fault
        await asyncio.sleep(60)
        assert user_keys(south) == user_keys(north) == {steps: b"north", picture: b"north"}
        assert south.copy.get(steps).changed == south.copy.get(picture).changed

    play([rule("*", TWO)], story)


def test_resolving_for_another_site_resolves_the_whole_transaction() -> None:
    class Night:
        is_night = True

        def sending(self, _backlog):
            return Sending(is_due=self.is_night)

        def sent(self, _backlog, **_):
            """Ignore the result."""

    send_policy = Night()

    async def story(plant):
        north, south = plant["north"], plant["south"]
        plant.cut(*TWO)
        for site in (north, south):
            value = site.local_site.encode()
            await write(site, Put(b"recipes/1", value), Put(b"recipes/2", value))
        plant.heal()
        await asyncio.sleep(60)
        send_policy.is_night = False  # further changes would be held back
        await asyncio.sleep(5)
        handler = north.parts[0].operator_handlers["conflicts"]
        decision = b'{"key": "recipes/1", "site": "south", "together": ["recipes/2"]}'
        assert not (await handler("POST", decision, "ann")).fault
        response = await handler("POST", b'{"key": "recipes/2", "site": "north"}', "ann")
        assert response.fault == "recipes/2: this key has no conflict"
        assert user_keys(north) == user_keys(south) == {b"recipes/1": b"south", b"recipes/2": b"south"}

    play([rule("*", TWO)], story, send_policy=send_policy)


def test_deletions_made_without_an_agent_are_replicated_atomically() -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        for number in range(5):
            await write(north, Put(b"a%d" % number, b""), Put(b"b%d" % number, b""))
        await asyncio.sleep(20)
        await north.crash()
        for number in range(5):
            await write(north, Delete(b"a%d" % number), Delete(b"b%d" % number))
        before = south.engine.store.revision
        await north.start()
        await asyncio.sleep(20)
        assert user_keys(south) == {}
        removed = {}
        for change in south.engine.store.changes_after(before):
            if change.key >= b"a":
                removed.setdefault(change.key[1:], set()).add(change.revision)
        assert [len(revisions) for revisions in removed.values()] == [1] * 5

    play([rule("*", TWO)], story, send_policy=SingleChangePolicy())


def test_deletion_record_is_kept_if_a_restored_site_has_lost_it() -> None:
    async def story(plant):
        north, south = plant["north"], plant["south"]
        await write(north, Put(b"key", b"a"))
        await asyncio.sleep(20)
        backup = north.engine.store.encode()
        await write(south, Delete(b"key"))
        await asyncio.sleep(40)
        for site in (north, south):
            await site.crash()
            site.clock.off_ns += 90 * 86_400 * 10**9
        await south.start()
        await asyncio.sleep(1)  # its request to the other site is lost
        north.engine.store = Store.decode(backup)
        await north.start()
        await asyncio.sleep(120)
        assert user_keys(north) == user_keys(south) == {}

    play([rule("*", TWO)], story, removals_kept=0)


def test_clock_set_back_does_not_delay_changes() -> None:
    async def story(plant):
        north, south, west = plant["north"], plant["south"], plant["west"]
        plant.cut("north", "west")
        await write(north, Put(b"key", b"a"))
        await asyncio.sleep(5)
        south.clock.off_ns -= 3600 * 10**9
        await asyncio.sleep(60)
        assert user_keys(west) == user_keys(south) == {b"key": b"a"}

    play([rule("*", ("north", "south", "west"))], story, names=("north", "south", "west"))


def test_a_decision_applies_although_the_winner_has_not_seen_the_conflict() -> None:
    class OnlyToNorth(SingleChangePolicy):
        def sending(self, backlog):
            return Sending(is_due=backlog.site == "north")

    async def story(plant):
        north, south = plant["north"], plant["south"]
        await asyncio.sleep(20)
        await write(north, Put(b"key", b"n"))
        await write(south, Put(b"key", b"s"))
        await asyncio.sleep(20)
        at_north, at_south = (site.parts[0].operator_handlers["conflicts"] for site in (north, south))
        assert not json.loads((await at_south("GET", b"", "test")).body)
        assert not (await at_north("POST", b'{"key": "key", "site": "south"}', "test")).fault
        await asyncio.sleep(20)
        assert user_keys(north) == user_keys(south) == {b"key": b"s"}
        assert not json.loads((await at_north("GET", b"", "test")).body)

    play([rule("*", TWO)], story, send_policy=OnlyToNorth())
