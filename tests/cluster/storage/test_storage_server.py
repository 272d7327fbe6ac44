"""Health, deadlines, a stop, and who may call: of the server itself."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import pytest
from grpc_health.v1 import health_pb2 as h
from grpc_health.v1.health_pb2_grpc import HealthStub
from grpc_reflection.v1alpha import reflection_pb2 as r
from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

from gateway.cluster.storage import health, storage_service
from gateway.cluster.storage.generated import error_pb2 as errors
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.server import RpcServer
from tests.cluster.storage.local_judge import LocalJudge
from tests.cluster.storage.serving import refusal, serving
from tests.patience import patience

Status = h.HealthCheckResponse
SERVICE = "edgegateway.v1.StorageService"


def test_nobody_hears_healthy_while_writes_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """As etcd-io/etcd#16337."""
    monkeypatch.setattr(health, "PROBE_S", 0.0)

    async def run() -> None:
        async with serving() as it:
            stub = HealthStub(it.channel)

            async def status(name: str) -> int:
                return int((await stub.Check(h.HealthCheckRequest(service=name))).status)

            assert {await status(name) for name in ("", "read", "write", SERVICE)} == {Status.SERVING}
            it.engine.trouble = "the disks of a majority are full"
            assert [await status(name) for name in ("read", "write", "", SERVICE)] == [
                Status.SERVING, Status.NOT_SERVING, Status.NOT_SERVING, Status.NOT_SERVING
            ]  # fmt: skip
            code, _, fault = await refusal(stub.Check(h.HealthCheckRequest(service="else")))
            assert (code, fault.field) == (grpc.StatusCode.NOT_FOUND, "service")
            watch = aiter(stub.Watch(h.HealthCheckRequest(service="write")))
            assert (await anext(watch)).status == Status.NOT_SERVING
            it.engine.trouble = ""
            assert (await anext(watch)).status == Status.SERVING

    asyncio.run(run())


def test_a_watch_ends_where_its_member_hears_nothing_of_the_store(monkeypatch: pytest.MonkeyPatch) -> None:
    """As etcd-io/etcd#8980: a word from a member that stands still would let the client wait for ever."""
    monkeypatch.setattr("gateway.cluster.storage.copy.WORD_S", 0.05)
    monkeypatch.setattr(storage_service, "SILENT_S", 600)

    async def run() -> None:
        async with serving() as it:
            it.engine.is_silent = True
            answers = aiter(it.storage.Watch(m.WatchRequest()))
            await anext(answers)
            assert (await anext(answers)).changes == []  # it goes on for a while
            monkeypatch.setattr(storage_service, "SILENT_S", 0.3)

            async def to_the_end() -> None:
                async for _ in answers:
                    pass

            code, text, fault = await refusal(to_the_end())
            assert (code, fault.reason) == (grpc.StatusCode.UNAVAILABLE, errors.REASON_UNAVAILABLE)
            assert "heard nothing" in text

    asyncio.run(run())


def test_a_deadline_ends_a_call_on_both_sides(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async with serving() as it:
            ended = asyncio.Event()

            async def confirm() -> int:
                return 10**9  # the copy never gets there

            real = it.copy.reach

            waited: list[int] = []

            async def reach(revision: int) -> None:
                waited.append(revision)
                try:
                    await real(revision)
                finally:
                    ended.set()

            monkeypatch.setattr(it.engine, "confirm", confirm)
            monkeypatch.setattr(it.copy, "reach", reach)
            while not waited:  # on a busy machine the time may be over before that
                call = it.storage.Read(m.ReadRequest(key="k"), timeout=0.2)
                assert await call.code() is grpc.StatusCode.DEADLINE_EXCEEDED
            await ended.wait()

    asyncio.run(run())


def test_a_stop_lets_calls_end_and_cuts_watches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cluster.storage.server.STOP_S", 0.2)

    async def run() -> None:
        async with serving() as it:
            answers = aiter(it.storage.Watch(m.WatchRequest()))
            await anext(answers)
            await it.server.stop()
            with pytest.raises(grpc.aio.AioRpcError) as failed:
                async for _ in answers:
                    pass
            assert failed.value.code() in {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED}

    asyncio.run(run())


def test_the_server_describes_itself() -> None:
    async def run() -> None:
        async with serving() as it:
            stub = ServerReflectionStub(it.channel)
            asked = iter([r.ServerReflectionRequest(list_services="")])
            async for answer in stub.ServerReflectionInfo(asked):
                names = {one.name for one in answer.list_services_response.service}
                assert {SERVICE, "grpc.health.v1.Health"} <= names
            call = it.channel.stream_stream(
                "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
                request_serializer=r.ServerReflectionRequest.SerializeToString,
                response_deserializer=r.ServerReflectionResponse.FromString,
            )
            async for answer in call(iter([r.ServerReflectionRequest(file_containing_symbol=SERVICE)])):
                assert answer.file_descriptor_response.file_descriptor_proto

    asyncio.run(run())


def test_a_port_that_is_taken_is_told() -> None:
    async def run() -> None:
        async with serving() as it:
            other = RpcServer([], judge=LocalJudge())
            with pytest.raises(Exception, match=f"cannot listen on 127.0.0.1:{it.port}"):
                await other.start(f"127.0.0.1:{it.port}")
            await other.stop()

    asyncio.run(run())


def test_a_fault_of_ours_tells_nothing_of_the_inside(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def run() -> None:
        async with serving() as it:

            def get(_key: bytes) -> Any:
                raise KeyError("secret")

            monkeypatch.setattr(it.copy, "get", get)
            async with asyncio.timeout(patience(10)):
                with pytest.raises(grpc.aio.AioRpcError) as failed:
                    await it.storage.Read(m.ReadRequest(key="k"))
            assert failed.value.code() is grpc.StatusCode.INTERNAL
            assert "secret" not in (failed.value.details() or "")
            assert "a fault of ours" in caplog.text

    asyncio.run(run())
