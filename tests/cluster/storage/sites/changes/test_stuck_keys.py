"""A key that cannot be applied is retried and reported, does not count as replicated, and delays no other
key.
"""

from __future__ import annotations

import json
from asyncio import sleep

import pytest

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.wire.commands import KEY_BYTES_MAX, VALUE_BYTES_MAX, Delete, Put
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.stream_sites import (
    a_file,
    an_object,
    conflicts,
    play,
    restart,
    rule,
    warnings,
    write,
)

pytestmark = pytest.mark.slow


async def lock_key(north, south):
    await write(south, Put(guard_key(b"stuck"), b"kept for a test"))
    await write(north, Put(b"stuck", b"a"))
    return lambda: write(south, Delete(guard_key(b"stuck")))


async def rejected_by_the_store(north, south):
    change = south.engine.change

    async def refuse(operation, identity=None):
        if any(step.key == b"stuck" for step in getattr(operation, "then", ())):
            raise GatewayError("the quota is used up")
        return await change(operation, identity)

    async def release():
        south.engine.change = change

    south.engine.change = refuse
    await write(north, Put(b"stuck", b"a"))
    return release


async def _without_content(north, changes, shelf):
    lost = dict(shelf)
    shelf.clear()
    await write(north, *changes)

    async def release():
        shelf.update(lost)

    return release


async def lost_chunk(north, _south):
    return await _without_content(north, an_object(north, b"stuck", b"data"), north.contents.chunks)


async def lost_file(north, _south):
    return await _without_content(north, [a_file(north, b"stuck", b"data")], north.contents.files)


@pytest.mark.parametrize("restarts", ["", "north", "south"])
@pytest.mark.parametrize("cause", [lock_key, rejected_by_the_store, lost_chunk, lost_file])
def test_stuck_key_delays_no_other(cause, restarts) -> None:
    async def story(plant, north, south):
        await sleep(5)
        release = await cause(north, south)
        await write(north, Put(b"beside", b"b"))
        await sleep(1)
        await write(north, Put(b"later", b"c"))
        await sleep(1)
        assert user_keys(south) == {b"beside": b"b", b"later": b"c"}
        if restarts:
            await restart(plant[restarts])
        await sleep(20)
        assert north.stream.is_elsewhere(b"later")
        assert not north.stream.is_elsewhere(b"stuck")
        assert [backlog.keys for backlog in north.stream.backlogs()] == [1]
        assert "stuck cannot be delivered to south" in warnings(north)
        assert list(await conflicts(north)) == ["stuck"]
        await release()
        await sleep(70)
        assert user_keys(south) == user_keys(north)
        assert north.stream.is_elsewhere(b"stuck")
        assert warnings(north) == warnings(south) == ""

    play([rule()], story)


@pytest.mark.parametrize("cause", ["lock", "chunk"])
def test_keys_of_one_transaction_wait_for_each_other(cause) -> None:
    async def story(_plant, north, south):
        await sleep(5)
        changes, chunks = an_object(north, b"a", b"data"), dict(north.contents.chunks)
        if cause == "lock":
            await write(south, Put(guard_key(b"a"), b"kept for a test"))
        else:
            north.contents.chunks.clear()
        await write(north, *changes, Put(b"b", b"2"))
        await write(north, Put(b"c", b"3"))
        await sleep(10)
        assert user_keys(south) == {b"c": b"3"}
        assert "b cannot be delivered to south: it must arrive together with a" in warnings(north)
        await write(south, Delete(guard_key(b"a")))
        north.contents.chunks.update(chunks)
        await sleep(30)
        assert user_keys(south) == user_keys(north)

    play([rule()], story)


def test_a_locked_object_is_not_replaced_from_another_site() -> None:
    async def story(plant, north, south):
        plant.cut("north", "south")
        until_ms = south.clock.wall_ns() // 1_000_000 + 100_000
        await write(south, *an_object(south, b"report", b"signed", locked_until_ms=until_ms))
        await write(north, Put(b"report", b"draft"))
        plant.heal()
        await sleep(60)
        assert user_keys(south)[b"report"].startswith(b"object of")
        assert "report from north cannot be applied here: the object is locked" in warnings(south)
        await sleep(120)
        assert user_keys(south) == {b"report": b"draft"}

    play([rule(both_changed="north")], story)


@pytest.mark.parametrize(
    ("sizes", "together"),
    [
        ((300_000, 900_000, 10), ""),
        ((VALUE_BYTES_MAX, 10, VALUE_BYTES_MAX), ""),
        ((900_000,) * 10, "{name}/*"),
    ],
)
def test_large_values_never_make_a_message_or_transaction_too_large(sizes, together) -> None:
    async def story(plant, north, south):
        await sleep(5)
        plant.cut("north", "south")
        for number, size in enumerate(sizes):
            await write(north, Put(b"set/%d" % number, bytes(size)))
        await sleep(5)
        plant.heal()
        await sleep(60)
        assert user_keys(south).keys() == user_keys(north).keys()
        assert warnings(north) == warnings(south) == ""

    play([rule(together=together)], story)


@pytest.mark.parametrize(
    "change",
    [Put(b"k" * KEY_BYTES_MAX, b"1"), Put(b"k", json.dumps({"a": "x" * (VALUE_BYTES_MAX - 20)}).encode())],
    ids=["long key", "large record"],
)
def test_key_whose_record_the_store_rejects_delays_no_other(change) -> None:
    async def story(_plant, north, south):
        await write(north, change)
        await write(north, Put(b"other", b"1"))
        await sleep(10)
        assert user_keys(south) == {b"other": b"1"}
        assert "cannot be delivered to other sites: the store rejected its record" in warnings(north)
        await write(north, Delete(change.key))
        await sleep(5)
        assert warnings(north) == ""

    play([rule(both_changed="fields")], story)


@pytest.mark.parametrize(
    "theirs",
    [
        [],
        [rule("alarms/*", ["south"])],
        [rule("alarms/1", ["south"]), rule("alarms/*")],
        [rule("alarms/*", send="never")],
    ],
)
def test_a_key_waits_until_the_other_site_has_its_rule(theirs) -> None:
    all_rules = [rule("recipes/*"), rule("alarms/*")]

    async def story(_plant, north, south):
        await write(north, Put(b"alarms/1", b"a"), Put(b"recipes/1", b"r"))
        await sleep(10)
        assert user_keys(south) == {b"recipes/1": b"r"}
        assert north.stream.accepts("south", b"alarms/1") is False
        assert not north.stream.is_elsewhere(b"alarms/1")
        assert "alarms/* is not sent to south: no rule there shares these keys" in warnings(north)
        await restart(south, all_rules)
        await sleep(10)
        assert user_keys(south) == user_keys(north)
        assert north.stream.is_elsewhere(b"alarms/1")
        assert warnings(north) == ""

    play({"north": all_rules, "south": [all_rules[0], *theirs]}, story)


def test_conflicting_value_does_not_count_as_replicated() -> None:
    async def story(plant, north, south):
        await sleep(5)
        plant.cut("north", "south")
        await write(south, Put(b"k", b"south"))
        await write(north, Put(b"k", b"north"))
        await sleep(1)
        position = north.stream.entry(b"k").record.place
        plant.heal()
        for _ in range(4000):
            await sleep(0.01)
            assert not north.stream.holds("south", b"k")
            assert not north.stream.holds("south", b"k", position)
        assert list(await conflicts(north)) == ["k"]

    play([rule()], story)


def test_files_arrive_with_content_and_comparison_restores_missing_content() -> None:
    async def story(_plant, north, south, west):
        content = bytes(range(256)) * 3000
        await write(north, a_file(north, b"manual", content), a_file(north, b"empty", b""))
        await write(north, *an_object(north, b"picture", b"data"))
        await sleep(30)
        for site in (south, west):
            assert user_keys(site) == user_keys(north)
            assert (site.contents.files, site.contents.chunks) == (
                north.contents.files,
                north.contents.chunks,
            )
        south.contents.files.clear()
        south.contents.chunks.clear()
        north.stream.force_comparison("south")
        await sleep(10)
        assert (south.contents.files, south.contents.chunks) == (north.contents.files, north.contents.chunks)

    names = ("north", "south", "west")
    play([rule(at=names)], story, names=names)
