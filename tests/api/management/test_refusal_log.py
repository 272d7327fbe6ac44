"""A program that is refused at a local socket again and again is logged once."""

import asyncio
import socket
from collections.abc import Callable
from typing import Any

import pytest

from gateway.api.management.channel import Channel
from gateway.cluster.storage.service import _Entrance
from gateway.core.peer_log import PeerLog


def console(peer_log: PeerLog) -> asyncio.Protocol:
    unused: Any = None  # a refused connection reaches none of these
    return Channel(
        unused, launch=unused, admits=lambda _: "wrong user", gateway="g", settings=unused, peer_log=peer_log
    )


@pytest.mark.parametrize("make", [console, lambda peer_log: _Entrance(lambda: None, peer_log)])
def test_refusals_are_logged_once(
    make: Callable[[PeerLog], asyncio.Protocol], caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        peer_log, transport_of = PeerLog(), asyncio.get_running_loop().connect_accepted_socket
        for _ in range(5):
            near, far = socket.socketpair()
            with far:
                transport, _protocol = await transport_of(asyncio.Protocol, near)
                make(peer_log).connection_made(transport)
                assert transport.is_closing()
                await asyncio.sleep(0)

    asyncio.run(main())
    assert sum("is refused" in message for message in caplog.messages) == 1
