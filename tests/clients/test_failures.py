"""The Python SDK where answers are lost, streams are cut and tokens end: on real services in this process."""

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

from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE
from tests.clients.programs import CLIENTS, node, run
from tests.clients.sdk_rig import MIB, Losing, client_of
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.site import members
from tests.dead_port import dead_port
from tests.patience import patience


@in_loop
async def test_a_write_whose_answer_is_lost_is_made_once(tmp_path: Path) -> None:
    judge = Losing()
    async with members(tmp_path, judge=judge) as (member,), client_of(member) as client:
        judge.lose = {"Write": {1}, "Transact": {1}, "Commit": {1}, "Delete": {1}}
        async with client.watch("") as changes:
            await client.write("a", "1", if_revision=0)
            assert await client.transact([eg.Condition("a", value="1")], [eg.Write("a", "2")])
            await client.upload("o", b"x", if_revision=0)
            assert await client.delete("a")
            await client.write("end", "")
            heard = [(await anext(changes)).key for _ in range(5)]
        assert heard == ["a", "a", "o", "a", "end"]
        assert {name: judge.answers[name] for name in judge.lose} == {
            "Write": 3, "Transact": 2, "Commit": 2, "Delete": 2
        }  # fmt: skip


@in_loop
async def test_writes_at_the_same_time_share_a_call_and_each_has_its_own_answer(tmp_path: Path) -> None:
    judge = Losing()
    async with members(tmp_path, judge=judge) as (member,), client_of(member) as client:
        await client.write("0", "there")
        judge.lose = {"WriteEach": {1}}
        writes = [client.write(str(one), "x" * 10_000, if_revision=0) for one in range(150)]
        too_large = client.write("large", bytes(300_000))
        changed, *found, refused = await asyncio.gather(*writes, too_large, return_exceptions=True)
        assert (type(changed), changed.field) == (eg.Changed, "write.if_revision")
        assert (type(refused), refused.field) == (eg.Invalid, "write.value")
        assert len({*found}) == 149  # each has a revision of its own
        assert all(isinstance(one, int) for one in found)
        assert judge.answers["Write"] + judge.answers["WriteEach"] < 10


@in_loop
async def test_a_write_that_is_given_up_holds_up_no_other(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,), client_of(member) as client:
        await client.write("a", "1")
        given_up, *others = [asyncio.create_task(client.write(key, "2")) for key in "abc"]
        await asyncio.sleep(0)
        given_up.cancel()
        revisions = await asyncio.gather(*others)
        assert all(revisions)
        assert given_up.cancelled()


@in_loop
async def test_who_never_hears_is_told_that_it_may_have_happened(tmp_path: Path) -> None:
    judge = Losing()
    async with members(tmp_path, judge=judge) as (member,), client_of(member, timeout_s=3) as client:
        await client.write("a", "1")
        judge.lose = {"Write": set(range(1000)), "Read": set(range(1000))}
        with pytest.raises(eg.Unknown, match="the answer was lost"):
            await client.write("a", "2")
        with pytest.raises(eg.Unavailable):
            await client.read("a")
        judge.reason, judge.takes_s = REASON_UNAVAILABLE, 0.15  # the last attempt waits for its refusal too
        with pytest.raises(eg.Unavailable, match="no gateway answered within 3 s"):
            await client.write("a", "3")


@in_loop
async def test_nothing_was_sent_where_nobody_listens(tmp_path: Path) -> None:
    nobody = f"127.0.0.1:{dead_port()}"
    async with eg.AsyncClient(nobody, timeout_s=0.5) as client:
        with pytest.raises(eg.Unavailable, match="cannot be reached"):
            await client.write("a", "1")
    async with members(tmp_path) as (member,), eg.AsyncClient(nobody, f"127.0.0.1:{member.port}") as client:
        await client.write("a", "1")


@in_loop
async def test_cut_uploads_and_downloads_go_on_where_they_were(tmp_path: Path) -> None:
    judge, content = Losing(), random.Random(7).randbytes(5 * MIB + 3)
    async with members(tmp_path, 2, judge=judge) as there, client_of(*there) as client:
        judge.lose = {"PutChunks": {2, 5}, "Download": {3, 7}}
        (tmp_path / "source").write_bytes(content)
        entry = await client.upload("o", tmp_path / "source", content_type="image/png")
        assert judge.answers["PutChunks"] == 6 + 2  # one chunk repeated for each cut
        await client.download("o", tmp_path / "copy")
        assert (tmp_path / "copy").read_bytes() == content
        assert entry.content_type == "image/png"

        async def parts() -> Any:
            for begin in range(0, len(content), 300_001):
                yield content[begin : begin + 300_001]

        assert (await client.upload("again", parts())).sha256 == entry.sha256


def test_a_gateway_that_stands_still_is_left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "KEEPALIVE_S", 0.0)

    @in_loop
    async def check() -> None:
        async with members(tmp_path, 2) as there, client_of(*there, timeout_s=1) as client:
            keep, asked = there[0].objects.replicas.keep, 0

            async def stand_still(digest: bytes, data: bytes) -> None:
                nonlocal asked
                asked += 1
                if asked == 1:
                    await asyncio.sleep(patience(60))
                await keep(digest, data)

            monkeypatch.setattr(there[0].objects.replicas, "keep", stand_still)

            async def content() -> Any:
                monkeypatch.setattr(client.calls, "timeout_s", patience(30))  # for the commit only
                yield bytes(3 * MIB)

            assert (await client.upload("o", content())).size == 3 * MIB
            assert asked >= 1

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


@pytest.mark.long
@in_loop
async def test_a_long_wait_ends_when_the_gateway_is_frozen(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(liveness, "PROBE_EVERY_S", 0.0)
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        gateway = Gateway(f"127.0.0.1:{frozen.getsockname()[1]}", None)
        with pytest.raises(eg.Unknown, match="did not answer a new connection"):
            async with liveness.waiting_for(gateway, patience(30)):
                await asyncio.Event().wait()


@in_loop
async def test_an_open_file_keeps_its_version(tmp_path: Path) -> None:
    content = random.Random(8).randbytes(2 * MIB + 100)
    async with members(tmp_path) as (member,), client_of(member) as client:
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
async def test_a_watch_goes_on_at_another_gateway(tmp_path: Path) -> None:
    async with members(tmp_path, 2) as there, client_of(*there) as client, client_of(there[1]) as writer:
        async with client.watch("a/") as changes:
            await writer.write("a/1", "")
            assert (await anext(changes)).key == "a/1"
            await there[0].stop()
            await writer.write_many([eg.Write("a/2", ""), eg.Write("a/3", "")])
            first = await anext(changes)
            assert changes.revision < first.revision  # not all of that revision was told
            assert [first.key, (await anext(changes)).key] == ["a/2", "a/3"]
            await writer.delete("a/1")
            assert (await anext(changes)).entry is None
            revision = changes.revision
        async with client.watch("a/", from_revision=revision + 1) as changes:
            assert (await anext(changes)).key == "a/1"


@in_loop
async def test_a_watch_leaves_a_gateway_that_stands_still(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watches, "SILENCE_S", 1.0)
    monkeypatch.setattr("gateway.cluster.storage.copy.WORD_S", 0.1)

    async def stand_still(*_: object, **__: object) -> Any:
        await asyncio.sleep(patience(60))
        yield

    async with members(tmp_path, 2) as there, client_of(*there) as client, client_of(there[1]) as writer:
        monkeypatch.setattr(there[0].copy, "subscribe", stand_still)
        async with client.watch("a/") as changes:
            for number in range(3):
                await writer.write(f"a/{number}", "")
            assert [(await anext(changes)).key for _ in range(3)] == ["a/0", "a/1", "a/2"]


@in_loop
async def test_a_revision_that_comes_in_parts_is_told_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.cluster.storage.storage_service.PART_BYTES", 0)
    judge = Losing()
    async with members(tmp_path, judge=judge) as (member,), client_of(member) as client:
        judge.lose = {"Watch": {3}}  # the second part
        async with client.watch("a/") as changes:
            revision = await client.write_many([eg.Write(f"a/{number}", "") for number in range(3)])
            heard = [await anext(changes) for _ in range(3)]
            assert [(one.key, one.revision) for one in heard] == [(f"a/{n}", revision) for n in range(3)]
            await client.delete("a/1")
            assert (await anext(changes)).entry is None
            assert judge.answers["Watch"] >= 8


@in_loop
async def test_who_watches_from_too_far_back_is_told_so(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,), client_of(member) as client:
        revision = await client.write("a/1", "")
        await client.write("a/2", "")
        member.copy.oldest = revision + 1  # as after many changes
        async with client.watch("a/", from_revision=revision) as changes:
            with pytest.raises(eg.Compacted, match="read anew, and watch from there"):
                await anext(changes)


@in_loop
async def test_a_lease_lasts_as_long_as_its_block(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,), client_of(member) as client:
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


@in_loop
async def test_the_javascript_sdk_does_the_same(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cluster.storage.storage_service.PART_BYTES", 0)
    judge, source = Losing(), tmp_path / "source"
    await asyncio.to_thread(source.write_bytes, random.Random(7).randbytes(3 * MIB + 3))
    async with members(tmp_path, 2, judge=judge) as there:
        judge.lose = {"Write": {1}, "Transact": {1}, "Commit": {1}, "Delete": {1}}
        judge.lose |= {
            "PutChunks": {2, 4},
            "Download": {3},
            "Watch": {2, 6},
        }  # once between two parts
        program = IN_JAVASCRIPT.replace("SDK", (CLIENTS / "javascript/lib/index.js").as_uri())
        words = [str(source), *(f"127.0.0.1:{member.port}" for member in there)]
        said = await asyncio.to_thread(run, node(), "--input-type=module", "-e", program, *words)
        assert json.loads(said) == {
            "held": True, "isSame": True, "wasThere": True, "heard": ["a", "a", "b", "o", "a"]
        }  # fmt: skip
        assert judge.answers["PutChunks"] == 4 + 2
        assert judge.answers["Write"] == 2


@pytest.mark.parametrize(
    ("addresses", "options", "says"),
    [
        ([], {}, "found no address"),
        (["a:1"], {"application": "mes"}, "expected both or none"),
        (["http://a:1"], {}, "address: found 'http://a:1', expected HOST or HOST:PORT"),
        ([["a:1"]], {}, "address: found"),
        (["a:1"], {"authority": __file__}, "found no certificate"),
    ],
)
def test_a_client_that_cannot_be_is_refused(addresses: Any, options: Any, says: str) -> None:
    with pytest.raises(ValueError, match=says):
        eg.AsyncClient(*addresses, **options)


def test_a_port_can_be_left_out() -> None:
    given = ["gw1", "10.0.0.11", "10.0.0.11:1", "::1", "[::1]", "[::1]:1", "fd00::1:7410"]
    assert [address_of(text) for text in given] == [
        *("gw1:7410", "10.0.0.11:7410", "10.0.0.11:1", "[::1]:7410", "[::1]:7410", "[::1]:1"),
        "[fd00::1:7410]:7410",
    ]
    program = f"import {{ addressOf }} from '{CLIENTS / 'javascript/lib/gateways.js'}';"
    program += f"console.log(JSON.stringify({given}.map(addressOf)))"
    said = run(node(), "--input-type=module", "-e", program)
    assert json.loads(said) == [address_of(text) for text in given]


def test_the_python_sdk_needs_grpc_and_protobuf_alone() -> None:
    program = "import sys; before = set(sys.modules); import edge_gateway; print(*set(sys.modules) - before)"
    loaded = {name.partition(".")[0] for name in run(sys.executable, "-c", program).split()}
    others = loaded - set(sys.stdlib_module_names) - {"edge_gateway", "google", "typing_extensions"}
    assert not {name for name in others if not name.startswith(("_", "grpc", "cython"))}


def test_conditions_are_joined_by_operators() -> None:
    with pytest.raises(TypeError, match="join conditions with & and"):
        bool((eg.label("line") == 3) and eg.label("line").exists())
    with pytest.raises(TypeError, match="found a label of type bytes"):
        eg.label("line") == b"3"  # noqa: B015 - it does not come to an answer
