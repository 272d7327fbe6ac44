"""The shared server session: pipelining, HEAD, and when a connection ends."""

from __future__ import annotations

import pytest

from gateway.aio.http.server_session import BadRequestError, Event, ServerSession

GET = b"GET /a HTTP/1.1\r\nHost: a\r\n"
POST = b"POST /b HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n"
SIZED = [("Content-Length", "2")]


def session_with(data: bytes, *, strict: bool = False) -> tuple[ServerSession, list[Event]]:
    session = ServerSession(header_bytes_max=100, strict=strict)
    session.receive(data)
    return session, list(iter(session.next_event, None))


def test_a_pipelined_request_waits_for_the_previous_response() -> None:
    following = GET + b"\r\n"
    session, events = session_with(POST + b"\r\nbody" + following)
    assert events == [Event.HEAD, Event.BODY, Event.END]
    assert (session.request.content_length, session.buffered_bytes) == (4, len(following))
    assert session.respond(200, SIZED, b"ok") == b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
    assert list(iter(session.next_event, None)) == [Event.HEAD, Event.END]
    # not the unread body of the first request
    assert (session.request.target, session.take_body()) == ("/a", b"")


def test_only_the_response_to_head_omits_the_body() -> None:
    session, _ = session_with(b"HEAD / HTTP/1.1\r\nHost: a\r\n\r\nnonsense\r\n\r\n")
    assert session.respond(200, SIZED, b"ok").endswith(b"Content-Length: 2\r\n\r\n")
    with pytest.raises(BadRequestError):
        session.next_event()
    assert session.respond(400, SIZED, b"no").endswith(b"Connection: close\r\n\r\nno")


@pytest.mark.parametrize(
    ("received", "is_last"),
    [
        (GET + b"\r\n", False),
        (GET + b"Connection: Upgrade\r\nUpgrade: h2c\r\n\r\n", False),
        (GET + b"Connection: close\r\n\r\n", True),
        (b"GET / HTTP/1.0\r\n\r\n", True),
        (b"GET / HT", True),
        (POST + b"\r\nbo", True),
    ],
)
def test_last_response_has_connection_close(received: bytes, is_last: bool) -> None:
    session, _ = session_with(received)
    assert session.can_respond
    assert (b"Connection: close\r\n" in session.respond(200, SIZED, b"ok")) is is_last
    assert session.is_over is is_last


@pytest.mark.parametrize(
    ("field", "status"), [(b"A: b\n", 400), (b"A: b\r\n c\r\n", 400), (b"A: " + b"b" * 100 + b"\r\n", 431)]
)
def test_only_a_strict_session_rejects_what_h11_tolerates(field: bytes, status: int) -> None:
    assert session_with(GET + field + b"\r\n")[1] == [Event.HEAD, Event.END]
    with pytest.raises(BadRequestError) as raised:
        session_with(GET + field + b"\r\n", strict=True)
    assert raised.value.status == status


def test_strict_session_does_not_validate_the_body() -> None:
    session, _ = session_with(POST + b"\r\n\n \x00\n", strict=True)
    assert session.take_body() == b"\n \x00\n"
