"""Crowds at a real port: who floods the server costs it little, and a client that works goes on."""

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
from tests.patience import patience

ATTEMPTS = 1000
AT_ONCE = 100  # the kernel holds so many


class SocketClient:
    """A scripted client at a real port."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.client = ScriptedClient()
        self._reader = reader
        self._writer = writer

    async def say(self, octets: bytes) -> Any:
        """The answer."""
        self._writer.write(octets)
        async with asyncio.timeout(patience(5)):
            while not (answers := self.client.take(await self._reader.read(65_536))):
                assert not self._reader.at_eof(), self.client.errors
        return answers[0]

    async def read(self) -> object:
        request = structures.ReadRequest(nodes_to_read=[structures.ReadValueId(attribute_id=13)])
        return (await self.say(self.client.ask(request))).results[0].value.value


@asynccontextmanager
async def logged_in(server: OpcUaServer) -> AsyncIterator[SocketClient]:
    assert server.listener.bound is not None
    reader, writer = await asyncio.open_connection(*server.listener.bound)
    one = SocketClient(reader, writer)
    await one.say(one.client.hello())
    await one.say(one.client.open())
    one.client.created(await one.say(one.client.ask(one.client.create_session())))
    await one.say(one.client.ask(one.client.activate_session()))
    try:
        yield one
    finally:
        writer.close()


async def attempt(server: OpcUaServer, said: bytes) -> asyncio.StreamWriter | None:
    """One connection of a flood. Who gets an answer stays."""
    assert server.listener.bound is not None
    with suppress(OSError):
        reader, writer = await asyncio.open_connection(*server.listener.bound)
        try:
            writer.write(said)
            async with asyncio.timeout(patience(10)):
                if await reader.read(100):
                    return writer
        except OSError:
            pass
        writer.close()
    return None


@pytest.mark.long
def test_a_thousand_attempts_to_connect_disturb_nobody(tmp_path, caplog):
    """They come as quickly as they can be made."""
    kinds = (ScriptedClient().hello(), b"GET / HTTP/1.1\r\n\r\n")

    async def scenario() -> None:
        async with running(tmp_path, Reading()) as server, logged_in(server) as working:
            answered: list[asyncio.StreamWriter] = []
            for _ in range(ATTEMPTS // AT_ONCE):
                flood = [attempt(server, kinds[number % 2]) for number in range(AT_ONCE)]
                *found, value = await asyncio.gather(*flood, working.read())
                answered += filter(None, found)
                assert value == VALUE
                assert len(server.listener.connections) <= CONNECTIONS_MAX
            assert len(answered) >= CONNECTIONS_MAX - 1
            assert 0 < server.levels()[0].lost <= ATTEMPTS - len(answered)
            for writer in answered:
                writer.close()
            await until(lambda: len(server.listener.connections) < CONNECTIONS_MAX)
            async with logged_in(server) as another:
                assert await another.read() == VALUE

    asyncio.run(scenario())
    assert len(caplog.records) < 10, "one line for a host and a reason"
