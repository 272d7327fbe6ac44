"""The cache on a line of 64 kbit/s with a round trip of 700 ms and outages, in virtual time."""

import asyncio
import functools
import hashlib
import random
from contextlib import nullcontext
from unittest import mock

import msgspec
import pytest

from gateway.aio.tasks.threads import Worker
from gateway.cluster import subscriptions
from gateway.cluster.cache.store import StoreUnreachableError
from gateway.cluster.cli import watch as watch_command
from gateway.cluster.files.contents import Contents
from gateway.cluster.files.file_exchange import FileExchange
from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.subscriptions import Subscription, Subscriptions
from gateway.cluster.wire.caching import Fingerprint, Sync
from gateway.cluster.wire.commands import Close, Delete, Open, Outcome
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.frames import KeyValue, Reply
from gateway.cluster.wire.watch import RewoundError
from gateway.disk.filesystem import RealFileSystem
from gateway.terminal.control_client import NoGatewayError
from tests.aio.memory import LoopClock
from tests.cluster.cache.cache_laws import simulate
from tests.cluster.cache.simulated_line import Line, SimulatedMember, within
from tests.simulation.gateway.threads import LoopEnvironment
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

LARGE = random.Random(0).randbytes(500_000)


@pytest.fixture
def member():
    return SimulatedMember()


@pytest.fixture
def line(member):
    return Line(member)


def in_virtual_time(test):
    @functools.wraps(test)
    def wrapper(**fixtures):
        run(test(**fixtures))

    return wrapper


async def interrupt_until(line, condition):
    """Let the line work for 40 s in every 70."""
    for _ in range(12):
        await asyncio.sleep(40)
        if condition():
            return
        line.cut()
        await asyncio.sleep(30)
        line.is_up = True
    pytest.fail("the transfer did not end")


@seeds(4, of=12)
def test_laws_hold(seed):
    simulate(seed)


def compare_only_revisions(monkeypatch):
    monkeypatch.setattr(subscriptions, "digest_of", lambda _: b"")
    monkeypatch.setattr("gateway.cluster.cache.subscriber.digest_of", lambda _: b"")


def forget_lost_responses(monkeypatch):
    advance = Subscription.advance
    monkeypatch.setattr(
        Subscription, "advance", lambda self, *rest: self._unacknowledged.clear() or advance(self, *rest)
    )


@pytest.mark.parametrize("fault", [compare_only_revisions, forget_lost_responses])
def test_laws_find_a_faulty_cache(monkeypatch, fault):
    fault(monkeypatch)
    with pytest.raises((AssertionError, ExceptionGroup)):
        list(map(simulate, range(12)))


@in_virtual_time
async def test_other_keys_cause_no_traffic_and_a_busy_key_no_warning(member, line, tmp_path):
    async with line.cache(tmp_path, pinned=(b"busy",)) as cache:
        await within(20, lambda: cache.is_fresh)
        for number in range(30):
            member.put(b"other", LARGE)
            member.put(b"busy", b"%d" % number)
            await asyncio.sleep(1)
            assert cache.is_fresh
        await asyncio.sleep(2)
        assert (await cache.get(b"busy")).copy.value == b"29"
        assert (cache.hits, cache.misses) == (1, 0)
        assert line.bytes < 6000


@in_virtual_time
async def test_pinned_keys_load_across_outages_and_are_only_compared_after_a_restart(member, line, tmp_path):
    for number in range(1200):
        member.put(b"recipe/%04d" % number, bytes(400))
    async with line.cache(tmp_path, pinned=(b"recipe/",)) as cache:
        await cache.change(b"level", b"4.2")
        await within(20, lambda: member.value(b"level") and len(cache.sieve) > 1)
        assert not cache.copies.is_complete(b"recipe/")
        await interrupt_until(line, lambda: cache.is_fresh)
        assert (len(cache.sieve), line.bytes < 600_000) == (1201, True)
        line.bytes = 0
        member.restart(Store.decode(member.store.encode()))
        await asyncio.sleep(30)
        assert (await cache.find(b"recipe/0")).age_s == 0
        assert (cache.is_fresh, line.bytes < 50_000) == (True, True)
    line.cut()
    async with line.cache(tmp_path, pinned=(b"recipe/", b"new/")) as cache:
        listings = [await cache.find(prefix) for prefix in (b"recipe/", b"recipe/11", b"new/")]
        assert [(len(listing.copies), listing.is_all) for listing in listings] == [
            (1000, False),
            (100, True),
            (0, False),
        ]


@in_virtual_time
async def test_large_values_resume_in_both_directions(member, line, tmp_path):
    member.put(b"down", LARGE[::-1])
    async with line.cache(tmp_path, pinned=(b"down",)) as cache:
        await cache.change(b"up", LARGE)
        await interrupt_until(line, lambda: cache.sieve.get(b"down") and not cache.waiting)
        assert (member.value(b"up"), (await cache.get(b"down")).copy.value) == (LARGE, LARGE[::-1])
        assert line.bytes < 2.3 * len(LARGE)


@reaches("gateway.cluster.cache.store.DOWNLOAD_WAIT_S")
@in_virtual_time
async def test_download_outlasts_its_reader_and_delays_no_small_change(member, line, tmp_path):
    member.put(b"large", LARGE)
    async with line.cache(tmp_path, pinned=(b"small",)) as cache:
        await within(20, lambda: cache.is_fresh)
        with pytest.raises(StoreUnreachableError, match="has not finished yet"):
            await cache.get(b"large")
        member.put(b"small", b"1")
        await within(4, lambda: cache.sieve.get(b"small"))
        await within(100, lambda: cache.sieve.get(b"large"))
        for _ in range(20):
            result = await cache.get(b"large")
            await asyncio.sleep(1)
        assert (result.age_s, line.bytes < 1.1 * len(LARGE)) == (0, True)


@in_virtual_time
async def test_slow_listing_includes_a_write_that_was_stored_meanwhile(member, line, tmp_path):
    member.put(b"a/large", LARGE[:80_000])
    async with line.cache(tmp_path) as cache:
        await within(20, lambda: cache.is_fresh)
        await cache.change(b"a/own", b"1")
        assert [copy.key for copy in (await cache.find(b"a/")).copies] == [b"a/large", b"a/own"]


@reaches("gateway.cluster.cache.write_queue.ATTEMPTS_MAX")
@in_virtual_time
async def test_rejected_changes_are_set_aside_and_delay_no_others(member, line, tmp_path):
    member.put(b"same", b"new")
    locks = {
        b"kept": b"kept until 2040",
        b"same": b"kept until 2040",
        b"brief": b"promised",
        b"long": b"promised",
    }
    for key, text in locks.items():
        member.put(guard_key(key), text)
    async with line.cache(tmp_path) as cache:
        for key in (*locks, *(b"%d" % number for number in range(300))):
            await cache.change(key, b"new")
        await within(45, lambda: member.value(b"299"))
        member.apply(Delete(guard_key(b"brief")))
        await within(120, lambda: not cache.waiting)
        assert (member.value(b"brief"), (await cache.get(b"kept")).copy.value) == (b"new", None)
    member.apply(Delete(guard_key(b"long")))
    async with line.cache(tmp_path) as cache:
        await asyncio.sleep(20)
        kept, long = cache.queue.set_aside.values()
        assert (kept.rejection, member.value(b"long")) == ("kept is locked: kept until 2040", None)
        await cache.queue.retry([long])
        await cache.queue.discard([kept])
    async with line.cache(tmp_path) as cache:
        await within(20, lambda: not cache.waiting)
        assert (member.value(b"long"), cache.queue.set_aside, cache.queue.size_bytes) == (b"new", {}, 0)


@in_virtual_time
async def test_restored_image_is_detected_although_it_repeats_the_revisions(member, line, tmp_path):
    member.put(b"recipe/bread", b"280 C")
    member.put(b"recipe/lost", b"1")
    async with line.cache(tmp_path, pinned=(b"recipe/",)) as cache:
        await within(30, lambda: cache.is_fresh)
        member.restart(Store())
        for key in (b"recipe/bread", b"recipe/new", b"other"):
            member.put(key, b"185 C")
        await asyncio.sleep(20)
        values = {copy.key: copy.value for copy in (await cache.find(b"recipe/")).copies}
        assert values == {b"recipe/bread": b"185 C", b"recipe/new": b"185 C"}


@in_virtual_time
async def test_evicted_session_is_replaced(member, line, tmp_path):
    async with line.cache(tmp_path, is_back=False) as cache:
        await within(20, lambda: cache.is_fresh)
        assert member.apply(Close(await cache.change(b"key", b"1") - 1)).is_done
        await cache.change(b"key", b"2")
        assert member.value(b"key") == b"2"


@in_virtual_time
async def test_watch_receives_a_slow_response_and_ends_at_a_restore(member, line, tmp_path):
    member.put(b"key", LARGE)
    async with line.cache(tmp_path) as cache:
        await within(20, lambda: cache.is_fresh)
        update = await cache.changes(b"key", b"", after=0)
        assert update.changes[0].item.value == LARGE
        member.restart(Store())
        with pytest.raises(RewoundError, match="had reached revision 1, and is now at 0"):
            await cache.changes(b"key", b"", after=update.revision)


@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize("seed", range(6))
@in_virtual_time
async def test_watch_ends_exactly_if_it_has_seen_a_lost_revision(member, line, tmp_path, seed, is_restored):
    chance = random.Random(seed)

    def write(count):
        for _ in range(count):
            member.put(chance.choice((b"key", b"other")), chance.randbytes(4))
            if chance.random() < 0.5:
                member.apply(Open())  # a revision without a change

    write(chance.randrange(3))
    image = member.store.encode()
    write(3)
    async with line.cache(tmp_path) as cache:
        await within(20, lambda: cache.is_fresh)
        after = (await cache.changes(b"key", b"", after=0)).revision
        member.restart(Store.decode(image if is_restored else member.store.encode()))
        write(10)
        with pytest.raises(RewoundError, match="other changes") if is_restored else nullcontext():
            assert (await cache.changes(b"key", b"", after=after)).revision == member.store.revision


def test_watch_command_ends_if_the_store_has_reused_its_revision(monkeypatch):
    response = b'{"revision": 9, "marks": [{"revision": 9, "changed": 9, "checksum": %d}]}'
    monkeypatch.setattr(watch_command, "call", mock.Mock(side_effect=[response % 1, response % 2]))
    with pytest.raises(RewoundError, match="other changes"):
        next(watch_command.changes("*", None, from_revision=None))


@in_virtual_time
async def test_newer_change_replaces_a_rejected_one_with_a_warning(member, line, tmp_path, caplog):
    member.put(guard_key(b"key"), b"kept until 2040")
    async with line.cache(tmp_path) as cache:
        for value in (b"old", b"new"):
            await cache.change(b"key", value)
            await within(30, lambda: not cache.waiting)
            assert cache.queue.set_aside[b"key"].value == value
    assert caplog.messages.count("a newer change replaces a rejected change") == 1


@in_virtual_time
async def test_file_download_uses_most_of_the_bandwidth(member, line, tmp_path):
    def read_chunk(request, reply):
        _, offset, count = msgspec.structs.astuple(request.what)
        reply(Reply(request.id, Outcome(0), found=(KeyValue(b"", LARGE[offset : offset + count], 0),)))

    member.handle = read_chunk
    contents, reference = (
        Contents(tmp_path, RealFileSystem()),
        FileReference(hashlib.sha256(LARGE).hexdigest(), len(LARGE)),
    )
    connect, worker = functools.partial(line.connect, timeout_s=5), Worker("files", LoopEnvironment())
    exchange = FileExchange(contents, lambda: [1], connect, worker=worker, clock=LoopClock())
    async with asyncio.timeout(1.5 * len(LARGE) / 8000):
        await exchange.fetch(reference)
    exchange.close()
    assert contents.path(reference.digest).read_bytes() == LARGE


@in_virtual_time
async def test_full_queue_accepts_a_replacement(line, tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.cluster.cache.store.WAITING_MAX", 1)
    line.cut()
    async with line.cache(tmp_path, bytes_max=6) as cache:
        await cache.change(b"key", b"old")
        await cache.change(b"key", b"new")
        with pytest.raises(StoreUnreachableError, match="reached `max`"):
            await cache.change(b"key", b"long")
        assert cache.waiting[b"key"].value == b"new"


@in_virtual_time
async def test_deleted_and_unused_keys_leave_the_cache(member, line, tmp_path):
    for key in (b"pin/empty", b"pin/deleted", b"read"):
        member.put(key, b"")
    async with line.cache(tmp_path, pinned=(b"pin/",)) as cache:
        await within(30, lambda: cache.is_fresh)
        member.apply(Delete(b"pin/deleted"))
        for _ in range(2):
            await cache.get(b"read")
        for remaining in ({b"pin/empty", b"read"}, {b"pin/empty"}):
            await asyncio.sleep(20)
            await cache.copies.evict_unused(10)
            assert {entry.key for entry in cache.sieve} == remaining
    line.cut()
    async with line.cache(tmp_path, pinned=(b"pin/", b"new/")) as cache:
        result = await cache.get(b"pin/deleted")
        assert (result.copy.value, result.age_s > 0, len(cache.sieve)) == (None, True, 1)
        with pytest.raises(StoreUnreachableError):
            await cache.get(b"new/key")


def sync(table, store, id_, position=b"", **fields):
    request = Sync(id_, position, 8000, **fields)
    table.receive(request)
    return table.sync(request, store, 0, waited_ns=0)


@reaches("gateway.cluster.subscriptions.SUBSCRIPTIONS_MAX")
def test_idlest_subscription_is_forgotten():
    table, store = Subscriptions(), Store()
    positions = [sync(table, store, b"%d" % n).position for n in range(subscriptions.SUBSCRIPTIONS_MAX + 1)]
    assert not sync(table, store, b"0", positions[0]).position
    assert sync(table, store, b"1", positions[1]).position


@reaches(
    "gateway.cluster.subscriptions.SUBSCRIBED_BYTES_MAX", "gateway.cluster.subscriptions.UNSENT_KEYS_MAX"
)
@in_virtual_time
async def test_subscription_widens_and_ends_at_its_limits(member, monkeypatch):
    monkeypatch.setattr(subscriptions, "SUBSCRIBED_BYTES_MAX", 0)
    monkeypatch.setattr(subscriptions, "UNSENT_KEYS_MAX", 1)
    table = Subscriptions()
    response = sync(table, member.store, b"id", added=(Fingerprint(b"key", b"", 0),))
    member.put(b"other", b"")
    response = sync(table, member.store, b"id", response.position)
    assert [value.key for value in response.values] == [b"other"]
    member.put(b"a", b"")
    member.put(b"b", b"")
    assert not sync(table, member.store, b"id", response.position).position


@reaches("gateway.cluster.cache_requests.TRANSFERS_BYTES_MAX", "gateway.cluster.cache.remote.INTERRUPTED_MAX")
@in_virtual_time
async def test_download_starts_again_if_neither_end_can_keep_it(member, line, tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.cluster.cache_requests.TRANSFERS_BYTES_MAX", 0)
    monkeypatch.setattr("gateway.cluster.cache.remote.INTERRUPTED_MAX", 0)
    member.put(b"key", LARGE[:100_000])
    async with line.cache(tmp_path, pinned=(b"key",)) as cache:
        await within(60, lambda: line.bytes > 50_000)
        line.cut()
        await asyncio.sleep(60)
        line.is_up = True
        await within(60, lambda: line.bytes > 90_000)
        member.put(b"key", LARGE[-100_000:])
        await within(60, lambda: cache.sieve.get(b"key"))
        assert (cache.copies.file.read(b"key").value, line.bytes > 190_000) == (LARGE[-100_000:], True)


def test_watch_command_ends_if_the_store_returns_with_an_older_revision(monkeypatch):
    responses = [b'{"revision": 9}', NoGatewayError("stopped"), b'{"revision": 4}']
    monkeypatch.setattr(watch_command, "call", mock.Mock(side_effect=responses))
    monkeypatch.setattr(watch_command, "_RETRY_DELAY_S", 0)
    with pytest.raises(RewoundError, match="revision 9, and is now at 4"):
        next(watch_command.changes("*", None, from_revision=None))
