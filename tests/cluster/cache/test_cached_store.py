"""A copy of a real member's store: quick, right, and there while the member is away."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from gateway.cluster import watchers
from gateway.cluster.cache import store as store_module
from gateway.cluster.cache.file import CacheFile, Copy, KnownRevision
from gateway.cluster.cache.store import Unreached
from gateway.core.errors import GatewayError, StorageError
from tests.cluster.cache.cache_rig import Site, until, value_of
from tests.cluster.credentials import certificates

__all__ = ["certificates"]


@pytest.fixture(autouse=True)
def _in_a_hurry(monkeypatch):
    monkeypatch.setattr(watchers, "WORD_NS", 20_000_000)
    monkeypatch.setattr(store_module, "PAUSE_S", 0.02)


@pytest.fixture
def site(tmp_path, certificates):
    return Site(tmp_path, certificates)


def test_what_was_asked_for_once_is_here_and_follows_the_store(site):
    async def go():
        async with site.reached() as client, site.cache() as cache:
            await client.put(b"recipe", b"1")
            await until(lambda: cache.is_fresh)
            before = site.asked
            answers = await asyncio.gather(*[cache.get(b"recipe") for _ in range(50)])
            assert {value_of(one) for one in answers} == {b"1"}
            assert value_of(await cache.get(b"none")) is None
            for _ in range(10):
                assert value_of(await cache.get(b"recipe")) == b"1"
                assert value_of(await cache.get(b"none")) is None
            assert site.asked == before + 2  # once for each, also for the one that is missing
            await client.put(b"recipe", b"2")
            revision = await client.put(b"none", b"3")
            await until(lambda: cache.revision >= revision)
            assert (value_of(await cache.get(b"recipe")), value_of(await cache.get(b"none"))) == (b"2", b"3")
            assert await cache.change(b"recipe", b"4") > revision
            assert value_of(await cache.get(b"recipe")) == b"4"
            assert (await client.get(b"recipe")).value == b"4"

    asyncio.run(go())


def test_copies_outlive_the_line_and_a_restart_and_say_how_old_they_are(site):
    async def go():
        async with AsyncExitStack() as stack:
            client = await stack.enter_async_context(site.reached())
            for number in range(3):
                await client.put(b"recipe/%d" % number, b"%d" % number)
            await client.put(b"other", b"x")
            async with site.cache(pinned=(b"recipe/",)) as cache:
                await until(lambda: cache.is_fresh and len(cache.sieve) == 3)
        async with site.cache(pinned=(b"recipe/",)) as cache:
            await until(lambda: cache.revision)
            answer = await cache.get(b"recipe/1")
            assert (value_of(answer), answer.age_s > 0) == (b"1", True)
            copies, age_s, is_all = await cache.find(b"recipe/")
            assert ([one.value for one in copies], age_s > 0, is_all) == ([b"0", b"1", b"2"], True, True)
            with pytest.raises(Unreached, match="nobody is there"):
                await cache.get(b"other")
            with pytest.raises(Unreached, match="nobody is there"):
                await cache.change(b"recipe/1", b"new")
            async with site.reached():
                await until(lambda: cache.is_fresh)
                assert value_of(await cache.get(b"other")) == b"x"
                assert (await cache.get(b"recipe/1")).age_s == 0

    asyncio.run(go())


def test_changes_made_while_nobody_is_reached_arrive_in_order_after_a_restart(site):
    async def go():
        async with site.cache(is_back=True) as cache:
            await until(lambda: cache.trouble == "nobody is there")
            for number in range(5):
                assert await cache.change(b"setpoint", b"%d" % number) == 0
            await cache.change(b"old", b"1")
            await cache.change(b"old", None)
            assert value_of(await cache.get(b"setpoint")) == b"4"
            with pytest.raises(GatewayError, match="1 to 1024"):
                await cache.change(b"", b"1")
        async with site.reached() as client, site.cache(is_back=True) as cache:
            await until(lambda: cache.is_fresh and not cache.waiting)
            assert (await client.get(b"setpoint")).value == b"4"
            assert await client.get(b"old") is None
            await cache.change(b"setpoint", b"5")
            await until(lambda: not cache.waiting)
            assert (await client.get(b"setpoint")).value == b"5"

    asyncio.run(go())


def test_after_too_long_an_absence_copies_are_asked_for_again(site, monkeypatch):
    monkeypatch.setattr("gateway.cluster.store.CHANGES_MAX", 3)

    async def go():
        async with site.reached() as client:
            await client.put(b"recipe", b"1")
            async with site.cache() as cache:
                await until(lambda: cache.is_fresh)
                await cache.get(b"recipe")
            for number in range(10):
                await client.put(b"recipe", b"%d" % number)
            async with site.cache() as cache:
                await until(lambda: cache.is_fresh)
                assert value_of(await cache.get(b"recipe")) == b"9"

    asyncio.run(go())


def test_a_restart_soon_after_a_long_absence_takes_no_old_copy_for_a_new_one(site, monkeypatch):
    monkeypatch.setattr("gateway.cluster.store.CHANGES_MAX", 3)

    async def go():
        async with site.reached() as client:
            await client.put(b"recipe", b"1")
            async with site.cache(pinned=(b"pinned",)) as cache:
                await until(lambda: cache.is_fresh)
                await cache.get(b"recipe")
                revision = await client.put(b"pinned", b"1")
                await until(lambda: cache.revision >= revision)
            await client.delete(b"pinned")
            for number in range(10):
                await client.put(b"recipe", b"%d" % number)
            async with site.cache(pinned=(b"pinned",)) as cache:
                await until(lambda: cache.is_fresh)
                await cache.get(b"other")  # which notes up to where everything was heard
            async with site.cache(pinned=(b"pinned",)) as cache:
                await until(lambda: cache.is_fresh)
                assert value_of(await cache.get(b"recipe")) == b"9"
                assert value_of(await cache.get(b"pinned")) is None
        async with site.cache(pinned=(b"pinned",)) as cache:
            await until(lambda: cache.revision)
            assert await cache.find(b"pinned") == ([], pytest.approx(0, abs=60), True)

    asyncio.run(go())


def test_the_age_of_a_copy_counts_the_time_in_which_the_gateway_was_off(site):
    async def go():
        async with site.reached() as client, site.cache() as cache:
            await client.put(b"recipe", b"1")
            await until(lambda: cache.is_fresh)
            await cache.get(b"recipe")
        file = CacheFile(site.folder / "cache")
        heard, _, _ = file.open()
        file.keep((), gone=(), heard=KnownRevision(heard.revision, heard.at_s - 86_400), now_s=heard.at_s)
        file.close()
        async with site.cache() as cache:
            await until(lambda: cache.revision)
            assert 86_400 <= (await cache.get(b"recipe")).age_s < 86_500

    asyncio.run(go())


def test_a_full_disk_costs_copies_and_neither_answers_nor_the_truth(site):
    async def go():
        async with site.reached() as client, site.cache() as cache:
            await client.put(b"recipe", b"1")
            await client.put(b"other", b"1")
            await until(lambda: cache.is_fresh)
            await cache.get(b"recipe")
            await cache._in_thread(lambda: cache._file._file.execute("PRAGMA query_only = 1"))
            revision = await client.put(b"recipe", b"2")
            await until(lambda: cache.revision >= revision and cache.disk_trouble)
            assert value_of(await cache.get(b"recipe")) == b"2"
            assert value_of(await cache.get(b"other")) == b"1"
            assert await cache.change(b"other", b"3") > revision
            assert "readonly database" in cache.disk_trouble
            assert cache.is_fresh
            await cache._in_thread(lambda: cache._file._file.execute("PRAGMA query_only = 0"))
            await cache.get(b"nothing")
            assert not cache.disk_trouble
        async with site.cache() as cache:  # nothing outdated was left behind
            await until(lambda: cache.revision)
            with pytest.raises(Unreached):
                await cache.get(b"recipe")

    asyncio.run(go())


def test_changes_that_wait_have_a_limit_in_bytes_and_need_a_disk(site):
    async def go():
        async with site.cache(is_back=True, bytes_max=2000) as cache:
            await until(lambda: cache.trouble == "nobody is there")
            await cache.change(b"a", bytes(1500))
            with pytest.raises(Unreached, match="changes of 1501 bytes wait for the store already"):
                await cache.change(b"b", bytes(1500))
            await cache._in_thread(lambda: cache._file._file.execute("PRAGMA query_only = 1"))
            with pytest.raises(StorageError, match="readonly database"):
                await cache.change(b"c", b"1")
            assert list(cache.waiting) == [b"a"]

    asyncio.run(go())


def test_who_asks_for_changes_hears_each_once_by_one_watch(site, monkeypatch):
    monkeypatch.setattr("gateway.cluster.cache.followers.IDLE_MAX", 2)

    async def go():
        async with site.cache() as cache:
            await until(lambda: cache.trouble == "nobody is there")
            with pytest.raises(Unreached, match="nobody is there"):
                await cache.changes(b"a", b"b", after=None)
            async with site.reached() as client:
                await until(lambda: cache.is_fresh)
                after, heard = cache.revision, []
                watches = []
                watch = cache._followers._watch
                cache._followers._watch = lambda *asked: watches.append(asked) or watch(*asked)
                for number in range(5):
                    last = await client.put(b"a%d" % number, b"x")
                    await client.put(b"b", b"x")
                    while after < last:
                        update = await cache.changes(b"a", b"b", after=after)
                        heard += [change.key for change in update.changes]
                        after = update.revision
                assert heard == [b"a%d" % number for number in range(5)]
                assert len(watches) == 1
                for start in range(4):
                    await cache.changes(b"a", b"b", after=start)
                assert len(cache._followers._idle) <= 2

    asyncio.run(go())


def test_it_keeps_to_its_size_and_forgets_what_nobody_asks_for(site):
    async def go():
        async with site.reached() as client, site.cache(bytes_max=10_000, keep_s=-10.0) as cache:
            await until(lambda: cache.is_fresh)
            for number in range(50):
                await client.put(b"%02d" % number, bytes(998))
                await cache.get(b"%02d" % number)
            assert cache.sieve.size <= 10_000
            assert cache.sieve.evicted == 40
            kept = await cache._in_thread(lambda: cache._file.read_range(b"", b"\xff", 100))
            assert len(kept) == 10
            await cache._forget_old()
            assert len(cache.sieve) == 0

    asyncio.run(go())


def test_a_damaged_file_is_set_aside_and_others_are_said_with_their_name(tmp_path):
    (tmp_path / "cache").write_bytes(b"no database" * 100)
    file = CacheFile(tmp_path / "cache")
    assert file.open() == (KnownRevision(0, 0), [], [])
    assert file.set_aside == tmp_path / "cache.damaged"
    assert file.set_aside.read_bytes() == b"no database" * 100
    assert (tmp_path / "cache").stat().st_mode & 0o7 == 0
    file.close()
    (tmp_path / "folder").mkdir()
    with pytest.raises(GatewayError, match=r"folder: .*Is a directory"):
        CacheFile(tmp_path / "folder").open()
    file = CacheFile(tmp_path / "other")
    assert file.open() == (KnownRevision(0, 0), [], [])
    file.keep([Copy(b"k", b"v", 3)], gone=[], heard=KnownRevision(4, 5), now_s=0)
    file.close()
    assert file.open() == (KnownRevision(4, 5), [(b"k", 2, 3)], [])
    file.close()
    with pytest.raises(GatewayError, match="other is not open"):
        file.wait(b"k", b"v")
