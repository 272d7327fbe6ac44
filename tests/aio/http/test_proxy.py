"""Tunnels through tinyproxy, and the errors that tell a failure of the proxy from one of the target."""

from __future__ import annotations

import asyncio
import base64
import ssl
from types import SimpleNamespace

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.connection_steps import raw_connection
from gateway.aio.host.loop import loop_factory
from gateway.aio.http.handshake import HEADER_BYTES_MAX
from gateway.aio.http.proxy import ProxyError, open_tunnel
from gateway.aio.openers import stream_opener
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.aio.transport.exchange import Exchange
from gateway.config.keys.proxy import HttpProxy
from gateway.core.errors import LinkError
from tests.support.certificates import Authority
from tests.support.dead_port import dead_port
from tests.support.declared_limits import reaches
from tests.support.misbehaving_server import serving
from tests.support.timeouts import scaled_timeout, within
from tests.support.tinyproxy import tinyproxy

TEST = SimpleNamespace(clock=SystemClock())


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with tinyproxy(tmp_path_factory.mktemp("proxy"), login=("gw1", "s3cret")) as running:
        yield running


def setting(folder, port, password=b"s3cret\n"):
    if password is None:
        return HttpProxy(address=f"127.0.0.1:{port}")
    (folder / "password").write_bytes(password)
    return HttpProxy(address=f"127.0.0.1:{port}", username="gw1", password_file=str(folder / "password"))


def echo(peer):
    while data := peer.recv(4096):
        peer.sendall(data)


async def round_trip(opener):
    async with raw_connection(TEST, opener) as connection:
        connection.send(b"hello")
        return await within(10, connection.read())


def tunnel(proxy, port, timeout_s=None):
    exchange = Exchange(timeout_s=timeout_s or scaled_timeout(10), bytes_max=1_000_000)
    return open_tunnel(proxy, exchange, "127.0.0.1", port)


def failure(proxy, port):
    """Return the error of a tunnel, which must be the same for the blocking and the asynchronous client."""
    with pytest.raises(ProxyError) as blocking:
        tunnel(proxy, port)
    with pytest.raises(LinkError) as asynchronous:
        asyncio.run(round_trip(stream_opener("127.0.0.1", port, proxy=proxy)))
    assert str(asynchronous.value) == f"127.0.0.1:{port}: {blocking.value}"
    return str(blocking.value)


@pytest.mark.interop
@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, loop_factory()])
def test_a_tunnel_carries_data_and_the_password_is_read_for_each_connection(proxy, tmp_path, new_loop):
    with serving(echo) as port, asyncio.Runner(loop_factory=new_loop) as runner:
        opener = stream_opener("127.0.0.1", port, proxy=setting(tmp_path, proxy.port, b"expired"))
        with pytest.raises(LinkError, match=f"the proxy 127.0.0.1:{proxy.port} rejected the login of gw1"):
            runner.run(round_trip(opener))
        renewed = setting(tmp_path, proxy.port, b"\xef\xbb\xbfs3cret\r\n")
        assert runner.run(round_trip(opener)) == b"hello"
        with tunnel(renewed, port) as sock:
            sock.sendall(b"hello")
            assert sock.recv(5) == b"hello"
    assert proxy.log().count(f"CONNECT 127.0.0.1:{port} ") >= 3


@pytest.mark.interop
def test_tls_verifies_the_target_and_not_the_proxy(proxy, tmp_path):
    authority, other = Authority(tmp_path, "ca"), Authority(tmp_path, "other")
    cert, key = authority.issue("server")
    context = server_context(TlsFiles(cert=cert, key_file=key), takes_anybody=True)

    def serve(peer):
        try:
            with context.wrap_socket(peer, server_side=True) as secured:
                echo(secured)
        except ssl.SSLError:  # the client rejected the certificate
            return

    def opener(ca):
        tls = client_context(TlsFiles(ca=ca.file))
        return stream_opener("127.0.0.1", port, tls=tls, proxy=setting(tmp_path, proxy.port))

    with serving(serve) as port:
        assert asyncio.run(round_trip(opener(authority))) == b"hello"
        with pytest.raises(LinkError, match=f"^127.0.0.1:{port}: TLS certificate rejected"):
            asyncio.run(round_trip(opener(other)))


@pytest.mark.interop
def test_errors_say_whether_the_proxy_or_the_target_failed(proxy, tmp_path):
    dead, name = dead_port(), f"the proxy 127.0.0.1:{proxy.port}"
    assert failure(setting(tmp_path, dead), dead).startswith(
        f"cannot reach the proxy 127.0.0.1:{dead}: connection refused"
    )
    assert failure(setting(tmp_path, proxy.port, None), dead).startswith(f"{name} requires a login (407")
    model = setting(tmp_path, proxy.port)
    assert failure(model, dead).startswith(f"{name} responds, but cannot reach 127.0.0.1:{dead} (50")
    (tmp_path / "password").unlink()
    assert failure(model, dead).startswith("cannot read the proxy's password")
    with tinyproxy(tmp_path, config="ConnectPort 443") as strict:
        assert f"does not allow CONNECT to 127.0.0.1:{dead} (403" in failure(
            setting(tmp_path, strict.port, None), dead
        )


@reaches("gateway.aio.http.handshake.HEADER_BYTES_MAX")
@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (b"", "closed the connection without a response"),
        (b"SSH-2.0-Classified\r\n", "the response is not HTTP"),
        (b"HTTP/1.1 Classified\r\n\r\n", "the response is not valid HTTP"),
        (b"HTTP/1.1 200 OK\r\nX: " + b"x" * HEADER_BYTES_MAX, "header exceeds 65,536 bytes"),
        (b"HTTP/1.1 100 Continue\r\n\r\n" * 3000, "header exceeds 65,536 bytes"),
        (b"HTTP/1.1 200 OK\r\n\r\n<html>Classified", "sent data before the first request"),
        (b"HTTP/1.1 302 Classified\r\nLocation: /login\r\n\r\n", "(302 Found)"),
        (
            b"HTTP/1.1 407 No\r\nProxy-Authenticate: NTLM\r\nProxy-Authenticate: Negotiate\r\n\r\n",
            "requires a login with NTLM or Negotiate",
        ),
    ],
    ids=lambda value: repr(value[:20]),
)
def test_a_misbehaving_proxy_is_reported_without_quoting_it(tmp_path, response, expected):
    requests = []

    def serve(peer):
        requests.append(peer.recv(4096))
        peer.sendall(response)

    with serving(serve) as port:
        text = failure(setting(tmp_path, port, "pä:ss".encode()), dead_port())
    assert expected in text
    assert "Classified" not in text
    assert b"Proxy-Authorization: Basic " + base64.b64encode("gw1:pä:ss".encode()) in requests[0]


def test_a_timeout_names_the_stage_and_closes_the_socket(tmp_path):
    async def main():
        requested, closed = asyncio.Event(), asyncio.Event()

        async def serve(reader, writer):
            await reader.readuntil(b"\r\n\r\n")
            requested.set()
            await reader.read()
            writer.close()
            closed.set()

        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            port, target = server.sockets[0].getsockname()[1], dead_port()
            opener = stream_opener("127.0.0.1", target, proxy=setting(tmp_path, port))
            task = asyncio.create_task(round_trip(opener))
            await within(10, requested.wait())
            assert opener.waiting_for == f"connection from the proxy 127.0.0.1:{port} to 127.0.0.1:{target}"
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
            await within(10, closed.wait())

    asyncio.run(main())
