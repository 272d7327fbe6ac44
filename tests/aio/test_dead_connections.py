"""Connections to devices are probed, and accepted ones only if nothing else would find a dead peer."""

import asyncio
import socket

import pytest

from drivers.can.bus.library import open_library_bus
from drivers.dnp3.link import Dnp3Link
from drivers.dnp3.transport import make_endpoint
from drivers.modbus.assemble_server import _listener
from drivers.modbus.server_link import ModbusServerLink
from gateway.aio.clock import SystemClock
from gateway.core.errors import LinkError
from gateway.features.demo.ports import free_port
from tests.aio.memory import until
from tests.aio.scripted_session import RecordingOwner
from tests.drivers.http.http_rig import in_virtual_time
from tests.drivers.text.text_rig import connected_driver


def is_probed(sock):
    """Return whether Linux gives up on a silent peer within a minute, after at least three probes."""
    idle_s, interval_s, timeout_ms = (
        sock.getsockopt(socket.IPPROTO_TCP, option)
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_USER_TIMEOUT)
    )
    assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    return idle_s + 3 * interval_s <= timeout_ms / 1000 <= 60


@pytest.mark.parametrize("keys", [{}, {"request": "?"}], ids=["pushing", "polled"])
def test_a_link_to_a_device_is_probed(tmp_path, keys):
    async def main():
        async with connected_driver(tmp_path, {"d": {"tags": {"t": {}}, **keys}}) as (driver, *_):
            await asyncio.sleep(0.1)
            sock = driver._endpoint._pump._socket
            assert is_probed(sock)

    in_virtual_time(main)


@pytest.mark.parametrize("idle", ["0s", "1h"])
def test_an_accepted_connection_is_probed_unless_it_has_an_idle_timeout(idle):
    keys = {"driver": "modbus", "role": "server", "listen": f"127.0.0.1:{free_port()}", "idle": idle}
    model = ModbusServerLink.model_validate(keys)

    async def main():
        listener = _listener("server", model, None, SystemClock())(lambda _: RecordingOwner())
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(listener.serve())
            await until(lambda: listener.bound)
            with socket.create_connection(listener.bound):
                await until(lambda: listener.connections)
                (connection,) = listener.connections
                assert is_probed(connection._pump._socket) == (idle == "0s")
            task.cancel()

    asyncio.run(main())


@pytest.mark.parametrize("interface", ["slcan", "socketcand"])
def test_a_can_adapter_is_probed_and_its_end_is_noticed(interface):
    async def main():
        may_close = asyncio.Event()

        async def adapter(reader, writer):
            if interface == "socketcand":
                writer.write(b"< hi >")
                for _ in ("open", "rawmode"):
                    await reader.readuntil(b">")
                    writer.write(b"< ok >")
            await may_close.wait()
            writer.close()

        async with await asyncio.start_server(adapter, "127.0.0.1", 0) as server:
            host, port = server.sockets[0].getsockname()
            channel, settings = {
                "slcan": (f"socket://{host}:{port}", {"sleep_after_open": 0}),
                "socketcand": ("can0", {"host": host, "port": port}),
            }[interface]
            async with open_library_bus(interface, channel, settings) as bus:
                may_close.set()
                assert is_probed(bus._connection)
                with pytest.raises(LinkError):
                    await bus.receive(lambda _frames: None)

    asyncio.run(main())


@pytest.mark.parametrize("keep_alive", ["0s", "15m"])
def test_dnp3_is_probed_unless_it_must_stay_quiet(keep_alive):
    async def main():
        with socket.create_server(("127.0.0.1", 0)) as server:
            keys = {
                "driver": "dnp3",
                "host": f"127.0.0.1:{server.getsockname()[1]}",
                "keep_alive": keep_alive,
            }
            endpoint = make_endpoint("line", Dnp3Link.model_validate(keys), clock=SystemClock(), tls=None)
            async with asyncio.TaskGroup() as tasks:
                task = tasks.create_task(endpoint.keep_connected(RecordingOwner()))
                await until(lambda: endpoint._pump)
                assert is_probed(endpoint._pump._socket) == (keep_alive != "0s")
                task.cancel()

    asyncio.run(main())
