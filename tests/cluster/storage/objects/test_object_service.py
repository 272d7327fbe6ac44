"""Objects over gRPC: chunk streams, versions, retention and error cases."""

from __future__ import annotations

import asyncio
from pathlib import Path

import grpc
import pytest

from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.generated import error_pb2, storage_service_pb2
from gateway.cluster.storage.generated.entry_pb2 import LabelValue
from gateway.cluster.storage.generated.object_service_pb2 import (
    ChunkReceipt,
    ListVersionsRequest,
    PutChunksRequest,
)
from gateway.cluster.storage.objects import object_service
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.wire.commands import Delete
from gateway.core.probation import Probation
from tests.cluster.storage.objects.object_rig import (
    CONTENT,
    check_hash_alone_grants_no_access,
    check_object_round_trips,
    check_query_by_labels,
    check_retried_commit_is_applied_once,
    expect_failure,
    with_member,
)
from tests.cluster.storage.objects.site import Member, chunks_of, until
from tests.cluster.storage.serving import expect_error
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow


def test_object_round_trips(tmp_path: Path) -> None:
    check_object_round_trips(tmp_path)


def test_an_object_is_found_by_its_labels(tmp_path: Path) -> None:
    check_query_by_labels(tmp_path)


@pytest.mark.parametrize("bytes_max", [1 << 20, 100])  # 100 simulates manifests too large for one transaction
def test_older_versions_are_kept_up_to_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bytes_max: int
) -> None:
    monkeypatch.setattr("gateway.cluster.storage.objects.retention.VALUE_BYTES_MAX", bytes_max)

    async def scene(member: Member) -> None:
        contents = [b"one", b"two", b"three", b"four"]
        entries = [await member.upload("recipe", content) for content in contents]
        versions = (await member.stub.ListVersions(ListVersionsRequest(key="recipe"))).entries
        assert list(versions) == entries[:0:-1]
        assert {entry.created_revision for entry in versions} == {entries[0].address.revision}
        for entry, content in zip(entries[1:], contents[1:], strict=True):
            downloaded = await download_revision(member, "recipe", entry.address.revision)
            assert downloaded == content
        await expect_failure(
            download_revision(member, "recipe", entries[0].address.revision),
            error_pb2.REASON_NOT_FOUND,
            "address.revision",
        )
        await member.storage.Delete(storage_service_pb2.DeleteRequest(key="recipe"))
        await expect_failure(
            member.stub.ListVersions(ListVersionsRequest(key="recipe")), error_pb2.REASON_NOT_FOUND, "key"
        )
        await member.copy.catch_up()
        assert [key for key, _ in member.copy.range(b"\0versions/", b"\0versions0")] == []

    with_member(tmp_path, scene, versions=2)


def test_fewer_versions_apply_after_the_probation(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        for content in (b"one", b"two", b"three", b"four"):
            await member.upload("recipe", content)
        await member.copy.catch_up()
        for is_active, deleted in ((True, 1), (False, 3)):
            probation = Probation(is_active=is_active)
            retention = Retention(member.copy, clock=member.clock, versions_max=1, probation=probation)
            _, operations = retention.supersede(b"recipe", member.copy.get(b"recipe"))
            assert sum(isinstance(operation, Delete) for operation in operations) == deleted

    with_member(tmp_path, scene)


async def download_revision(member: Member, key: str, revision: int) -> bytes:
    return (await member.download(key, address={"revision": revision}))[1]


def test_locked_object_is_protected_and_expired_object_is_deleted(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        await member.upload("film", b"locked", lock_for={"seconds": 3600}, keep_for={"seconds": 7200})
        write = storage_service_pb2.Write(key="film", value=b"")
        for call in (
            member.upload("film", b"other"),
            member.storage.Write(storage_service_pb2.WriteRequest(write=write)),
            member.storage.Delete(storage_service_pb2.DeleteRequest(key="film")),
        ):
            assert "film is locked" in await expect_failure(call, error_pb2.REASON_DENIED, "key")
        await member.upload("note", b"short", keep_for={"nanos": 1_000_000})
        await member.upload("mark", b"unlocked", lock_for={"nanos": 1_000_000})
        await asyncio.sleep(0.01)
        await member.upload("mark", b"replaced")
        await member.indexer.wait_for_revision(await member.copy._engine.confirm())
        await member.objects.upkeep.expire_objects()
        await member.copy.catch_up()
        assert [member.copy.get(key) is None for key in (b"film", b"note", b"mark")] == [False, True, False]
        await expect_failure(
            member.upload("film", b"", lock_for={"seconds": 2}, keep_for={"seconds": 1}),
            error_pb2.REASON_INVALID,
            "keep_for",
        )

    with_member(tmp_path, scene)


def test_commit_requires_valid_receipts_and_matching_content(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        receipts = await member.put(chunks_of(CONTENT))
        first, second, last = receipts
        forged = ChunkReceipt.FromString(first.SerializeToString())
        forged.kept_until.seconds += 1
        alone = ChunkReceipt(sha256=first.sha256, size=first.size)
        invalid = error_pb2.REASON_INVALID
        for chunks, field, expected in (
            ([second, first, last], "sha256", "in this order"),
            ([first, last, second], "chunks[1].size", "only the last chunk may be smaller"),
            ([first, second], "sha256", "in this order"),
            ([first] * 16_385, "chunks", "at most 16384"),
            ([forged, second, last], "chunks[0]", "an invalid or expired receipt"),
            (
                [first, alone, last],
                "chunks[1]",
                "expected a receipt that this application got from PutChunks",
            ),
            ([first, ChunkReceipt(sha256=b"x", size=5)], "chunks[1].sha256", "expected 32"),
        ):
            assert expected in await expect_failure(member.commit("a", CONTENT, chunks), invalid, field)
        for fields, field in (
            ({"sha256": b"x"}, "sha256"),
            ({"sha256": bytes(32)}, "sha256"),
            ({"labels": {"@size": LabelValue(text="1")}}, "labels[@size]"),
            ({"keep_for": {"seconds": -1}}, "keep_for"),
            ({"if_revision": -1}, "if_revision"),
        ):
            await expect_failure(member.commit("a", CONTENT, receipts, **fields), invalid, field)
        await expect_failure(member.commit("", CONTENT, receipts), invalid, "key")
        await expect_failure(member.put([b""]), invalid, "data")
        await expect_failure(member.put([bytes(CHUNK_BYTES + 1)]), invalid, "data")
        assert len(member.copy) == 4  # the shared key, the identity, and this member's record and stamp
        await member.commit("a", CONTENT, receipts)
        await member.copy.catch_up()
        await member.indexer.wait_for_revision(member.copy.revision)
        # allowed: it may read an object that has the chunk
        await member.commit("b", CONTENT, [alone, second, last])
        assert await member.download("b") == (await member.download("b"))

    with_member(tmp_path, scene)


def test_only_one_of_two_conditional_commits_succeeds(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        entry = await member.upload("a", b"one", if_revision=0)
        text = await expect_failure(
            member.upload("a", b"two", if_revision=0), error_pb2.REASON_CHANGED, "if_revision"
        )
        assert f"found revision {entry.address.revision}, expected no such key" in text
        await member.upload("a", b"two", if_revision=entry.address.revision)
        assert (await member.download("a"))[1] == b"two"

    with_member(tmp_path, scene)


def test_retried_commit_is_applied_once(tmp_path: Path) -> None:
    check_retried_commit_is_applied_once(tmp_path)


def test_idle_upload_times_out_and_can_be_resumed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scene(member: Member) -> None:
        data = chunks_of(CONTENT)
        receipts = await member.put(data[:1])
        monkeypatch.setattr(object_service, "IDLE_TIMEOUT_S", 0.05)
        call = member.stub.PutChunks()
        text = await expect_failure(call.read(), error_pb2.REASON_UNAVAILABLE)
        assert "resume within a day, using the receipts" in text
        monkeypatch.setattr(object_service, "IDLE_TIMEOUT_S", 60)
        receipts += await member.put(data[1:])
        await member.commit("a", CONTENT, receipts)
        assert (await member.download("a"))[1] == CONTENT

    with_member(tmp_path, scene)


@reaches("gateway.cluster.storage.objects.object_service.STREAMS_MAX")
def test_streams_above_the_limit_are_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_service, "STREAMS_MAX", 1)

    async def scene(member: Member) -> None:
        call = member.stub.PutChunks()
        await call.write(PutChunksRequest(data=b"1"))
        await call.read()
        # Do not write: the gRPC client loses the error details if a rejection crosses a write.
        await expect_failure(member.stub.PutChunks().read(), error_pb2.REASON_FULL)
        call.cancel()
        await until(lambda: not member.objects.service._streams)
        await member.put([b"2"])

    with_member(tmp_path, scene)


def test_full_disk_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scene(member: Member) -> None:
        monkeypatch.setattr("gateway.disk.free_space.FREE_BYTES_MIN", 1 << 60)
        code, text, fault = await expect_error(member.put([b"1"]))
        assert (code, fault.reason) == (grpc.StatusCode.RESOURCE_EXHAUSTED, error_pb2.REASON_FULL)
        assert "are reserved for measured values" in text
        assert member.objects.status().is_full

    with_member(tmp_path, scene)


def test_a_value_can_be_read_as_a_stream_too(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        write = storage_service_pb2.Write(key="a", value=b"12345")
        await member.storage.Write(storage_service_pb2.WriteRequest(write=write))
        entry, data = await member.download("a", offset=1, length=3)
        assert (entry.value, data) == (b"12345", b"234")

    with_member(tmp_path, scene)


def test_hash_alone_grants_no_access(tmp_path: Path) -> None:
    check_hash_alone_grants_no_access(tmp_path)
