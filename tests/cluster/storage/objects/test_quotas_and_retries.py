"""A quota bounds disk usage, and a retried write gets its original response."""

from __future__ import annotations

import asyncio
import hashlib
import os
from pathlib import Path
from typing import Any

import grpc
import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.cluster.cli.applications import _row
from gateway.cluster.storage.api.applications import PATH, ApplicationView
from gateway.cluster.storage.applications.access import ApplicationAccess
from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.objects.members import SERVICE
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.applications.site import Member as Administrator
from tests.cluster.storage.objects.object_rig import LoggedIn, new_identity, with_quota
from tests.cluster.storage.objects.site import members, until
from tests.cluster.storage.serving import expect_error, serving

pytestmark = pytest.mark.slow

Code = grpc.StatusCode


@in_loop
async def test_rejected_upload_is_cleaned_up_except_for_chunks_in_use(tmp_path: Path) -> None:
    async with with_quota(tmp_path, 3 * CHUNK_BYTES // 2, count=2) as (first, second):
        content = os.urandom(CHUNK_BYTES)
        await first.upload("kept", content)
        code, text, _ = await expect_error(first.upload("large", content + os.urandom(2 * CHUNK_BYTES)))
        assert code is Code.RESOURCE_EXHAUSTED
        assert "uploads in progress" in text
        assert [len(member.chunk_files()) for member in (first, second)] == [1, 1]
        assert (await second.download("kept"))[1] == content
        await first.upload("small", b"fits")


@in_loop
async def test_abandoned_uploads_are_evicted_for_new_ones(tmp_path: Path) -> None:
    async with with_quota(tmp_path, CHUNK_BYTES, count=2) as (first, second):
        content = os.urandom(CHUNK_BYTES - 100)
        await second.commit("elsewhere", content, await first.put([content]))  # `first` still tracks it
        for _ in range(4):
            await first.put([os.urandom(CHUNK_BYTES)])
        for member in (first, second):
            names = [path.name for path in member.chunk_files()]
            assert len(names) == 3
            assert hashlib.sha256(content).hexdigest() in names


@in_loop
async def test_chunks_sent_twice_are_evicted_too(tmp_path: Path) -> None:
    async with with_quota(tmp_path, CHUNK_BYTES, count=2) as (first, second):
        for _ in range(4):
            content = os.urandom(CHUNK_BYTES - 100)
            await first.put([content])
            chunks = await first.put([content])
        assert [len(member.chunk_files()) for member in (first, second)] == [2, 2]
        await first.commit("last", content, chunks)
        assert (await second.download("last"))[1] == content


@pytest.mark.parametrize(("versions", "accepted"), [(10, 2), (1, 4), (0, 4)])
@in_loop
async def test_older_versions_count_towards_the_quota(tmp_path: Path, versions: int, accepted: int) -> None:
    async with with_quota(tmp_path, 2500, versions=versions) as (member,):
        for _ in range(accepted):
            await member.upload("k", os.urandom(1000))
        code, text, _ = await expect_error(member.upload("k", os.urandom(2500 if versions < 10 else 1000)))
        assert code is Code.RESOURCE_EXHAUSTED
        assert ("older versions" in text) == (versions == 10)


@in_loop
async def test_keys_and_labels_count_and_reads_and_deletes_still_work(tmp_path: Path) -> None:
    async with with_quota(tmp_path, 900) as (member,):
        storage, labels = member.storage, {"note": {"text": "x" * 900}}
        for write in ({"key": "k" * 901}, {"key": "k", "labels": labels}):
            request = m.WriteRequest(write={"value": b"", **write})
            assert (await expect_error(storage.Write(request)))[0] is Code.RESOURCE_EXHAUSTED
        assert (await expect_error(member.upload("k", b"x", labels=labels)))[0] is Code.RESOURCE_EXHAUSTED
        await storage.Write(
            m.WriteRequest(write={"key": "k", "value": b"x", "labels": {"n": {"integer": 1}}})
        )
        await storage.Read(m.ReadRequest(key="k"))
        assert (await member.indexer.usages())["app"][:2] == (1, 11)
        assert (await storage.Delete(m.DeleteRequest(key="k"))).was_there


@pytest.mark.parametrize("fields", [{"lock_for": {"seconds": 60}}, {}], ids=["lock", "quota"])
@in_loop
async def test_retried_commit_gets_its_first_response(tmp_path: Path, fields: dict[str, Any]) -> None:
    async with with_quota(tmp_path, 1500) as (member,):
        content, identity = os.urandom(1000), await new_identity(member)
        receipts = await member.put([content])
        failed = member.commit("k", content, receipts, identity=identity, sha256=bytes(32))
        assert (await expect_error(failed))[0] is Code.INVALID_ARGUMENT  # an attempt that stores nothing
        first = await member.commit("k", content, receipts, identity=identity, **fields)
        member.access._quotas._admitted.clear()  # as after the next count
        assert await member.commit("k", content, receipts, identity=identity, **fields) == first
        another = member.commit("k", content, receipts, identity=identity | {"serial": 2}, **fields)
        assert (await expect_error(another))[0] is (
            Code.PERMISSION_DENIED if fields else Code.RESOURCE_EXHAUSTED
        )
        assert (await member.download("k"))[0] == first


@in_loop
async def test_retried_write_is_not_rejected_by_its_own_lock(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,):
        request = m.WriteRequest(write={"key": "k", "value": b"v"}, identity=await new_identity(member))
        first = await member.storage.Write(request)
        await member.objects._engine.change(member.objects.retention.lock(b"k", 4_000_000_000_000))
        await member.copy.catch_up()
        assert await member.storage.Write(request) == first
        request.identity.serial = 2
        assert (await expect_error(member.storage.Write(request)))[0] is Code.PERMISSION_DENIED


@in_loop
async def test_chunks_arriving_before_the_store_is_loaded_get_unavailable(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with members(tmp_path) as (member,):
        monkeypatch.setattr(member.objects._key, "_key", b"\0keys/not loaded yet")
        caplog.clear()
        for _ in range(3):
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await member.channel.unary_unary(f"/{SERVICE}/Keep")(b"chunk")
            assert raised.value.code() is Code.UNAVAILABLE
        assert [record.exc_info for record in caplog.records if record.levelname != "DEBUG"] == [None]


@in_loop
async def test_usage_is_unknown_until_it_is_counted() -> None:
    may_count = asyncio.Event()

    async def count() -> dict[str, tuple[int, int, int]]:
        await may_count.wait()
        return {"app": (3, 2_000_000, 1_000_000)}

    async def listed() -> tuple[str, ...]:
        response = await authorizer.access.administration.handle_request("GET", PATH, b"", "")
        return _row(msgspec.json.decode(response.body, type=list[ApplicationView])[0])[2:4]

    async with serving() as rig:
        authorizer = LoggedIn()
        authorizer.access = ApplicationAccess(
            rig.engine, rig.copy, SystemClock(), audience="plant", count=count
        )
        await Administrator.add(authorizer, "app", "read *")
        running = asyncio.create_task(authorizer.access.run())
        await until(lambda: authorizer.access.directory.find("app"))
        assert await listed() == ("unknown", "unknown")
        may_count.set()
        await until(lambda: authorizer.access.status()[0].is_counted)
        assert await listed() == ("3", "2.0 MB")
        assert authorizer.access.status()[0].stored_bytes == 1_000_000, "as released, without keys and labels"
        running.cancel()
        await asyncio.wait([running])
