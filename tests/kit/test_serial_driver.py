"""The public names are enough to open a serial port, and to limit a write on a library's socket."""

import asyncio
import os
import socket
from contextlib import closing

import pytest

from gateway.aio.connection_steps import RawConnection
from gateway.kit import driver as kit


class ScaleLink(kit.Link):
    port: kit.Port
    serial: kit.SerialSettings
    rs485: kit.Rs485Mode | None = None

    def wire(self):
        return kit.canonical_port(self.port)


@pytest.fixture
def terminal():
    device, port = os.openpty()
    yield device, os.ttyname(port)
    os.close(device)
    os.close(port)


async def receive(link, device):
    clock, connection = kit.SystemClock(), RawConnection("")
    opener = kit.SerialOpener(link.port, link.serial, clock=clock, rs485=link.rs485)
    pump = await kit.open_once(opener, connection, clock=clock, within_s=30)
    try:
        os.write(device, b"4")
        return await connection.read()
    finally:
        await kit.close_once(opener, pump)


def test_keys_of_a_link_open_its_port(terminal, tmp_path):
    device, path = terminal
    (tmp_path / "scale").symlink_to(path)
    link = ScaleLink(driver="scale", port=str(tmp_path / "scale"), serial="9600-8N1")
    assert (link.serial, link.wire()) == (kit.SerialLine(9600), f"serial {path}")
    assert asyncio.run(receive(link, device)) == b"4"


def test_direction_control_reaches_the_port(terminal):
    device, path = terminal
    link = ScaleLink.model_validate({"driver": "scale", "port": path, "serial": "9600-8N1", "rs485": {}})
    with pytest.raises(kit.LinkError, match="does not support RS-485 mode"):
        asyncio.run(receive(link, device))


def test_attempt_limits_a_socket_only_while_it_lasts():
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as sock,
        closing(kit.DeviceSocket.of(sock)) as device_socket,
    ):
        with kit.Attempt(2) as attempt:
            attempt.start(device_socket)
            assert 0 < sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) <= 2000
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) > 2000
