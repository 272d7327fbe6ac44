"""The gRPC server itself: health checks, deadlines, shutdown, reflection and internal errors."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import pytest
from grpc_health.v1 import health_pb2 as h
from grpc_health.v1.health_pb2_grpc import HealthStub
from grpc_reflection.v1alpha import reflection_pb2 as r
from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

from gateway.cluster.storage import health
from gateway.cluster.storage.generated import error_pb2 as errors
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.rpc import storage_service
from gateway.cluster.storage.server import RpcServer
from tests.cluster.storage.local_authorizer import LocalAuthorizer
from tests.cluster.storage.serving import expect_error, serving
from tests.support.timeouts import scaled_timeout

Status = h.HealthCheckResponse
SERVICE = "edgegateway.v1.StorageService"


def test_health_is_not_serving_while_writes_fail(monkeypatch: pytest.MonkeyPatch) -> None:
    """See etcd-io/etcd#16337."""
    monkeypatch.setattr(health, "PROBE_S", 0.0)

    async def run() -> None:
        async with serving() as rig:
            stub = HealthStub(rig.channel)

            async def status(name: str) -> int:
                return int((await stub.Check(h.HealthCheckRequest(service=name))).status)

            assert {await status(name) for name in ("", "read", "write", SERVICE)} == {Status.SERVING}
            rig.engine.failure = "the disks of a majority are full"
            assert [await status(name) for name in ("read", "write", "", SERVICE)] == [
                Status.SERVING, Status.NOT_SERVING, Status.NOT_SERVING, Status.NOT_SERVING
            ]  # fmt: skip
            code, _, fault = await expect_error(stub.Check(h.HealthCheckRequest(service="else")))
            assert (code, fault.field) == (grpc.StatusCode.NOT_FOUND, "service")
            watch = aiter(stub.Watch(h.HealthCheckRequest(service="write")))
            assert (await anext(watch)).status == Status.NOT_SERVING
            rig.engine.failure = ""
            assert (await anext(watch)).status == Status.SERVING

    asyncio.run(run())


def test_watch_ends_when_its_member_loses_contact_with_the_store(monkeypatch: pytest.MonkeyPatch) -> None:
    """See etcd-io/etcd#8980: heartbeats from a stalled member would keep the client waiting forever."""
    monkeypatch.setattr("gateway.cluster.storage.copy.HEARTBEAT_S", 0.05)
    monkeypatch.setattr(storage_service, "CONTACT_TIMEOUT_S", 600)

    async def run() -> None:
        async with serving() as rig:
            rig.engine.is_silent = True
            responses = aiter(rig.storage.Watch(m.WatchRequest()))
            await anext(responses)
            assert (await anext(responses)).changes == []  # heartbeats continue for a while
            monkeypatch.setattr(storage_service, "CONTACT_TIMEOUT_S", 0.3)

            async def to_the_end() -> None:
                async for _ in responses:
                    pass

            code, text, fault = await expect_error(to_the_end())
            assert (code, fault.reason) == (grpc.StatusCode.UNAVAILABLE, errors.REASON_UNAVAILABLE)
            assert "no contact with the store" in text

    asyncio.run(run())


def test_a_deadline_ends_a_call_on_both_sides(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async with serving() as rig:
            ended = asyncio.Event()

            async def confirm() -> int:
                return 10**9  # the copy never reaches this revision

            real = rig.copy.wait_for_revision

            waited: list[int] = []

            async def reach(revision: int) -> None:
                waited.append(revision)
                try:
                    await real(revision)
                finally:
                    ended.set()

            monkeypatch.setattr(rig.engine, "confirm", confirm)
            monkeypatch.setattr(rig.copy, "wait_for_revision", reach)
            while not waited:  # on a busy machine, the deadline may pass before the handler runs
                call = rig.storage.Read(m.ReadRequest(key="k"), timeout=0.2)
                assert await call.code() is grpc.StatusCode.DEADLINE_EXCEEDED
            await ended.wait()

    asyncio.run(run())


@pytest.mark.slow
def test_shutdown_lets_calls_finish_and_cancels_watches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cluster.storage.server.STOP_S", 0.2)

    async def run() -> None:
        async with serving() as rig:
            responses = aiter(rig.storage.Watch(m.WatchRequest()))
            await anext(responses)
            await rig.server.stop()
            with pytest.raises(grpc.aio.AioRpcError) as failed:
                async for _ in responses:
                    pass
            assert failed.value.code() in {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED}

    asyncio.run(run())


def test_server_supports_reflection() -> None:
    async def run() -> None:
        async with serving() as rig:
            stub = ServerReflectionStub(rig.channel)
            requests = iter([r.ServerReflectionRequest(list_services="")])
            async for response in stub.ServerReflectionInfo(requests):
                names = {service.name for service in response.list_services_response.service}
                assert {SERVICE, "grpc.health.v1.Health"} <= names
            call = rig.channel.stream_stream(
                "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
                request_serializer=r.ServerReflectionRequest.SerializeToString,
                response_deserializer=r.ServerReflectionResponse.FromString,
            )
            async for response in call(iter([r.ServerReflectionRequest(file_containing_symbol=SERVICE)])):
                assert response.file_descriptor_response.file_descriptor_proto

    asyncio.run(run())


def test_port_in_use_is_reported() -> None:
    async def run() -> None:
        async with serving() as rig:
            other = RpcServer([], judge=LocalAuthorizer())
            with pytest.raises(Exception, match=f"cannot listen on 127.0.0.1:{rig.port}"):
                await other.start(f"127.0.0.1:{rig.port}")
            await other.stop()

    asyncio.run(run())


def test_internal_error_leaks_no_details(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def run() -> None:
        async with serving() as rig:

            def get(_key: bytes) -> Any:
                raise KeyError("secret")

            monkeypatch.setattr(rig.copy, "get", get)
            async with asyncio.timeout(scaled_timeout(10)):
                with pytest.raises(grpc.aio.AioRpcError) as failed:
                    await rig.storage.Read(m.ReadRequest(key="k"))
            assert failed.value.code() is grpc.StatusCode.INTERNAL
            assert "secret" not in (failed.value.details() or "")
            assert "call failed with an internal error" in caplog.text

    asyncio.run(run())
