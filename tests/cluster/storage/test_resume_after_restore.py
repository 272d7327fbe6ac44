"""A watch that resumes with a revision from before a restore must read all keys again."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import asynccontextmanager

import pytest

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.generated.error_pb2 import REASON_COMPACTED
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.wire.commands import Delete, Put
from tests.cluster.storage.engines import etcd_rig, nats_rig
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.etcd_rig import restore_etcd
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.objects.site import until
from tests.cluster.storage.serving import expect_error, serving
from tests.cluster.storage.store_engine import StoreEngine


async def write(engine, count):
    for _ in range(count):
        outcome = await engine.change(Put(b"key", b"1"))
    return outcome.revision


def resume(served, after):
    return aiter(served.storage.Watch(m.WatchRequest(from_revision=after + 1)))


async def is_compacted(responses):
    return (await expect_error(anext(responses)))[2].reason == REASON_COMPACTED


@asynccontextmanager
async def serve_restored_store():
    """Serve a store that was restored from revision 10 to revision 3."""
    async with serving() as served:
        engine = served.engine
        engine.word_s = 0.01
        await write(engine, 3)
        backup = engine.store.encode()
        await served.copy.wait_for_revision(await write(engine, 7))
        engine.store, engine.failure = Store.decode(backup), "restoring"
        await until(lambda: served.copy.error == "restoring")
        engine.failure = ""
        await until(lambda: served.copy.loads == 2)
        yield served


@asynccontextmanager
async def process(engine, directory):
    """Serve a store with the index that earlier processes have left in a directory."""
    async with serving(engine=engine) as served:
        indexer = Indexer(directory / "labels", served.copy)
        task = asyncio.create_task(indexer.run())
        try:
            await indexer.wait_for_revision(engine.store.revision)
            yield served, indexer
        finally:
            task.cancel()
            await asyncio.wait([task])
            await indexer.close()


@pytest.fixture(autouse=True)
def retry_quickly(monkeypatch):
    monkeypatch.setattr("gateway.cluster.storage.copy.RETRY_S", 0.01)


def test_old_revisions_are_rejected_and_a_new_listing_can_be_watched():
    async def run():
        async with serve_restored_store() as served:
            for old in (2, 4, 10):
                assert await is_compacted(resume(served, old))
            assert (await anext(resume(served, 3))).revision == 3
            assert await write(served.engine, 8) == 11
            for old in (2, 3, 4, 10):
                assert await is_compacted(resume(served, old))
            assert (await anext(resume(served, 11))).revision == 11

    asyncio.run(run())


def test_a_watch_from_a_repeated_revision_ends_when_the_store_passes_the_old_one():
    async def run():
        async with serve_restored_store() as served:
            responses = resume(served, await write(served.engine, 2))
            await anext(responses)
            await write(served.engine, 6)

            async def read_all():
                async for _ in responses:
                    pass

            assert (await expect_error(read_all()))[2].reason == REASON_COMPACTED

    asyncio.run(run())


@pytest.mark.parametrize("since_backup", [0, 20])
@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize("lost", [Put(b"key", b"lost"), Delete(b"other")], ids=["write", "deletion"])
def test_each_process_after_the_restore_rejects_old_revisions(tmp_path, lost, is_restored, since_backup):
    async def run():
        engine = StoreEngine()
        await engine.change(Put(b"other", b"1"))
        await write(engine, 3)
        backup = engine.store.encode()
        old = (await engine.change(lost)).revision
        async with process(engine, tmp_path):
            pass
        if is_restored:
            engine.store = Store.decode(backup)
        if since_backup:
            await write(engine, since_backup)
        for _ in range(2):
            async with process(engine, tmp_path) as (served, _):
                await served.copy.wait_for_revision(new := await write(engine, 5))
                if is_restored:
                    assert await is_compacted(resume(served, old))
                else:
                    assert (await anext(resume(served, old))).revision == old
                assert (await anext(resume(served, new))).revision == new

    asyncio.run(run())


def test_a_restore_under_a_running_process_is_still_known_after_its_restart(tmp_path):
    async def run():
        engine = StoreEngine()
        engine.word_s = 0.01
        await write(engine, 3)
        backup = engine.store.encode()
        old = await write(engine, 7)
        async with process(engine, tmp_path) as (served, indexer):
            engine.store, engine.failure = Store.decode(backup), "restoring"
            await until(lambda: served.copy.error == "restoring")
            engine.failure = ""
            await until(lambda: served.copy.loads == 2)
            await indexer.wait_for_revision(await write(engine, 20))
        async with process(engine, tmp_path) as (served, _):
            assert await is_compacted(resume(served, old))

    asyncio.run(run())


async def check_real_restore(engine, save, restore):
    async with serving(engine=engine) as served:
        await write(engine, 1)
        save()
        old = await write(engine, 5)
        await served.copy.wait_for_revision(old)
        restore()
        await served.copy.catch_up()
        new = await write(engine, 10)
        assert new > old
        assert await is_compacted(resume(served, old))
        assert (await anext(resume(served, new))).revision == new


@pytest.mark.interop
def test_with_a_restored_etcd(tmp_path):
    async def run(etcd):
        file = tmp_path / "saved.db"
        async with etcd_rig.open_engine(etcd) as engine:
            await check_real_restore(
                engine, lambda: etcd.control("snapshot", "save", str(file)), lambda: restore_etcd(etcd, file)
            )

    with EtcdMembers(tmp_path) as etcd:
        asyncio.run(run(etcd))


@pytest.mark.interop
@pytest.mark.long
def test_with_a_restored_nats(tmp_path):
    data, backup = tmp_path / "nats0", tmp_path / "backup"

    async def run(nats):
        def replace(source, target):
            nats.kill(0)
            shutil.rmtree(target, ignore_errors=True)
            shutil.copytree(source, target)
            nats.start(0)

        async with nats_rig.open_engine(nats, "plant") as engine:
            await check_real_restore(engine, lambda: replace(data, backup), lambda: replace(backup, data))

    with NatsServers(tmp_path) as nats:
        asyncio.run(run(nats))
