"""Chunks of objects in a real S3 store."""

from __future__ import annotations

import asyncio
import hashlib
import random
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import msgspec
import pytest

from gateway.api.management.wire import S3Settings
from gateway.cluster.storage.objects.chunk_files import FOLDERS, ChunkFiles, DamagedChunkError, digest_of
from gateway.cluster.storage.objects.s3_bucket import S3Bucket
from gateway.cluster.storage.objects.s3_chunks import S3Chunks
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.members import Members
from tests.cluster.storage.engines.s3_store import garage, seaweedfs, storage_section
from tests.cluster.storage.objects import object_rig, site
from tests.cluster.storage.objects.site import MovedClock, members, until
from tests.cluster.storage.objects.uploads import Content, Uploader, digest_at
from tests.cluster.storage.storage_process import Storage

pytestmark = [pytest.mark.interop, pytest.mark.long, pytest.mark.timeout(180)]
ALL = range(FOLDERS)


@pytest.fixture(scope="module", params=[seaweedfs, garage], ids=["seaweedfs", "garage"])
def store(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Settings]:
    with request.param(tmp_path_factory.mktemp("s3")) as settings:
        yield settings


@pytest.fixture
def gateway(store: S3Settings, tmp_path: Path) -> Iterator[Callable[..., S3Chunks]]:
    """A factory for the chunk store of another gateway, whose clock is `days` ahead."""
    created = []

    def make(days: float = 0.0, **settings: str) -> S3Chunks:
        clock = MovedClock()
        clock.days = days
        bucket = S3Bucket(msgspec.structs.replace(store, **settings), MovedClock())
        files = ChunkFiles(tmp_path / "chunks", RealFileSystem())
        created.append(S3Chunks(bucket, cluster=tmp_path.name, local_files=files, clock=clock))
        return created[-1]

    yield make
    for chunks in created:
        chunks.close()


def test_chunks_are_stored_found_and_removed(gateway: Callable[..., S3Chunks]) -> None:
    chunks, data = gateway(), random.Random(1).randbytes(1 << 20)
    digest = digest_of(data)
    assert (chunks.read(digest), chunks.has(digest), chunks.touch(digest)) == (None, False, False)
    chunks.keep(digest, data)
    chunks.keep(digest, data)
    assert (chunks.read(digest), chunks.has(digest), chunks.touch(digest)) == (data, True, True)
    assert chunks.digests(ALL) == {digest}
    chunks.remove(digest)  # not removed: another gateway may have just stored today's chunk
    assert chunks.read(digest) == data
    gateway(days=3).remove(digest)
    assert (chunks.read(digest), chunks.digests(ALL)) == (None, set())


def test_touching_an_old_chunk_prevents_its_removal(gateway: Callable[..., S3Chunks]) -> None:
    old, first, other = gateway(), gateway(days=5), gateway(days=5)
    digest = digest_of(b"chunk")
    old.keep(digest, b"chunk")
    now_ns = first._clock.wall_ns()
    assert first.age_s(digest, now_ns=now_ns) > 3 * 86_400
    assert other.touch(digest)  # between the first gateway's two checks
    first.remove(digest)
    assert first.read(digest) == b"chunk"
    assert first.age_s(digest, now_ns=now_ns) == 0
    assert len(first._names(digest)) == 1


def test_corruption_wrong_secret_and_unreachable_store_are_reported(gateway: Callable[..., S3Chunks]) -> None:
    chunks, digest = gateway(), digest_of(b"chunk")
    chunks._bucket.put(chunks._name_for_today(digest), b"other bytes")
    with pytest.raises(DamagedChunkError):
        chunks.read(digest)
    for settings, message in (
        ({"secret": "wrong"}, "SignatureDoesNotMatch|Invalid signature"),
        ({"bucket": "nowhere"}, "nowhere|NoSuchBucket"),
        ({"url": "http://127.0.0.1:1"}, "no response from"),
    ):
        with pytest.raises(StorageError, match=message):
            gateway(**settings).digests(range(1))


@pytest.mark.parametrize(
    "story",
    [
        object_rig.check_object_round_trips,
        object_rig.check_query_by_labels,
        object_rig.check_retried_commit_is_applied_once,
        object_rig.check_hash_alone_grants_no_access,
    ],
    ids=lambda story: story.__name__.removeprefix("check_"),
)
def test_objects_in_s3_behave_like_objects_on_member_disks(
    story: Callable[[Path], None], store: S3Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shared = partial(site.ObjectSettings, s3=store, cluster=tmp_path.name)
    monkeypatch.setattr(site, "ObjectSettings", shared)
    story(tmp_path)
    assert not list(tmp_path.glob("**/chunks/*/*"))


def test_gateways_share_chunks_and_local_chunks_are_migrated(store: S3Settings, tmp_path: Path) -> None:
    content = random.Random(2).randbytes(3_500_000)

    async def run() -> None:
        async with members(tmp_path, 1) as (alone,):
            await alone.upload("film", content)
            assert len(alone.chunk_files()) == 4
            engine = alone.copy._engine
        shared = {"s3": store, "cluster": tmp_path.name}
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(site, "StoreEngine", lambda: engine)
            bucket = partial(S3Bucket, store, MovedClock())  # its clock is not moved
            patch.setattr("gateway.cluster.storage.objects.object_storage.S3Bucket", lambda *_: bucket())
            async with members(tmp_path, 2, **shared) as (first, two):
                await until(lambda: not first.chunk_files())
                for member in (first, two):
                    _, data = await member.download("film")
                    assert hashlib.sha256(data).digest() == hashlib.sha256(content).digest()
                first.clock.days = two.clock.days = 3
                await first.objects.upkeep.sweep()
                assert (first.objects.status().chunks, first.objects.status().lost) == (4, 0)
                assert (await two.download("film"))[1] == content

    asyncio.run(run())


@pytest.mark.kills
def test_site_stores_its_objects_in_s3_as_configured(store: S3Settings, tmp_path: Path) -> None:
    storage = {"listen": "127.0.0.1:0", **storage_section(store, tmp_path / "secret")}
    site = Members(tmp_path, 1, site={"storage": storage})
    platform = Storage(site.gateways[1])
    try:
        site.start_all()
        platform.start()
        asyncio.run(Uploader([platform.address], platform.metadata).upload("film", Content(1, 3_000_000)))
        metadata = platform.metadata()
        assert asyncio.run(digest_at(platform.address, "film", metadata)) == Content(1, 3_000_000).digest()
        assert not [path for path in tmp_path.glob("**/objects/*/*") if path.is_file()]
    finally:
        platform.kill()
        site.stop()
