"""Copies of a real member's files: read through, written through and back, bounded, fetched once."""

import asyncio
import hashlib
import os
from contextlib import asynccontextmanager

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.threads import Worker
from gateway.cluster import file_exchange, watchers
from gateway.cluster.cache import store as store_module
from gateway.cluster.cache.file_copies import FileCopies
from gateway.cluster.contents import Contents
from gateway.cluster.file_exchange import FileExchange
from gateway.cluster.incoming import client_name_of, contexts
from gateway.cluster.link import NoAnswer, open_link
from gateway.cluster.peers import MemberAddress
from gateway.cluster.wire.files import FileReference
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.cache.cache_rig import Site, until, value_of
from tests.cluster.credentials import NAME, certificates

__all__ = ["certificates"]


@pytest.fixture(autouse=True)
def _in_a_hurry(monkeypatch):
    monkeypatch.setattr(watchers, "WORD_NS", 20_000_000)
    monkeypatch.setattr(store_module, "PAUSE_S", 0.02)
    monkeypatch.setattr(file_exchange, "PATIENCE_S", 0.2)
    monkeypatch.setattr(file_exchange, "AGAIN_S", 0.01)


class FileSite(Site):
    """Its gateway outside has copies of files, too."""

    beside = None  # with a `cache` on a member: its own contents

    def copies(self, bytes_max):
        tls = contexts(self.certificates.files(client_name_of(NAME)))[0]
        worker, contents = Worker("files"), Contents(self.folder / "copies", RealFileSystem())

        async def link(node):
            if self.member is None:
                return "nobody is there"
            places = {1: MemberAddress(*self.member.incoming.listener.bound)}
            return await open_link(NAME, node, places=places, clock=SystemClock(), tls=tls)

        exchange = FileExchange(contents, lambda: [1], link, worker=worker, clock=SystemClock())
        return FileCopies(contents, exchange, bytes_max=lambda: bytes_max, worker=worker, beside=self.beside)

    @asynccontextmanager
    async def cache(self, **settings):
        async with super().cache(
            files=self.copies(settings.get("bytes_max", 1_000_000)), **settings
        ) as cache:
            yield cache


@pytest.fixture
def site(tmp_path, certificates):
    return FileSite(tmp_path, certificates)


def data_of(number, size=300_000):
    return hashlib.sha256(b"%d" % number).digest() * (size // 32)


async def new(cache, data):
    """As somebody uploads it."""
    content = await cache.files.worker.run(cache.files.contents.new)
    await cache.files.worker.run(lambda: content.add(data))
    reference = FileReference(await cache.files.worker.run(content.keep), content.size)
    await cache.files.add(reference)
    return reference


def test_files_are_written_through_and_read_by_others_once(site, tmp_path):
    async def go():
        async with site.reached(), site.cache() as cache:
            await until(lambda: cache.is_fresh)
            reference = await new(cache, data_of(1))
            assert await cache.change(b"file", reference.line().encode()) > 0
            held = site.member.files.contents.path(reference.digest)
            assert held.read_bytes() == data_of(1)
            site.folder = tmp_path / "other"
            async with site.cache() as other:
                await until(lambda: other.is_fresh)
                assert FileReference.of(value_of(await other.get(b"file"))) == reference
                asked = []
                pull = other.files.exchange.fetch
                other.files.exchange.fetch = lambda one: asked.append(one) or pull(one)
                await asyncio.gather(*[other.files.have(reference) for _ in range(20)])
                assert asked == [reference]
                assert other.files.contents.read(reference.digest, 0, 400_000) == data_of(1)

    asyncio.run(go())


def test_a_file_waits_on_disk_and_nothing_waits_for_it(site):
    async def go():
        async with site.cache(is_back=True) as cache:
            await until(lambda: cache.trouble == "nobody is there")
            reference = await new(cache, data_of(1))
            assert await cache.change(b"file", reference.line().encode()) == 0
            await cache.change(b"setpoint", b"1")
            with pytest.raises(GatewayError, match="wait for the store already, `max` is full"):
                await cache.change(b"more", FileReference("a" * 64, 900_000).line().encode())
        async with site.cache(is_back=True) as cache:
            deliver, may_go = cache.files.exchange.deliver, asyncio.Event()

            async def slow(one):
                await may_go.wait()
                await deliver(one)

            cache.files.exchange.deliver = slow
            async with site.reached() as client:
                await until(lambda: list(cache.waiting) == [b"file"])
                assert (await client.get(b"setpoint")).value == b"1"
                cache.files.sieve.bytes_max = 0
                assert cache.files.sieve.make_room() == []  # it is nowhere else
                may_go.set()
                await until(lambda: not cache.waiting)
                assert (await client.get(b"file")).value == reference.line().encode()
                assert site.member.files.contents.size(reference.digest) == reference.size
                assert cache.files.sieve.make_room() == [reference.digest.encode()]

    asyncio.run(go())


def test_an_older_file_does_not_come_back_after_a_newer_value(site):
    """It waits beside the others, and the gateway may end before its turn."""

    async def go():
        async with site.cache(is_back=True) as cache:
            await until(lambda: cache.trouble == "nobody is there")
            reference = await new(cache, data_of(1))
            await cache.change(b"key", reference.line().encode())
            await cache.change(b"key", b"newer")
            cache._changes._lanes[True].clear()  # it has no turn
            async with site.reached() as client:
                await until(lambda: not cache.waiting)
                assert (await client.get(b"key")).value == b"newer"
        async with site.reached() as client, site.cache(is_back=True) as cache:
            await until(lambda: cache.is_fresh and not cache.waiting)
            assert (await client.get(b"key")).value == b"newer"

    asyncio.run(go())


def test_a_member_has_no_second_copy(site, tmp_path):
    async def go():
        async with site.reached():
            site.beside = site.member.files.contents
            async with site.cache() as cache:
                await until(lambda: cache.is_fresh)
                reference = await new(cache, data_of(1))
                await cache.change(b"file", reference.line().encode())
                here, there = cache.files.contents.path(reference.digest), site.beside.path(reference.digest)
                assert here.samefile(there)
                site.folder = tmp_path / "again"
                async with site.cache() as again:
                    again.files.exchange = None  # nobody is asked
                    await again.files.have(reference)
                    assert again.files.contents.path(reference.digest).samefile(there)
                    again.files.exchange = cache.files.exchange

    asyncio.run(go())


def test_copies_keep_to_their_size_and_their_time(site):
    async def go():
        async with site.reached(), site.cache(bytes_max=1_000_000) as cache:
            await until(lambda: cache.is_fresh)
            references = []
            for number in range(5):
                references.append(await new(cache, data_of(number)))
                await cache.change(b"%d" % number, references[-1].line().encode())
                await cache.files.make_room()
            folder = cache.files.contents.directory
            assert sum([path.stat().st_size for path in folder.iterdir()]) <= 1_000_000
            await cache.files.have(references[0])  # the members have it
            with pytest.raises(GatewayError, match="expected at most `max` of the cache"):
                await new(cache, data_of(9, 1_200_000))
            for entry in cache.files.sieve:
                entry.is_visited = False
                os.utime(folder / entry.key.decode(), (1, 1))
            await cache.files.forget_old(2)
            assert list(folder.iterdir()) == []

    asyncio.run(go())


def test_pinned_files_come_by_themselves_and_go_with_their_key(site, tmp_path):
    async def go():
        async with site.reached(), site.cache() as cache:
            await until(lambda: cache.is_fresh)
            first, second = await new(cache, data_of(1)), await new(cache, data_of(2))
            await cache.change(b"manual/a", first.line().encode())
            site.folder = tmp_path / "other"
            async with site.cache(pinned=(b"manual/",)) as other:
                await until(lambda: other.files.is_here(first))
                await cache.change(b"manual/a", second.line().encode())
                await until(lambda: other.files.is_here(second))
                other.files.sieve.bytes_max = 0
                assert other.files.sieve.make_room() == [first.digest.encode()]

    asyncio.run(go())


def test_a_content_that_no_member_has_is_said(site):
    async def go():
        async with site.reached(), site.cache() as cache:
            await until(lambda: cache.is_fresh)
            with pytest.raises(NoAnswer, match="no member that is reached has the content"):
                await cache.files.have(FileReference("a" * 64, 10))
        async with site.cache() as cache:
            reference = await new(cache, b"x")
            with pytest.raises(
                NoAnswer, match="no member has the file, a majority is needed: member 1: nobody"
            ):
                await cache.files.deliver(reference)

    asyncio.run(go())
