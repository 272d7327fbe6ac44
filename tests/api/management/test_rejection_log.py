"""Repeated rejections at a local socket are logged once."""

import asyncio
import socket
from collections.abc import Callable
from typing import Any

import pytest

from gateway.api.management.channel import Channel
from gateway.cluster.storage.service import _StoreSocketProtocol
from gateway.core.health.peer_log import PeerLog


def console(peer_log: PeerLog) -> asyncio.Protocol:
    unused: Any = None  # a rejected connection uses none of these
    return Channel(
        unused, launch=unused, admits=lambda _: "wrong user", gateway="g", settings=unused, peer_log=peer_log
    )


@pytest.mark.parametrize("make", [console, lambda peer_log: _StoreSocketProtocol(lambda: None, peer_log)])
def test_rejections_are_logged_once(
    make: Callable[[PeerLog], asyncio.Protocol], caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        peer_log, transport_of = PeerLog(), asyncio.get_running_loop().connect_accepted_socket
        for _ in range(5):
            near, remote = socket.socketpair()
            with remote:
                transport, _protocol = await transport_of(asyncio.Protocol, near)
                make(peer_log).connection_made(transport)
                assert transport.is_closing()
                await asyncio.sleep(0)

    asyncio.run(main())
    assert sum("rejected" in message for message in caplog.messages) == 1
