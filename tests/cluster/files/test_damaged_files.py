"""A file that is damaged or lost on a member's disk is never served, and can be replaced."""

from __future__ import annotations

import asyncio
import hashlib
import random
from contextlib import asynccontextmanager

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.threads import Worker
from gateway.cluster.cache.file_copies import FileCopies
from gateway.cluster.client import ClusterClient, NoAnswer
from gateway.cluster.config import ClusterSection
from gateway.cluster.embedded.object_copies import StillMovingError, move_files
from gateway.cluster.embedded.status import member_health, member_view
from gateway.cluster.files.checked_contents import BLOCK_BYTES, CheckedContents
from gateway.cluster.files.contents import Contents
from gateway.cluster.files.file_exchange import FileExchange
from gateway.cluster.remote.link import open_link
from gateway.cluster.scrub import scrub
from gateway.cluster.wire.files import FileReference
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.in_process_cluster import GROUP, NAME, InProcessCluster
from tests.support.timeouts import scaled_timeout

DATA = random.Random(1).randbytes(2 * BLOCK_BYTES + 100)
FILE = FileReference(hashlib.sha256(DATA).hexdigest(), len(DATA))
FLIPPED = DATA[:-1] + bytes([DATA[-1] ^ 1])
DAMAGE = {
    "flipped": FLIPPED,
    "truncated": DATA[:1000],
    "truncated at a block": DATA[:BLOCK_BYTES],
    "empty": b"",
    "extended": DATA + b"x",
}


@pytest.mark.parametrize("was_read", [False, True])
@pytest.mark.parametrize("damage", DAMAGE)
def test_damaged_bytes_are_never_returned(tmp_path, damage, was_read):
    contents, reported = Contents(tmp_path, RealFileSystem()), []
    checked = CheckedContents(contents, reported.append)
    contents.path(FILE.digest).write_bytes(DATA)
    if was_read:
        for offset, count in ((0, 1), (BLOCK_BYTES - 1, 2), (5, len(DATA)), (len(DATA), 9)):
            assert checked.read(FILE.digest, offset, count) == DATA[offset : offset + count]
    contents.path(FILE.digest).write_bytes(DAMAGE[damage])
    assert checked.read(FILE.digest, len(DATA) - 10, 10) is None
    assert (reported, contents.size(FILE.digest)) == ([FILE.digest], None)
    assert (tmp_path / f"{FILE.digest}.damaged").read_bytes() == DAMAGE[damage]


@asynccontextmanager
async def cluster_with_file(folder, count):
    """Yield the members, which all have the file, and a client of member 1 with a very long timeout."""
    async with asyncio.timeout(scaled_timeout(60)), InProcessCluster(folder, count=count) as members:
        members.start()
        await members.wait_for_leader()
        client = ClusterClient(NAME, {1: members.addresses[1]}, clock=SystemClock(), patience_s=3600)
        try:
            assert await client.keep_file(FILE, 0, DATA) is None
            await members.put(await members.wait_for_leader(), "manual", FILE.line())
            for member in members.running.values():
                await member.files.ensure_local(FILE)
            yield members, client
        finally:
            await client.close()


@pytest.mark.integration
@pytest.mark.parametrize("is_deleted", [False, True])
def test_without_an_intact_copy_a_read_fails_and_the_file_is_accepted_again(tmp_path, is_deleted):
    async def scenario():
        async with cluster_with_file(tmp_path, 1) as (members, client):
            files = members.running[1].files
            path = files.contents.path(FILE.digest)
            path.write_bytes(FLIPPED)
            if is_deleted:
                path.unlink()
            with pytest.raises(NoAnswer, match="has an intact copy of this file"):
                await client.read_file(FILE, 0, FILE.size)
            await members.until(lambda: "is missing 1 file" in str(files.warnings()), "a warning")
            assert await client.keep_file(FILE, 0, b"") == 0
            assert await client.keep_file(FILE, 0, DATA) is None
            assert await client.read_file(FILE, 0, FILE.size) == DATA
            await members.until(lambda: "is missing" not in str(files.warnings()), "the warning to clear")
            await members.until(lambda: not path.with_suffix(".damaged").exists(), "the cleanup")

    asyncio.run(scenario())


@pytest.mark.integration
def test_a_damaged_file_is_replaced_from_another_member(tmp_path):
    async def scenario():
        async with cluster_with_file(tmp_path, 3) as (members, client):
            for number in (1, 2):
                members.running[number].files.contents.path(FILE.digest).write_bytes(FLIPPED)
            assert await client.read_file(FILE, 0, FILE.size) == DATA
            files = members.running[1].files
            assert "a damaged file was found" in str(files.warnings())
            files.contents.path(FILE.digest).write_bytes(DATA[:9])
            await files.ensure_local(FILE)  # as `gateway cluster get` does
            assert files.contents.path(FILE.digest).read_bytes() == DATA

    asyncio.run(scenario())


def test_a_damaged_copy_in_a_cache_is_fetched_again_and_a_wrong_size_is_an_error(tmp_path):
    async def scenario():
        async with cluster_with_file(tmp_path, 1) as (members, client):
            worker, clock = Worker("files"), SystemClock()
            contents = Contents(tmp_path / "copies", RealFileSystem())

            def link(node):
                return open_link(NAME, node, places=members.addresses, clock=clock, tls=None)

            exchange = FileExchange(contents, lambda: [1], link, worker=worker, clock=clock)
            copies = FileCopies(
                contents, exchange, bytes_max=lambda: 10**6, worker=worker, member_contents=None
            )
            await copies.ensure_local(FILE)
            contents.path(FILE.digest).write_bytes(FLIPPED)
            await copies.ensure_local(FILE)
            copies.close()
            assert [path.read_bytes() for path in contents.directory.iterdir()] == [DATA]
            with pytest.raises(NoAnswer, match="is shorter than"):
                await client.read_file(FileReference(FILE.digest, FILE.size + 1), FILE.size, 1)

    asyncio.run(scenario())


@pytest.mark.integration
def test_the_scrub_replaces_a_damaged_file_that_is_never_read(tmp_path):
    async def scenario():
        async with cluster_with_file(tmp_path, 3) as (members, _):
            files = members.running[2].files
            await members.until(lambda: members.running[2].member(1).store.files, "the key")
            path = files.contents.path(FILE.digest)
            path.write_bytes(FLIPPED)
            assert await scrub(files)
            assert "a damaged file was found" in str(files.warnings())
            await members.until(lambda: path.exists() and path.read_bytes() == DATA, "an intact copy")

    asyncio.run(scenario())


@pytest.mark.integration
def test_a_removal_waits_for_a_file_that_only_the_member_has(tmp_path):
    async def scenario():
        async with cluster_with_file(tmp_path, 3) as (members, _):
            exchange = members.running[1].files.exchange
            paths = [members.running[number].files.contents.path(FILE.digest) for number in (1, 2)]
            assert await exchange.move_from(3, [FILE], [1, 2]) == 0
            for path in paths:
                path.unlink()
            while True:
                try:
                    await move_files(3, exchange, [FILE], [1, 2])
                except StillMovingError:
                    continue
                break
            assert DATA in [path.read_bytes() for path in paths if path.exists()]
            lost = FileReference("0" * 64, 1)
            assert await exchange.move_from(3, [lost], [1, 2]) == 0

    asyncio.run(scenario())


@pytest.mark.integration
def test_failures_tolerated_counts_the_members_that_have_the_files(tmp_path, monkeypatch):
    async def scenario():
        async with cluster_with_file(tmp_path, 3) as (members, _):
            first = members.running[1]
            addresses = {number: f"{at.host}:{at.port}" for number, at in members.addresses.items()}
            section = ClusterSection(name=NAME, member=1, members=addresses)

            def figures():
                view = member_view(section, first, first.member(GROUP), SystemClock().monotonic_ns())
                return view.survives, view.spare_voters

            def warnings():
                view = member_view(section, first, first.member(GROUP), SystemClock().monotonic_ns())
                return member_health(section, first, view).warnings

            async def stalled(*_):
                await line_works.wait()
                await fetch(*_)

            line_works, fetch = asyncio.Event(), FileExchange.fetch
            monkeypatch.setattr(FileExchange, "fetch", stalled)
            await members.until(lambda: figures() == (1, 1), "a spare member")
            for number in (3, 2):
                assert warnings() == ()
                files = members.running[number].files
                files.contents.path(FILE.digest).unlink()
                await files.check_copy(FILE.digest)
            await members.until(lambda: figures() == (0, 1), "a single copy", within_s=10)
            assert warnings() == (
                "no other member may fail now: files have yet to be fetched by member 2, member 3",
            )
            line_works.set()
            await members.until(lambda: figures() == (1, 1), "all copies")
            assert warnings() == ()

    asyncio.run(scenario())
