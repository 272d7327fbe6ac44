"""The platform authenticates before it parses large requests, and rejects oversized or malformed ones."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from typing import Any

import grpc
import httpx
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.aio.clock import SystemClock
from gateway.cluster.storage import server as grpc_server
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.health import HealthService
from gateway.cluster.storage.http import message_pack
from gateway.cluster.storage.http import server as http_server
from gateway.cluster.storage.http.message_pack import exceeds
from gateway.cluster.storage.http.rpc_endpoint import RpcEndpoint
from gateway.cluster.storage.limits import ANONYMOUS_BYTES_MAX, LIST_ITEMS_MAX, MESSAGE_BYTES_MAX
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.core.encoding.jwt import base64url
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.applications.site import Member
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout

WRITE_MANY = "/edgegateway.v1.StorageService/WriteMany"
JUNK = b"\xff\xff\xff"
EMPTY_WRITE = b"\x0a\x00"
Code = grpc.StatusCode


class Platform:
    """The gRPC and HTTP servers with the real authoriser and one application."""

    channel: grpc.aio.Channel
    client: httpx.AsyncClient
    http: http_server.HttpServer
    bearer: str

    async def call(self, path: str, data: bytes, bearer: str = "") -> grpc.StatusCode:
        # Not a request stream: the gRPC client loses the status if a rejection crosses a write.
        call = self.channel.unary_stream(path)(data, metadata=(("authorization", bearer),))
        with contextlib.suppress(grpc.aio.AioRpcError):
            async for _ in call:
                pass
        return await call.code()

    async def post(self, body: Any, bearer: str = "none") -> httpx.Response:
        headers = {"authorization": bearer}
        return await self.client.post("/v1/StorageService/WriteMany", content=body, headers=headers)


@contextlib.asynccontextmanager
async def running() -> AsyncIterator[Platform]:
    member, engine, platform = Member(SystemClock()), StoreEngine(), Platform()
    secret = await member.add("mes", "read,write *")
    platform.bearer = "Bearer " + (await member.issuer.issue("mes", secret, "")).token
    copy, authorizer = StoreCopy(engine), member.judge
    following = asyncio.create_task(copy.run())
    services = [StorageService(engine, copy, clock=SystemClock())]
    rpc = grpc_server.RpcServer(
        services,
        judge=authorizer,
        open_services=[HealthService(engine, copy, ())],
        authenticate=authorizer.authenticate,
    )
    platform.http = http_server.HttpServer(
        RpcEndpoint(services, authorizer, authorizer.authenticate).routes()
    )
    url = f"http://127.0.0.1:{platform.http.start('127.0.0.1:0', None)}"
    try:
        async with (
            asyncio.timeout(scaled_timeout(20)),
            grpc.aio.insecure_channel(f"127.0.0.1:{await rpc.start('127.0.0.1:0')}") as platform.channel,
            httpx.AsyncClient(base_url=url, timeout=None, verify=False) as platform.client,
        ):
            yield platform
    finally:
        await asyncio.gather(rpc.stop(0), platform.http.stop())
        following.cancel()
        await engine.close()


@in_loop
async def test_malformed_protobuf_is_invalid_and_logged_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with running() as platform:
        for path in (
            WRITE_MANY,
            "/edgegateway.v1.StorageService/Watch",
            "/grpc.health.v1.Health/Check",
            "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        ):
            assert await platform.call(path, JUNK) is Code.INVALID_ARGUMENT
    (record,) = [logged for logged in caplog.records if logged.levelno >= logging.WARNING]
    assert (record.__dict__["peer"], record.exc_info) == ("127.0.0.1", None)


@reaches(
    "gateway.cluster.storage.limits.ANONYMOUS_BYTES_MAX",
    "gateway.cluster.storage.limits.LIST_ITEMS_MAX",
    "gateway.cluster.storage.limits.MESSAGE_BYTES_MAX",
)
@in_loop
async def test_large_grpc_requests_need_a_token_first() -> None:
    async with running() as platform:
        large = JUNK * ANONYMOUS_BYTES_MAX
        assert await platform.call(WRITE_MANY, large) is Code.UNAUTHENTICATED
        assert await platform.call(WRITE_MANY, large, platform.bearer) is Code.INVALID_ARGUMENT
        deep = base64url(b'{"x":' + b"[" * 1200)
        assert await platform.call(WRITE_MANY, b"", f"Bearer {deep}.a.a") is Code.UNAUTHENTICATED
        write = platform.channel.unary_unary(WRITE_MANY)
        for data, expected in (
            (EMPTY_WRITE * (LIST_ITEMS_MAX + 1), f"expected at most {LIST_ITEMS_MAX}"),
            (bytes(MESSAGE_BYTES_MAX + 1), str(MESSAGE_BYTES_MAX)),
        ):
            with pytest.raises(grpc.aio.AioRpcError, match=expected):
                await write(data, metadata=(("authorization", platform.bearer),))


@reaches(
    "gateway.cluster.storage.server.OPEN_CALLS_MAX", "gateway.cluster.storage.server.PEER_OPEN_CALLS_MAX"
)
@pytest.mark.parametrize("limit", ["OPEN_CALLS_MAX", "PEER_OPEN_CALLS_MAX"])
@in_loop
async def test_streams_without_a_token_are_limited(limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpc_server, limit, 2)
    async with running() as platform:
        check = "/grpc.health.v1.Health/Check"
        watches = [platform.channel.unary_stream("/grpc.health.v1.Health/Watch")(b"") for _ in range(2)]
        for watch in watches:
            await watch.read()
        assert await platform.call(check, b"") is Code.RESOURCE_EXHAUSTED
        watches[0].cancel()
        while await platform.call(check, b"") is not Code.OK:
            pass


@reaches("gateway.cluster.storage.http.message_pack.VALUES_MAX")
@in_loop
async def test_http_rejects_before_decoding(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(message_pack, "VALUES_MAX", 5000)
    async with running() as platform:
        million = b"\x81\x01\xdd" + (1_000_000).to_bytes(4) + b"\x80" * 1_000_000
        assert (await platform.post(million)).status_code == 401
        for body in (million, msgspec.msgpack.encode({1: [{}] * 10_000})):
            response = await platform.post(body, platform.bearer)
            assert (response.status_code, b"too many values" in response.content) == (400, True)


@reaches(
    "gateway.cluster.storage.http.server.CONNECTIONS_MAX", "gateway.cluster.storage.http.server.REQUESTS_MAX"
)
@in_loop
async def test_idle_connections_do_not_evict_watches(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(http_server, "CONNECTIONS_MAX", 3)
    monkeypatch.setattr(http_server, "REQUESTS_MAX", 1)
    async with running() as platform:
        port = platform.client.base_url.port
        headers = {"authorization": platform.bearer}
        body = msgspec.msgpack.encode({1: [{1: "a"}]})
        async with platform.client.stream(
            "POST", "/v1/StorageService/Watch", content=body, headers=headers
        ) as watch:
            assert watch.status_code == 200
            idle = [await asyncio.open_connection("127.0.0.1", port) for _ in range(6)]
            assert await idle[3][0].read() == b""
            assert (await platform.post(b"\x80", platform.bearer)).status_code == 503, (
                "the watch is still open"
            )
            for _, writer in idle:
                writer.close()
    assert not [logged for logged in caplog.records if logged.exc_info]


SCALARS = st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats() | st.text() | st.binary()


def count(value: object) -> int:
    if isinstance(value, dict):
        return 1 + sum(1 + count(item) for item in value.values())
    return 1 + sum(map(count, value)) if isinstance(value, list) else 1


@given(
    st.recursive(
        SCALARS, lambda inner: st.lists(inner) | st.dictionaries(st.integers(0, 300), inner), max_leaves=20
    )
)
def test_values_are_counted_exactly_including_extensions(value: object) -> None:
    inner = msgspec.msgpack.encode(value)
    data = msgspec.msgpack.encode([value, msgspec.msgpack.Ext(1, inner), msgspec.msgpack.Ext(9, inner)])
    values = 3 + 2 * count(value)
    assert not exceeds(data, values_max=values, items_max=1000, nested={1})
    assert exceeds(data, values_max=values - 1, items_max=1000, nested={1})
