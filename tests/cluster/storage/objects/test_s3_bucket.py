"""The S3 client against responses that S3 documents, and against servers that are not S3."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from gateway.cluster.settings.storage import S3Section
from gateway.cluster.storage.objects.chunk_files import ChunkFiles, digest_of
from gateway.cluster.storage.objects.s3_bucket import TRIES, S3Bucket, probe_bucket
from gateway.cluster.storage.objects.s3_chunks import S3Chunks
from gateway.cluster.storage.process_settings import _s3_settings
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.storage.objects.site import MovedClock, members, until
from tests.cluster.storage.store_engine import StoreEngine
from tests.simulation.object_bucket import SETTINGS, S3Server, error


@pytest.fixture
def server() -> Iterator[S3Server]:
    server = S3Server(Random(1))
    with server.serving():
        yield server


@pytest.fixture
def bucket(server: S3Server) -> S3Bucket:
    return S3Bucket(SETTINGS, MovedClock())


def test_a_listing_continues_after_an_empty_page(server: S3Server, bucket: S3Bucket) -> None:
    server.objects = dict.fromkeys(("a/1", "a/2", "a/3", "b"), b"")
    assert all(list(bucket.names("a/", after="a/1")) == ["a/2", "a/3"] for _ in range(50))


def test_a_partial_listing_without_a_token_is_an_error(server: S3Server, bucket: S3Bucket) -> None:
    server._page = lambda _: b"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"
    with pytest.raises(StorageError, match="partial listing"):
        list(bucket.names(""))


def test_only_s3_can_report_that_an_object_is_absent(server: S3Server, bucket: S3Bucket) -> None:
    assert bucket.get("a") is None
    server.fault = "not found"
    with pytest.raises(StorageError, match="status 404"):
        bucket.get("a")
    server._respond = lambda *_: error(404, "NoSuchKey")
    with pytest.raises(StorageError, match="NoSuchKey"):
        bucket.put("a", b"1")


@pytest.mark.parametrize(
    ("status", "code", "tries"),
    [
        (429, "Busy", TRIES),
        (400, "RequestTimeout", TRIES),
        (503, "SlowDown", TRIES),
        (403, "AccessDenied", 1),
    ],
)
def test_transient_errors_are_retried(
    server: S3Server, bucket: S3Bucket, status: int, code: str, tries: int
) -> None:
    server._respond = lambda *_: error(status, code)
    with pytest.raises(StorageError, match=code):
        bucket.put("a", b"1")
    assert len(server.requests) == tries


def test_the_server_can_detect_a_damaged_upload(server: S3Server, bucket: S3Bucket) -> None:
    respond = server._respond
    server._respond = lambda fault, method, target, _, headers: respond(fault, method, target, b"2", headers)
    with pytest.raises(StorageError, match="BadDigest"):
        bucket.put("a", b"1")


def test_a_virtual_hosted_bucket_is_in_the_host_name(server: S3Server, tmp_path: Path) -> None:
    (secret := tmp_path / "secret").write_text("secret")
    section = S3Section.model_construct(
        url=SETTINGS.url, bucket="gateways", access_key="a", secret_file=str(secret), virtual_hosted=True
    )
    assert probe_bucket(S3Bucket(_s3_settings(section), MovedClock()), cluster="plant", member="1") == ("1",)
    assert server.requests[0] == ("PUT", "gateways.s3.invalid", "/plant/probes/1")
    assert server.requests[1][2].startswith("/?list-type=2")


def test_a_chunk_that_is_stored_at_midnight_stays(server: S3Server, bucket: S3Bucket, tmp_path: Path) -> None:
    clock, respond = MovedClock(), server._respond
    chunks = S3Chunks(
        bucket, cluster="plant", local_files=ChunkFiles(tmp_path, RealFileSystem()), clock=clock
    )

    def respond_next_day(*request: object) -> tuple[int, bytes]:
        clock.days = 1
        return respond(*request)

    server._respond = respond_next_day
    chunks.keep(digest_of(b"chunk"), b"chunk")
    assert chunks.read(digest_of(b"chunk")) == b"chunk"


def test_no_chunk_is_sent_while_the_probe_fails(server: S3Server, tmp_path: Path) -> None:
    async def run() -> None:
        engine = StoreEngine()
        async with members(tmp_path, engine=engine) as (alone,):
            await alone.upload("film", b"content")
        server.fault = "forgets"
        async with members(tmp_path, engine=engine, s3=SETTINGS, cluster="plant") as (alone,):
            await until(lambda: "probes/1 was written, but" in alone.objects.status().move_obstacle)
            assert not [
                target for method, _, target in server.requests if method == "PUT" and "chunks" in target
            ]
            assert (await alone.download("film"))[1] == b"content"

    asyncio.run(run())
