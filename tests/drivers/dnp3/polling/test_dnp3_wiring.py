"""The master over every transport, with our own outstation as the peer."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from drivers.dnp3.assemble import make_driver
from drivers.dnp3.polling.driver import Dnp3Driver
from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import Opener
from gateway.aio.server.incoming import IncomingOpener
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.aio.transport.pty import PtyOpener
from gateway.aio.transport.tcp import TcpOpener
from gateway.aio.transport.udp import UdpOpener
from gateway.features.demo.ports import free_port
from tests.drivers.dnp3.remote_end import compile_parts
from tests.drivers.dnp3.wiring_rig import SITE, Station
from tests.drivers.iec104.plant import RecordingSink
from tests.support.certificates import Authority
from tests.support.peers import LOOPBACK
from tests.support.timeouts import scaled_timeout


@contextlib.asynccontextmanager
async def both(link: str, opener: Opener) -> AsyncIterator[tuple[Dnp3Driver, RecordingSink]]:
    sink = RecordingSink()
    driver = make_driver(compile_parts(SITE.replace("LINK", link)), sink=sink, clock=SystemClock())
    station = Station(opener)
    tasks = [
        asyncio.create_task(coroutine)
        for coroutine in (driver.run(), station.endpoint.keep_connected(station))
    ]
    try:
        yield driver, sink
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


def reads(link: str, opener: Callable[[], Opener]) -> None:
    async def body() -> None:
        async with both(link, opener()) as (driver, sink), asyncio.timeout(scaled_timeout(20)):
            while sink.points.get("rtu/a") != (1.5, "good"):  # noqa: ASYNC110 - the sink has no event to wait on
                await asyncio.sleep(0.01)
            assert driver.endpoint.state.value == "up"

    asyncio.run(body())


def test_outstation_that_connects_to_us_is_polled() -> None:
    port = free_port()
    reads(f"listen: '{LOOPBACK}:{port}', allow: [127.0.0.1]", lambda: TcpOpener(LOOPBACK, port))


def test_over_udp_both_ends_have_their_port() -> None:
    our_port, their_port = free_port(), free_port()
    link = f"transport: udp, host: '{LOOPBACK}:{their_port}', listen: '{LOOPBACK}:{our_port}'"
    reads(link, lambda: UdpOpener(LOOPBACK, our_port, near=(LOOPBACK, their_port)))


def test_over_a_serial_port() -> None:
    pty = PtyOpener(clock=SystemClock(), character_ns=1000)
    try:
        reads(f"transport: serial, port: {pty.name}, serial: 115200-8N1", lambda: pty)
    finally:
        pty.close()


@pytest.mark.parametrize("is_called", [False, True], ids=["we call", "we are called"])
def test_tls_uses_mutual_authentication(tmp_path: Path, is_called: bool) -> None:
    authority, port = Authority(tmp_path, "site"), free_port()
    cert, key = authority.issue("gateway")
    names = f"transport: tls, ca: {authority.file}, cert: {cert}, key_file: {key}"
    peer_files = TlsFiles(
        **dict(zip(("cert", "key_file"), authority.issue("rtu"), strict=True)), ca=authority.file
    )
    if is_called:
        context = client_context(peer_files)
        reads(f"{names}, listen: '{LOOPBACK}:{port}'", lambda: TcpOpener(LOOPBACK, port, tls=context))
    else:
        server = server_context(peer_files)
        reads(f"{names}, host: '{LOOPBACK}:{port}'", lambda: IncomingOpener(LOOPBACK, port, tls=server))


def test_address_outside_allow_list_is_rejected(caplog: pytest.LogCaptureFixture) -> None:
    async def body() -> None:
        port = free_port()
        async with both(f"listen: '{LOOPBACK}:{port}', allow: [10.0.0.5]", TcpOpener(LOOPBACK, port)) as (
            _,
            sink,
        ):
            reader, writer = await until_open(lambda: asyncio.open_connection(LOOPBACK, port))
            assert await reader.read() == b""
            writer.close()
            assert sink.points == {}

    asyncio.run(body())
    assert caplog.text.count("not in the allow list") == 1


async def until_open(connect: Callable[[], Awaitable[Any]]) -> Any:
    async with asyncio.timeout(scaled_timeout(10)):
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                return await connect()
            await asyncio.sleep(0.01)
