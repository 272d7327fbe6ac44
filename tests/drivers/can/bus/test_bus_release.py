"""An adapter on TCP that resets its connection while it is being opened leaves no open socket."""

import asyncio
import socket
import struct

import pytest

from drivers.can.bus.library import open_library_bus
from gateway.core.errors import LinkError
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


@pytest.fixture
def adapter(monkeypatch):
    """Yield a listener, a function that opens it as an adapter, and the sockets that pyserial has made."""
    sockets, connect = [], socket.create_connection

    def record(*arguments, **options):
        sockets.append(connect(*arguments, **options))
        return sockets[-1]

    async def use():
        channel = f"socket://127.0.0.1:{server.getsockname()[1]}"
        async with open_library_bus("slcan", channel, {"sleep_after_open": 1, "bitrate": 250_000}):
            pytest.fail("the adapter was opened")

    monkeypatch.setattr(socket, "create_connection", record)
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(scaled_timeout(10))
        yield server, use, sockets


def test_a_failed_start_closes_the_socket(adapter):
    server, use, sockets = adapter

    async def main():
        opening = asyncio.create_task(use())
        connection, _ = await asyncio.to_thread(server.accept)
        await asyncio.sleep(0.1)  # pyserial has finished connecting
        reset(connection)
        with pytest.raises(LinkError):
            await opening

    asyncio.run(main())
    assert [sock.fileno() for sock in sockets] == [-1]
