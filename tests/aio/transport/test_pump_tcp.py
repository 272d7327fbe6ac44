"""The pump's use of TCP's options, on a loopback connection."""

import asyncio
import contextlib
import socket
import struct

import pytest
import uvloop

from gateway.aio.clock import SystemClock
from gateway.aio.transport.pump import Pump, Traffic
from tests.aio.memory import until
from tests.aio.scripted_session import RecordingOwner

BOTH_LOOPS = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
NEVER_S = 3600


@contextlib.asynccontextmanager
async def connected():
    loop, owner = asyncio.get_running_loop(), RecordingOwner()
    pump = Pump(owner, clock=SystemClock(), loop=loop, traffic=Traffic())
    with socket.create_server(("127.0.0.1", 0)) as server:
        await loop.create_connection(lambda: pump, *server.getsockname())
        with server.accept()[0] as peer:
            async with asyncio.timeout(30):
                yield pump, owner, peer
                pump.drop("done")
                await pump.lost


@BOTH_LOOPS
def test_expected_bytes_are_read_together_and_later_ones_at_once(run):
    async def main():
        async with connected() as (pump, owner, peer):
            pump.expect(4, NEVER_S)
            peer.send(b"ab")
            await asyncio.sleep(0.02)
            peer.send(b"cd")
            await until(lambda: len(owner.events) > 1)
            peer.send(b"e")
            await until(lambda: len(owner.events) > 2)
            assert owner.events == ["up", b"abcd", b"e"]

    run(main())


@BOTH_LOOPS
def test_fewer_bytes_than_expected_are_read_after_the_timeout(run):
    async def main():
        async with connected() as (pump, owner, peer):
            pump.expect(100, 0.02)
            peer.send(b"ab")
            await until(lambda: len(owner.events) > 1)
            assert owner.events == ["up", b"ab"]

    run(main())


@BOTH_LOOPS
def test_a_close_and_the_bytes_before_it_do_not_wait_for_the_timeout(run):
    async def main():
        async with connected() as (pump, owner, peer):
            pump.expect(100, NEVER_S)
            peer.send(b"ab")
            peer.close()
            await pump.lost
            assert owner.events == ["up", b"ab", ("down", "closed by peer")]

    run(main())


def unacknowledged_segments(peer):
    info = peer.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 28)
    if len(info) < 28:
        pytest.skip("this emulator truncates TCP_INFO")
    return struct.unpack_from("I", info, 24)[0]


def test_the_delayed_ack_can_be_sent_at_once():
    async def main():
        async with connected() as (pump, owner, peer):
            before, after = [], []
            for _ in range(30):  # Linux delays its ACKs once requests and responses alternate
                owner.session.out.append(b"request")
                pump.flush()
                peer.recv(100)
                received = asyncio.Event()
                owner.react = lambda _event, received=received: received.set()
                peer.send(b"response")
                await received.wait()
                before.append(unacknowledged_segments(peer))
                pump.acknowledge_now()
                after.append(unacknowledged_segments(peer))
            assert sum(after) < sum(before) / 2

    asyncio.run(main())
