"""A request above a limit on labels, values or concurrent calls is rejected."""

from __future__ import annotations

import asyncio

import grpc
import pytest

from gateway.cluster.storage import limits
from gateway.cluster.storage.generated import entry_pb2 as e
from gateway.cluster.storage.generated import storage_service_pb2 as m
from tests.cluster.storage.service_checks import write
from tests.cluster.storage.serving import expect_error, serving
from tests.support.declared_limits import reaches


@reaches(
    "gateway.cluster.storage.limits.LABELS_MAX",
    "gateway.cluster.storage.limits.LABEL_TEXT_BYTES_MAX",
    "gateway.cluster.storage.limits.WRITE_BYTES_MAX",
)
def test_writes_above_a_limit_are_rejected() -> None:
    many = {f"label{number}": e.LabelValue(integer=1) for number in range(limits.LABELS_MAX + 1)}
    long = {"label": e.LabelValue(text="x" * (limits.LABEL_TEXT_BYTES_MAX + 1))}
    cases = (
        ([write("key", labels=many)], limits.LABELS_MAX),
        ([write("key", labels=long)], limits.LABEL_TEXT_BYTES_MAX),
        (
            [write(f"key{n}", bytes(limits.WRITE_BYTES_MAX // 4 + 1)) for n in range(4)],
            limits.WRITE_BYTES_MAX,
        ),
    )

    async def run() -> None:
        async with serving() as server:
            for writes, limit in cases:
                _, _, fault = await expect_error(server.storage.WriteMany(m.WriteManyRequest(writes=writes)))
                assert f"at most {limit}" in fault.expected
            assert server.engine.store.revision == 0

    asyncio.run(run())


@reaches("gateway.cluster.storage.server.CALLS_MAX")
def test_calls_above_the_limit_are_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cluster.storage.server.CALLS_MAX", 2)

    async def run() -> None:
        async with serving() as server:
            watches = [server.storage.Watch(m.WatchRequest()) for _ in range(2)]
            for watch in watches:
                await watch.read()
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await server.storage.Read(m.ReadRequest(key="key"))
            assert raised.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
            for watch in watches:
                watch.cancel()

    asyncio.run(run())
