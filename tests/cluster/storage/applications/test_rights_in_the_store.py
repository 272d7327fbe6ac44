"""Applications on the real store service: each sees and changes what is its own, and no more than it may."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from google.protobuf.duration_pb2 import Duration

from gateway.cluster.storage.applications.quotas import Quotas
from gateway.cluster.storage.generated import error_pb2 as errors
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.indexer import Indexer
from tests.cluster.storage.applications.application_rig import in_loop, site
from tests.cluster.storage.serving import refusal


async def fill(it: SimpleNamespace) -> tuple[tuple[str, str], ...]:
    everything = await it.log_in("engineer", "read,write *")
    writes = [m.Write(key=key, value=b"1") for key in ("a/1", "a/2", "b/1", "c/1", "c/2")]
    await it.storage.WriteMany(m.WriteManyRequest(writes=writes), metadata=everything)
    return everything


@in_loop
async def test_lists_show_what_the_application_may_read() -> None:
    async with site() as it:
        everything = await fill(it)
        some = await it.log_in("mes", "read a/*", "read c/2", "write b/*")

        async def keys(who: Any, **asked: Any) -> tuple[list[str], str]:
            found = await it.storage.List(m.ListRequest(**asked), metadata=who)
            return [entry.address.key for entry in found.entries], found.next_page_token

        assert await keys(everything) == (["a/1", "a/2", "b/1", "c/1", "c/2"], "")
        assert await keys(some) == (["a/1", "a/2", "c/2"], "")
        first, token = await keys(some, page_size=2)
        assert first == ["a/1", "a/2"]
        assert await keys(some, page_size=2, page_token=token) == (["c/2"], "")
        assert b"b/1" not in token.encode()
        code, text, _ = await refusal(it.storage.List(m.ListRequest(range={"prefix": "b/"}), metadata=some))
        assert (code, text) == (grpc.StatusCode.PERMISSION_DENIED, "mes may not read b/")


@in_loop
async def test_many_hidden_keys_do_not_hold_others_up() -> None:
    async with site() as it:
        everything = await it.log_in("engineer", "read,write *")
        for number in range(25):
            writes = [m.Write(key=f"k{number:02}/{one:02}", value=b"") for one in range(100)]
            await it.storage.WriteMany(m.WriteManyRequest(writes=writes), metadata=everything)
        last = await it.log_in("mes", "read *24/99")
        found = await it.storage.List(m.ListRequest(), metadata=last)
        assert [entry.address.key for entry in found.entries] == ["k24/99"]


@in_loop
async def test_a_watch_tells_what_the_application_may_read_and_ends_when_it_is_revoked() -> None:
    async with site() as it:
        everything = await fill(it)
        some = await it.log_in("mes", "read a/*")
        updates = aiter(it.storage.Watch(m.WatchRequest(), metadata=some))
        await anext(updates)
        for key in ("b/1", "a/1"):
            await it.storage.Write(m.WriteRequest(write={"key": key, "value": b"2"}), metadata=everything)
        told = [change async for update in _until_change(updates) for change in update.changes]
        assert [change.entry.address.key for change in told] == ["a/1"]
        await it.ask("DELETE", "/mes/secret")
        began_s = asyncio.get_running_loop().time()

        async def rest() -> None:
            async for update in updates:
                assert not update.changes

        assert (await refusal(rest()))[0] == grpc.StatusCode.UNAUTHENTICATED
        assert asyncio.get_running_loop().time() - began_s < 20  # each watch has a word every 2 s


async def _until_change(updates: Any) -> AsyncIterator[Any]:
    async for update in updates:
        yield update
        if update.changes:
            return


@in_loop
async def test_a_lease_belongs_to_who_got_it() -> None:
    """Ending it deletes its keys: nobody else can do that, or let keys go with it."""
    async with site() as it:
        mine = await it.log_in("mes", "read,write a/*")
        other = await it.log_in("other", "write b/*")
        lease = (
            await it.storage.GrantLease(m.GrantLeaseRequest(ttl=Duration(seconds=60)), metadata=mine)
        ).lease
        await it.storage.Write(
            m.WriteRequest(write={"key": "a/1", "value": b"1", "lease": lease}), metadata=mine
        )
        await it.storage.RevokeLeases(m.RevokeLeasesRequest(leases=[lease]), metadata=other)
        renewed = await it.storage.RenewLeases(m.RenewLeasesRequest(leases=[lease]), metadata=other)
        assert list(renewed.ended) == [lease]
        theirs = m.WriteRequest(write={"key": "b/1", "value": b"1", "lease": lease})
        assert (await refusal(it.storage.Write(theirs, metadata=other)))[2].reason == errors.REASON_NOT_FOUND
        assert (await it.storage.Read(m.ReadRequest(key="a/1"), metadata=mine)).entry.value == b"1"
        await it.storage.RevokeLeases(m.RevokeLeasesRequest(leases=[lease]), metadata=mine)
        assert (await refusal(it.storage.Read(m.ReadRequest(key="a/1"), metadata=mine)))[2].reason == (
            errors.REASON_NOT_FOUND
        )


@pytest.mark.parametrize("counted", [0, 1], ids=["the count lacks it", "the count has it"])
@in_loop
async def test_what_is_let_through_during_a_count_counts_once(counted: int) -> None:
    written, is_counted = asyncio.Event(), asyncio.Event()

    async def count() -> dict[str, tuple[int, int, int]]:
        if is_counted.is_set():  # the recount before the refusal
            return {"mes": (2, 4, 2)}
        await written.wait()
        is_counted.set()
        return {"mes": (counted, counted, counted)}

    async with site() as it:
        it.judge._quotas = quotas = Quotas(it.directory, it.copy, count)
        mes = await it.log_in("mes", "read,write *", keys_max=2)
        a, b, c = (m.WriteRequest(write={"key": key, "value": b"x"}) for key in "abc")
        counting = asyncio.create_task(quotas.run())
        await it.storage.Write(a, metadata=mes)
        written.set()
        await is_counted.wait()
        counting.cancel()
        await it.storage.Write(b, metadata=mes)
        assert "may keep 2 keys" in (await refusal(it.storage.Write(c, metadata=mes)))[1]


@in_loop
async def test_quotas_count_what_is_there_and_let_it_be_replaced(tmp_path: Path) -> None:
    async with site() as it:
        indexer = Indexer(tmp_path / "labels", it.copy)
        indexing = asyncio.create_task(indexer.run())
        quotas = Quotas(it.directory, it.copy, indexer.usages)
        it.judge._quotas = quotas
        mes = await it.log_in("mes", "read,write *", keys_max=3, stored_bytes_max=43)

        async def write(key: str, size: int) -> None:
            request = m.WriteRequest(write={"key": key, "value": b"x" * size})
            revision = (await it.storage.Write(request, metadata=mes)).revision
            await it.copy.reach(revision)

        await write("a", 10)
        await write("b", 10)
        assert (await indexer.usages())["mes"][:2] == (2, 22)
        counting = asyncio.create_task(quotas.run())  # the same: what was let through is counted once
        await write("c", 10)
        for _ in range(5):
            await write("c", 20)
        code, text, fault = await refusal(write("d", 0))
        assert (code, fault.reason) == (grpc.StatusCode.RESOURCE_EXHAUSTED, errors.REASON_FULL)
        assert text == "mes may keep 3 keys, and has or would have 4"
        assert (await refusal(write("a", 11)))[1] == "mes may store 43 bytes, and has or would have 44"
        await write("a", 1)
        for task in (counting, indexing):
            task.cancel()
        await asyncio.wait([indexing])
        await indexer.close()
