"""A restored site gets back the changes that travelled ahead of or behind their stream's position."""

from __future__ import annotations

from asyncio import sleep

import pytest

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.sites.changes.messages import ApplyResult, Changed, Greet
from gateway.cluster.storage.sites.ports import SiteUnreachableError
from gateway.cluster.wire.commands import Delete, Put
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.stream_sites import play, restart, rule, write


def drop_requests(site, is_dropped):
    """Lose the matching requests to a site, until `del site.handle_request`. Return the lost ones."""
    handle, dropped = site.handle_request, []

    async def handle_request(sender, request):
        if is_dropped(request):
            dropped.append(request)
            raise SiteUnreachableError("lost", may_have_happened=False)
        return await handle(sender, request)

    site.handle_request = handle_request
    return dropped


@pytest.mark.parametrize("restored", ["north", "south"], ids=["sender", "receiver"])
def test_change_that_was_sent_ahead_returns_after_a_restore(restored) -> None:
    async def story(plant, north, south):
        await sleep(3)
        site = plant[restored]
        backup = site.engine.store.encode()
        drop_requests(south, lambda request: isinstance(request, Changed) and request.upto is not None)
        await write(north, Put(b"a", b"1"))
        await sleep(0.5)
        await north.stream.send_now("south", b"a")
        await site.crash()
        del south.handle_request
        drop_requests(north, lambda request: isinstance(request, Greet))
        site.engine.store = Store.decode(backup)
        await site.start()
        await write(north, Put(b"b", b"2"))
        await sleep(40)
        del north.handle_request
        await sleep(90)
        assert user_keys(north) == user_keys(south) == {b"a": b"1", b"b": b"2"}

    play([rule()], story)


def test_late_message_for_an_earlier_agent_is_not_applied() -> None:
    async def story(plant, north, south):
        await sleep(3)
        late = drop_requests(south, lambda request: isinstance(request, Changed))
        await write(north, Put(b"a", b"1"))
        await sleep(1)
        await restart(south)
        await sleep(5)
        del south.handle_request
        assert (await south.handle_request("north", late[0])).taken is ApplyResult.STRANGER

    play([rule()], story)


@pytest.mark.parametrize("is_sender_restarted", [False, True])
def test_key_that_was_stuck_during_the_backup_returns_after_a_restore(is_sender_restarted) -> None:
    async def story(plant, north, south):
        await write(south, Put(guard_key(b"a"), b"locked"))
        for key in (b"a", b"b"):
            await sleep(2)
            await write(north, Put(key, b"1"))
        await sleep(0.5)
        await write(south, Delete(guard_key(b"a")))
        assert user_keys(south) == {b"b": b"1"}
        backup = south.engine.store.encode()
        await sleep(30)
        assert user_keys(south) == user_keys(north)
        await south.crash()
        if is_sender_restarted:
            await sleep(120)
            await restart(north)
        south.engine.store = Store.decode(backup)
        await south.start()
        await sleep(120)
        assert user_keys(south) == {b"a": b"1", b"b": b"1"}

    play([rule()], story)
