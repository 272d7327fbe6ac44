"""HTTP: the gateway's API with its query strings, the fleet server, and FHIR's server and client."""

from __future__ import annotations

import asyncio

from drivers.fhir.server.http_session import Response, ServerSession
from gateway.aio.http.client_session import ClientSession
from gateway.aio.http.server_session import BadRequestError
from gateway.aio.tasks.threads import Worker
from gateway.api.web.http_connection import HttpConnection
from gateway.config.keys import time_parsing
from gateway.core.errors import RemoteProtocolError
from gateway.core.health.admission import ConnectionTable
from gateway.fleet.server.http_messages import FleetSession
from tests.api.fake_source import FakeSource
from tests.api.v1_rig import status_router
from tests.api.web_rig import _Wire
from tests.parsers.entry import Entry, drive, join_chunks, split_chunks, text

COVERS = (
    "gateway/api/web/http_connection.py",
    "gateway/fleet/server/http_messages.py",
    "drivers/fhir/server/http_session.py",
    "gateway/aio/http/buffered_session.py",
    "gateway/aio/http/client_session.py",
    "gateway/aio/http/server_session.py",
)
PATHS = (
    b"/healthz",
    b"/metrics",
    b"/v1/status",
    b"/v1/points?match=a/*&limit=5",
    b"/v1/history?match=a/b&from=-1h",
    b"/v1/alarms",
)
GETS = [b"GET %s HTTP/1.1\r\nHost: localhost\r\nAccept-Encoding: gzip\r\n\r\n" % path for path in PATHS]
POST = b"POST /v1/a HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer a\r\nContent-Length: 2\r\n\r\n{}"
CHUNKS = b"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"
REQUESTS = [*GETS, join_chunks([POST, GETS[0]])]
CHUNKED = b"POST /Patient HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n" + CHUNKS


async def status_api(data: bytes) -> None:
    worker, wire = Worker("http"), _Wire()
    connection = HttpConnection(
        status_router(FakeSource(), worker), set(), worker, table=ConnectionTable(1), is_loopback=True
    )
    try:
        connection.connection_made(wire)
        for chunk in split_chunks(data):
            if not wire.is_closed:
                connection.data_received(chunk)
        assert not wire.written or wire.written.startswith(b"HTTP/1.1 ")
        assert not wire.written.startswith(b"HTTP/1.1 500"), wire.written
    finally:
        connection.connection_lost(None)
        worker.close()


def fleet(data: bytes) -> None:
    session = FleetSession(1024)
    for chunk in filter(None, split_chunks(data)):
        session.receive(chunk)
        while not session.is_over and session.next_request():
            session.respond(204, ())


def fhir_server(data: bytes) -> None:
    session = ServerSession()
    for chunk in split_chunks(data):
        requests = session.receive(chunk, 0)
        while requests:
            request = requests.pop(0)
            requests += session.respond(Response(status=request.fault or 200))
        session.to_send(0)
    session.lost(0)


def fhir_client(data: bytes) -> None:
    session = ClientSession(body_bytes_max=1024)
    session.request("GET", "/metadata", [("Host", "localhost")], b"")
    drive(session, split_chunks(data))


ENTRIES = [
    Entry(lambda data: asyncio.run(status_api(data)), [*REQUESTS, CHUNKED]),
    Entry(fleet, REQUESTS, (BadRequestError,)),
    Entry(fhir_server, [*REQUESTS, CHUNKED], (RemoteProtocolError,)),
    Entry(
        fhir_client,
        [b"HTTP/1.1 200 OK\r\n" + CHUNKS, b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"],
        (RemoteProtocolError,),
    ),
    Entry(
        lambda data: time_parsing.parse_time_ns(text(data), 1 << 60),
        [b"-1h", b"2026-01-02T03:04:05Z", b"2026-01-02"],
        (ValueError,),
    ),
    Entry(lambda data: time_parsing.parse_length_ns(text(data)), [b"15m"], (ValueError,)),
]
