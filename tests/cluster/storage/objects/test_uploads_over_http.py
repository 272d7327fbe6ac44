"""A small device uploads an object in MessagePack, with a library that knows nothing of the schema."""

from __future__ import annotations

import hashlib
import random
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx
import msgpack
import pytest

from gateway.cluster.storage.generated.error_pb2 import REASON_FULL
from gateway.cluster.storage.generated.object_service_pb2 import ChunkReceipt
from gateway.cluster.storage.http.rpc_endpoint import RpcEndpoint
from gateway.cluster.storage.http.server import HttpServer
from gateway.core.errors import StorageFull
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.local_judge import LocalJudge
from tests.cluster.storage.objects.site import CHUNK_BYTES, Member, chunks_of, members

CONTENT = random.Random(7).randbytes(2 * CHUNK_BYTES + 5)
HEAD = bytes.fromhex("81 01 C6 00 10 00 00")  # as docs/storage.md says


class Device:
    def __init__(self, member: Member) -> None:
        app = HttpServer(RpcEndpoint([member.objects.service], LocalJudge()).routes()).app
        self.client = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://gateway")

    async def ask(self, method: str, body: Any) -> tuple[int, Any]:
        """Status, and the first message of the answer."""
        answer = await self.client.post(f"/v1/ObjectService/{method}", content=body)
        unpacker = msgpack.Unpacker(strict_map_key=False)
        unpacker.feed(answer.content)
        return answer.status_code, next(unpacker)


@in_loop
async def test_an_object_goes_in_by_chunks_and_is_the_same_over_grpc(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,):
        device, receipts = Device(member), []
        for chunk in chunks_of(CONTENT):

            async def body(data: bytes = chunk) -> AsyncIterator[bytes]:
                yield HEAD if len(data) == CHUNK_BYTES else b"\x81\x01\xc4" + bytes([len(data)])
                for at in range(0, len(data), 4096):  # all the memory that it has
                    yield data[at : at + 4096]

            status, answer = await device.ask("PutChunks", body())
            assert status == 200
            receipts.append(answer[1])
        wish = {1: "film", 2: receipts, 3: hashlib.sha256(CONTENT).digest()}
        status, answer = await device.ask("Commit", msgpack.packb(wish))
        assert (status, msgpack.unpackb(answer[1][3].data, strict_map_key=False)[2]) == (200, len(CONTENT))
        assert (await member.download("film"))[1] == CONTENT

        sent = await member.put([b"over gRPC"])  # and the other way round
        mixed = [{1: sent[0].sha256, 2: sent[0].size, 3: _time(sent[0]), 4: sent[0].signature}]
        wish = {1: "note", 2: mixed, 3: hashlib.sha256(b"over gRPC").digest()}
        assert (await device.ask("Commit", msgpack.packb(wish)))[0] == 200


def _time(receipt: ChunkReceipt) -> dict[int, int]:
    return {1: receipt.kept_until.seconds}


@in_loop
async def test_it_is_refused_as_over_grpc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with members(tmp_path) as (member,):
        device = Device(member)
        status, refused = await device.ask("PutChunks", msgpack.packb({1: bytes(CHUNK_BYTES + 1)}))
        assert (status, refused[2][2], refused[2][4]) == (400, "data", f"1 to {CHUNK_BYTES}")
        status, refused = await device.ask("PutChunks", msgpack.packb({}))
        assert (status, refused[2][2]) == (400, "data")
        _, answer = await device.ask("PutChunks", msgpack.packb({1: b"x"}))
        wish = {1: "film", 2: [answer[1]], 3: bytes(32)}
        status, refused = await device.ask("Commit", msgpack.packb(wish))
        assert (status, refused[2][2]) == (400, "sha256")

        def full(*_: object) -> None:
            raise StorageFull("no room")

        monkeypatch.setattr("gateway.cluster.storage.objects.chunk_files.check_room", full)
        status, refused = await device.ask("PutChunks", msgpack.packb({1: b"y"}))
        assert (status, refused[2][1]) == (429, REASON_FULL)
