"""Which HTTP requests the fleet server accepts, and its error messages for the others."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.aio.http.server_session import BadRequestError
from gateway.fleet.server.http_messages import HEAD_BYTES_MAX, FleetSession, Request
from tests.support.declared_limits import reaches

POST = b"POST /v1/check-in?a=b HTTP/1.1\r\nHost: a\r\nContent-LENGTH:\t2 \r\nX: 1\r\nx: 2\r\n\r\n{}"


def read(*parts: bytes) -> list[Request]:
    session, requests = FleetSession(100), []
    for part in parts:
        if part:
            session.receive(part)
        while not session.is_over and (request := session.next_request()):
            requests.append(request)
            session.respond(204, ())
    return requests


def test_parsing_does_not_depend_on_how_the_bytes_are_split() -> None:
    fields = {"host": "a", "content-length": "2", "x": "1, 2"}
    expected = [Request("POST", "/v1/check-in", fields, body=b"{}")] * 2
    assert read(POST, POST) == read(POST * 2) == read(*(bytes([byte]) for byte in POST * 2)) == expected


GET = b"GET / HTTP/1.1\r\nHost: a\r\n"
NOT_HTTP = (400, "found a malformed request, expected HTTP/1.1")
BAD_LENGTH = (400, "found an invalid Content-Length, expected a single number")
NOT_SIZED = (411, "found Transfer-Encoding, expected Content-Length")


@pytest.mark.parametrize(
    ("head", "expected"),
    [
        (b"GET / HTTP/1.1\r\nHost : a", NOT_HTTP),  # RFC 9112 §5.1
        (b"GET / HTTP/1.1", NOT_HTTP),  # §3.2: no Host
        (GET + b"A: b\r\n folded", NOT_HTTP),  # §5.2
        (GET + b"A: b\nContent-Length: 5", NOT_HTTP),  # §2.2
        (GET + b"A: b\x01", NOT_HTTP),
        (GET + b"Content-Length: 1\r\nContent-Length: 2", BAD_LENGTH),  # §6.3
        (GET + b"Content-Length: +1", BAD_LENGTH),
        (GET + b"Content-Length: \xb2", BAD_LENGTH),
        (GET + b"Content-Length: 1\r\nTransfer-Encoding: chunked", NOT_SIZED),
        (GET + b"Transfer-Encoding: gzip", NOT_SIZED),
        (GET + b"Content-Length: 101", (413, "found 101 bytes, expected at most 100")),
        (b"PRI * HTTP/2.0", NOT_HTTP),
        (b"GET / HTTP/2.0", NOT_HTTP),
        (b"GET http://a/ HTTP/1.1\r\nHost: a", NOT_HTTP),
    ],
    ids=lambda value: str(value)[:70],
)
def test_ambiguous_requests_are_rejected(head: bytes, expected: tuple[int, str]) -> None:
    with pytest.raises(BadRequestError) as raised:
        read(head + b"\r\n\r\n")
    assert (raised.value.status, str(raised.value)) == expected


@reaches("gateway.fleet.server.http_messages.HEAD_BYTES_MAX")
def test_header_size_is_limited_whether_complete_or_not() -> None:
    longest = (GET + b"X: ").ljust(HEAD_BYTES_MAX - 4, b"x")
    assert len(read((longest + b"\r\n\r\n") * 2)) == 2
    for too_long in (longest + b"x\r\n\r\n", longest + b"xxxxx"):
        with pytest.raises(BadRequestError, match="too large, expected at most 8,192 bytes") as raised:
            read(too_long)
        assert raised.value.status == 431


@settings(max_examples=150)
@given(st.integers(0, len(POST)), st.integers(0, 3), st.binary(max_size=3))
def test_corrupt_request_is_rejected_or_split_at_its_empty_line(at: int, cut: int, put: bytes) -> None:
    data = POST[:at] + put + POST[at + cut :]
    try:
        requests = read(data)
    except BadRequestError:
        return
    head, _, rest = data.partition(b"\r\n\r\n")
    for request in requests[:1]:
        method, target, _ = head.decode("latin-1").split(" ", 2)
        assert (request.method, request.path) == (method, target.partition("?")[0])
        assert request.body == rest[: int(request.fields.get("content-length", 0))]
