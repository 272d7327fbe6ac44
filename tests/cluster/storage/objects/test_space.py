"""A disk that is short of space is freed of deleted objects at once, but of nothing that is still needed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from gateway.cluster.storage.components import OBJECTS_FULL, OBJECTS_NEARLY_FULL, object_warnings
from gateway.cluster.storage.entries import IDENTITY
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL
from gateway.cluster.storage.generated.object_service_pb2 import DownloadRequest
from gateway.cluster.storage.generated.storage_service_pb2 import DeleteRequest
from gateway.cluster.storage.objects.chunk_files import digest_of
from gateway.cluster.storage.sites.changes import chunks as site_chunks
from gateway.cluster.wire.commands import Delete
from gateway.disk.backup_lock import locked_for_backup
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.free_space import FREE_BYTES_MIN
from tests.cluster.storage.objects.object_rig import expect_failure
from tests.cluster.storage.objects.site import Member, members, until
from tests.cluster.storage.store_engine import StoreEngine

A, B, C = b"a" * 400, b"b" * 400, b"c" * 400


@pytest.fixture(autouse=True)
def disks_of_1000_bytes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def free_bytes(_self: RealFileSystem, directory: Path) -> int:
        member = tmp_path.joinpath(*directory.relative_to(tmp_path).parts[:1])
        return FREE_BYTES_MIN + 1000 - 400 * len(list(member.glob("chunks/*/" + "?" * 64)))

    monkeypatch.setattr(RealFileSystem, "free_bytes", free_bytes)
    monkeypatch.setattr(
        "gateway.cluster.storage.objects.disk.CLAIMED_S", 0
    )  # the simulation has the real one


def run(tmp_path: Path, count: int, scene: Callable[..., Awaitable[None]]) -> None:
    async def main() -> None:
        async with members(tmp_path, count) as cluster:
            await scene(*cluster)

    asyncio.run(main())


async def stored_after_freeing(*cluster: Member) -> list[bytes]:
    """Return the contents that any member still has."""
    for member in cluster:
        await member.copy.catch_up()
        await member.indexer.wait_for_revision(member.copy.revision)
        await member.objects.needs.save()
    for member in cluster:
        await member.objects.space.free()
    return sorted({path.read_bytes() for member in cluster for path in member.chunk_files()})


async def fill_and_delete(member: Member) -> None:
    await member.upload("a", A)
    await member.upload("b", B)
    await member.indexer.wait_for_revision(member.copy.revision)
    await member.storage.Delete(DeleteRequest(key="a"))


def warnings(member: Member) -> list[str]:
    return [text for text in object_warnings(member.objects.status()) if "space" in text]


def test_a_full_disk_warns_at_80_percent_and_takes_uploads_after_a_deletion(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        await member.upload("a", A)
        await member.objects.space.free()
        space = member.objects.status().space
        assert (space.used_bytes, space.free_bytes, warnings(member)) == (400, 600, [])
        await member.upload("b", B)
        await member.objects.space.free()
        assert warnings(member) == [OBJECTS_NEARLY_FULL]
        await expect_failure(member.upload("c", C), REASON_FULL)
        assert warnings(member) == [OBJECTS_FULL]
        await member.indexer.wait_for_revision(member.copy.revision)
        await member.storage.Delete(DeleteRequest(key="a"))
        await until(lambda: not warnings(member))
        await member.upload("c", C)
        assert await stored_after_freeing(member) == [B, C]

    run(tmp_path, 1, scene)


def test_with_enough_space_a_deletion_waits_until_space_is_short_even_across_a_restart(
    tmp_path: Path,
) -> None:
    async def main() -> None:
        async with members(tmp_path, engine=(store := StoreEngine())) as (member,):
            await member.upload("a", A)
            await member.indexer.wait_for_revision(member.copy.revision)
            await member.storage.Delete(DeleteRequest(key="a"))
            assert await stored_after_freeing(member) == [A]
        async with members(tmp_path, engine=store) as (member,):
            await until(lambda: member.objects.status().space)
            assert member.objects.status().space.used_bytes == 400
            await member.upload("b", B)
            assert await stored_after_freeing(member) == [B]

    asyncio.run(main())


def test_another_object_and_a_kept_version_keep_their_chunks(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        await member.upload("same", A)
        await fill_and_delete(member)
        await member.upload("b", A)
        assert await stored_after_freeing(member) == [A, B]
        await member.storage.Delete(DeleteRequest(key="b"))
        assert await stored_after_freeing(member) == [A]

    run(tmp_path, 1, scene)


def test_an_unfinished_upload_at_another_member_keeps_its_chunk_across_a_restart(tmp_path: Path) -> None:
    async def main() -> None:
        async with members(tmp_path, 2, engine=(store := StoreEngine())) as (first, second):
            receipts = await second.put([A])
            await fill_and_delete(first)
            assert await stored_after_freeing(first, second) == [A, B]
        async with members(tmp_path, 2, engine=store) as (first, second):
            assert await stored_after_freeing(first, second) == [A, B]
            await second.commit("late", A, receipts)
            assert (await first.download("late"))[1] == A

    asyncio.run(main())


def test_a_reader_at_another_member_keeps_its_chunks_until_it_ends(tmp_path: Path) -> None:
    async def scene(first: Member, second: Member) -> None:
        await first.upload("a", A)
        download = second.objects.service.Download(DownloadRequest(address={"key": "a"}), None)
        await anext(download)
        await stored_after_freeing(first, second)
        await fill_and_delete(first)
        assert await stored_after_freeing(first, second) == [A, B]
        assert [part.data async for part in download] == [A]
        assert await stored_after_freeing(first, second) == [B]

    run(tmp_path, 2, scene)


def test_a_running_backup_keeps_all_chunks(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        with locked_for_backup(member.directory):
            await fill_and_delete(member)
            assert await stored_after_freeing(member) == [A, B]
            assert "a backup is running" in warnings(member)[-1]
        assert await stored_after_freeing(member) == [B]

    run(tmp_path, 1, scene)


def test_a_chunk_that_another_site_was_told_not_to_send_is_kept(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        await member.upload("a", A)
        exchange = site_chunks.ChunkExchange(member.objects.replicas, None, needs=member.objects.needs)
        assert not (await exchange.handle_lacks("north", site_chunks.Lacks(digest_of(A)))).digests
        await fill_and_delete(member)
        assert await stored_after_freeing(member) == [A, B]
        member.clock.days = 1.1
        assert await stored_after_freeing(member) == [B]

    run(tmp_path, 1, scene)


def test_a_store_without_its_identity_frees_nothing(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        with locked_for_backup(member.directory):
            await fill_and_delete(member)
            await member.copy._engine.change(Delete(IDENTITY))
        assert await stored_after_freeing(member) == [A, B]
        await member.objects.ownership.adopt()
        assert await stored_after_freeing(member) == [B]

    run(tmp_path, 1, scene)
