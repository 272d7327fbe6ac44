"""Calls over gRPC, and streams: without a good token nobody gets in, without a right nothing is told."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest

from gateway.cluster.storage.applications.application_service import ApplicationService
from gateway.cluster.storage.errors import fault_of
from gateway.cluster.storage.generated import application_service_pb2 as applications
from gateway.cluster.storage.generated import storage_service_pb2 as storage
from gateway.cluster.storage.generated.application_service_pb2_grpc import ApplicationServiceStub
from gateway.cluster.storage.generated.error_pb2 import REASON_DENIED, REASON_FULL
from gateway.cluster.storage.generated.storage_service_pb2_grpc import StorageServiceStub
from gateway.cluster.storage.server import RpcServer
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.applications.site import Member
from tests.patience import within

PATIENCE_S = 60


class Echo:
    """Says who asks, and watches until it is told to go on."""

    descriptor = storage.DESCRIPTOR.services_by_name["StorageService"]

    def __init__(self) -> None:
        self.begun, self.go_on = asyncio.Event(), asyncio.Event()

    async def Read(self, request: Any, call: Any) -> Any:
        if request.key == "slow":
            self.begun.set()
            await self.go_on.wait()
        return storage.ReadResponse(entry={"value": call.application.name.encode()})

    async def Watch(self, request: Any, call: Any) -> Any:
        revision = 0
        while True:
            revision += 1
            yield storage.WatchResponse(revision=revision)
            self.begun.set()
            await self.go_on.wait()


class Site(Member):
    storage: Any
    applications: Any

    def __init__(self) -> None:
        super().__init__()
        self.echo = Echo()

    async def log_in(self, id_: str, secret: str) -> tuple[tuple[str, str], ...]:
        found = await self.applications.GetToken(applications.GetTokenRequest(id=id_, secret=secret))
        assert found.expires_in.seconds == 600
        return (("authorization", f"Bearer {found.token}"),)


@asynccontextmanager
async def site() -> AsyncIterator[Site]:
    found = Site()
    server = RpcServer([found.echo], judge=found.judge, open_services=[ApplicationService(found.issuer)])
    port = await server.start("127.0.0.1:0")
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
        found.storage = StorageServiceStub(channel)
        found.applications = ApplicationServiceStub(channel)
        try:
            yield found
        finally:
            found.echo.go_on.set()
            await server.stop()


async def answered(call: Any) -> None:
    if isinstance(call, AsyncIterator):
        async for _ in call:
            pass
    else:
        await call


async def refused(call: Any) -> tuple[grpc.StatusCode, str, int]:
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await within(PATIENCE_S, answered(call))
    fault = fault_of(caught.value.trailing_metadata())
    assert fault is not None
    return caught.value.code(), caught.value.details(), fault.reason


@in_loop
async def test_who_calls_and_what_they_may(caplog: Any) -> None:
    async with site() as one:
        read = one.storage.Read
        token = await one.log_in("mes", await one.add("mes", "read recipes/*"))
        assert (await read(storage.ReadRequest(key="recipes/7"), metadata=token)).entry.value == b"mes"
        assert await refused(read(storage.ReadRequest(key="results/7"), metadata=token)) == (
            grpc.StatusCode.PERMISSION_DENIED,
            "mes may not read results/7",
            REASON_DENIED,
        )
        unauthenticated = grpc.StatusCode.UNAUTHENTICATED
        code, text, _ = await refused(read(storage.ReadRequest(key="recipes/7")))
        assert (code, text) == (
            unauthenticated,
            "found no token, expected `authorization: Bearer TOKEN` in the metadata",
        )
        with caplog.at_level(logging.WARNING):
            for _ in range(3):
                wrong = (("authorization", token[0][1][:-8] + "AAAAAAAA"),)
                code, text, _ = await refused(read(storage.ReadRequest(key="recipes/7"), metadata=wrong))
                assert (code, text) == (unauthenticated, "the token does not hold: ask for a new one")
        told = [record.reason for record in caplog.records if record.message == "a token is refused"]
        assert told == ["its signature is wrong"]
        asked = applications.GetTokenRequest(id="mes", secret="wrong")
        assert (await refused(one.applications.GetToken(asked)))[0] == unauthenticated
        assert b"Ed25519" in (await one.applications.GetKeys(applications.GetKeysRequest())).jwks.encode()


@in_loop
async def test_a_token_revoked_during_a_read_is_denied_and_no_empty_answer() -> None:
    """As in hashicorp/consul#20790."""
    async with site() as one:
        token = await one.log_in("mes", await one.add("mes", "read *"))
        call = one.storage.Read(storage.ReadRequest(key="slow"), metadata=token)
        asked = asyncio.ensure_future(refused(call))
        await one.echo.begun.wait()
        await one.ask("DELETE", "/mes/secret")
        one.echo.go_on.set()
        assert (await asked)[0] == grpc.StatusCode.UNAUTHENTICATED


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (lambda one: one.ask("DELETE", "/mes/secret"), grpc.StatusCode.UNAUTHENTICATED),
        (lambda one: one.ask("DELETE", "/mes"), grpc.StatusCode.UNAUTHENTICATED),
        (lambda one: one.ask("PATCH", "/mes", {"may": ["read b/*"]}), grpc.StatusCode.PERMISSION_DENIED),
        (lambda one: asyncio.sleep(0, one.clock.go_on(600)), grpc.StatusCode.UNAUTHENTICATED),
    ],
    ids=["revoked", "removed", "other rights", "token ended"],
)
@in_loop
async def test_a_stream_ends_with_the_right_to_it(change: Any, code: grpc.StatusCode) -> None:
    async with site() as one:
        token = await one.log_in("mes", await one.add("mes", "read a/*"))
        call = one.storage.Watch(storage.WatchRequest(ranges=[{"prefix": "a/"}]), metadata=token)
        updates = aiter(call)
        assert (await anext(updates)).revision == 1
        await one.echo.begun.wait()
        await change(one)
        one.echo.go_on.set()
        assert (await refused(updates))[0] == code


@in_loop
async def test_too_many_calls_are_refused_until_there_is_room() -> None:
    async with site() as one:
        token = await one.log_in("mes", await one.add("mes", "read *", calls_per_s=5))
        asked = storage.ReadRequest(key="a")
        for _ in range(5):
            await one.storage.Read(asked, metadata=token)
        assert await refused(one.storage.Read(asked, metadata=token)) == (
            grpc.StatusCode.RESOURCE_EXHAUSTED,
            "mes is too fast: try again in 0.2 s",
            REASON_FULL,
        )
        one.clock.go_on(0.25)
        await one.storage.Read(asked, metadata=token)
