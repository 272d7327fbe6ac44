"""Chunk replication across members: copy counts, unreachable members and repair of corruption."""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import grpc
import pytest

from gateway.cluster import scrub
from gateway.cluster.storage.generated import error_pb2, storage_service_pb2
from gateway.cluster.storage.objects import repair
from gateway.cluster.storage.objects.chunk_files import ChunkFiles, digest_of
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.members import SERVICE
from gateway.cluster.wire.commands import Delete
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.storage.objects.site import Member, chunks_of, members, until
from tests.cluster.storage.serving import expect_error

pytestmark = pytest.mark.slow

CONTENT = random.Random(5).randbytes((3 << 20) + 5)
DAY_S = 86_400


def with_members(directory: Path, count: int, scene: Callable[..., Awaitable[None]], **settings: Any) -> None:
    async def main() -> None:
        async with members(directory, count, **settings) as cluster:
            await scene(*cluster)

    asyncio.run(main())


def copies(*cluster: Member) -> dict[str, int]:
    """Return the number of copies of each chunk."""
    names = [path.name for member in cluster for path in member.chunk_files()]
    return {name: names.count(name) for name in names}


def corrupt(path: Path) -> None:
    """Flip one bit of a file, like silent disk corruption."""
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 16
    path.write_bytes(data)


async def caught_up(*cluster: Member) -> None:
    for member in cluster:
        await member.copy.catch_up()
        await member.indexer.wait_for_revision(member.copy.revision)


def age(*cluster: Member, days: float) -> None:
    """Backdate all chunks, as if they had not been used for `days`."""
    timestamp = time.time() - days * DAY_S
    for member in cluster:
        for path in member.chunk_files():
            os.utime(path, (timestamp, timestamp))


def test_each_chunk_is_on_as_many_members_as_configured(tmp_path: Path) -> None:
    async def scene(*cluster: Member) -> None:
        await cluster[0].upload("a", CONTENT)
        assert set(copies(*cluster).values()) == {2}
        for member in cluster:  # regardless of where the chunks are
            assert (await member.download("a"))[1] == CONTENT
        assert set(copies(*cluster).values()) == {2}

    with_members(tmp_path, 3, scene)


def test_another_member_substitutes_for_an_unreachable_one(tmp_path: Path) -> None:
    async def scene(*cluster: Member) -> None:
        first, second, third = cluster
        await second.stop()
        receipts = await first.put(chunks_of(CONTENT))
        assert set(copies(first, third).values()) == {2}
        await first.stop()  # the upload continues at another member
        code, text, fault = await expect_error(third.commit("a", CONTENT, receipts))
        assert (code, fault.reason) == (grpc.StatusCode.UNAVAILABLE, error_pb2.REASON_UNAVAILABLE)
        assert "stored on only 1 of the required 2 members" in text

    with_members(tmp_path, 3, scene)


def test_upload_succeeds_with_only_copies_min_members(tmp_path: Path) -> None:
    async def scene(first: Member, second: Member) -> None:
        await second.stop()
        await first.upload("a", CONTENT)
        assert (await first.download("a"))[1] == CONTENT
        assert first.objects.status().members_away == ("2",)

    with_members(tmp_path, 2, scene, copies=2, copies_min=1)


def test_returned_member_is_no_longer_reported_as_away(tmp_path: Path) -> None:
    async def scene(first: Member, _second: Member) -> None:
        first.objects.members.others()[0].away_since_ns = 1
        assert first.objects.status().members_away == ("2",)
        await first.objects.members.ping_all()
        assert first.objects.status().members_away == ()

    with_members(tmp_path, 2, scene)


def test_upload_resumes_at_another_member(tmp_path: Path) -> None:
    async def scene(*cluster: Member) -> None:
        data = chunks_of(CONTENT)
        receipts = [(await cluster[number % 3].put([chunk]))[0] for number, chunk in enumerate(data)]
        await cluster[0].stop()
        await cluster[1].commit("a", CONTENT, receipts)
        assert set(copies(*cluster[1:]).values()) == {2}
        assert (await cluster[2].download("a"))[1] == CONTENT

    with_members(tmp_path, 3, scene)


def test_flipped_byte_is_detected_repaired_and_counted(tmp_path: Path) -> None:
    """See minio/minio#3960, where the corruption is never repaired."""

    async def scene(first: Member, second: Member) -> None:
        await first.upload("a", CONTENT)
        good = [path.read_bytes() for path in first.chunk_files()]
        corrupt(first.chunk_files()[0])
        assert (await first.download("a"))[1] == CONTENT
        corrupt(first.chunk_files()[1])
        corrupt(second.chunk_files()[2])
        for member in (first, second):
            assert await scrub.scrub(member.objects.replicas)
        assert [path.read_bytes() for member in (first, second) for path in member.chunk_files()] == good * 2
        counts = [(node.objects.status().damaged, node.objects.status().mended) for node in (first, second)]
        assert counts == [(2, 2), (1, 1)]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scrub, "BYTES_PER_S", 1 << 40)
        with_members(tmp_path, 2, scene)


def test_chunk_corrupted_before_the_commit_is_repaired_first(tmp_path: Path) -> None:
    async def scene(first: Member, second: Member) -> None:
        data = chunks_of(CONTENT)
        # two streams, so the commit rereads the chunks
        receipts = [*await first.put(data[:1]), *await first.put(data[1:])]
        corrupt(next(path for path in first.chunk_files() if path.name == receipts[1].sha256.hex()))
        await first.commit("a", CONTENT, receipts)
        assert first.objects.status().mended == 1
        assert copies(first) == copies(second)

    with_members(tmp_path, 2, scene)


def test_missing_chunks_are_replicated_and_lost_ones_reported(tmp_path: Path) -> None:
    async def scene(*cluster: Member) -> None:
        await cluster[0].upload("a", CONTENT)
        await caught_up(*cluster)
        for path in cluster[0].chunk_files():  # as if the disk had been replaced
            path.unlink()
        assert set(copies(*cluster).values()) == {1}
        for member in cluster:
            await member.objects.repair.repair()
        assert set(copies(*cluster).values()) == {2}
        name = next(iter(copies(*cluster)))
        for member in cluster:
            for path in member.chunk_files():
                if path.name == name:
                    path.unlink()
        await cluster[0].objects.upkeep.sweep()
        assert cluster[0].objects.status().lost == 1
        assert cluster[0].objects.status().lost_keys == ("a",)

    with_members(tmp_path, 3, scene)


def test_the_loss_of_a_last_copy_does_not_count_as_a_repair(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repair, "CHECK_EVERY_S", DAY_S)  # a real repair would count

    async def scene(*cluster: Member) -> None:
        await cluster[0].upload("a", CONTENT)
        await caught_up(*cluster)
        census, counts = cluster[0].objects.census, []
        for paths in (cluster[0].chunk_files(), cluster[1].chunk_files()[:1]):
            for path in paths:
                path.unlink()
            await census.count_all()
            count = census.result()
            counts.append((count.missing, count.repaired))
        chunks = len(copies(*cluster))
        assert counts == [(chunks + 1, 0), (chunks, 0)]

    with_members(tmp_path, 2, scene)


def test_health_names_an_object_whose_last_copy_is_found_damaged(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        await member.upload("a", b"content")
        await member.objects.census.count_all()
        corrupt(member.chunk_files()[0])
        await expect_error(member.download("a"))
        await until(lambda: member.objects.status().lost_keys == ("a",))

    with_members(tmp_path, 1, scene)


def test_a_member_that_is_away_for_an_hour_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scene(first: Member, second: Member, third: Member) -> None:
        await first.upload("a", CONTENT)
        await caught_up(first, second, third)
        await first.stop()
        for member in (second, third):
            await member.objects.repair.repair()
        assert set(copies(second, third).values()) == {1}
        monkeypatch.setattr("gateway.cluster.storage.objects.members.MEMBER_GRACE_S", 0)
        for member in (second, third):
            await member.objects.repair.repair()
        assert set(copies(second, third).values()) == {2}

    with_members(tmp_path, 3, scene)


def test_surplus_copies_are_removed_one_by_one(tmp_path: Path) -> None:
    async def scene(*cluster: Member) -> None:
        await cluster[0].upload("a", CONTENT)
        await caught_up(*cluster)
        for member in cluster:
            for path in cluster[0].chunk_files():
                member.objects.disk.files.keep(bytes.fromhex(path.name), path.read_bytes())
        age(*cluster, days=2)
        for member in cluster:
            await member.objects.upkeep.sweep()
        assert set(copies(*cluster).values()) == {2}

    with_members(tmp_path, 3, scene)


def test_unused_chunks_are_removed_after_a_day_unless_touched(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        await member.upload("a", b"kept")
        await member.put([b"sent"])
        await member.upload("b", b"deleted")
        await member.storage.Delete(storage_service_pb2.DeleteRequest(key="b"))
        age(member, days=30)
        await member.objects.upkeep.sweep()  # this sweep marks them as unused
        assert len(member.chunk_files()) == 3
        member.clock.days = 2
        receipts = await member.put([b"sent"])
        age(member, days=0)
        os.utime(next(path for path in member.chunk_files() if path.read_bytes() == b"sent"), (1e10, 1e10))
        await member.objects.upkeep.sweep()
        assert len(member.chunk_files()) == 2
        await member.commit("c", b"sent", receipts)
        assert (await member.download("c"))[1] == b"sent"
        assert (await member.download("a"))[1] == b"kept"

    with_members(tmp_path, 1, scene)


def test_manually_deleted_object_leaves_no_internal_keys(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        for content in (b"one", b"two"):
            await member.upload("a", content)
        await member.upload("b", b"locked", lock_for={"seconds": 60})
        await member.upload("c", b"stays", lock_for={"seconds": 60})
        for key in (b"a", b"b"):  # as `gateway cluster delete` does
            await member.copy._engine.change(Delete(key))
        await member.copy.catch_up()
        await member.objects.upkeep.tidy()
        await member.copy.catch_up()
        remaining = [
            key for key, _ in member.copy.range(b"\0") if key[:6] not in {b"\0keys/", b"\0membe", b"\0objec"}
        ]
        assert remaining == [b"\0details/c", b"\0locks/c", b"c"]

    with_members(tmp_path, 1, scene)


def test_only_members_may_request_chunks(tmp_path: Path) -> None:
    async def scene(first: Member, _second: Member) -> None:
        receipts = await first.put([b"secret"])
        for method, request in (("Read", receipts[0].sha256), ("Keep", b"1"), ("Has", b""), ("Claim", b"")):
            call = first.channel.unary_unary(f"/{SERVICE}/{method}")
            with pytest.raises(grpc.aio.AioRpcError) as failed:
                await call(request, metadata=(("edge-gateway-member-bin", bytes(32)),))
            assert failed.value.code() is grpc.StatusCode.UNAUTHENTICATED

    with_members(tmp_path, 2, scene)


def test_damage_is_known_after_a_restart_until_the_chunk_is_intact(tmp_path: Path) -> None:
    async def run() -> None:
        digest = digest_of(b"content")
        path = tmp_path / digest.hex()[:2] / digest.hex()

        async def start(stack: ExitStack) -> ChunkDisk:
            disk = stack.enter_context(closing(ChunkDisk(ChunkFiles(tmp_path, RealFileSystem()))))
            await disk.prepare()
            return disk

        with ExitStack() as stack:
            disk = await start(stack)
            await disk.keep(digest, b"content")
            path.write_bytes(b"damaged")
            assert await disk.read(digest) is None
            assert await (await start(stack)).has([digest]) == set()
            path.write_bytes(b"content")
            assert await (await start(stack)).read(digest) == b"content"
            assert await (await start(stack)).has([digest]) == {digest}

    asyncio.run(run())
