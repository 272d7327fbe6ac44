"""A quota rejects writes only after a fresh count, and rejected commits do not fill the disk."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import Any

import grpc
import pytest

from gateway.cluster.storage.applications import quotas
from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.generated import storage_service_pb2 as m
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.object_rig import new_identity, with_quota
from tests.cluster.storage.serving import expect_error
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow

Code = grpc.StatusCode


@pytest.fixture(autouse=True)
def _only_recounts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quotas, "COUNT_EVERY_S", 3600)
    monkeypatch.setattr(quotas, "RECOUNT_S", scaled_timeout(10))


def write_request(key: str, size: int, **fields: Any) -> m.WriteRequest:
    return m.WriteRequest(write={"key": key, "value": bytes(size), **fields})


@pytest.mark.parametrize(
    ("fields", "code"), [({"if_revision": 0}, Code.ABORTED), ({"sha256": bytes(32)}, Code.INVALID_ARGUMENT)]
)
@in_loop
async def test_chunks_of_rejected_commits_are_evicted(
    tmp_path: Path, fields: dict[str, Any], code: grpc.StatusCode
) -> None:
    async with with_quota(tmp_path, CHUNK_BYTES + 100) as (member,):
        await member.storage.Write(write_request("k", 1))
        for _ in range(4):
            identity = await new_identity(member)
            upload = member.upload("k", os.urandom(CHUNK_BYTES), identity=identity, **fields)
            assert (await expect_error(upload))[0] is code
        assert len(member.chunk_files()) == 2


@in_loop
async def test_retried_conditional_commit_gets_its_first_response(tmp_path: Path) -> None:
    async with with_quota(tmp_path, 1000) as (member,):
        fields = {"identity": await new_identity(member), "if_revision": 0}
        assert await member.upload("k", b"x", **fields) == await member.upload("k", b"x", **fields)


@in_loop
async def test_deletions_and_failed_writes_free_quota_immediately(tmp_path: Path) -> None:
    async with with_quota(tmp_path, 1000) as (member,):
        storage = member.storage
        for _ in range(2):
            await member.upload("k", os.urandom(999))  # so full that PutChunks is rejected too
            await storage.Delete(m.DeleteRequest(key="k"))
        for key in "ab":
            assert (await expect_error(storage.Write(write_request(key, 900, if_revision=1))))[
                0
            ] is Code.ABORTED
        await member.upload("k", os.urandom(900))
        await storage.Delete(m.DeleteRequest(key="k"))
        writes, identity = [write_request(key, 600) for key in "abc"], await new_identity(member)
        for serial, write in enumerate(writes, 1):
            write.identity.session, write.identity.serial = identity["session"], serial
        results = (await storage.WriteEach(m.WriteEachRequest(writes=writes))).results
        assert [result.HasField("error") for result in results] == [False, True, True]


@in_loop
async def test_a_recount_includes_writes_in_progress(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with with_quota(tmp_path, 1000) as (member,):
        commits = member.objects._commits
        write, is_waiting, may_write = commits._write, asyncio.Event(), asyncio.Event()

        async def delayed(*arguments: Any, **options: Any) -> Any:
            is_waiting.set()
            await may_write.wait()
            return await write(*arguments, **options)

        monkeypatch.setattr(commits, "_write", delayed)
        first = asyncio.create_task(member.upload("a", bytes(600)))
        await is_waiting.wait()
        assert (await expect_error(member.storage.Write(write_request("b", 600))))[
            0
        ] is Code.RESOURCE_EXHAUSTED
        may_write.set()
        await first


@in_loop
async def test_hanging_recount_delays_a_rejection_only_briefly(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with with_quota(tmp_path, 1000) as (member,):
        monkeypatch.setattr(quotas, "RECOUNT_S", 0.01)
        monkeypatch.setattr(member.access._quotas, "_count", asyncio.Event().wait)
        await member.storage.Write(write_request("a", 600))
        assert (await expect_error(member.storage.Write(write_request("b", 600))))[
            0
        ] is Code.RESOURCE_EXHAUSTED
