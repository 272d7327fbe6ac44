"""UDP as a link: one datagram per item, only one peer, and an ICMP error closes the link."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from typing import Any

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import Endpoint, LinkState, RestoredWhen
from gateway.aio.host.loop import loop_factory
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport.udp import UdpOpener
from tests.aio.memory import until
from tests.aio.scripted_session import RecordingOwner

LOOPS = pytest.mark.parametrize("factory", [asyncio.new_event_loop, loop_factory()])


def peer(host: str = "127.0.0.1") -> socket.socket:
    near = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM)
    near.bind((host, 0))
    near.setblocking(False)
    return near


async def next_datagram(remote: socket.socket) -> tuple[bytes, Any]:
    """Receive the next datagram by polling, because uvloop has no `sock_recvfrom`."""
    while True:
        try:
            return remote.recvfrom(100)
        except BlockingIOError:
            await asyncio.sleep(0.002)


def endpoint(host: str, port: int) -> Endpoint:
    backoff = Backoff(first_s=0.01, limit_s=0.02)
    return Endpoint("u", UdpOpener(host, port), clock=SystemClock(), backoff=backoff, back=RestoredWhen.HEARD)


@LOOPS
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_each_item_is_a_datagram_and_other_senders_are_ignored(
    factory: Callable[[], asyncio.AbstractEventLoop], host: str
) -> None:
    owner = RecordingOwner()

    async def main() -> None:
        with peer(host) as remote, peer(host) as other_sender:
            link = endpoint(host, remote.getsockname()[1])
            task = asyncio.get_running_loop().create_task(link.keep_connected(owner))
            await until(lambda: link.state is LinkState.UP)
            owner.session.out += [b"one", b"", b"three"]
            link.wake()
            datagrams = [await next_datagram(remote) for _ in range(3)]
            assert [data for data, _ in datagrams] == [b"one", b"", b"three"]
            near = datagrams[0][1]
            other_sender.sendto(b"STRANGER", near)
            remote.sendto(b"first", near)
            remote.sendto(b"second", near)
            await until(lambda: b"second" in owner.events)
            task.cancel()
            await asyncio.wait([task])
            assert link.traffic.bytes_sent == len(b"onethree") + len(b"bye")

    with asyncio.Runner(loop_factory=factory) as runner:
        runner.run(main())
    assert owner.events == ["up", b"first", b"second", "closing", ("down", "stopping")]


@LOOPS
def test_unreachable_port_is_logged_once_and_recovers_on_the_first_datagram(
    factory: Callable[[], asyncio.AbstractEventLoop], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "gateway.link")
    owner = RecordingOwner()

    async def main() -> None:
        with peer() as remote:
            address = remote.getsockname()
        link = endpoint("127.0.0.1", address[1])
        owner.react = lambda what: owner.session.out.append(b"hello") if what == "up" else None
        task = asyncio.get_running_loop().create_task(link.keep_connected(owner))
        await until(lambda: link.traffic.losses >= 3)
        assert link.last_error == "port unreachable: nothing is listening on that port"
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as remote:
            remote.bind(address)
            remote.setblocking(False)
            _, near = await next_datagram(remote)
            remote.sendto(b"here", near)
            await until(lambda: b"here" in owner.events)
            task.cancel()
            await asyncio.wait([task])

    with asyncio.Runner(loop_factory=factory) as runner:
        runner.run(main())
    assert [record.message for record in caplog.records] == [
        "link is down, reconnecting",
        "link is up again",
    ]
