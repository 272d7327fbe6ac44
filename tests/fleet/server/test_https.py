"""Repository files and check-ins over real TLS: access control, and limits for slow or misbehaving peers."""

from __future__ import annotations

import os
import random
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from gateway.api import certificates
from gateway.fleet.errors import FleetError
from gateway.fleet.joining import read_member
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.renewal import client_context, renew_certificate
from gateway.fleet.pairing.tls import fleet_context
from gateway.fleet.server import https, routes
from gateway.fleet.server.authority import DAY_S, Authority, parse_subject
from gateway.fleet.server.https import Limits
from tests.fleet.server.servers import RunningServer, anonymous_context
from tests.support.declared_limits import reaches
from tests.support.descriptors import open_descriptors
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.slow

TIMESTAMP = "/metadata/timestamp.json"
PIECE = "/pieces/ab/abcdef"
DATA = bytes(range(251)) * 800  # several blocks
LARGE_BYTES = 1 << 30  # more than the kernel's socket buffers hold; the file is sparse


def put(server: RunningServer, path: str, data: bytes = DATA) -> Path:
    file = server.repository.folder / path.lstrip("/")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(data)
    return file


def open_tls(server: RunningServer, gateway: Locations | None, **options: object) -> ssl.SSLSocket:
    context = anonymous_context() if gateway is None else client_context(gateway)
    return context.wrap_socket(
        socket.create_connection((LOOPBACK, server.port), scaled_timeout(10)), **options
    )


def read_to_end(link: socket.socket) -> bytes:
    parts = []
    with suppress(ConnectionError, ssl.SSLError):
        while part := link.recv(1 << 20):
            parts.append(part)
    return b"".join(parts)


def stalled_download(server: RunningServer, gateway: Locations) -> ssl.SSLSocket:
    os.truncate(put(server, "/pieces/00/large", b""), LARGE_BYTES)
    link = open_tls(server, gateway)
    link.sendall(b"GET /pieces/00/large HTTP/1.1\r\nHost: a\r\n\r\n")
    assert link.recv(12) == b"HTTP/1.1 200"
    return link


def open_files(folder: Path) -> list[str]:
    return [target for _, target in open_descriptors(folder / "pieces")]


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[RunningServer, Locations]]:
    """A server and a paired gateway, shared by tests that change nothing."""
    with closing(RunningServer(tmp_path_factory.mktemp("shared"))) as server:
        put(server, PIECE)
        yield server, server.pair("pump-7")


# The cases of RFC 9110 §14.1.2, for a file of 200,800 bytes
@pytest.mark.parametrize(
    ("asked", "status", "first", "end"),
    [
        ("", 200, 0, 200_800),
        ("bytes=0-499", 206, 0, 500),
        ("bytes=70000-", 206, 70_000, 200_800),
        ("bytes=-500", 206, 200_300, 200_800),
        ("bytes=-999999", 206, 0, 200_800),
        ("Bytes=200799-999999", 206, 200_799, 200_800),
        ("bytes=0-0,-1", 200, 0, 200_800),
        ("bytes=5-4", 200, 0, 200_800),
        ("lines=1-2", 200, 0, 200_800),
    ],
)
def test_ranges(
    shared: tuple[RunningServer, Locations], asked: str, status: int, first: int, end: int
) -> None:
    server, gateway = shared
    response = server.request(gateway, "GET", PIECE, Range=asked)
    assert (response.status, response.body) == (status, DATA[first:end])
    assert response.fields["Content-Range"] == (f"bytes {first}-{end - 1}/200800" if status == 206 else None)


@pytest.mark.parametrize("asked", ["bytes=200800-", "bytes=-0"])
def test_range_outside_the_file_reports_the_file_size(
    shared: tuple[RunningServer, Locations], asked: str
) -> None:
    server, gateway = shared
    response = server.request(gateway, "GET", PIECE, Range=asked)
    assert (response.status, response.fields["Content-Range"]) == (416, "bytes */200800")


def test_etag_avoids_the_transfer_until_the_file_changes(server: RunningServer, gateway: Locations) -> None:
    file = put(server, PIECE)
    head = server.request(gateway, "HEAD", PIECE)
    tag = head.fields["ETag"]
    assert (head.status, head.fields["Content-Length"]) == (200, "200800")
    assert server.request(gateway, "GET", PIECE, If_None_Match=f'"other", W/{tag}')[:2] == (304, b"")
    assert server.request(gateway, "GET", PIECE, If_Range=tag, Range="bytes=1-1")[:2] == (206, b"\x01")

    os.utime(file, ns=(0, file.stat().st_mtime_ns + 1000))
    assert server.request(gateway, "GET", PIECE, If_None_Match=tag).status == 200
    assert server.request(gateway, "GET", PIECE, If_Range=tag, Range="bytes=1-1")[:2] == (200, DATA)
    put(server, PIECE, b"")
    assert server.request(gateway, "GET", PIECE)[:2] == (200, b"")
    until(lambda: not open_files(server.repository.folder), "all files are closed")


def test_other_files_in_the_repository_folder_are_not_served(
    server: RunningServer, gateway: Locations
) -> None:
    folder = server.repository.folder
    secret = put(server, "/keys/root.pem", b"secret")
    for path in ("/pending/1.json", "/notes.txt", "/metadata/.hidden", "/metadata-old/a", PIECE):
        put(server, path, b"secret")
    (folder / "pieces/link").symlink_to(secret)
    (folder / "pieces/folder").symlink_to(secret.parent)
    os.mkfifo(folder / "pieces/pipe")
    paths = """/ /keys/root.pem /pending/1.json /notes.txt /metadata /metadata/ /metadata/.hidden
        /metadata/../keys/root.pem /metadata/%2e%2e/keys/root.pem /metadata/..%2fkeys%2froot.pem
        /pieces/ab/../../notes.txt /pieces/link /pieces/folder/root.pem /pieces/pipe /pieces/ab /pieces/ab%00
        /pieces/ab/abcdef/a /pieces/%ff /metadata-old/a"""
    with closing(server.connect(gateway)) as connection:
        for path in paths.split():
            connection.request("GET", path)
            with connection.getresponse() as response:
                assert (path, response.status, response.read()[:14]) == (path, 404, b"the repository")
    assert server.request(gateway, "PUT", PIECE, b"x").status == 405
    assert server.request(gateway, "GET", "/v1/check-in").status == 405


def test_only_members_get_files_unless_public_access_is_enabled(
    server: RunningServer, tmp_path: Path
) -> None:
    assert server.request(None, "GET", TIMESTAMP).status == 403
    assert server.request(None, "GET", "/metadata/none.json").status == 403
    before = server.address
    server.configure(serves_anybody=True)
    until(lambda: server.view().address not in {"", before}, "the new settings")
    server.await_serving()
    assert server.request(None, "GET", TIMESTAMP).status == 200
    assert server.request(None, "POST", "/v1/check-in", b"{}").status == 403
    assert server.request(None, "POST", "/v1/certificate").status == 403


def test_certificates_are_valid_only_for_their_fleet_and_role(
    server: RunningServer, gateway: Locations, tmp_path: Path
) -> None:
    def get(certificate: Path, key: Path) -> bytes:
        context = anonymous_context()
        context.load_cert_chain(certificate, key)
        with context.wrap_socket(
            socket.create_connection((LOOPBACK, server.port), scaled_timeout(10))
        ) as link:
            with suppress(OSError):
                link.sendall(b"GET /metadata/timestamp.json HTTP/1.0\r\n\r\n")
            return read_to_end(link)

    foreign = Authority(tmp_path / "foreign", ())
    (tmp_path / "foreign.pem").write_text(foreign.issue(read_member(gateway), server.clock.wall_ns() / 1e9))
    server_dir = server.locations.server
    assert get(gateway.certificate, gateway.signing_key).startswith(b"HTTP/1.1 200")
    assert get(tmp_path / "foreign.pem", gateway.signing_key) == b""
    assert get(server_dir / certificates.GENERATED, server_dir / certificates.GENERATED_KEY) == b""

    # A gateway cannot impersonate the server, although host names are not checked.
    posing = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    posing.load_cert_chain(gateway.certificate, gateway.signing_key)
    for context, reason in ((posing, "purpose"), (foreign.context, "self-signed|issuer|signature")):
        with pytest.raises(ssl.SSLCertVerificationError, match=reason):
            shake_hands(client_context(gateway), context)


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext) -> None:
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(down, up), server.wrap_bio(up, down, server_side=True)
    for end in ends * 3:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()


def test_a_gateway_reports_only_for_itself(server: RunningServer, gateway: Locations) -> None:
    server.pair("pump-8")
    body = b'{"gateway": "pump-8", "group": "plants"}'
    assert "expected one from pump-7" in server.request(gateway, "POST", "/v1/check-in", body).text
    for body in (b"", b"{", b'{"gateway": "\xff"}', b'{"a":' + b"[" * 100_000):
        assert server.request(gateway, "POST", "/v1/check-in", body).status == 400
    server.check_in(gateway, machine="aarch64")
    assert [(report["gateway"], report["machine"]) for report in server.send_request("reports")] == [
        ("pump-7", "aarch64")
    ]


@pytest.mark.integration
@reaches("gateway.fleet.server.routes.POSTS_PER_SECOND_MAX")
def test_gateway_that_reports_too_often_is_rate_limited(
    server: RunningServer, gateway: Locations, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(routes, "POSTS_PER_SECOND_MAX", 1)
    request = b"POST /v1/certificate HTTP/1.1\r\nHost: a\r\n\r\n"
    with open_tls(server, gateway) as link:
        link.sendall(request * 100 + b"GET / HTTP/1.0\r\n\r\n")
        assert b"HTTP/1.1 429" in read_to_end(link)
    until(lambda: server.report(gateway).status == 200, "it may report again")


def test_blocking_a_gateway_aborts_its_download(server: RunningServer, gateway: Locations) -> None:
    other = server.pair("pump-8")
    with stalled_download(server, gateway) as download, open_tls(server, other) as bystander:
        server.send_request("shut-out", gateway="pump-7")
        assert open_files(server.repository.folder) == []
        assert len(read_to_end(download)) < LARGE_BYTES // 10
        bystander.sendall(b"GET /metadata/timestamp.json HTTP/1.0\r\n\r\n")
        assert read_to_end(bystander).startswith(b"HTTP/1.1 200")
    assert server.request(gateway, "GET", TIMESTAMP)[:2] == (403, b"pump-7 is shut out of this fleet\n")
    server.clock.shift_s = 100 * DAY_S
    with pytest.raises(FleetError, match="is shut out"):
        renew_certificate(gateway)


def test_resumed_tls_session_is_authorised_like_a_new_one(server: RunningServer, gateway: Locations) -> None:
    context = client_context(gateway)

    def get(session: ssl.SSLSession | None) -> tuple[bytes, ssl.SSLSession, bool]:
        tcp_socket = socket.create_connection((LOOPBACK, server.port), scaled_timeout(10))
        with context.wrap_socket(tcp_socket, session=session) as link:
            link.sendall(b"HEAD /metadata/timestamp.json HTTP/1.1\r\nHost: a\r\n\r\n")
            return link.recv(4096)[9:12], link.session, link.session_reused

    status, session, is_resumed = get(get(None)[1])
    assert (status, is_resumed) == (b"200", True)
    server.send_request("shut-out", gateway="pump-7")
    assert get(session)[::2] == (b"403", True)


@pytest.mark.integration
def test_slow_peers_block_no_one_and_time_out(tmp_path: Path) -> None:
    short_s = scaled_timeout(0.15)
    limits = Limits(handshake_s=short_s, request_s=short_s, idle_s=short_s, stalled_s=short_s)
    with closing(RunningServer(tmp_path, limits=limits)) as server, ExitStack() as links:
        gateway = server.pair("pump-7")
        links.enter_context(stalled_download(server, gateway))
        links.enter_context(socket.create_connection((LOOPBACK, server.port)))
        links.enter_context(open_tls(server, gateway))
        trickling = links.enter_context(open_tls(server, gateway))
        trickling.sendall(b"GET /")
        server.check_in(gateway)

        def are_all_ended() -> bool:
            with suppress(OSError):
                trickling.sendall(b"a")
            return server.view().connections == 0

        until(are_all_ended, "no connection is left", within_s=2)
        assert open_files(server.repository.folder) == []


def test_peer_with_the_most_connections_is_evicted_first(tmp_path: Path) -> None:
    limits = Limits(strangers=4, of_one_member=2)
    with closing(RunningServer(tmp_path, limits=limits)) as server, ExitStack() as links:
        gateway = server.pair("pump-7")
        until(lambda: server.view().connections == 0, "the pairing's connection has ended")

        def connect(address: str) -> socket.socket:
            return links.enter_context(socket.create_connection((LOOPBACK, server.port), 60, (address, 0)))

        slow = connect("127.0.0.2")
        flood = [connect("127.0.0.3") for _ in range(30)]
        assert read_to_end(flood[26]) == b""
        assert server.view().connections == 4
        member_links = [links.enter_context(client_context(gateway).wrap_socket(slow))]
        member_links += [links.enter_context(open_tls(server, gateway)) for _ in range(2)]
        assert read_to_end(member_links[0]) == b""
        member_links[2].sendall(b"GET /metadata/timestamp.json HTTP/1.0\r\n\r\n")
        assert read_to_end(member_links[2]).startswith(b"HTTP/1.1 200")


def test_pipelined_requests_are_answered_in_order(shared: tuple[RunningServer, Locations]) -> None:
    server, gateway = shared
    report = b'{"gateway":"pump-7","group":"plants"}'
    with open_tls(server, gateway) as link:
        link.sendall(
            b"GET %s HTTP/1.1\r\nHost: a\r\n\r\n"
            b"POST /v1/check-in HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s"
            b"GET / HTTP/1.1\r\nHost: a\r\n\r\nnonsense\r\n\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n"
            % (PIECE.encode(), len(report), report)
        )
        responses = read_to_end(link).split(b"HTTP/1.1 ")[1:]
    assert [response[:3] for response in responses] == [b"200", b"200", b"404", b"400"]
    assert responses[0].endswith(DATA)
    assert b'{"publication":' in responses[1]


def test_unauthenticated_peer_is_limited_to_small_tls_requests(
    shared: tuple[RunningServer, Locations],
) -> None:
    server, _ = shared
    assert server.request(None, "POST", "/v1/pairing/hello", Content_Length="5000").status == 413
    assert server.request(None, "POST", "/v1/pairing/hello", b"[]").status == 400
    with socket.create_connection((LOOPBACK, server.port), scaled_timeout(10)) as tcp_socket:
        tcp_socket.sendall(b"GET /metadata/timestamp.json HTTP/1.0\r\n\r\n")
        assert b"HTTP" not in read_to_end(tcp_socket)


# Renewal


def days_left(server: RunningServer, gateway: Locations) -> int:
    holder = parse_subject(ssl.PEM_cert_to_DER_cert(gateway.certificate.read_text()))
    return round((holder.ends_s - server.clock.wall_ns() / 1e9) / DAY_S)


def test_server_signals_when_a_certificate_is_due_for_renewal(
    server: RunningServer, gateway: Locations
) -> None:
    server.clock.shift_s = 59 * DAY_S
    assert server.report(gateway).fields["Renew-Certificate"] is None
    assert not renew_certificate(gateway)
    server.clock.shift_s = 61 * DAY_S
    response = server.report(gateway)
    assert (response.status, response.fields["Renew-Certificate"]) == (200, "yes")
    assert renew_certificate(gateway)
    assert days_left(server, gateway) == 90
    assert server.report(gateway).fields["Renew-Certificate"] is None


def test_expired_certificate_can_only_be_renewed(server: RunningServer) -> None:
    server.clock.shift_s = -3 * 365 * DAY_S  # so that OpenSSL also sees the certificate as expired
    gateway = server.pair("pump-7")
    server.clock.shift_s = 0
    assert server.report(gateway).status == server.request(gateway, "GET", TIMESTAMP).status == 401
    assert renew_certificate(gateway)
    server.check_in(gateway)


@pytest.mark.integration
def test_a_certificate_from_a_clock_that_was_ahead_works_and_is_replaced(server: RunningServer) -> None:
    server.clock.shift_s = 20 * 365 * DAY_S
    gateway = server.pair("pump-7")
    server.clock.shift_s = 0
    response = server.report(gateway)
    assert (response.status, response.fields["Renew-Certificate"]) == (200, "yes")
    assert renew_certificate(gateway)
    assert days_left(server, gateway) == 90


def test_gateway_accepts_its_server_regardless_of_its_own_clock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A gateway whose clock shows 1970 or 2045 sees the server's certificate as out of date,
    like this one.
    """
    monkeypatch.setattr(certificates, "_CLOCK_SKEW", certificates.VALIDITY * 10)
    authority = Authority(tmp_path, ())
    shake_hands(fleet_context(ssl.PROTOCOL_TLS_CLIENT, authority.certificate), authority.context)
    strict = ssl.create_default_context(cadata=authority.certificate)
    strict.check_hostname = False
    with pytest.raises(ssl.SSLCertVerificationError, match="expired"):
        shake_hands(strict, authority.context)

    monkeypatch.undo()
    authority.renew_server()
    shake_hands(strict, authority.context)


@pytest.mark.interop
def test_curl_fetches_resumes_and_checks_in(
    server: RunningServer, gateway: Locations, tmp_path: Path
) -> None:
    def curl(path: str, *args: object) -> str:
        tls_options = (
            "--cacert",
            gateway.authority,
            "--cert",
            gateway.certificate,
            "--key",
            gateway.signing_key,
        )
        command = [require("curl"), "-sS", "--noproxy", "*", "-w", " %{http_code}", *tls_options, *args]
        done = subprocess.run(
            [*map(str, command), server.url + path], capture_output=True, text=True, check=False
        )
        return done.stdout + done.stderr

    put(server, PIECE)
    copy, tag = tmp_path / "copy", tmp_path / "tag"
    copy.write_bytes(DATA[:70_001])
    assert curl(PIECE, "--continue-at", "-", "--output", copy, "--etag-save", tag) == " 206"
    assert copy.read_bytes() == DATA
    assert curl(PIECE, "--etag-compare", tag) == " 304"
    assert (
        curl("/v1/check-in", "--json", '{"gateway": "pump-7", "group": "plants"}') == '{"publication":1} 200'
    )


def test_download_continues_after_the_gateway_has_stopped_reading(server, gateway, monkeypatch) -> None:
    data, paused, pause = (
        random.Random(1).randbytes(1_000_003) * 32,
        threading.Event(),
        https._Connection.pause_writing,
    )
    monkeypatch.setattr(https._Connection, "pause_writing", lambda self: (pause(self), paused.set()))
    put(server, PIECE, data)
    with open_tls(server, gateway) as link:
        link.sendall(f"GET {PIECE} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n".encode())
        until(paused.is_set, "the socket buffers are full", within_s=30)
        is_complete = read_to_end(link).partition(b"\r\n\r\n")[2] == data
    assert is_complete
