"""An in-process storage server on a store without a cluster, and a channel to it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from gateway.aio.clock import SystemClock
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.errors import fault_from_trailers
from gateway.cluster.storage.generated.error_pb2 import Fault
from gateway.cluster.storage.health import HealthService
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.cluster.storage.server import RpcServer
from tests.cluster.storage.local_authorizer import LocalAuthorizer
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.timeouts import scaled_timeout


@asynccontextmanager
async def serving(
    judge: Any = None, *, make_replacing: Any = lambda _copy: None, engine: Any = None
) -> AsyncIterator[SimpleNamespace]:
    """Yield a namespace with `engine`, `copy`, `channel`, `storage` (a stub), `server`, `port`
    and `service`.
    """
    owns_engine, engine = engine is None, engine or StoreEngine()
    copy = StoreCopy(engine)
    following = asyncio.create_task(copy.run())
    service = StorageService(engine, copy, clock=SystemClock(), replacing=make_replacing(copy))
    health = HealthService(engine, copy, (service.descriptor.full_name,))
    server = RpcServer([service], judge=judge or LocalAuthorizer(), open_services=[health])
    port = await server.start("127.0.0.1:0")
    try:
        async with (
            asyncio.timeout(scaled_timeout(20)),
            grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel,
        ):
            stub = StorageServiceStub(channel)
            yield SimpleNamespace(
                engine=engine,
                copy=copy,
                channel=channel,
                storage=stub,
                server=server,
                port=port,
                service=service,
            )
    finally:
        await server.stop()
        following.cancel()
        if owns_engine:
            await engine.close()


async def expect_error(call: Any) -> tuple[grpc.StatusCode, str, Fault]:
    """Await a call that must fail, and return its status code, message and error details."""
    with pytest.raises(grpc.aio.AioRpcError) as failed:
        await call
    fault = fault_from_trailers(failed.value.trailing_metadata())
    assert fault is not None, failed.value.details()
    return failed.value.code(), failed.value.details() or "", fault
