"""The blocking HTTP and SMTP clients against servers that trickle, flood or stop reading."""

from __future__ import annotations

import contextlib
import http.client
import smtplib
import socket
import ssl
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from gateway.aio.bounded_smtp import BoundedSmtp
from gateway.aio.http.blocking import BoundedHttp
from gateway.aio.tls import verifying_context
from gateway.aio.transport.exchange import Exchange, ResponseTooLargeError
from tests.support.certificates import Authority
from tests.support.declared_limits import reaches
from tests.support.misbehaving_server import Script, endless, serving
from tests.support.timeouts import scaled_timeout

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
SHORT_S = 0.1
# Reaches the cap before the limit of 100 interim responses or trailers that newer versions of Python have.
LONG_FIELD = b"Padding: " + b"x" * 4000 + b"\r\n"


def fetch(script: Script, *, timeout_s: float, context: ssl.SSLContext | None = None) -> bytes:
    with serving(script) as port:
        client = BoundedHttp("127.0.0.1", port, timeout_s=timeout_s, bytes_max=1000, tls=context)
        with contextlib.closing(client):
            client.request("GET", "/")
            return client.getresponse().read()


def once(response: bytes) -> Script:
    return lambda peer: (peer.recv(65_536), peer.sendall(response))


@pytest.mark.parametrize(
    ("head", "piece"),
    [
        (b"", b"HTTP/1.1 100 Continue\r\n\r\n"),
        (OK + b"Server: ", b"x"),
        (OK + b"\r\n", b"x"),
        (CHUNKED + b"0\r\n", b"Trailer: x\r\n"),
    ],
)
def test_a_trickling_response_ends_at_the_deadline(head: bytes, piece: bytes) -> None:
    with pytest.raises(TimeoutError):
        fetch(endless(head, piece, pause_s=0.01), timeout_s=SHORT_S)


def test_a_trickling_tls_handshake_ends_at_the_deadline() -> None:
    script = endless(b"\x16\x03\x03\x40\x00", b"\0", pause_s=0.01)
    with pytest.raises(TimeoutError):
        fetch(script, timeout_s=SHORT_S, context=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


@pytest.mark.parametrize(
    ("head", "piece"),
    [
        pytest.param(b"", b"HTTP/1.1 100 Continue\r\n" + LONG_FIELD + b"\r\n", id="interim responses"),
        (OK + b"\r\n", b"x"),
        (OK + b"Content-Length: 99999999999999999999\r\n\r\n", b"x"),
        (CHUNKED, b"1\r\nx\r\n"),
        (CHUNKED + b"ffffffffffff\r\n", b"x"),
        pytest.param(CHUNKED + b"0\r\n", LONG_FIELD, id="trailers"),
    ],
)
def test_an_endless_response_ends_at_the_cap(head: bytes, piece: bytes) -> None:
    with pytest.raises(ResponseTooLargeError, match="1,000 bytes"):
        fetch(endless(head, piece * 1000), timeout_s=scaled_timeout(10))


def test_a_negative_chunk_size_does_not_lift_the_cap() -> None:
    with pytest.raises((ResponseTooLargeError, http.client.IncompleteRead)):
        fetch(endless(CHUNKED + b"-1\r\n", bytes(10_000)), timeout_s=scaled_timeout(10))


def test_a_body_of_exactly_the_cap_is_accepted_and_a_truncated_one_is_not() -> None:
    head = OK + b"Content-Length: 1000\r\n\r\n"
    assert fetch(once(head + bytes(1000)), timeout_s=scaled_timeout(10)) == bytes(1000)
    with pytest.raises(http.client.IncompleteRead):
        fetch(once(head + bytes(999)), timeout_s=scaled_timeout(10))


def test_https_verifies_the_server(tmp_path: Path) -> None:
    authority, other = Authority(tmp_path, "ca", is_sloppy=True), Authority(tmp_path, "other")
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(*authority.issue("server"))

    def script(peer: socket.socket) -> None:
        with server.wrap_socket(peer, server_side=True) as secure:
            once(OK + b"Content-Length: 2\r\n\r\nok")(secure)

    assert (
        fetch(script, timeout_s=scaled_timeout(10), context=verifying_context(file=str(authority.file)))
        == b"ok"
    )
    with pytest.raises(ssl.SSLCertVerificationError):
        fetch(script, timeout_s=scaled_timeout(10), context=verifying_context(file=str(other.file)))
    for text in ("Bag Attributes\n    friendlyName: Müller\n", "\N{BYTE ORDER MARK}"):
        context = verifying_context(pem=text.encode() + authority.file.read_bytes())
        assert fetch(script, timeout_s=scaled_timeout(10), context=context) == b"ok"
        with pytest.raises(ssl.SSLError):  # instead of trusting the system's CAs
            verifying_context(pem=text.encode())


def test_send_to_a_peer_that_does_not_read_times_out() -> None:
    near, remote = socket.socketpair()
    with near, remote, pytest.raises(TimeoutError):
        Exchange(timeout_s=SHORT_S, bytes_max=1).send(near, bytes(8 << 20))


def test_hanging_dns_lookup_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    released = threading.Event()
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: released.wait() and [])
    try:
        with pytest.raises(TimeoutError):
            Exchange(timeout_s=SHORT_S, bytes_max=1).connect("localhost", 1)
    finally:
        released.set()


def test_transfer_continues_while_it_keeps_the_minimum_rate(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 0.0
    monkeypatch.setattr("gateway.aio.transport.exchange.time", SimpleNamespace(monotonic=lambda: now_s))
    exchange = Exchange(timeout_s=60, bytes_max=10_000, bytes_per_s_min=1)
    near, remote = socket.socketpair()
    with near, remote, exchange.reader(near) as reader:
        for size in [1000, *[40] * 10, 1]:  # a fast start earns no credit
            now_s += 40
            remote.sendall(bytes(size))
            assert len(reader.read(size)) == size
        now_s += 40
        with pytest.raises(TimeoutError):
            reader.read(1)


def test_a_trickling_mail_server_ends_at_the_deadline() -> None:
    script = endless(b"", b"220-wait\r\n", pause_s=0.01, reads_first=False)
    with serving(script) as port, pytest.raises(OSError, match="timed out"):
        BoundedSmtp("127.0.0.1", port, timeout_s=SHORT_S)


@reaches("gateway.aio.bounded_smtp.REPLY_BYTES_MAX")
def test_an_endless_smtp_reply_ends_at_the_cap() -> None:
    script = endless(b"", b"220-" + b"x" * 8000 + b"\r\n", reads_first=False)
    with serving(script) as port, pytest.raises(smtplib.SMTPServerDisconnected, match="1,048,576 bytes"):
        BoundedSmtp("127.0.0.1", port, timeout_s=scaled_timeout(10))
