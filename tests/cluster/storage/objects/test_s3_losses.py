"""Status and health report a bucket that has lost its content, or that the members do not share."""

from __future__ import annotations

import asyncio
from pathlib import Path

import grpc
import pytest

from gateway.api.management.wire import ExternalStore, ObjectState
from gateway.cluster.embedded.external_stores import with_external_stores
from gateway.cluster.keyvalue.reserved_keys import STORAGE_S3
from gateway.cluster.programs_store import absent_from_bucket
from gateway.cluster.storage import store_monitor
from gateway.cluster.storage.components import object_warnings
from gateway.cluster.storage.entries import UNMOVED
from gateway.cluster.storage.objects import census, object_storage
from gateway.cluster.wire.commands import Delete, Put
from gateway.pipeline.views.source import ClusterView
from tests.cluster.storage.objects.memory_bucket import S3, MemoryBucket
from tests.cluster.storage.objects.site import members, until
from tests.cluster.storage.store_engine import StoreEngine


@pytest.fixture
def bucket(monkeypatch: pytest.MonkeyPatch) -> MemoryBucket:
    shared = MemoryBucket()
    monkeypatch.setattr(object_storage, "S3Bucket", lambda *_: shared)
    monkeypatch.setattr(census, "COUNT_EVERY_S", 0.01)
    monkeypatch.setattr(census, "REFRESH_S", 0.05)
    monkeypatch.setattr(census, "REFRESH_REST_FACTOR", 1)
    return shared


def status_line(state: ObjectState, absent: list[str]) -> str:
    view = ClusterView(name="plant", member=1, state="leader")
    return with_external_stores(view, [ExternalStore("S3")], state, absent).external[0].move


def test_a_failed_download_is_reported_until_the_chunk_is_back(tmp_path: Path, bucket: MemoryBucket) -> None:
    async def run() -> None:
        async with members(tmp_path, s3=S3, cluster="plant") as (alone,):
            status = alone.objects.status
            await alone.upload("film", b"content")
            await until(lambda: status().unmoved == ())
            saved = dict(bucket.objects)
            bucket.objects.clear()
            with pytest.raises(grpc.aio.AioRpcError, match="not on any reachable member"):
                await alone.download("film")
            await until(lambda: "film" in "".join(object_warnings(status())))
            assert status_line(status(), []).startswith("missing from the bucket: 1 chunk;")
            bucket.objects.update(saved)
            await until(lambda: "the move is complete" in status_line(status(), []))

    asyncio.run(run())


def test_an_empty_bucket_is_reported_without_a_download(tmp_path: Path, bucket: MemoryBucket) -> None:
    async def run() -> None:
        async with members(tmp_path, s3=S3, cluster="plant") as (alone,):
            await alone.upload("film", b"content")
            bucket.objects.clear()
            await until(lambda: "film" in "".join(object_warnings(alone.objects.status())))

    asyncio.run(run())


def test_a_single_lost_chunk_is_reported_after_a_start(
    tmp_path: Path, bucket: MemoryBucket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(census, "SAMPLE_CHUNKS", 0)

    async def run() -> None:
        engine = StoreEngine()
        async with members(tmp_path, engine=engine, s3=S3, cluster="plant") as (alone,):
            await alone.upload("film", b"content")
        bucket.remove(next(bucket.names("plant/chunks/")))
        monkeypatch.setattr(census, "MOVED_S", 0.05)
        async with members(tmp_path, engine=engine, s3=S3, cluster="plant") as (alone,):
            await until(lambda: alone.objects.status().lost_keys == ("film",))

    asyncio.run(run())


def test_chunks_that_a_member_has_yet_to_move_are_not_reported(tmp_path: Path, bucket: MemoryBucket) -> None:
    async def run() -> None:
        async with members(tmp_path, s3=S3, cluster="plant") as (alone,):
            engine = alone.objects._engine
            await engine.change(Put(UNMOVED + b"2", b"1"))
            alone.objects._numbers = frozenset()
            await alone.upload("film", b"content")
            bucket.objects.clear()
            await asyncio.sleep(0.5)
            assert not alone.objects.status().lost
            await engine.change(Delete(UNMOVED + b"2"))
            await until(lambda: alone.objects.status().lost)

    asyncio.run(run())


def test_a_member_with_another_bucket_is_named() -> None:
    def probe(bucket: MemoryBucket, member: int) -> list[ExternalStore]:
        return [store_monitor._write_and_read(bucket, "plant", member)]  # type: ignore[arg-type]  # a stand-in

    async def run() -> None:
        engine, shared, other = StoreEngine(), MemoryBucket(), MemoryBucket()
        for member in (1, 2, 3):
            await engine.change(Put(STORAGE_S3 + b"%d" % member, b"s3"))
        probe(shared, 3)
        assert absent_from_bucket(engine.store, probe(other, 2)) == ["1", "3"]
        absent = absent_from_bucket(engine.store, probe(shared, 1))
        assert status_line(ObjectState(unmoved=()), absent).startswith("the move is incomplete: member 2")
        assert absent_from_bucket(engine.store, probe(shared, 2)) == []
        assert absent_from_bucket(engine.store, [ExternalStore("S3", "no response")]) == []

    asyncio.run(run())
