"""A listener that stops sends the responses that are due, and waits for no idle or stalled TLS client."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl

import pytest

from gateway.aio.server import accepted
from gateway.aio.server.listener import Medium
from gateway.aio.tls import client_context, server_context
from gateway.aio.transport import closing
from gateway.api.web import web_server
from gateway.core.health.admission import Phase
from tests.aio.listener_rig import LOOPS, files, run_listener
from tests.aio.memory import until
from tests.aio.scripted_session import RecordingOwner
from tests.api import web_rig
from tests.support.certificates import Authority

pytestmark = pytest.mark.slow

NEVER_S = 3600  # a timeout that the test would not survive
STOP_S = 15  # less than the 30 s after which the event loop ends a TLS shutdown itself


@pytest.fixture
def tls(tmp_path, monkeypatch):
    """Return the server's and the client's context. No close may depend on its timeout."""
    monkeypatch.setattr(accepted, "_CLOSE_TIMEOUT_S", NEVER_S)
    monkeypatch.setattr(web_server, "STOP_TIMEOUT_S", NEVER_S)
    authority = Authority(tmp_path, "site")
    return server_context(files(authority, "us")), client_context(files(authority, "them"))


def connect(address, context):
    """Return a blocking TLS socket, which reads nothing unless the test does."""
    return context.wrap_socket(socket.create_connection(address, timeout=10), server_hostname="127.0.0.1")


def read_all(client):
    return b"".join(iter(lambda: client.recv(1 << 16), b""))


def stop_listener():
    (task,) = [task for task in asyncio.all_tasks() if task.get_coro().__qualname__ == "Listener.serve"]
    task.cancel()

    async def stopped():
        await asyncio.wait([task], timeout=STOP_S)
        assert task.done(), "the listener did not stop"
        assert task.cancelled(), task.exception()

    return stopped()


def with_client(tls, factory, scenario):
    async def script(listener, rig):
        with await asyncio.to_thread(connect, listener.bound, tls[1]) as client:
            await until(lambda: rig.owners)
            await scenario(listener, rig.connections[0], rig.owners[0].session, client)

    run_listener(script, factory=factory, over=Medium.TLS, tls=tls[0])


@LOOPS
@pytest.mark.parametrize("is_closing", [False, True])
def test_silent_clients_do_not_delay_the_stop(tls, factory, monkeypatch, is_closing):
    monkeypatch.setattr(closing, "STALL_S", NEVER_S)

    async def scenario(listener, connection, session, client):
        with socket.create_connection(listener.bound, timeout=10) as in_handshake:
            in_handshake.sendall(b"\x16\x03\x01")
            await until(lambda: listener.load().connections == 2)
            session.out.append(b"ack ")
            earlier = asyncio.create_task(connection.close() if is_closing else asyncio.sleep(0))
            await stop_listener()
            await earlier
            assert read_all(client) == b"ack bye"
            with contextlib.suppress(ConnectionError):
                assert await asyncio.to_thread(in_handshake.recv, 1) == b""

    with_client(tls, factory, scenario)


@LOOPS
def test_stop_right_after_the_close_notify_of_a_client(tls, factory):
    async def scenario(_listener, connection, _session, client):
        transport = connection._pump._transport
        client.setblocking(False)
        with contextlib.suppress(ssl.SSLWantReadError):
            client.unwrap()
        while not transport.is_closing():  # noqa: ASYNC110 - the state lasts for one iteration of the loop
            await asyncio.sleep(0)
        await connection.stop()
        assert connection._pump.lost.done()

    with_client(tls, factory, scenario)


@LOOPS
def test_client_that_stopped_reading_is_dropped(tls, factory):
    async def scenario(listener, _connection, session, _client):
        session.out.append(bytes(8 << 20))
        await stop_listener()
        assert not listener.connections

    with_client(tls, factory, scenario)


@LOOPS
def test_client_that_reads_gets_all_buffered_data(tls, factory, monkeypatch):
    monkeypatch.setattr(closing, "STALL_S", NEVER_S)

    async def scenario(_listener, connection, session, client):
        session.out.append(bytes(8 << 20))
        stopped = stop_listener()
        await until(lambda: connection.traffic.bytes_sent)
        data, _ = await asyncio.gather(asyncio.to_thread(read_all, client), stopped)
        assert len(data) == (8 << 20) + len(b"bye")

    with_client(tls, factory, scenario)


@LOOPS
@pytest.mark.parametrize("responds", [True, False])
def test_request_in_progress_gets_a_short_time_for_its_response(tls, factory, monkeypatch, responds):
    phases = [Phase.ANSWERING]
    monkeypatch.setattr(RecordingOwner, "link_phase", lambda _self: phases[-1], raising=False)
    monkeypatch.setattr(accepted, "_RESPONSE_GRACE_S", NEVER_S if responds else 0.01)

    async def scenario(listener, connection, session, client):
        stopped = stop_listener()
        await until(lambda: listener.bound is None)
        if responds:
            await asyncio.sleep(2 * closing.POLL_S)
            session.out.append(b"ack ")
            connection.flush()
            phases.append(Phase.IDLE)
        await stopped
        assert read_all(client) == (b"ack bye" if responds else b"bye")

    with_client(tls, factory, scenario)


@web_rig.LOOPS
def test_idle_client_does_not_delay_the_stop_of_a_web_server(tls, loop):
    async def scenario():
        with contextlib.ExitStack() as stack:
            async with asyncio.timeout(STOP_S), web_rig.serving(4, tls[0]) as site:
                client = await asyncio.to_thread(connect, ("127.0.0.1", site.port), tls[1])
                stack.enter_context(client).sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
                head = await asyncio.to_thread(client.recv, 1000)
            assert (head + read_all(client)).endswith(b"open")

    web_rig.run(scenario, loop)


@web_rig.LOOPS
def test_web_connection_can_be_aborted_after_it_was_closed_twice(tls, loop):
    async def scenario():
        async with web_rig.serving(4, tls[0]) as site:
            with await asyncio.to_thread(connect, ("127.0.0.1", site.port), tls[1]) as client:
                client.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
                await asyncio.to_thread(client.recv, 1000)
                (connection,) = site.server.table
                (protocol,) = site.server.uvicorn.server_state.connections
                protocol.timeout_keep_alive_handler()
                protocol.shutdown()
                connection.abort()
                await until(lambda: not site.server.uvicorn.server_state.connections)

    web_rig.run(scenario, loop)
