"""Lease deadlines, listings and checks before sending, on real services in this process."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import edge_gateway as eg
import grpc
import pytest
from edge_gateway import leases, watches
from edge_gateway.generated.storage_service_pb2 import RevokeLeasesRequest

from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE
from tests.clients.programs import CLIENTS, node, run
from tests.clients.sdk_rig import ResponseDropper, make_client
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.site import members, until
from tests.support.dead_port import dead_port
from tests.support.timeouts import within


class LeaseClock:
    """The holder's clock, which only the test advances."""

    def __init__(self) -> None:
        self.now_s = 0.0


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> LeaseClock:
    clock = LeaseClock()
    monkeypatch.setattr(leases, "now_s", lambda: clock.now_s)
    monkeypatch.setattr(leases, "TICK_S", 0.01)
    return clock


@in_loop
async def test_lease_loss_is_detected_by_the_clock_and_is_final(tmp_path: Path, clock: LeaseClock) -> None:
    lost: asyncio.Queue[eg.NotFound] = asyncio.Queue()
    async with members(tmp_path) as (member,), make_client(member) as client:
        async with client.lease(1000, on_lost=lost.put) as lease:
            await client.write("lock", "", lease=lease.id)
            clock.now_s = 899
            lease.check()
            clock.now_s = 900  # as after a suspend
            assert "may have expired" in str(await within(5, lost.get()))
            clock.now_s = 0
            with pytest.raises(eg.NotFound, match="may have expired"):
                lease.check()
        assert lost.empty()
        assert await client.read_many(["lock"]) == [None]


@in_loop
async def test_the_deadline_counts_from_when_a_renewal_was_sent(
    tmp_path: Path, clock: LeaseClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Slow(ResponseDropper):
        def readmit(self, method: str, request: Any, application: object, response: Any) -> float:
            if method.endswith("/RenewLeases"):
                clock.now_s = 951  # the response takes 1 s
            return super().readmit(method, request, application, response)

    renewed = asyncio.Event()
    monkeypatch.setattr("edge_gateway.gateways.Gateways.prefer", lambda *_: renewed.set())
    async with (
        members(tmp_path, judge=Slow()) as (member,),
        make_client(member) as client,
        client.lease(1000) as lease,
    ):
        clock.now_s = 950  # past the deadline, but `check` has not been called
        await within(5, renewed.wait())
        clock.now_s = 950 + 899.5
        lease.check()
        clock.now_s = 950 + 900
        with pytest.raises(eg.NotFound):
            lease.check()


@in_loop
async def test_a_lease_is_lost_when_it_is_revoked_or_the_client_closes(
    tmp_path: Path, clock: LeaseClock
) -> None:
    lost: list[eg.NotFound] = []
    async with members(tmp_path) as (member,), make_client(member) as client:
        async with client.lease(1000, on_lost=lost.append) as lease:
            await client.calls.read("StorageService/RevokeLeases", RevokeLeasesRequest(leases=[lease.id]))
            clock.now_s = 250
            await until(lambda: lost)
        async with client.lease(1000, on_lost=lost.append):
            pass
        assert [str(error) for error in lost] == [f"lease {lease.id} has ended: it expired or was revoked"]
        async with client.lease(1000) as lease:
            await client.close()
            with pytest.raises(eg.NotFound, match="the client is closed"):
                lease.check()


@in_loop
async def test_a_watch_after_a_list_reports_what_changed_between_pages(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.cluster.storage.rpc.storage_service.PAGE_BYTES", 0)
    async with members(tmp_path) as (member,), make_client(member) as client:
        revision = await client.write_many([eg.Write("a/1", "old"), eg.Write("a/2", "old")])
        read = client.calls.read

        async def read_after_a_write(name: str, request: Any, **options: Any) -> Any:
            if request.page_token:
                await client.write("a/1", "new")
            return await read(name, request, **options)

        monkeypatch.setattr(client.calls, "read", read_after_a_write)
        listing = await client.list_all("a/")
        assert [entry.text for entry in listing.entries] == ["old", "old"]
        assert listing.revision >= revision
        async with client.watch("a/", from_revision=listing.revision + 1) as changes:
            change = await within(5, anext(changes))
        assert change.entry is not None
        assert (change.key, change.entry.text) == ("a/1", "new")


@in_loop
async def test_a_download_that_only_gets_the_entry_times_out(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,), make_client(member) as client:
        await client.upload("o", b"content")
        for path in member.chunk_files():
            path.unlink()
        client.calls.timeout_s = 0.3  # type: ignore[misc]  # only for the download
        with pytest.raises(eg.Unavailable, match=r"within 0\.3 s"):
            await within(5, client.download("o", tmp_path / "copy"))


@in_loop
async def test_a_watch_that_only_opens_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def without_store(*_: object, **__: object) -> Any:
        raise Failure(REASON_UNAVAILABLE, "this member has had no contact with the store")

    async def first_change() -> None:
        async with client.watch("a/", from_revision=1) as changes:
            await anext(changes)

    monkeypatch.setattr(watches, "HEARTBEAT_S", 0.0)
    async with members(tmp_path) as (member,), make_client(member, timeout_s=0.2) as client:
        monkeypatch.setattr(member.copy, "subscribe", without_store)
        with pytest.raises(eg.Unavailable, match=r"within 0\.2 s"):
            await within(5, first_change())


@in_loop
async def test_the_timeout_covers_a_login(monkeypatch: pytest.MonkeyPatch) -> None:
    async def never_respond(*_: object) -> None:
        await asyncio.Event().wait()

    for module in ("gateways", "attempts"):  # only the call's timeout can end the wait
        monkeypatch.setattr(f"edge_gateway.{module}.CONNECT_S", 3600.0)
    server, login = grpc.aio.server(), {"GetToken": grpc.unary_unary_rpc_method_handler(never_respond)}
    server.add_generic_rpc_handlers(
        [grpc.method_handlers_generic_handler("edgegateway.v1.ApplicationService", login)]
    )
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    try:
        async with eg.AsyncClient(address, application="mes", secret="secret", timeout_s=0.2) as client:
            calls = asyncio.gather(
                client.read("a"), client.write("a", ""), client.write("b", ""), return_exceptions=True
            )
            assert [type(error) for error in await within(5, calls)] == [eg.Unavailable] * 3
    finally:
        await server.stop(None)


REJECTED_FIELDS = [
    "write.value",
    "writes[1].value",
    "then[0].write.value",
    "write.labels[n]",
    "write.lease",
    "request",
    "value",
]


@in_loop
async def test_python_rejects_invalid_requests_without_a_gateway() -> None:
    large = eg.Write("a", bytes(5_000_000))
    async with eg.AsyncClient(f"127.0.0.1:{dead_port()}") as client:
        errors = await asyncio.gather(
            client.write("a", large.value),
            client.write_many([eg.Write("b", ""), large]),
            client.transact([], [large]),
            client.write("a", "", labels={"n": 1 << 63}),
            client.write("a", "", lease=1 << 63),
            client.write("a", "", labels={"n": "x" * 5_000_000}),
            client.command("oven/sp", 1 << 64),
            return_exceptions=True,
        )
    assert [(isinstance(error, eg.Invalid), error.field) for error in errors] == [
        (True, name) for name in REJECTED_FIELDS
    ]
    assert "store larger data as an object" in str(errors[0])


IN_JAVASCRIPT = """
import assert from "node:assert/strict";
import { Client, Invalid } from "LIB/index.js";
import { entryOf } from "LIB/entries.js";
import { readingOf, valueTo } from "LIB/tags.js";

const odd = 2n ** 53n + 1n;
const entry = entryOf({ address: { revision: odd }, labels: {}, createdRevision: 7n, lease: -odd });
assert.deepEqual([entry.revision, entry.createdRevision, entry.lease], [odd, 7, -odd]);
assert.deepEqual([-odd, 2n ** 63n].map((value) => valueTo(value).kind.case), ["integer", "unsignedInteger"]);
const value = [odd, -odd, 1234567890123456, 0.12345678901234568, { '"9007199254740993': "9007199254740993" }];
assert.deepEqual(readingOf({ value: valueTo(value) }).value, value);

const client = new Client(process.argv[1]);
const large = { key: "a", value: Buffer.alloc(5_000_000) };
const results = await Promise.allSettled([
  client.write("a", large.value),
  client.writeMany([{ key: "b", value: "" }, large]),
  client.transact([], [large]),
  client.write("a", "", { labels: { n: 2n ** 63n } }),
  client.write("a", "", { lease: Number(odd) }),
  client.write("a", "", { labels: { n: "x".repeat(5_000_000) } }),
  client.command("oven/sp", 2n ** 64n),
]);
client.close();
console.log(JSON.stringify(results.map(({ reason }) => reason instanceof Invalid && reason.field)));
"""


@pytest.mark.integration
def test_javascript_keeps_integers_exact_and_rejects_the_same_requests() -> None:
    program = IN_JAVASCRIPT.replace("LIB", (CLIENTS / "javascript/lib").as_uri())
    assert (
        json.loads(run(node(), "--input-type=module", "-e", program, f"127.0.0.1:{dead_port()}"))
        == REJECTED_FIELDS
    )
