"""On the real storage service, each application can read and change only what its rights allow."""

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
from gateway.cluster.storage.search.indexer import Indexer
from tests.cluster.storage.applications.application_rig import in_loop, site
from tests.cluster.storage.serving import expect_error


async def fill(rig: SimpleNamespace) -> tuple[tuple[str, str], ...]:
    everything = await rig.log_in("engineer", "read,write *")
    writes = [m.Write(key=key, value=b"1") for key in ("a/1", "a/2", "b/1", "c/1", "c/2")]
    await rig.storage.WriteMany(m.WriteManyRequest(writes=writes), metadata=everything)
    return everything


@in_loop
async def test_lists_show_what_the_application_may_read() -> None:
    async with site() as rig:
        everything = await fill(rig)
        restricted = await rig.log_in("mes", "read a/*", "read c/2", "write b/*")

        async def keys(metadata: Any, **fields: Any) -> tuple[list[str], str]:
            response = await rig.storage.List(m.ListRequest(**fields), metadata=metadata)
            return [entry.address.key for entry in response.entries], response.next_page_token

        assert await keys(everything) == (["a/1", "a/2", "b/1", "c/1", "c/2"], "")
        assert await keys(restricted) == (["a/1", "a/2", "c/2"], "")
        first, token = await keys(restricted, page_size=2)
        assert first == ["a/1", "a/2"]
        assert await keys(restricted, page_size=2, page_token=token) == (["c/2"], "")
        assert b"b/1" not in token.encode()
        code, text, _ = await expect_error(
            rig.storage.List(m.ListRequest(range={"prefix": "b/"}), metadata=restricted)
        )
        assert (code, text) == (grpc.StatusCode.PERMISSION_DENIED, "mes may not read b/")


@in_loop
async def test_listing_skips_many_hidden_keys() -> None:
    async with site() as rig:
        everything = await rig.log_in("engineer", "read,write *")
        for number in range(25):
            writes = [m.Write(key=f"k{number:02}/{item:02}", value=b"") for item in range(100)]
            await rig.storage.WriteMany(m.WriteManyRequest(writes=writes), metadata=everything)
        last = await rig.log_in("mes", "read *24/99")
        response = await rig.storage.List(m.ListRequest(), metadata=last)
        assert [entry.address.key for entry in response.entries] == ["k24/99"]


@pytest.mark.slow
@in_loop
async def test_watch_sends_only_readable_keys_and_ends_on_revocation() -> None:
    async with site() as rig:
        everything = await fill(rig)
        restricted = await rig.log_in("mes", "read a/*")
        updates = aiter(rig.storage.Watch(m.WatchRequest(), metadata=restricted))
        await anext(updates)
        for key in ("b/1", "a/1"):
            await rig.storage.Write(m.WriteRequest(write={"key": key, "value": b"2"}), metadata=everything)
        changes = [change async for update in _until_change(updates) for change in update.changes]
        assert [change.entry.address.key for change in changes] == ["a/1"]
        await rig.request("DELETE", "/mes/secret")
        began_s = asyncio.get_running_loop().time()

        async def rest() -> None:
            async for update in updates:
                assert not update.changes

        assert (await expect_error(rest()))[0] == grpc.StatusCode.UNAUTHENTICATED
        assert asyncio.get_running_loop().time() - began_s < 20  # each watch has a heartbeat every 2 s


async def _until_change(updates: Any) -> AsyncIterator[Any]:
    async for update in updates:
        yield update
        if update.changes:
            return


@in_loop
async def test_lease_belongs_to_the_application_that_created_it() -> None:
    """Revoking a lease deletes its keys, so no other application may revoke it or attach keys to it."""
    async with site() as rig:
        owner = await rig.log_in("mes", "read,write a/*")
        other = await rig.log_in("other", "write b/*")
        lease = (
            await rig.storage.GrantLease(m.GrantLeaseRequest(ttl=Duration(seconds=60)), metadata=owner)
        ).lease
        await rig.storage.Write(
            m.WriteRequest(write={"key": "a/1", "value": b"1", "lease": lease}), metadata=owner
        )
        await rig.storage.RevokeLeases(m.RevokeLeasesRequest(leases=[lease]), metadata=other)
        renewed = await rig.storage.RenewLeases(m.RenewLeasesRequest(leases=[lease]), metadata=other)
        assert list(renewed.ended) == [lease]
        foreign_write = m.WriteRequest(write={"key": "b/1", "value": b"1", "lease": lease})
        assert (await expect_error(rig.storage.Write(foreign_write, metadata=other)))[
            2
        ].reason == errors.REASON_NOT_FOUND
        assert (await rig.storage.Read(m.ReadRequest(key="a/1"), metadata=owner)).entry.value == b"1"
        await rig.storage.RevokeLeases(m.RevokeLeasesRequest(leases=[lease]), metadata=owner)
        assert (await expect_error(rig.storage.Read(m.ReadRequest(key="a/1"), metadata=owner)))[2].reason == (
            errors.REASON_NOT_FOUND
        )


@pytest.mark.parametrize("counted", [0, 1], ids=["the count lacks it", "the count has it"])
@in_loop
async def test_write_admitted_during_a_usage_count_is_counted_once(counted: int) -> None:
    written, is_counted = asyncio.Event(), asyncio.Event()

    async def count() -> dict[str, tuple[int, int, int]]:
        if is_counted.is_set():  # the recount before the rejection
            return {"mes": (2, 4, 2)}
        await written.wait()
        is_counted.set()
        return {"mes": (counted, counted, counted)}

    async with site() as rig:
        rig.judge._quotas = quotas = Quotas(rig.directory, rig.copy, count)
        mes = await rig.log_in("mes", "read,write *", keys_max=2)
        a, b, c = (m.WriteRequest(write={"key": key, "value": b"x"}) for key in "abc")
        counting = asyncio.create_task(quotas.run())
        await rig.storage.Write(a, metadata=mes)
        written.set()
        await is_counted.wait()
        counting.cancel()
        await rig.storage.Write(b, metadata=mes)
        assert "may store 2 keys" in (await expect_error(rig.storage.Write(c, metadata=mes)))[1]


@in_loop
async def test_quotas_count_stored_data_and_allow_overwrites(tmp_path: Path) -> None:
    async with site() as rig:
        indexer = Indexer(tmp_path / "labels", rig.copy)
        indexing = asyncio.create_task(indexer.run())
        quotas = Quotas(rig.directory, rig.copy, indexer.usages)
        rig.judge._quotas = quotas
        mes = await rig.log_in("mes", "read,write *", keys_max=3, stored_bytes_max=43)

        async def write(key: str, size: int) -> None:
            request = m.WriteRequest(write={"key": key, "value": b"x" * size})
            revision = (await rig.storage.Write(request, metadata=mes)).revision
            await rig.copy.wait_for_revision(revision)

        await write("a", 10)
        await write("b", 10)
        assert (await indexer.usages())["mes"][:2] == (2, 22)
        counting = asyncio.create_task(quotas.run())  # a recount must not count admitted writes twice
        await write("c", 10)
        for _ in range(5):
            await write("c", 20)
        code, text, fault = await expect_error(write("d", 0))
        assert (code, fault.reason) == (grpc.StatusCode.RESOURCE_EXHAUSTED, errors.REASON_FULL)
        assert text == "mes may store 3 keys, and has or would have 4"
        assert (await expect_error(write("a", 11)))[1] == "mes may store 43 bytes, and has or would have 44"
        await write("a", 1)
        for task in (counting, indexing):
            task.cancel()
        await asyncio.wait([indexing])
        await indexer.close()


@pytest.mark.parametrize(
    ("then", "otherwise", "message"),
    [
        ({"a": 60}, {"b": 0}, "50 bytes"),
        ({"a": 0}, {"b": 60}, "50 bytes"),
        ({"a": 0, "b": 0, "c": 0}, {"d": 20}, "2 keys"),
        ({"a": 40}, {"old": 41}, "50 bytes"),
        ({"a": 25}, {"b": 25}, None),
    ],
)
@in_loop
async def test_each_branch_of_a_transaction_must_fit_the_quota(tmp_path, then, otherwise, message) -> None:
    def writes(sizes):
        return [{"write": {"key": key, "value": bytes(size)}} for key, size in sizes.items()]

    async with site() as rig:
        indexer = Indexer(tmp_path / "labels", rig.copy)
        rig.judge._quotas = quotas = Quotas(rig.directory, rig.copy, indexer.usages)
        tasks = [asyncio.create_task(part.run()) for part in (indexer, quotas)]
        try:
            mes = await rig.log_in("mes", "read,write *", keys_max=2, stored_bytes_max=50)
            await rig.storage.Transact(m.TransactRequest(then=writes({"old": 10})), metadata=mes)
            await rig.copy.catch_up()
            request = m.TransactRequest(then=writes(then), otherwise=writes(otherwise))
            call = rig.storage.Transact(request, metadata=mes)
            if message is None:
                assert (await call).revision
            else:
                assert f"mes may store {message}" in (await expect_error(call))[1]
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            await indexer.close()
