"""Chunks on several members: as many copies as configured, others for those that are away, damage mended."""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import grpc
import pytest

from gateway.cluster.storage.generated import error_pb2, storage_service_pb2
from gateway.cluster.storage.objects import upkeep
from gateway.cluster.storage.objects.members import SERVICE
from gateway.cluster.wire.commands import Delete
from tests.cluster.storage.objects.site import Member, chunks_of, members
from tests.cluster.storage.serving import refusal

CONTENT = random.Random(5).randbytes((3 << 20) + 5)
DAY_S = 86_400


def with_members(directory: Path, count: int, scene: Callable[..., Awaitable[None]], **settings: Any) -> None:
    async def main() -> None:
        async with members(directory, count, **settings) as there:
            await scene(*there)

    asyncio.run(main())


def copies(*there: Member) -> dict[str, int]:
    """Of each chunk."""
    names = [path.name for member in there for path in member.chunk_files()]
    return {name: names.count(name) for name in names}


def spoil(path: Path) -> None:
    """One bit, as a disk does it: nothing tells of it."""
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 16
    path.write_bytes(data)


async def caught_up(*there: Member) -> None:
    for member in there:
        await member.copy.catch_up()
        await member.indexer.reach(member.copy.revision)


def age(*there: Member, days: float) -> None:
    """As if nobody had counted on any chunk for so long."""
    when = time.time() - days * DAY_S
    for member in there:
        for path in member.chunk_files():
            os.utime(path, (when, when))


def test_each_chunk_is_on_as_many_members_as_configured(tmp_path: Path) -> None:
    async def scene(*there: Member) -> None:
        await there[0].upload("a", CONTENT)
        assert set(copies(*there).values()) == {2}
        for member in there:  # wherever the chunks are
            assert (await member.download("a"))[1] == CONTENT
        assert set(copies(*there).values()) == {2}

    with_members(tmp_path, 3, scene)


def test_another_member_stands_in_for_one_that_is_away(tmp_path: Path) -> None:
    async def scene(*there: Member) -> None:
        first, second, third = there
        await second.stop()
        receipts = await first.put(chunks_of(CONTENT))
        assert set(copies(first, third).values()) == {2}
        await first.stop()  # the upload goes on with another one
        code, text, fault = await refusal(third.commit("a", CONTENT, receipts))
        assert (code, fault.reason) == (grpc.StatusCode.UNAVAILABLE, error_pb2.REASON_UNAVAILABLE)
        assert "1 of 2 members have the chunk" in text

    with_members(tmp_path, 3, scene)


def test_with_too_few_members_it_is_as_configured(tmp_path: Path) -> None:
    async def scene(first: Member, second: Member) -> None:
        await second.stop()
        await first.upload("a", CONTENT)
        assert (await first.download("a"))[1] == CONTENT
        assert first.objects.status().members_away == ("2",)

    with_members(tmp_path, 2, scene, copies=2, copies_min=1)


def test_a_member_that_has_come_again_is_no_longer_told_as_away(tmp_path: Path) -> None:
    async def scene(first: Member, _second: Member) -> None:
        first.objects.members.others()[0].away_since_ns = 1
        assert first.objects.status().members_away == ("2",)
        await first.objects.upkeep.greet()
        assert first.objects.status().members_away == ()

    with_members(tmp_path, 2, scene)


def test_an_upload_goes_on_at_another_member(tmp_path: Path) -> None:
    async def scene(*there: Member) -> None:
        data = chunks_of(CONTENT)
        receipts = [(await there[number % 3].put([chunk]))[0] for number, chunk in enumerate(data)]
        await there[0].stop()
        await there[1].commit("a", CONTENT, receipts)
        assert set(copies(*there[1:]).values()) == {2}
        assert (await there[2].download("a"))[1] == CONTENT

    with_members(tmp_path, 3, scene)


def test_a_flipped_byte_is_found_mended_and_counted(tmp_path: Path) -> None:
    """As in minio/minio#3960, where it stays."""

    async def scene(first: Member, second: Member) -> None:
        await first.upload("a", CONTENT)
        good = [path.read_bytes() for path in first.chunk_files()]
        spoil(first.chunk_files()[0])
        assert (await first.download("a"))[1] == CONTENT
        spoil(first.chunk_files()[1])
        spoil(second.chunk_files()[2])
        for member in (first, second):
            await member.objects.upkeep.scrub()
        assert [path.read_bytes() for member in (first, second) for path in member.chunk_files()] == good * 2
        found = [(one.objects.status().damaged, one.objects.status().mended) for one in (first, second)]
        assert found == [(2, 2), (1, 1)]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(upkeep, "SCRUB_BYTES_PER_S", 1 << 40)
        with_members(tmp_path, 2, scene)


def test_a_chunk_that_was_damaged_before_the_commit_is_mended_first(tmp_path: Path) -> None:
    async def scene(first: Member, second: Member) -> None:
        data = chunks_of(CONTENT)
        receipts = [*await first.put(data[:1]), *await first.put(data[1:])]  # cut in between: read again
        spoil(next(path for path in first.chunk_files() if path.name == receipts[1].sha256.hex()))
        await first.commit("a", CONTENT, receipts)
        assert first.objects.status().mended == 1
        assert copies(first) == copies(second)

    with_members(tmp_path, 2, scene)


def test_missing_chunks_are_brought_and_lost_ones_told(tmp_path: Path) -> None:
    async def scene(*there: Member) -> None:
        await there[0].upload("a", CONTENT)
        await caught_up(*there)
        for path in there[0].chunk_files():  # another disk was put in
            path.unlink()
        assert set(copies(*there).values()) == {1}
        for member in there:
            await member.objects.upkeep.sweep()
        assert set(copies(*there).values()) == {2}
        name = next(iter(copies(*there)))
        for member in there:
            for path in member.chunk_files():
                if path.name == name:
                    path.unlink()
        await there[0].objects.upkeep.sweep()
        assert there[0].objects.status().lost == 1

    with_members(tmp_path, 3, scene)


def test_a_member_that_is_away_for_an_hour_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scene(first: Member, second: Member, third: Member) -> None:
        await first.upload("a", CONTENT)
        await caught_up(first, second, third)
        await first.stop()
        for member in (second, third):
            await member.objects.upkeep.sweep()
        assert set(copies(second, third).values()) == {1}
        monkeypatch.setattr(upkeep, "AWAY_S", 0)
        for member in (second, third):
            await member.objects.upkeep.sweep()
        assert set(copies(second, third).values()) == {2}

    with_members(tmp_path, 3, scene)


def test_more_copies_than_needed_go_one_by_one(tmp_path: Path) -> None:
    async def scene(*there: Member) -> None:
        await there[0].upload("a", CONTENT)
        await caught_up(*there)
        for member in there:
            for path in there[0].chunk_files():
                member.objects.disk.files.keep(bytes.fromhex(path.name), path.read_bytes())
        age(*there, days=2)
        for member in there:
            await member.objects.upkeep.sweep()
        assert set(copies(*there).values()) == {2}

    with_members(tmp_path, 3, scene)


def test_unused_chunks_go_after_a_day_and_never_while_somebody_counts_on_them(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        await member.upload("a", b"kept")
        await member.put([b"sent"])
        await member.upload("b", b"deleted")
        await member.storage.Delete(storage_service_pb2.DeleteRequest(key="b"))
        age(member, days=30)
        await member.objects.upkeep.sweep()  # from here on they are known as unused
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


def test_nothing_is_left_of_an_object_that_was_deleted_by_hand(tmp_path: Path) -> None:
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
        own = [key for key, _ in member.copy.range(b"\0") if key[:6] not in {b"\0keys/", b"\0membe"}]
        assert own == [b"\0details/c", b"\0locks/c", b"c"]

    with_members(tmp_path, 1, scene)


def test_only_members_may_ask_for_chunks(tmp_path: Path) -> None:
    async def scene(first: Member, _second: Member) -> None:
        receipts = await first.put([b"secret"])
        for method, request in (("Read", receipts[0].sha256), ("Keep", b"1"), ("Has", b""), ("Claim", b"")):
            call = first.channel.unary_unary(f"/{SERVICE}/{method}")
            with pytest.raises(grpc.aio.AioRpcError) as failed:
                await call(request, metadata=(("edge-gateway-member-bin", bytes(32)),))
            assert failed.value.code() is grpc.StatusCode.UNAUTHENTICATED

    with_members(tmp_path, 2, scene)
