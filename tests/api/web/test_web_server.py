"""The listener policy of the console's and the platform's HTTP server, over real sockets."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from pathlib import Path
from typing import Any

import pytest
from websockets.asyncio.client import connect

from gateway.api.certificates import AUTHORITY
from gateway.api.web import web_connection, web_server
from gateway.api.web.server_tls import ServerTls
from tests.api.web_rig import LOOPS, Link, run, serving, warnings
from tests.support.declared_limits import reaches


async def wait_closed(link: Link) -> None:
    with contextlib.suppress(ConnectionError):
        await link[0].read()


@LOOPS
def test_idle_connections_are_evicted_and_streams_stay_open(
    loop: Any, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(web_server, "REPORT_INTERVAL_S", 0)

    async def scenario() -> None:
        async with serving(6) as site, connect(f"ws://127.0.0.1:{site.port}/live", proxy=None) as tab:
            _, watch = await site.get("/watch")
            idle = [await site.open(b"GET / HT" * (number % 2)) for number in range(30)]
            await wait_closed(idle[25])
            await site.reported.wait()
            load = site.server.load()
            assert (load.connections, load.limit, load.turned_away) == (6, 6, 26)
            assert (await site.get())[0] == b"200"
            await tab.send("still here")
            assert await tab.recv() == "still here"
            site.ended.set()
            await watch.readuntil(b"last")
        assert site.server.requests == 0

    run(scenario, loop)
    assert warnings(caplog) == ["connection evicted to free a slot"]


@pytest.mark.slow
@LOOPS
def test_connections_count_before_the_tls_handshake(
    loop: Any, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        tls = ServerTls(tmp_path)
        await tls.prepare(())
        secure: dict[str, Any] = {
            "ssl": ssl.create_default_context(cafile=tmp_path / AUTHORITY),
            "server_hostname": "localhost",
        }
        async with serving(4, tls.context) as site:
            for _ in range(5):
                await wait_closed(await site.open(b"GET / HTTP/1.1\r\n\r\n"))
            idle = [await site.open() for _ in range(10)]
            await wait_closed(idle[5])
            assert (await site.get(**secure))[0] == b"200"
            async with connect(f"wss://127.0.0.1:{site.port}/live", proxy=None, **secure) as tab:
                await tab.send("hello")
                assert await tab.recv() == "hello"
        assert site.server.load().connections == 0

    run(scenario, loop)
    assert warnings(caplog) == ["TLS handshake failed", "connection evicted to free a slot"]


def test_server_full_of_streams_returns_503() -> None:
    async def scenario() -> None:
        async with serving(2) as site:
            for _ in range(2):
                await site.get("/watch")
            reader, _ = await site.open()
            assert b" 503 " in await reader.readline()

    run(scenario)


def test_a_scanner_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    chunked = b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nno chunk\r\n"

    async def scenario() -> None:
        async with serving(8) as site:
            for probe in (b"\x16\x03\x01\x02\x00\r\n\r\n", b"SSH-2.0\r\n\r\n", chunked) * 5:
                await wait_closed(await site.open(probe))

    run(scenario)
    assert warnings(caplog) == ["Invalid HTTP request received"]


@reaches("gateway.api.web.web_connection.REQUEST_TIMEOUT_S")
def test_a_request_that_never_ends_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with serving(8) as site:
            _, watch = await site.get("/watch")
            monkeypatch.setattr(web_connection, "REQUEST_TIMEOUT_S", 0.02)
            for data in (b"", b"GET / HT", b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nx"):
                await wait_closed(await site.open(data))
            site.ended.set()
            await watch.readuntil(b"last")

    run(scenario)


@reaches("gateway.api.web.web_server.BUFFERING_MAX")
def test_only_a_few_anonymous_connections_may_fill_buffers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web_server, "BUFFERING_MAX", 2)
    monkeypatch.setattr(web_connection, "BUFFERING_BYTES", 100)

    async def scenario() -> None:
        async with serving(50) as site:
            await site.open()
            large = [await site.open(b"GET /" + b"x" * 200) for _ in range(3)]
            waiting = [asyncio.create_task(wait_closed(link)) for link in large]
            await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            assert site.server.load().connections == 3

    run(scenario)
