"""Objects over gRPC: streams of chunks, versions, retention, and everything that can be wrong with them."""

from __future__ import annotations

import asyncio
import hashlib
import random
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import grpc
import pytest

from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.generated import error_pb2, storage_service_pb2
from gateway.cluster.storage.generated.entry_pb2 import LabelValue, WriteIdentity
from gateway.cluster.storage.generated.object_service_pb2 import (
    ChunkReceipt,
    CommitRequest,
    ListVersionsRequest,
    PutChunksRequest,
)
from gateway.cluster.storage.objects import object_service
from tests.cluster.storage.objects.site import Member, chunks_of, members, until
from tests.cluster.storage.serving import refusal
from tests.declared_limits import reaches

CONTENT = random.Random(3).randbytes((5 << 19) + 11)  # two and a half chunks
Scene = Callable[[Member], Awaitable[None]]


def with_member(directory: Path, scene: Scene, **options: Any) -> None:
    async def main() -> None:
        async with members(directory, **options) as (member,):
            await scene(member)

    asyncio.run(main())


async def refused(call: Awaitable[Any], reason: int, field: str = "") -> str:
    """The text of a refusal."""
    code, text, fault = await refusal(call)
    assert (fault.reason, fault.field) == (reason, field), (code, text)
    return text


def test_an_object_comes_back_as_it_was(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        entry = await member.upload("pictures/1", CONTENT, content_type="image/png")
        assert (entry.object.size, entry.content_type) == (len(CONTENT), "image/png")
        assert entry.object.sha256 == hashlib.sha256(CONTENT).digest()
        assert await member.download("pictures/1") == (entry, CONTENT)
        for offset, length in ((0, 1), (1 << 20, 5), ((1 << 20) - 2, 4), (len(CONTENT), 1), (7, 3 << 20)):
            _, found = await member.download("pictures/1", offset=offset, length=length)
            assert found == CONTENT[offset : offset + length]
        await member.upload("pictures/empty", b"")
        assert (await member.download("pictures/empty"))[1] == b""
        await refused(member.download("pictures/1", offset=-1), error_pb2.REASON_INVALID, "offset")
        await refused(
            member.download("pictures/1", offset=len(CONTENT) + 1), error_pb2.REASON_INVALID, "offset"
        )
        await refused(member.download("pictures/2"), error_pb2.REASON_NOT_FOUND, "address.key")

    with_member(tmp_path, scene)


def test_an_object_is_found_by_its_labels(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        labels = {"result": LabelValue(text="failed"), "line": LabelValue(integer=3)}
        entry = await member.upload("pictures/1", CONTENT, labels=labels)
        await member.upload("pictures/2", CONTENT, labels={"line": LabelValue(integer=4)})
        condition = storage_service_pb2.LabelCondition(
            label="line", comparison=storage_service_pb2.COMPARISON_EQUAL, value=labels["line"]
        )
        request = storage_service_pb2.QueryRequest(
            filter=storage_service_pb2.Filter(label=condition), min_revision=entry.address.revision
        )
        found = await member.storage.Query(request)
        assert list(found.entries) == [entry]
        assert found.revision >= entry.address.revision
        request.min_revision = 10**6
        for timeout_s in (0.5, 2, 9):  # it is said in the last tenth, which a busy machine may miss
            call = member.storage.Query(request, timeout=timeout_s)
            if await call.code() is not grpc.StatusCode.DEADLINE_EXCEEDED:
                break
        text = await refused(call, error_pb2.REASON_UNAVAILABLE, "min_revision")
        assert "expected 1000000" in text

    with_member(tmp_path, scene)


@pytest.mark.parametrize("bytes_max", [1 << 20, 100])  # as with manifests too large for one transaction
def test_older_versions_stay_until_there_are_too_many(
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
            found = await download_revision(member, "recipe", entry.address.revision)
            assert found == content
        await refused(
            download_revision(member, "recipe", entries[0].address.revision),
            error_pb2.REASON_NOT_FOUND,
            "address.revision",
        )
        await member.storage.Delete(storage_service_pb2.DeleteRequest(key="recipe"))
        await refused(
            member.stub.ListVersions(ListVersionsRequest(key="recipe")), error_pb2.REASON_NOT_FOUND, "key"
        )
        await member.copy.catch_up()
        assert [key for key, _ in member.copy.range(b"\0versions/", b"\0versions0")] == []

    with_member(tmp_path, scene, versions=2)


async def download_revision(member: Member, key: str, revision: int) -> bytes:
    return (await member.download(key, address={"revision": revision}))[1]


def test_a_locked_object_stays_and_one_with_an_end_goes(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        await member.upload("film", b"locked", lock_for={"seconds": 3600}, keep_for={"seconds": 7200})
        write = storage_service_pb2.Write(key="film", value=b"")
        for call in (
            member.upload("film", b"other"),
            member.storage.Write(storage_service_pb2.WriteRequest(write=write)),
            member.storage.Delete(storage_service_pb2.DeleteRequest(key="film")),
        ):
            assert "film is locked" in await refused(call, error_pb2.REASON_DENIED, "key")
        await member.upload("note", b"short", keep_for={"nanos": 1_000_000})
        await member.upload("mark", b"unlocked", lock_for={"nanos": 1_000_000})
        await asyncio.sleep(0.01)
        await member.upload("mark", b"replaced")
        await member.indexer.reach(await member.copy._engine.confirm())
        await member.objects.upkeep.end_objects()
        await member.copy.catch_up()
        assert [member.copy.get(key) is None for key in (b"film", b"note", b"mark")] == [False, True, False]
        await refused(
            member.upload("film", b"", lock_for={"seconds": 2}, keep_for={"seconds": 1}),
            error_pb2.REASON_INVALID,
            "keep_for",
        )

    with_member(tmp_path, scene)


def test_only_what_was_sent_and_fits_becomes_an_object(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        receipts = await member.put(chunks_of(CONTENT))
        first, second, last = receipts
        forged = ChunkReceipt.FromString(first.SerializeToString())
        forged.kept_until.seconds += 1
        alone = ChunkReceipt(sha256=first.sha256, size=first.size)
        invalid = error_pb2.REASON_INVALID
        for chunks, field, words in (
            ([second, first, last], "sha256", "in this order"),
            ([first, last, second], "chunks[1].size", "only the last one may be smaller"),
            ([first, second], "sha256", "in this order"),
            ([first] * 16_385, "chunks", "at most 16384"),
            ([forged, second, last], "chunks[0]", "no receipt that holds"),
            ([first, alone, last], "chunks[1]", "expected one that this application got from PutChunks"),
            ([first, ChunkReceipt(sha256=b"x", size=5)], "chunks[1].sha256", "expected 32"),
        ):
            assert words in await refused(member.commit("a", CONTENT, chunks), invalid, field)
        for fields, field in (
            ({"sha256": b"x"}, "sha256"),
            ({"sha256": bytes(32)}, "sha256"),
            ({"labels": {"@size": LabelValue(text="1")}}, "labels[@size]"),
            ({"keep_for": {"seconds": -1}}, "keep_for"),
            ({"if_revision": -1}, "if_revision"),
        ):
            await refused(member.commit("a", CONTENT, receipts, **fields), invalid, field)
        await refused(member.commit("", CONTENT, receipts), invalid, "key")
        await refused(member.put([b""]), invalid, "data")
        await refused(member.put([bytes(CHUNK_BYTES + 1)]), invalid, "data")
        assert len(member.copy) == 2  # nothing but the members' key and the record of this one
        await member.commit("a", CONTENT, receipts)
        await member.copy.catch_up()
        await member.indexer.reach(member.copy.revision)
        await member.commit("b", CONTENT, [alone, second, last])  # it may read an object that has the chunk
        assert await member.download("b") == (await member.download("b"))

    with_member(tmp_path, scene)


def test_two_who_write_the_same_key_do_not_both_win(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        entry = await member.upload("a", b"one", if_revision=0)
        text = await refused(
            member.upload("a", b"two", if_revision=0), error_pb2.REASON_CHANGED, "if_revision"
        )
        assert f"found revision {entry.address.revision}, expected no such key" in text
        await member.upload("a", b"two", if_revision=entry.address.revision)
        assert (await member.download("a"))[1] == b"two"

    with_member(tmp_path, scene)


def test_a_repeated_commit_is_done_once(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        session = (await member.storage.OpenSession(storage_service_pb2.OpenSessionRequest())).session
        identity = WriteIdentity(session=session, serial=1)
        receipts = await member.put([b"one"])
        first = await member.commit("a", b"one", receipts, identity=identity, if_revision=0)
        again = await member.commit("a", b"one", receipts, identity=identity, if_revision=0)
        assert again.address == first.address
        assert again.created_revision == first.created_revision
        versions = await member.stub.ListVersions(ListVersionsRequest(key="a"))
        assert [entry.address for entry in versions.entries] == [first.address]

    with_member(tmp_path, scene)


def test_an_upload_that_stands_still_is_ended_and_goes_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scene(member: Member) -> None:
        data = chunks_of(CONTENT)
        receipts = await member.put(data[:1])
        monkeypatch.setattr(object_service, "IDLE_S", 0.05)
        call = member.stub.PutChunks()
        text = await refused(call.read(), error_pb2.REASON_UNAVAILABLE)
        assert "go on with the receipts" in text
        monkeypatch.setattr(object_service, "IDLE_S", 60)
        receipts += await member.put(data[1:])
        await member.commit("a", CONTENT, receipts)
        assert (await member.download("a"))[1] == CONTENT

    with_member(tmp_path, scene)


@reaches("gateway.cluster.storage.objects.object_service.STREAMS_MAX")
def test_more_streams_than_fit_the_memory_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(object_service, "STREAMS_MAX", 1)

    async def scene(member: Member) -> None:
        call = member.stub.PutChunks()
        await call.write(PutChunksRequest(data=b"1"))
        await call.read()
        # Nothing is written: gRPC's client loses the reason of a refusal that crosses a write.
        await refused(member.stub.PutChunks().read(), error_pb2.REASON_FULL)
        call.cancel()
        await until(lambda: not member.objects.service._streams)
        await member.put([b"2"])

    with_member(tmp_path, scene)


def test_a_full_disk_is_told_as_such(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scene(member: Member) -> None:
        monkeypatch.setattr("gateway.disk.room.FREE_BYTES_MIN", 1 << 60)
        code, text, fault = await refusal(member.put([b"1"]))
        assert (code, fault.reason) == (grpc.StatusCode.RESOURCE_EXHAUSTED, error_pb2.REASON_FULL)
        assert "stay free for measured values" in text
        assert member.objects.status().is_full

    with_member(tmp_path, scene)


def test_a_value_can_be_read_as_a_stream_too(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        write = storage_service_pb2.Write(key="a", value=b"12345")
        await member.storage.Write(storage_service_pb2.WriteRequest(write=write))
        entry, found = await member.download("a", offset=1, length=3)
        assert (entry.value, found) == (b"12345", b"234")

    with_member(tmp_path, scene)


class Caller:
    quota_bytes = 0

    def __init__(self, name: str) -> None:
        self.name = name

    def may_read(self, key: str) -> bool:
        return key.startswith(f"{self.name}/")


class NameJudge:
    """Believes what the metadata say."""

    def admit(self, _method: str, _request: Any, context: Any) -> Caller:
        return Caller(dict(context.invocation_metadata())["name"])

    def judge(self, _method: str, _request: Any, _application: Any, _context: Any) -> None:
        """Allow everything."""

    def readmit(self, _method: str, _request: Any, _application: Any, _answer: Any) -> float:
        return 0.0


def test_a_hash_alone_opens_nothing(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        async def put(name: str) -> ChunkReceipt:
            call = member.stub.PutChunks(metadata=(("name", name),))
            await call.write(PutChunksRequest(data=b"secret"))
            receipt: ChunkReceipt = (await call.read()).receipt
            await call.done_writing()
            return receipt

        async def commit(name: str, key: str, receipt: ChunkReceipt) -> None:
            whole = hashlib.sha256(b"secret").digest()
            request = CommitRequest(key=key, chunks=[receipt], sha256=whole)
            await member.stub.Commit(request, metadata=(("name", name),))

        receipt = await put("ward")
        await commit("ward", "ward/1", receipt)
        await member.copy.catch_up()
        await member.indexer.reach(member.copy.revision)
        alone = ChunkReceipt(sha256=receipt.sha256, size=receipt.size)
        for given in (receipt, alone):  # somebody else's receipt is no better than none
            text = await refused(commit("thief", "thief/1", given), error_pb2.REASON_INVALID, "chunks[0]")
            assert "expected one that this application got from PutChunks" in text
        await commit("ward", "ward/2", alone)
        await commit("thief", "thief/1", await put("thief"))  # who has the bytes may keep them
        await member.copy.catch_up()
        for name, found in (("ward", ["ward/1", "ward/2"]), ("thief", ["thief/1"])):
            query = storage_service_pb2.QueryRequest(min_revision=member.copy.revision)
            page = await member.storage.Query(query, metadata=(("name", name),))
            assert [entry.address.key for entry in page.entries] == found

    with_member(tmp_path, scene, judge=NameJudge())
