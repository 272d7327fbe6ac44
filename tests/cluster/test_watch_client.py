"""A client that watches one member: slowly, for long, from too long ago, and without listening at all."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, closing
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.cluster import link as link_module
from gateway.cluster import store as store_module
from gateway.cluster import watch as watch_module
from gateway.cluster import watchers
from gateway.cluster.client import ClusterClient, NoAnswer
from gateway.cluster.incoming import client_name_of, contexts, name_of
from gateway.cluster.peers import MemberAddress
from gateway.cluster.wire.changes import Follow, end_of
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.cluster.wire.frames import VERSION, Ask, Asks, Greeting, Welcome, encode_frame
from gateway.cluster.wire.watch import Compacted, Update
from tests.cluster.credentials import NAME, Caller, Certificates, a_member, certificates, client_of

__all__ = ["certificates"]
RECIPES = b"recipe/"
PATIENCE_S = 20.0  # on a busy machine


def values(update: Update) -> dict[bytes, bytes | None]:
    return {one.key: one.item and one.item.value for one in update.changes}


def test_a_client_that_is_given_up_while_it_opens_leaves_no_connection(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    links = []

    async def give_up(link: link_module.Link, _ask: object) -> None:
        links.append(link)
        raise asyncio.CancelledError

    async def go() -> None:
        async with a_member(tmp_path, certificates) as member:
            monkeypatch.setattr(link_module.Link, "ask", give_up)
            with pytest.raises(asyncio.CancelledError):
                async with client_of(member, certificates, patience_s=PATIENCE_S):
                    pytest.fail("it is open")
            assert [link.is_lost for link in links] == [True]

    asyncio.run(go())


def test_who_reads_slowly_misses_nothing_and_a_quiet_range_says_a_word(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watchers, "WORD_NS", 10_000_000)

    async def go() -> None:
        async with (
            a_member(tmp_path, certificates) as member,
            client_of(member, certificates, patience_s=PATIENCE_S) as client,
            aclosing(client.watch(RECIPES, end_of(RECIPES))) as watch,
        ):
            quiet = await anext(watch)
            assert quiet == Update((await client.look(b"")).revision)
            await client.put(b"other", b"1")
            first = await client.put(b"recipe/0", b"0")
            async for update in watch:
                if update.changes:
                    break
            assert (update.revision, values(update)) == (first, {b"recipe/0": b"0"})
            for number in range(1, 200):  # nobody reads meanwhile
                await client.put(b"recipe/%d" % number, bytes(10_000))
            both = (Delete(b"recipe/0"), Put(b"recipe/1", b"new"), Put(b"other", b"2"))
            last = (await client.change(Transaction((), both))).revision
            seen = [await anext(watch) for _ in range(200)]
            assert [update.revision for update in seen] == list(range(first + 1, last + 1))
            assert values(seen[-1]) == {b"recipe/0": None, b"recipe/1": b"new"}

    asyncio.run(go())


def test_from_too_long_ago_names_the_oldest_revision_that_is_kept(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store_module, "CHANGES_MAX", 3)

    async def go() -> None:
        async with (
            a_member(tmp_path, certificates) as member,
            client_of(member, certificates, patience_s=PATIENCE_S) as client,
        ):
            for number in range(5):
                last = await client.put(b"k", b"%d" % number)
            with pytest.raises(Compacted, match="revision 1 is no longer kept") as gone:
                await anext(client.watch(b"k", from_revision=1))
            assert gone.value.oldest == last - 2
            kept = await anext(client.watch(b"k", from_revision=gone.value.oldest))
            assert values(kept) == {b"k": b"2"}

    asyncio.run(go())


def test_a_member_that_is_gone_for_good_is_no_silence(tmp_path: Path, certificates: Certificates) -> None:
    async def go() -> None:
        async with a_member(tmp_path, certificates) as member:
            client = client_of(member, certificates)
            revision = (await client.look(b"")).revision
        with pytest.raises(NoAnswer, match=f"after revision {revision}: member 1: connection refused"):
            await anext(client.watch(b"k", from_revision=revision + 1))

    asyncio.run(go())


def test_a_member_that_says_nothing_is_left_for_another(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch_module, "SILENCE_S", 0.2)
    called: list[str] = []

    async def welcome_and_no_more(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            called.append("member 2")
            writer.write(encode_frame(Welcome("", 1)))
            while await reader.read(1000):
                pass

    async def go() -> None:
        tls = contexts(certificates.files(name_of(NAME, 2)))[1]
        async with (
            a_member(tmp_path, certificates) as member,
            await asyncio.start_server(welcome_and_no_more, "127.0.0.1", 0, ssl=tls) as mute,
            client_of(
                member,
                certificates,
                others={2: MemberAddress(*mute.sockets[0].getsockname())},
                patience_s=PATIENCE_S,
            ) as client,
        ):
            last = await client.put(b"k", b"1")
            update = await anext(client.watch(b"k", from_revision=last))
            assert (update.revision, values(update)) == (last, {b"k": b"1"})
            assert called

    asyncio.run(go())


def test_a_member_that_stands_still_holds_up_no_change(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its machine keeps the connection open, and nobody answers there."""
    monkeypatch.setattr(link_module, "SILENCE_NS", 200_000_000)

    async def go() -> None:
        tls = contexts(certificates.files(name_of(NAME, 2)))[1]
        async with a_member(tmp_path, certificates) as member:
            bound = member.incoming.listener.bound
            assert bound is not None
            places = {
                1: MemberAddress("127.0.0.1", 1),
                2: MemberAddress("127.0.0.1", 1),
            }  # nobody listens there

            async def welcome_and_no_more(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                with closing(writer):
                    writer.write(encode_frame(Welcome("", 2)))
                    places[1] = MemberAddress(*bound)
                    while await reader.read(1000):
                        pass

            mute = await asyncio.start_server(welcome_and_no_more, "127.0.0.1", 0, ssl=tls)
            places[2] = MemberAddress(*mute.sockets[0].getsockname())
            files = contexts(certificates.files(client_name_of(NAME)))[0]
            client = ClusterClient(NAME, places, clock=SystemClock(), tls=files, patience_s=PATIENCE_S)
            async with mute, client:
                await client.put(b"k", b"1")
                assert places[1] == MemberAddress(*bound)

    asyncio.run(go())


def test_a_client_that_does_not_listen_holds_up_nobody(tmp_path: Path, certificates: Certificates) -> None:
    async def go() -> None:
        async with (
            a_member(tmp_path, certificates) as member,
            client_of(member, certificates, patience_s=PATIENCE_S) as client,
        ):
            caller = await Caller.call(member, contexts(certificates.files(client_name_of(NAME)))[0])
            with closing(caller):
                assert await caller.say(Greeting(VERSION, NAME)) == [Welcome("", 1)]
                for number in range(30):
                    await client.put(b"k", bytes(100_000))
                    asks = Asks(tuple(Ask(10 * number + ask, Follow(b"k", b"", 0)) for ask in range(10)))
                    caller._writer.write(encode_frame(asks))  # hundreds of megabytes in all
                last = await client.put(b"k", b"last")
                update = await anext(client.watch(b"k", from_revision=last))
                assert (update.revision, values(update)) == (last, {b"k": b"last"})

    asyncio.run(go())
