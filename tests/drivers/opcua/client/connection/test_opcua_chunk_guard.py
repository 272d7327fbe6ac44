"""The client against a server whose chunks or responses exceed the limits."""

from __future__ import annotations

import asyncio
import itertools
import socket
import struct
from collections.abc import Iterable

import pytest

from drivers.opcua.client.connection import chunk_guard
from drivers.opcua.client.connection.session import new_client
from tests.support.declared_limits import reaches
from tests.support.misbehaving_server import serving
from tests.support.timeouts import scaled_timeout


def open_channel(chunks: Iterable[bytes], *, sent_max: int = 65_535, received_max: int = 65_535) -> str:
    """Return why the channel did not open when a server with these buffer sizes responded with `chunks`."""

    def script(peer: socket.socket) -> None:
        peer.recv(4096)
        peer.sendall(b"ACKF" + struct.pack("<6I", 28, 0, received_max, sent_max, 0, 0))
        peer.recv(65_536)
        for chunk in chunks:
            peer.sendall(chunk)
        peer.recv(1)

    async def connect(port: int) -> str:
        client = new_client(f"opc.tcp://127.0.0.1:{port}", scaled_timeout(10))
        await client.connect_socket()
        protocol = client.uaclient.protocol
        await client.send_hello()
        with pytest.raises(chunk_guard.OversizedResponseError) as raised:
            await client.open_secure_channel()
        await asyncio.sleep(0)
        assert protocol.is_closed
        assert not protocol._connection._incoming_parts
        return str(raised.value)

    with serving(script) as port:
        return asyncio.run(connect(port))


@pytest.mark.parametrize("size", [0, 7, 65_536, 2_000_000_000])
def test_a_chunk_of_a_wrong_size_ends_the_connection_at_its_header(size: int) -> None:
    assert f"a chunk of {size:,} bytes" in open_channel([b"OPN", b"F" + struct.pack("<I", size)])


@pytest.mark.parametrize(("sent_max", "received_max"), [(65_535, 8192), (8192, 65_535)])
def test_chunks_are_limited_by_the_servers_send_buffer(sent_max: int, received_max: int) -> None:
    header = b"OPNF" + struct.pack("<I", sent_max + 1)
    reason = open_channel([header], sent_max=sent_max, received_max=received_max)
    assert reason.endswith(f"expected 8 to {sent_max:,}")


@reaches("drivers.opcua.client.connection.chunk_guard.RESPONSE_BYTES_MAX")
def test_the_server_cannot_negotiate_the_limit_away() -> None:
    header = b"OPNF" + struct.pack("<I", 2_000_000_000)
    assert "above the limit of 67,108,864 bytes" in open_channel([header], sent_max=2**31 - 1)


@pytest.mark.parametrize("size", [0, 60_000])
def test_chunks_without_a_final_one_end_the_connection(size: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chunk_guard, "RESPONSE_BYTES_MAX", 200_000)

    def chunk(number: int) -> bytes:
        body = struct.pack("<4I", 0, 0, number, 1) + bytes(size)  # channel, token, sequence number, request
        return b"MSGC" + struct.pack("<I", 8 + len(body)) + body

    assert "above the limit" in open_channel(map(chunk, itertools.count(1)))
