"""Idle connections do not lock neighbours out of a gateway that shares updates."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import pytest

from gateway.features.demo.ports import free_port
from gateway.fleet.agent.downloads import sharing
from gateway.fleet.agent.inbox import Inbox
from gateway.fleet.settings import Address, ShareSettings
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout


@reaches("gateway.fleet.agent.downloads.sharing.CONNECTIONS_MAX")
def test_idle_connection_is_evicted_for_a_new_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sharing, "CONNECTIONS_MAX", 3)
    monkeypatch.setattr(sharing, "IDLE_TIMEOUT_S", 3600)

    async def scenario() -> None:
        port = free_port()
        settings = ShareSettings(listen=Address("127.0.0.1", port))
        server = sharing.ShareServer(settings, Inbox(tmp_path), lambda: None)
        await server.start()
        async with asyncio.timeout(scaled_timeout(10)), contextlib.AsyncExitStack() as stack:
            stack.callback(server.close)
            links = [await asyncio.open_connection("127.0.0.1", port) for _ in range(4)]
            reader, writer = links[-1]
            writer.write(b"POST /notify HTTP/1.1\r\nHost: a\r\n\r\n")
            assert b" 202 " in await reader.readline()
            assert await links[0][0].read() == b""
            for _, writer in links:
                writer.close()

    asyncio.run(scenario())
