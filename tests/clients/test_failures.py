"""The Python SDK with lost responses, broken streams and expiring tokens, against real
in-process services.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import socket
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import edge_gateway as eg
import pytest
from edge_gateway import attempts, liveness, watches
from edge_gateway.errors import Silent
from edge_gateway.gateways import Gateway, address_of

from gateway.cluster.keyvalue.rejections import WriteDeniedError
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.core.errors import GatewayError
from tests.clients.programs import CLIENTS, node, run
from tests.clients.sdk_rig import MIB, ResponseDropper, make_client
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.site import members
from tests.support.dead_port import dead_port
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow


@in_loop
async def test_write_with_a_lost_response_is_applied_once(tmp_path: Path) -> None:
    dropper = ResponseDropper()
    async with members(tmp_path, judge=dropper) as (member,), make_client(member) as client:
        dropper.lose = {"Write": {1}, "Transact": {1}, "Commit": {1}, "Delete": {1}}
        async with client.watch("") as changes:
            await client.write("a", "1", if_revision=0)
            assert await client.transact([eg.Condition("a", value="1")], [eg.Write("a", "2")])
            await client.upload("o", b"x", if_revision=0)
            assert await client.delete("a")
            await client.write("end", "")
            received = [(await anext(changes)).key for _ in range(5)]
        assert received == ["a", "a", "o", "a", "end"]
        assert {name: dropper.responses[name] for name in dropper.lose} == {
            "Write": 3, "Transact": 2, "Commit": 2, "Delete": 2
        }  # fmt: skip


@in_loop
async def test_concurrent_writes_are_batched_and_get_individual_results(tmp_path: Path) -> None:
    dropper = ResponseDropper()
    async with members(tmp_path, judge=dropper) as (member,), make_client(member) as client:
        await client.write("0", "there")
        dropper.lose = {"WriteEach": {1}}
        writes = [client.write(str(number), "x" * 10_000, if_revision=0) for number in range(150)]
        too_large = client.write("large", bytes(300_000))
        changed, *revisions, rejected = await asyncio.gather(*writes, too_large, return_exceptions=True)
        assert (type(changed), changed.field) == (eg.Changed, "write.if_revision")
        assert (type(rejected), rejected.field) == (eg.Invalid, "write.value")
        assert len({*revisions}) == 149  # each has its own revision
        assert all(isinstance(revision, int) for revision in revisions)
        assert dropper.responses["Write"] + dropper.responses["WriteEach"] < 10


@in_loop
async def test_cancelled_write_does_not_block_others(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,), make_client(member) as client:
        await client.write("a", "1")
        cancelled, *others = [asyncio.create_task(client.write(key, "2")) for key in "abc"]
        await asyncio.sleep(0)
        cancelled.cancel()
        revisions = await asyncio.gather(*others)
        assert all(revisions)
        assert cancelled.cancelled()


@in_loop
async def test_write_without_any_response_raises_unknown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(attempts, "GRACE_S", scaled_timeout(attempts.GRACE_S))
    dropper = ResponseDropper()
    async with members(tmp_path, judge=dropper) as (member,), make_client(member, timeout_s=3) as client:
        await client.write("a", "1")
        dropper.lose = {"Write": set(range(1000)), "Read": set(range(1000))}
        with pytest.raises(eg.Unknown, match="the answer was lost"):
            await client.write("a", "2")
        with pytest.raises(eg.Unavailable):
            await client.read("a")
        # the last attempt also waits for its rejection
        dropper.reason, dropper.delay_s = REASON_UNAVAILABLE, 0.15
        with pytest.raises(eg.Unavailable, match="no gateway responded within 3 s"):
            await client.write("a", "3")


@in_loop
async def test_write_is_not_retried_while_another_site_is_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with members(tmp_path) as (member,), make_client(member, timeout_s=20) as client:
        await client.write("a", "1")
        down, errors = GatewayError("nothing was written: south does not respond"), []

        async def reject(*_arguments: Any) -> None:
            raise errors.pop(0)

        monkeypatch.setattr(StorageService, "_execute", reject)
        errors += [down, down]
        with pytest.raises(eg.Unavailable, match=r"^nothing was written: south") as error:
            await client.write("a", "2")
        assert (error.value.field, error.value.found, len(errors)) == ("site", "south", 1)
        # An attempt without a response may still be applied, so the rejection of the next is not final.
        errors[:] = [NoAnswer("lost", may_have_happened=True), down, WriteDeniedError("third attempt")]
        with pytest.raises(eg.Denied, match="third attempt"):
            await client.write("a", "2")


@in_loop
async def test_unreachable_gateway_raises_unavailable_or_is_skipped(tmp_path: Path) -> None:
    dead_address = f"127.0.0.1:{dead_port()}"
    async with eg.AsyncClient(dead_address, timeout_s=scaled_timeout(0.5)) as client:
        with pytest.raises(eg.Unavailable, match="cannot be reached"):
            await client.write("a", "1")
    async with (
        members(tmp_path) as (member,),
        eg.AsyncClient(dead_address, f"127.0.0.1:{member.port}") as client,
    ):
        await client.write("a", "1")


@pytest.mark.integration
@in_loop
async def test_interrupted_uploads_and_downloads_resume(tmp_path: Path) -> None:
    dropper, content = ResponseDropper(), random.Random(7).randbytes(5 * MIB + 3)
    async with members(tmp_path, 2, judge=dropper) as gateways, make_client(*gateways) as client:
        dropper.lose = {"PutChunks": {2, 5}, "Download": {3, 7}}
        (tmp_path / "source").write_bytes(content)
        entry = await client.upload("o", tmp_path / "source", content_type="image/png")
        assert dropper.responses["PutChunks"] == 6 + 2  # one chunk is resent for each interruption
        await client.download("o", tmp_path / "copy")
        assert (tmp_path / "copy").read_bytes() == content
        assert entry.content_type == "image/png"

        async def parts() -> Any:
            for offset in range(0, len(content), 300_001):
                yield content[offset : offset + 300_001]

        assert (await client.upload("again", parts())).sha256 == entry.sha256


def test_upload_leaves_a_stalled_gateway(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "KEEPALIVE_S", 0.0)

    @in_loop
    async def check() -> None:
        async with (
            members(tmp_path, 2) as gateways,
            make_client(*gateways, timeout_s=scaled_timeout(0.5)) as client,
        ):
            store_chunk, calls = gateways[0].objects.replicas.keep, 0

            async def stall(digest: bytes, data: bytes) -> None:
                nonlocal calls
                calls += 1
                if calls == 1:
                    await asyncio.sleep(scaled_timeout(60))
                await store_chunk(digest, data)

            monkeypatch.setattr(gateways[0].objects.replicas, "keep", stall)

            async def content() -> Any:
                monkeypatch.setattr(client.calls, "timeout_s", scaled_timeout(30))  # for the commit only
                yield bytes(3 * MIB)

            assert (await client.upload("o", content())).size == 3 * MIB
            assert calls >= 1

    check()


@pytest.mark.parametrize(("count", "expected"), [(1, [120]), (2, [30, 60, 120])])
@in_loop
async def test_a_chunk_on_a_live_connection_gets_two_minutes(
    monkeypatch: pytest.MonkeyPatch, count: int, expected: list[int]
) -> None:
    clock: Any = SimpleNamespace(now_s=0.0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr(attempts, "time", clock)
    async with eg.AsyncClient(*[f"127.0.0.1:{dead_port()}"] * count) as client:
        tried, waits = attempts.Attempts(client.calls.gateways, 30), []
        tried._gateway = client.calls.gateways.current
        with contextlib.suppress(eg.Unavailable):
            for _ in range(5):
                waits.append(tried.transfer_s())
                clock.now_s += waits[-1]
                await tried.failed(Silent("no receipt"))
        assert waits == expected


@pytest.mark.integration
@in_loop
async def test_a_long_wait_ends_when_the_gateway_is_frozen(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(liveness, "PROBE_EVERY_S", 0.0)
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        gateway = Gateway(f"127.0.0.1:{frozen.getsockname()[1]}", None)
        with pytest.raises(eg.Unknown, match="did not respond to a new connection"):
            async with liveness.waiting_for(gateway, scaled_timeout(30)):
                await asyncio.Event().wait()


@in_loop
async def test_an_open_file_keeps_its_version(tmp_path: Path) -> None:
    content = random.Random(8).randbytes(2 * MIB + 100)
    async with members(tmp_path) as (member,), make_client(member) as client:
        await client.upload("o", content)
        file = await client.open("o")
        assert await file.read(10) == content[:10]
        await client.upload("o", b"another")
        assert file.seek(-50, 2) == len(content) - 50
        assert await file.read() == content[-50:]
        assert await file.read() == b""
        file.seek(MIB - 5)
        assert await file.read(10) == content[MIB - 5 : MIB + 5]
        file.seek(0)
        assert await file.read() == content
        await client.write("small", "value")
        assert await (await client.open("small")).read() == b"value"


@in_loop
async def test_watch_resumes_on_another_gateway(tmp_path: Path) -> None:
    async with (
        members(tmp_path, 2) as gateways,
        make_client(*gateways) as client,
        make_client(gateways[1]) as writer,
    ):
        async with client.watch("a/") as changes:
            await writer.write("a/1", "")
            assert (await anext(changes)).key == "a/1"
            await gateways[0].stop()
            await writer.write_many([eg.Write("a/2", ""), eg.Write("a/3", "")])
            first = await anext(changes)
            assert changes.revision < first.revision  # that revision has not been delivered completely
            assert [first.key, (await anext(changes)).key] == ["a/2", "a/3"]
            await writer.delete("a/1")
            assert (await anext(changes)).entry is None
            revision = changes.revision
        async with client.watch("a/", from_revision=revision + 1) as changes:
            assert (await anext(changes)).key == "a/1"


@in_loop
async def test_watch_leaves_a_stalled_gateway(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watches, "SILENCE_S", 1.0)
    monkeypatch.setattr("gateway.cluster.storage.copy.HEARTBEAT_S", 0.1)

    async def stall(*_: object, **__: object) -> Any:
        await asyncio.sleep(scaled_timeout(60))
        yield

    async with (
        members(tmp_path, 2) as gateways,
        make_client(*gateways) as client,
        make_client(gateways[1]) as writer,
    ):
        monkeypatch.setattr(gateways[0].copy, "subscribe", stall)
        async with client.watch("a/") as changes:
            for number in range(3):
                await writer.write(f"a/{number}", "")
            assert [(await anext(changes)).key for _ in range(3)] == ["a/0", "a/1", "a/2"]


@in_loop
async def test_revision_split_into_parts_is_delivered_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.cluster.storage.rpc.storage_service.PART_BYTES", 0)
    dropper = ResponseDropper()
    async with members(tmp_path, judge=dropper) as (member,), make_client(member) as client:
        dropper.lose = {"Watch": {3}}  # the second part
        async with client.watch("a/") as changes:
            revision = await client.write_many([eg.Write(f"a/{number}", "") for number in range(3)])
            received = [await anext(changes) for _ in range(3)]
            assert [(change.key, change.revision) for change in received] == [
                (f"a/{n}", revision) for n in range(3)
            ]
            await client.delete("a/1")
            assert (await anext(changes)).entry is None
            assert dropper.responses["Watch"] >= 8


@in_loop
async def test_watch_from_a_compacted_revision_raises(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,), make_client(member) as client:
        revision = await client.write("a/1", "")
        await client.write("a/2", "")
        member.copy.oldest = revision + 1  # as after many changes
        async with client.watch("a/", from_revision=revision) as changes:
            with pytest.raises(eg.Compacted, match="read the keys again, and watch from there"):
                await anext(changes)


@in_loop
async def test_a_lease_lasts_as_long_as_its_block(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,), make_client(member) as client:
        async with client.lease(60) as lease:
            await client.write("here", "", lease=lease.id)
            lease.check()
            assert (await client.read("here")).lease == lease.id
        with pytest.raises(eg.NotFound):
            await client.read("here")


IN_JAVASCRIPT = """
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { Client } from "SDK";
const [source, ...addresses] = process.argv.slice(1);
const client = new Client(addresses);
const changes = await client.watch("");
await client.write("a", "1", { ifRevision: 0 });
const then = [{ key: "a", value: "2" }, { key: "b", value: "" }];
const held = await client.transact([{ key: "a", value: "1" }], then);
await client.upload("o", source, { ifRevision: 0 });
await client.download("o", source + ".copy");
const isSame = (await readFile(source)).equals(await readFile(source + ".copy"));
const wasThere = await client.delete("a");
const heard = [];
for await (const { key } of changes) if (heard.push(key) === 5) break;
changes.close();
client.close();
console.log(JSON.stringify({ held, isSame, wasThere, heard }));
"""


@pytest.mark.integration
@in_loop
async def test_javascript_sdk_recovers_from_lost_responses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.cluster.storage.rpc.storage_service.PART_BYTES", 0)
    dropper, source = ResponseDropper(), tmp_path / "source"
    await asyncio.to_thread(source.write_bytes, random.Random(7).randbytes(3 * MIB + 3))
    async with members(tmp_path, 2, judge=dropper) as gateways:
        dropper.lose = {"Write": {1}, "Transact": {1}, "Commit": {1}, "Delete": {1}}
        dropper.lose |= {
            "PutChunks": {2, 4},
            "Download": {3},
            "Watch": {2, 6},
        }  # one of them between two parts
        program = IN_JAVASCRIPT.replace("SDK", (CLIENTS / "javascript/lib/index.js").as_uri())
        arguments = [str(source), *(f"127.0.0.1:{member.port}" for member in gateways)]
        output = await asyncio.to_thread(run, node(), "--input-type=module", "-e", program, *arguments)
        assert json.loads(output) == {
            "held": True, "isSame": True, "wasThere": True, "heard": ["a", "a", "b", "o", "a"]
        }  # fmt: skip
        assert dropper.responses["PutChunks"] == 4 + 2
        assert dropper.responses["Write"] == 2


@pytest.mark.parametrize(
    ("addresses", "options", "says"),
    [
        ([], {}, "found no address"),
        (["a:1"], {"application": "mes"}, "expected both or neither"),
        (["http://a:1"], {}, "address: found 'http://a:1', expected HOST or HOST:PORT"),
        ([["a:1"]], {}, "address: found"),
        (["a:1"], {"authority": __file__}, "found no certificate"),
    ],
)
def test_invalid_client_options_are_rejected(addresses: Any, options: Any, says: str) -> None:
    with pytest.raises(ValueError, match=says):
        eg.AsyncClient(*addresses, **options)


@pytest.mark.integration
def test_port_is_optional() -> None:
    addresses = ["gw1", "10.0.0.11", "10.0.0.11:1", "::1", "[::1]", "[::1]:1", "fd00::1:7410"]
    assert [address_of(text) for text in addresses] == [
        *("gw1:7410", "10.0.0.11:7410", "10.0.0.11:1", "[::1]:7410", "[::1]:7410", "[::1]:1"),
        "[fd00::1:7410]:7410",
    ]
    program = f"import {{ addressOf }} from '{CLIENTS / 'javascript/lib/gateways.js'}';"
    program += f"console.log(JSON.stringify({addresses}.map(addressOf)))"
    output = run(node(), "--input-type=module", "-e", program)
    assert json.loads(output) == [address_of(text) for text in addresses]


def test_python_sdk_needs_only_grpc_and_protobuf() -> None:
    program = "import sys; before = set(sys.modules); import edge_gateway; print(*set(sys.modules) - before)"
    loaded = {name.partition(".")[0] for name in run(sys.executable, "-c", program).split()}
    others = loaded - set(sys.stdlib_module_names) - {"edge_gateway", "google", "typing_extensions"}
    assert not {name for name in others if not name.startswith(("_", "grpc", "cython"))}


def test_conditions_must_be_combined_with_operators() -> None:
    with pytest.raises(TypeError, match="combine conditions with & and"):
        bool((eg.label("line") == 3) and eg.label("line").exists())
    with pytest.raises(TypeError, match="found a label of type bytes"):
        eg.label("line") == b"3"  # noqa: B015 - the comparison raises
