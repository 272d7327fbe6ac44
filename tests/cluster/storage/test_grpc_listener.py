"""Idle connections cannot lock clients out of the gRPC server."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack, closing, suppress

import grpc
import pytest
from grpc_health.v1.health_pb2 import HealthCheckRequest
from grpc_health.v1.health_pb2_grpc import HealthStub

from gateway.aio.server.grpc_connections import peer_address
from gateway.cluster.storage import server
from gateway.cluster.storage.generated.storage_service_pb2 import ReadRequest
from gateway.core.health.components import ListenerLoad
from tests.cluster.storage.serving import serving
from tests.support.declared_limits import reaches

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"


@reaches("gateway.cluster.storage.server.CONNECTIONS_MAX")
@pytest.mark.parametrize("greeting", [b"", PREFACE], ids=["silent", "handshake only"])
def test_connections_without_a_call_are_evicted(monkeypatch: pytest.MonkeyPatch, greeting: bytes) -> None:
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 16)
    monkeypatch.setattr(server, "OPTIONS", {**server.OPTIONS, "grpc.max_allowed_incoming_connections": 16})

    async def run() -> None:
        async with serving() as rig:
            with suppress(grpc.aio.AioRpcError):  # admitted, although the key does not exist
                await rig.storage.Read(ReadRequest(key="/a"))
            with ExitStack() as stack:
                readers = []
                for host in ["127.0.0.2"] + ["127.0.0.1"] * 14:
                    reader, writer = await asyncio.open_connection(
                        "127.0.0.1", rig.port, local_addr=(host, 0)
                    )
                    stack.enter_context(closing(writer)).write(greeting)
                    readers.append(reader)
                    await reader.read(1)  # the server's SETTINGS frame shows that it accepted the connection
                    if len(readers) < 14:
                        assert (await rig.server.sweep()).connections == len(readers) + 1
                assert await rig.server.sweep() == ListenerLoad(connections=14, limit=14, turned_away=2)
                # the real client stays, although it is older and has the same address
                for reader in readers[1:3]:
                    with suppress(ConnectionResetError):
                        await reader.read()
                options = [("grpc.use_local_subchannel_pool", 1)]
                async with grpc.aio.insecure_channel(f"127.0.0.1:{rig.port}", options) as channel:
                    await HealthStub(channel).Check(HealthCheckRequest(), wait_for_ready=True)

    asyncio.run(run())


def test_peer_addresses() -> None:
    assert peer_address("ipv4:10.0.0.7:50412") == ("10.0.0.7", 50412)
    assert peer_address("ipv6:%5Bfe80::1%25eth0%5D:80") == ("fe80::1", 80)
