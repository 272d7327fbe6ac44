"""Caches and direct clients at a site whose copy is paused or evicted, or whose programs use etcd."""

import asyncio

import msgspec
import pytest

from gateway.cluster.keyvalue.evicted_copies import EVICTED, PREFIXES, WANTED
from gateway.cluster.keyvalue.paused_rules import PAUSED, READS, PausedRules
from gateway.cluster.keyvalue.reserved_keys import STORAGE_ENGINES
from gateway.cluster.wire.changes import Follow
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.cluster.wire.frames import ClientRequest, RangeRequest
from gateway.core.errors import GatewayError
from tests.cluster.cache.simulated_line import Line, SimulatedMember, within
from tests.support.virtual_time import run

PAUSE = Put(PAUSED, msgspec.msgpack.encode(PausedRules({"north": (("a/*", True),)})))
EVICTION = Put(PREFIXES + b"a/", EVICTED)
incomplete = pytest.mark.parametrize(
    ("mark", "request_key"),
    [(PAUSE, READS + b"1/a/*"), (EVICTION, WANTED + b"a/")],
    ids=["paused", "evicted"],
)


async def ask(member, query):
    response = asyncio.get_running_loop().create_future()
    member.handle(ClientRequest(1, query), response.set_result)
    return await response


@incomplete
def test_a_cache_marks_the_keys_and_requests_them(tmp_path, mark, request_key):
    async def main():
        member = SimulatedMember()
        async with Line(member).cache(tmp_path) as cache:
            assert cache.copies.may_be_stale(b"a/1") is None
            await within(30, lambda: cache.copies.may_be_stale(b"a/1") is False)
            member.apply(mark)
            await within(5, lambda: cache.copies.may_be_stale(b"a/1"))
            assert cache.copies.may_be_stale(b"\x01", b"\xff")
            assert cache.copies.may_be_stale(b"b") is False
            await cache.get(b"a/1")
            assert member.value(request_key) is not None
            member.apply(Delete(mark.key))
            await within(5, lambda: cache.copies.may_be_stale(b"a/1") is False)

    run(main())


@incomplete
@pytest.mark.parametrize("query", [RangeRequest(b"a/1"), RangeRequest(b"", b"b", 9), Follow(b"a/", b"a0", 1)])
def test_a_direct_client_gets_an_error_until_the_copy_is_complete(mark, request_key, query):
    async def main():
        member = SimulatedMember()
        member.apply(mark)
        for _ in range(3):
            reply = await ask(member, query)
            assert (reply.outcome, "a/*" in reply.reason) == (None, True)
        assert member.value(request_key) is not None
        assert member.store.revision <= 3, "retries store few requests"
        assert (await ask(member, RangeRequest(b"b"))).outcome
        member.apply(Delete(mark.key))
        assert (await ask(member, query)).outcome

    run(main())


def test_an_eviction_is_never_reported_as_a_deletion():
    async def main():
        member = SimulatedMember()
        member.put(b"a/1", b"1")
        member.apply(Transaction((), (Delete(b"a/1"), EVICTION)))
        member.apply(Delete(EVICTION.key))
        reply = await ask(member, Follow(b"a/", b"a0", 1))
        assert (reply.changes, bool(reply.outcome.error)) == ((), True)

    run(main())


@pytest.mark.parametrize("is_back", [False, True])
def test_a_write_that_programs_would_not_see_is_rejected(tmp_path, is_back):
    async def main():
        member, shadow = SimulatedMember(), b'{"from": "gw1", "has": {}, "everything": true}'
        member.put(STORAGE_ENGINES + b"1", b"etcd")
        async with Line(member).cache(tmp_path, is_back=is_back) as cache:
            if is_back:  # queued before the cache knows the engine
                await cache.change(b"key", b"1")
                await within(600, lambda: cache.queue.set_aside)
                assert "programs use etcd" in cache.queue.set_aside[b"key"].rejection
            else:
                await within(30, lambda: cache.is_fresh)
                for value in b"1", None:
                    with pytest.raises(GatewayError, match="programs use etcd"):
                        await cache.change(b"key", value)
            await cache.change(b"line/gw1", shadow)
            await within(30, lambda: member.value(b"line/gw1") == shadow)
        assert member.value(b"key") is None

    run(main())
