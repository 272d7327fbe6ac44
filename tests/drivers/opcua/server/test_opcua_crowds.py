"""A connection flood on a real port costs the server little and does not disturb an active client."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import pytest

from drivers.opcua import structures
from drivers.opcua.server import OpcUaServer
from tests.aio.memory import until
from tests.drivers.opcua.running_server import CONNECTIONS_MAX, VALUE, Reading, running
from tests.drivers.opcua.scripted_client import ScriptedClient
from tests.support.timeouts import scaled_timeout

ATTEMPTS = 1000
AT_ONCE = 100  # the size of the kernel's accept queue


class SocketClient:
    """A scripted client on a real socket."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.client = ScriptedClient()
        self._reader = reader
        self._writer = writer

    async def exchange(self, octets: bytes) -> Any:
        """Send `octets` and return the response."""
        self._writer.write(octets)
        async with asyncio.timeout(scaled_timeout(5)):
            while not (responses := self.client.receive(await self._reader.read(65_536))):
                assert not self._reader.at_eof(), self.client.errors
        return responses[0]

    async def read(self) -> object:
        request = structures.ReadRequest(nodes_to_read=[structures.ReadValueId(attribute_id=13)])
        return (await self.exchange(self.client.encode_request(request))).results[0].value.value


@asynccontextmanager
async def logged_in_client(server: OpcUaServer) -> AsyncIterator[SocketClient]:
    assert server.listener.bound is not None
    reader, writer = await asyncio.open_connection(*server.listener.bound)
    client = SocketClient(reader, writer)
    await client.exchange(client.client.hello())
    await client.exchange(client.client.open())
    client.client.on_session_created(
        await client.exchange(client.client.encode_request(client.client.create_session()))
    )
    await client.exchange(client.client.encode_request(client.client.activate_session()))
    try:
        yield client
    finally:
        writer.close()


async def attempt(server: OpcUaServer, data: bytes) -> asyncio.StreamWriter | None:
    """Open one connection of a flood. It stays open if the server responds."""
    assert server.listener.bound is not None
    with suppress(OSError):
        reader, writer = await asyncio.open_connection(*server.listener.bound)
        try:
            writer.write(data)
            async with asyncio.timeout(scaled_timeout(10)):
                if await reader.read(100):
                    return writer
        except OSError:
            pass
        writer.close()
    return None


@pytest.mark.integration
def test_thousand_connection_attempts_do_not_disturb_active_client(tmp_path, caplog):
    """The attempts are made as fast as possible."""
    kinds = (ScriptedClient().hello(), b"GET / HTTP/1.1\r\n\r\n")

    async def scenario() -> None:
        async with running(tmp_path, Reading()) as server, logged_in_client(server) as working:
            accepted: list[asyncio.StreamWriter] = []
            for _ in range(ATTEMPTS // AT_ONCE):
                flood = [attempt(server, kinds[number % 2]) for number in range(AT_ONCE)]
                *writers, value = await asyncio.gather(*flood, working.read())
                accepted += filter(None, writers)
                assert value == VALUE
                assert len(server.listener.connections) <= CONNECTIONS_MAX
            assert len(accepted) >= CONNECTIONS_MAX - 1
            assert 0 < server.levels()[0].lost <= ATTEMPTS - len(accepted)
            for writer in accepted:
                writer.close()
            await until(lambda: len(server.listener.connections) < CONNECTIONS_MAX)
            async with logged_in_client(server) as another:
                assert await another.read() == VALUE

    asyncio.run(scenario())
    assert len(caplog.records) < 10, "one log line per host and reason"
