"""The move of chunks to S3: a probation, its progress, and the review of the change."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path

import pytest

from gateway.cluster.change_plan import Stores, consequences
from gateway.cluster.storage.objects import object_storage, s3_move
from gateway.core.changes.change_plan import Change, Description, encode_facts
from gateway.core.errors import StorageError
from gateway.core.probation import Probation
from tests.cluster.storage.objects.memory_bucket import S3, MemoryBucket
from tests.cluster.storage.objects.site import members, until
from tests.cluster.storage.store_engine import StoreEngine

FILM = random.Random(1).randbytes(2_500_000)


@pytest.fixture
def bucket(monkeypatch: pytest.MonkeyPatch) -> MemoryBucket:
    shared = MemoryBucket()
    monkeypatch.setattr(object_storage, "S3Bucket", lambda *_: shared)
    monkeypatch.setattr(s3_move, "POLL_S", 0.01)
    monkeypatch.setattr(s3_move, "RETRY_DELAY_S", 0.05)
    return shared


def chunks_in(bucket: MemoryBucket) -> int:
    return len(list(bucket.names("plant/chunks/")))


async def store_film(directory: Path) -> StoreEngine:
    engine = StoreEngine()
    async with members(directory, engine=engine) as (alone,):
        await alone.upload("film", FILM)
    return engine


def test_a_rollback_on_probation_finds_old_and_new_objects(tmp_path: Path, bucket: MemoryBucket) -> None:
    async def run() -> None:
        engine, probation = await store_film(tmp_path), Probation(is_active=True)
        async with members(tmp_path, 2, engine=engine, s3=S3, cluster="plant", probation=probation) as site:
            await until(lambda: chunks_in(bucket) == 3)
            assert (await site[1].download("film"))[1] == FILM
            await site[0].upload("new", b"written on probation")
            assert site[0].objects.status().is_move_paused
        async with members(tmp_path, engine=engine) as (alone,):
            assert (await alone.download("film"))[1] == FILM
            assert (await alone.download("new"))[1] == b"written on probation"

    asyncio.run(run())


def test_every_member_sees_the_progress_and_the_end(tmp_path: Path, bucket: MemoryBucket) -> None:
    async def run() -> None:
        engine, probation = await store_film(tmp_path), Probation(is_active=True)
        async with members(tmp_path, 2, engine=engine, s3=S3, cluster="plant", probation=probation) as site:
            first, second = site
            await until(lambda: second.objects.status().unmoved == (("1", 3),))
            for number in range(2):  # the second probation is that of a later change
                probation.begin()
                await first.upload(f"new/{number}", b"%d" % number)
                assert first.chunk_files()
                probation.end()
                await until(lambda: not first.chunk_files() and second.objects.status().unmoved == ())
            assert chunks_in(bucket) == 5
            assert (await first.download("film"))[1] == FILM

    asyncio.run(run())


def test_a_failing_bucket_and_a_damaged_chunk_are_named(tmp_path: Path, bucket: MemoryBucket) -> None:
    def damage_a_chunk() -> None:
        next(tmp_path.glob("1/chunks/??/*")).write_bytes(b"damaged")

    def fail(_name: str, _data: bytes) -> None:
        raise StorageError("the bucket is full")

    async def run() -> None:
        engine, put = await store_film(tmp_path), bucket.put
        damage_a_chunk()
        bucket.put = fail  # type: ignore[assignment]  # it has the same parameters
        async with members(tmp_path, engine=engine, s3=S3, cluster="plant") as (alone,):
            await until(lambda: "the bucket is full" in alone.objects.status().move_obstacle)
            assert alone.objects.status().unmoved == (("1", 3),)
            bucket.put = put
            await until(lambda: "1 damaged chunk" in alone.objects.status().move_obstacle)
            assert alone.objects.status().unmoved == (("1", 1),)

    asyncio.run(run())


@pytest.mark.parametrize(
    ("old", "new", "effects"),
    [
        (Stores(engine="embedded"), Stores(engine="embedded", has_s3=True), ["cannot be reversed"]),
        (Stores(engine="etcd", has_s3=True), Stores(engine="nats"), ["copies no keys", "only in S3"]),
        (Stores(engine="etcd", has_s3=True), Stores(engine="etcd", has_s3=True), []),
        (None, Stores(engine="etcd", has_s3=True), []),  # a new section, or the facts of an earlier release
    ],
)
def test_the_review_of_a_change_names_its_effect(old: Stores | None, new: Stores, effects: list[str]) -> None:
    change = Change(Description(facts=encode_facts([old])), Description(facts=encode_facts([new])))
    plan = asyncio.run(consequences(None, change))  # type: ignore[arg-type]  # only a cache needs the ports
    assert all(effect in entry.summary for effect, entry in zip(effects, plan, strict=True))
