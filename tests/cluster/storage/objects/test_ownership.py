"""Chunks are deleted only under the store that they belong to, in its newest state."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from gateway.aio.clock import SystemClock
from gateway.api.management.wire import S3Settings
from gateway.cluster.storage.components import object_warnings
from gateway.cluster.storage.entries import INTERNAL_PREFIX
from gateway.cluster.storage.generated.storage_service_pb2 import DeleteRequest
from gateway.cluster.storage.objects import object_storage
from gateway.cluster.storage.objects.chunk_files import FOLDERS, digest_of
from gateway.cluster.storage.objects.s3_bucket import S3Bucket
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, Transaction
from tests.cluster.storage.engines.s3_store import seaweedfs
from tests.cluster.storage.objects.memory_bucket import S3, MemoryBucket
from tests.cluster.storage.objects.site import Member, members, until
from tests.cluster.storage.store_engine import StoreEngine


class Place:
    """Starts clusters whose chunks are on their disks, or in one bucket under the same name."""

    def __init__(self, directory: Path, bucket: MemoryBucket | S3Bucket | None) -> None:
        self.directory, self.bucket = directory, bucket

    def start(
        self, store: StoreEngine, name: str = "plant", count: int = 1
    ) -> AbstractAsyncContextManager[Any]:
        s3 = None if self.bucket is None else S3
        return members(self.directory / name, count, engine=store, s3=s3, cluster="plant")

    async def as_of_an_earlier_release(self, store: StoreEngine) -> None:
        await store.change(Delete(INTERNAL_PREFIX + b"objects/", end_of(INTERNAL_PREFIX + b"objects/")))
        for path in self.directory.glob("*/*/chunks/owner"):
            path.unlink()
        for name in list(self.bucket.names("plant/owners/")) if self.bucket else ():
            self.bucket.remove(name)


BUCKETS = ["bucket", pytest.param("seaweedfs", marks=[pytest.mark.interop, pytest.mark.long])]


@pytest.fixture(scope="module")
def real_store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Settings]:
    with seaweedfs(tmp_path_factory.mktemp("s3")) as settings:
        yield settings


def open_place(request: pytest.FixtureRequest, directory: Path, monkeypatch: pytest.MonkeyPatch) -> Place:
    if request.param == "disk":
        return Place(directory, None)
    if request.param == "bucket":
        shared = MemoryBucket()
        monkeypatch.setattr(object_storage, "S3Bucket", lambda *_: shared)
        return Place(directory, shared)
    # The members' clocks are moved, and S3 rejects a signature with the wrong time.
    connect = partial(S3Bucket, request.getfixturevalue("real_store"), SystemClock())
    monkeypatch.setattr(object_storage, "S3Bucket", lambda *_: connect())
    real = connect()
    request.addfinalizer(real.close)
    for name in list(real.names("plant/")):
        real.remove(name)
    return Place(directory, real)


@pytest.fixture(params=BUCKETS)
def bucket(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Place:
    return open_place(request, tmp_path, monkeypatch)


@pytest.fixture(params=["disk", *BUCKETS])
def place(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Place:
    return open_place(request, tmp_path, monkeypatch)


async def restored(store: StoreEngine) -> StoreEngine:
    """Return a copy whose revisions are higher than the original's, as after etcd's `--bump-revision`."""
    copy = StoreEngine()
    for _ in range(store.store.revision + 50):
        await copy.change(Put(b"filler", b""))
    held = (await store.look(b"\0", end_of(b""))).held
    await copy.change(Transaction((), tuple(Put(item.key, item.value) for item in held)))
    return copy


async def upload(member: Member, *contents: bytes) -> None:
    for content in contents:
        await member.upload(content.decode(), content)
    await member.objects.ownership.check(advance=True)


async def after_days(member: Member, *contents: bytes) -> list[bytes]:
    """Sweep for a week, and return the contents that are still stored."""
    for _ in range(2):
        await member.objects.upkeep.sweep()
        member.clock.days += 4
    await member.objects.upkeep.sweep()
    stored = member.objects.disk.files.digests(range(FOLDERS))
    return [content for content in contents if digest_of(content) in stored]


def warning(member: Member) -> str:
    return " ".join(text for text in object_warnings(member.objects.status()) if "adopt-chunks" in text)


def test_an_empty_store_deletes_nothing_and_its_restore_ends_the_warning(place: Place) -> None:
    async def main() -> None:
        store = StoreEngine()
        async with place.start(store) as (member,):
            await upload(member, b"one", b"two")
        async with place.start(StoreEngine()) as (member,):
            await until(lambda: "has lost its data" in warning(member))
            assert await after_days(member, b"one", b"two") == [b"one", b"two"]
        async with place.start(store) as (member,):
            await member.storage.Delete(DeleteRequest(key="one"))
            assert await after_days(member, b"one", b"two") == [b"two"]
            assert not warning(member)

    asyncio.run(main())


def test_a_store_that_is_emptied_while_running_deletes_nothing(place: Place) -> None:
    async def main() -> None:
        async with place.start(store := StoreEngine()) as (member,):
            await upload(member, b"one")
            await store.change(Delete(b"\0", end_of(b"")))
            assert await after_days(member, b"one") == [b"one"]
            assert warning(member)

    asyncio.run(main())


def test_an_older_store_deletes_nothing_until_it_is_confirmed(place: Place) -> None:
    async def main() -> None:
        async with place.start(store := StoreEngine()) as (member,):
            await upload(member, b"old")
            backup = await restored(store)
            await upload(member, b"new")
        for _ in range(2):  # neither its own writes nor a restart make it current
            async with place.start(backup) as (member,):
                await upload(member, b"later")
                await upload(member, b"later")
                assert await after_days(member, b"old", b"new") == [b"old", b"new"]
                assert "restored" in warning(member)
        async with place.start(backup) as (member,):
            await member.objects.ownership.adopt()
            assert not warning(member)
            assert await after_days(member, b"old", b"new", b"later") == [b"old", b"later"]

    asyncio.run(main())


def test_chunks_of_an_earlier_release_are_adopted_only_by_their_own_store(place: Place) -> None:
    async def main() -> None:
        async with place.start(store := StoreEngine()) as (member,):
            await upload(member, b"kept")
            await member.put([b"abandoned"])
        await place.as_of_an_earlier_release(store)
        other = StoreEngine()
        for _ in range(2):  # its own object does not make the others its own
            async with place.start(other) as (member,):
                await upload(member, b"other")
                assert await after_days(member, b"kept", b"other") == [b"kept", b"other"]
                assert "referred to none" in warning(member)
        await place.as_of_an_earlier_release(other)
        async with place.start(store) as (member,):
            assert await after_days(member, b"kept", b"abandoned") == [b"kept"]
            assert not warning(member)

    asyncio.run(main())


def test_a_damaged_record_of_the_owner_stops_the_sweep(tmp_path: Path) -> None:
    async def main() -> None:
        async with members(tmp_path) as (member,):
            await upload(member, b"kept")
            await member.put([b"abandoned"])
            (member.directory / "chunks/owner").write_bytes(b"damaged")
            assert await after_days(member, b"abandoned") == [b"abandoned"]
            assert "damaged" in warning(member)

    asyncio.run(main())


def test_two_clusters_with_one_name_keep_each_other_s_objects(bucket: Place) -> None:
    async def main() -> None:
        async with bucket.start(StoreEngine()) as (plant,), bucket.start(StoreEngine(), "test") as (test,):
            await upload(plant, b"plant")
            assert await after_days(test, b"plant") == [b"plant"]
            await plant.objects.ownership.check()
            assert warning(test)
            assert not warning(plant)  # the other has stored nothing yet
            await upload(test, b"test")
            await plant.objects.ownership.adopt()  # a mistake, which the running cluster corrects
            await test.objects.ownership.check()
            for member in (plant, test):
                assert await after_days(member, b"plant", b"test") == [b"plant", b"test"]
                assert "another store" in warning(member)

    asyncio.run(main())


@pytest.mark.parametrize("kind", ["same member", "other member", "earlier release"])
def test_a_restored_copy_deletes_nothing_although_the_original_is_off(bucket: Place, kind: str) -> None:
    async def main() -> None:
        async with bucket.start(store := StoreEngine()) as (plant,):
            await upload(plant, b"one", b"two")
        if kind == "earlier release":
            await bucket.as_of_an_earlier_release(store)
        number = 7 if kind == "other member" else 1
        settings = object_storage.ObjectSettings(s3=S3, cluster="plant")
        copy = Member(str(number), await restored(store), bucket.directory / "copy", settings=settings)
        copy.objects.follow([number], copies=1, copies_min=1)
        await copy.start()
        try:
            await until(lambda: "restored copy" in warning(copy))
            await copy.storage.Delete(DeleteRequest(key="one"))
            assert await after_days(copy, b"one") == [b"one"]
            await copy.objects.ownership.adopt()
            assert await after_days(copy, b"one", b"two") == [b"two"]
        finally:
            await copy.stop()

    asyncio.run(main())


def test_a_cloned_machine_and_its_original_stop_each_other(bucket: Place) -> None:
    async def main() -> None:
        async with bucket.start(store := StoreEngine()) as (plant,):
            await upload(plant, b"one")
        shutil.copytree(bucket.directory / "plant", bucket.directory / "clone")
        async with bucket.start(await restored(store), "clone") as (clone,):
            await clone.storage.Delete(DeleteRequest(key="one"))
            await upload(clone)
            async with bucket.start(store) as (plant,):
                await upload(plant, b"two")
                assert await after_days(clone, b"one", b"two") == [b"one", b"two"]
                assert warning(plant)

    asyncio.run(main())


def test_restarts_and_new_members_raise_no_warning(place: Place) -> None:
    async def main() -> None:
        store = StoreEngine()
        for count in (2, 3):
            async with place.start(store, count=count) as cluster:
                await asyncio.gather(
                    *[upload(member, b"%d" % (count * 10 + n)) for n, member in enumerate(cluster)]
                )
                for member in cluster:
                    await member.objects.ownership.check()
                    assert member.objects.ownership.may_delete, warning(member)

    asyncio.run(main())
