"""Reading requests: against RFC 9112, and against h11."""

from __future__ import annotations

import h11
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.fleet.server.http_messages import HEAD_BYTES_MAX, BadRequest, Request, RequestReader
from tests.declared_limits import reaches

POST = b"POST /v1/check-in?a=b HTTP/1.1\r\nHost: a\r\nContent-LENGTH:\t2 \r\nX: 1\r\nx: 2\r\n\r\n{}"


def read(*parts: bytes) -> list[Request]:
    reader, requests = RequestReader(100), []
    for part in parts:
        reader.add(part)
        requests += iter(reader.next_request, None)
    return requests


def test_whole_byte_by_byte_and_glued_are_the_same() -> None:
    fields = {"host": "a", "content-length": "2", "x": "1, 2"}
    expected = [Request("POST", "/v1/check-in", fields, is_last=False, length=2, body=b"{}")] * 2
    assert read(POST, POST) == read(POST * 2) == read(*(bytes([one]) for one in POST * 2)) == expected


@pytest.mark.parametrize(
    ("head", "status"),
    [
        (b"GET / HTTP/1.1\r\nHost : a", 400),  # §5.1
        (b"GET / HTTP/1.1\r\nA: b\r\n folded", 400),  # §5.2
        (b"GET / HTTP/1.1\r\nA: b\nContent-Length: 5", 400),  # §2.2
        (b"POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2", 400),  # §6.3
        (b"POST / HTTP/1.1\r\nContent-Length: +1", 400),
        (b"POST / HTTP/1.1\r\nContent-Length: \xb2", 400),
        (b"POST / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked", 411),
        (b"POST / HTTP/1.1\r\nContent-Length: 101", 413),
        (b"PRI * HTTP/2.0", 400),
        (b"GET /" + b"a" * HEAD_BYTES_MAX + b" HTTP/1.1", 431),
    ],
    ids=lambda value: str(value)[:60],
)
@reaches("gateway.fleet.server.http_messages.HEAD_BYTES_MAX")
def test_what_two_readers_could_take_differently_is_refused(head: bytes, status: int) -> None:
    with pytest.raises(BadRequest) as raised:
        read(head + b"\r\n\r\n")
    assert raised.value.status == status


@settings(max_examples=150)
@given(st.integers(0, len(POST)), st.integers(0, 3), st.binary(max_size=3))
def test_a_damaged_request_is_refused_or_read_as_h11_reads_it(at: int, cut: int, put: bytes) -> None:
    data = POST[:at] + put + POST[at + cut :]
    try:
        requests = read(data)
    except BadRequest:
        return
    if not requests or "host" not in requests[0].fields:  # h11 insists on it; nothing here depends on it
        return
    theirs = h11.Connection(h11.SERVER)
    theirs.receive_data(data)
    head, body = theirs.next_event(), theirs.next_event()
    assert (head.method.decode(), head.target.decode().partition("?")[0]) == (
        requests[0].method,
        requests[0].path,
    )
    assert bytes(getattr(body, "data", b"")) == requests[0].body
