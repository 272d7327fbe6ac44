"""The in-memory copy matches the store, and publishes each revision once and atomically."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from gateway.cluster.storage import copy as store_copy
from gateway.cluster.storage.copy import LAST, StoreCopy
from gateway.cluster.storage.engine import Compacted
from gateway.cluster.wire.commands import Delete, Put, Transaction
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout


@asynccontextmanager
async def following(engine: StoreEngine) -> AsyncIterator[StoreCopy]:
    copy = StoreCopy(engine)
    task = asyncio.create_task(copy.run())
    try:
        async with asyncio.timeout(scaled_timeout(10)):
            await copy.catch_up()
            yield copy
    finally:
        task.cancel()


def test_copy_matches_the_store_despite_writes_while_loading(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cluster.keyvalue.queries.RESULT_KEYS_MAX", 7)  # many pages

    async def run() -> None:
        engine, chance = StoreEngine(), random.Random(5)

        async def write(count: int) -> None:
            for _ in range(count):
                key = b"k%d" % chance.randrange(60)
                await engine.change(Delete(key) if chance.random() < 0.3 else Put(key, chance.randbytes(4)))

        await write(100)
        writing = asyncio.create_task(write(300))
        async with following(engine) as copy:
            await writing
            await copy.catch_up()
            assert dict(copy.range(b"")) == dict(engine.store.range(b"", b"", limit=100))
            assert copy.revision == engine.store.revision

    asyncio.run(run())


def test_subscriber_gets_each_revision_of_its_keys_once_and_atomically() -> None:
    async def run() -> None:
        engine = StoreEngine()
        async with following(engine) as copy:
            subscription = copy.subscribe(b"a", b"b", from_revision=1)
            await engine.change(Put(b"a1", b"1"))
            await engine.change(Put(b"b1", b"1"))
            await engine.change(
                Transaction((), (Put(b"a1", b"2"), Put(b"b1", b"2"), Delete(b"a0"), Put(b"a2", b"")))
            )
            first, second = await anext(subscription), await anext(subscription)
            assert [(first.revision, [change.key for change in first.changes])] == [(1, [b"a1"])]
            assert [(second.revision, [change.key for change in second.changes])] == [(3, [b"a1", b"a2"])]

    asyncio.run(run())


def test_idle_subscriber_gets_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_copy, "HEARTBEAT_S", 0.01)

    async def run() -> None:
        engine = StoreEngine()
        async with following(engine) as copy:
            subscription = copy.subscribe(b"a", b"b")
            await engine.change(Put(b"z", b"1"))
            await copy.catch_up()
            while (heartbeat := await anext(subscription)).revision < 1:
                pass
            assert heartbeat.changes == ()

    asyncio.run(run())


@reaches("gateway.cluster.storage.copy.CHANGES_MAX")
def test_stalled_subscriber_gets_a_compacted_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_copy, "CHANGES_MAX", 5)

    async def run() -> None:
        engine = StoreEngine()
        async with following(engine) as copy:
            subscription = copy.subscribe(from_revision=1)
            for number in range(10):
                await engine.change(Put(b"k", b"%d" % number))
                await copy.catch_up()
            with pytest.raises(Compacted) as raised:
                await anext(subscription)
            assert raised.value.oldest == copy.oldest == 6
            assert [(await anext(copy.subscribe(from_revision=6))).revision] == [6]

    asyncio.run(run())


def test_watch_resumes_after_a_restart_within_retained_history(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("gateway.cluster.keyvalue.store.CHANGES_MAX", 4)

    async def run() -> None:
        engine = StoreEngine()
        for number in range(10):
            await engine.change(Put(b"k", b"%d" % number))
        async with following(engine) as copy:
            assert (copy.revision, copy.oldest) == (10, 7)
            subscription = copy.subscribe(from_revision=8)
            assert [(await anext(subscription)).revision for _ in range(3)] == [8, 9, 10]
            item = copy.get(b"k")
            assert item is not None
            assert (item.value, item.changed) == (b"9", 10)

    asyncio.run(run())


def test_concurrent_reads_share_confirmation_requests() -> None:
    async def run() -> None:
        engine = StoreEngine()
        async with following(engine) as copy:
            engine.confirmations = 0
            await asyncio.gather(*[copy.catch_up() for _ in range(500)])
            assert engine.confirmations <= 2

    asyncio.run(run())


def test_store_replaced_by_an_older_one_is_reloaded() -> None:
    async def run() -> None:
        engine = StoreEngine()
        for number in range(5):
            await engine.change(Put(b"k%d" % number, b"old"))
        copy = StoreCopy(engine)
        task = asyncio.create_task(copy.run())
        await copy.catch_up()
        task.cancel()
        next_update = asyncio.create_task(anext(copy.subscribe()))
        await asyncio.sleep(0)
        engine.store = StoreEngine().store
        await engine.change(Put(b"new", b"1"))
        task = asyncio.create_task(copy.run())
        async with asyncio.timeout(scaled_timeout(10)):
            with pytest.raises(Compacted):
                await next_update
        assert [key for key, _ in copy.range(b"", LAST)] == [b"new"]
        task.cancel()

    asyncio.run(run())


def test_changes_are_batched_unless_a_reader_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_copy, "BATCH_DELAY_S", 3600.0)

    async def run() -> None:
        engine = StoreEngine()
        async with following(engine) as copy:
            first = (await engine.change(Put(b"a", b"1"))).revision
            await copy.wait_for_revision(first)  # batching starts here
            await engine.change(Put(b"a", b"2"))
            await asyncio.sleep(0.05)
            assert copy.revision == first
            async with asyncio.timeout(scaled_timeout(10)):
                await copy.catch_up()
            item = copy.get(b"a")
            assert item is not None
            assert item.value == b"2"

    asyncio.run(run())
