"""Downloading update pieces with dropped connections, slow servers, invalid responses and proxies."""

from __future__ import annotations

import contextlib
import os
import select
import socket
import ssl
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from cryptography import x509

from gateway.aio.transport import exchange
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import FLEET_CLOCK_GRACE
from gateway.fleet.agent.inbox import Inbox
from gateway.fleet.agent.transport import web
from gateway.fleet.agent.transport.web import StallLimits, WebClient
from gateway.fleet.agent.upstream import certificate_end_ms
from gateway.fleet.errors import FleetError, NotPublishedError, SourceUnavailableError, UpdateRejectedError
from gateway.fleet.manifest import Manifest, Piece
from gateway.fleet.settings import Address, ProxySettings
from tests.fleet.agent import support
from tests.fleet.agent.support import JoinedGateway, WebServer, cut_after, noise, respond
from tests.fleet.repositories import SignedRepository
from tests.support.certificates import Authority
from tests.support.manual_clock import ManualClock

TIMESTAMP = "metadata/timestamp.json"


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> SignedRepository:
    return SignedRepository(tmp_path_factory.mktemp("signed") / "repository")


@pytest.fixture(scope="module")
def manifest(repository: SignedRepository) -> Manifest:
    return repository.add("firmware", "board", "2", {"image.bin": noise(250_000)})


@pytest.fixture
def gateway(tmp_path: Path, repository: SignedRepository, server: WebServer) -> JoinedGateway:
    return JoinedGateway(tmp_path / "pump-1", repository, server.url)


def offsets(server: WebServer) -> list[int]:
    """Return the start offsets of the requests for the last piece."""
    return [first for path, first in server.chunk_requests if path == server.chunk_requests[-1][0]]


def fetch_interrupted(gateway: JoinedGateway, server: WebServer, manifest: Manifest) -> Path:
    """Run a download that is interrupted, and return the partial file that it leaves."""
    server.fault = cut_after(100_000)
    with pytest.raises(SourceUnavailableError, match="connection closed after"):
        gateway.fetch(manifest)
    server.fault = lambda *_: False
    (partial,) = gateway.locations.inbox.glob("partial/*")
    return partial


def test_interrupted_download_resumes(gateway: JoinedGateway, server: WebServer, manifest: Manifest) -> None:
    fetch_interrupted(gateway, server, manifest)
    fetch_interrupted(gateway, server, manifest)
    state = gateway.fetch(manifest)
    assert offsets(server) == [0, 100_000, 200_000]
    assert state.stock
    assert (state.stock.is_complete, set(state.stock.pieces)) == (True, gateway.inbox_chunks())
    assert state.stock.fetched_bytes == state.stock.total_bytes
    assert 50_000 < state.line_bytes < 52_000


def test_corrupt_partial_file_is_downloaded_again_from_the_start(
    gateway: JoinedGateway, server: WebServer, manifest: Manifest
) -> None:
    fetch_interrupted(gateway, server, manifest).write_bytes(bytes(100_000))
    assert gateway.fetch(manifest).stock.is_complete
    assert offsets(server) == [0, 100_000, 0]


def test_server_with_wrong_or_no_range_support(
    gateway: JoinedGateway, server: WebServer, manifest: Manifest
) -> None:
    fetch_interrupted(gateway, server, manifest)
    server.fault = lambda request, data: respond(request, 206, data[5:], "Content-Range: bytes 5-9/*")
    with pytest.raises(SourceUnavailableError, match="expected one from byte 100000"):
        gateway.fetch(manifest)
    server.fault = lambda request, data: respond(request, 200, data)
    assert gateway.fetch(manifest).stock.is_complete
    assert len(offsets(server)) == 3


def test_piece_corrupted_in_the_inbox_is_downloaded_again(gateway: JoinedGateway, manifest: Manifest) -> None:
    gateway.fetch(manifest)
    large = max(gateway.locations.inbox.glob("pieces/*/*"), key=lambda path: path.stat().st_size)
    original = large.read_bytes()
    large.write_bytes(original[::-1])
    gateway.fetch(manifest)
    assert large.read_bytes() == original


def test_size_estimate_downloads_only_the_recipe(gateway: JoinedGateway, manifest: Manifest) -> None:
    state = gateway.fetch(manifest, bytes_max=0)
    assert (state.stock.is_complete, state.stock.total_bytes // 1000) == (False, 250)
    assert state.line_bytes < 2000


def test_free_space_is_checked_before_downloading(
    gateway: JoinedGateway, server: WebServer, manifest: Manifest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(RealFileSystem, "free_bytes", lambda *_: (256 << 20) + 100_000)
    with pytest.raises(FleetError, match=r"there is no room for it: .* 256 MB are reserved"):
        gateway.fetch(manifest)
    assert len(server.chunk_requests) == 2  # only the recipe and the file list


def endless(head: bytes, data: bytes, pause_s: float = 0.0) -> support.Fault:
    def fault(request: BaseHTTPRequestHandler, _: bytes) -> bool:
        request.wfile.write(head)
        for _ in range(5000):
            request.wfile.write(data)
            time.sleep(pause_s)
        raise AssertionError("the client still reads")

    return fault


def test_altered_oversized_or_missing_piece_never_enters_the_inbox(
    gateway: JoinedGateway, server: WebServer, manifest: Manifest
) -> None:
    for fault, error, message in (
        (lambda request, data: respond(request, 200, data[::-1]), UpdateRejectedError, "is altered"),
        (lambda request, data: respond(request, 200, data[:-1]), UpdateRejectedError, "is altered"),
        (endless(b"HTTP/1.1 200 OK\r\n\r\n", bytes(99_000)), UpdateRejectedError, "found more than"),
        (
            endless(b"", b"HTTP/1.1 100 Continue\r\nPadding: " + b"x" * 60_000 + b"\r\n\r\n"),
            SourceUnavailableError,
            "the response is too large",
        ),
        (endless(b"", b"SSH-2.0\r\n" * 9000), SourceUnavailableError, "not valid HTTP"),
        (lambda request, _: respond(request, 403), NotPublishedError, "has no file pieces/"),
        (
            lambda request, _: respond(request, 301, b"", "Location: /new"),
            SourceUnavailableError,
            "has moved to /new",
        ),
    ):
        server.fault = fault
        with pytest.raises(error, match=message):
            gateway.fetch(manifest)
        assert not gateway.inbox_chunks()


@pytest.mark.parametrize("head", [b"HTTP/1.1 200 OK\r\n\r\n", b"HTTP/1.1 200 OK\r\nX: "])
def test_too_slow_download_times_out(server: WebServer, head: bytes) -> None:
    server.fault = endless(head, b"x", 0.02)
    client = WebClient(server.url, stall_limits=StallLimits(silent_s=0.2, bytes_per_s_min=1000))
    with pytest.raises(SourceUnavailableError, match="little or no data"):
        client.download("any", lambda *_: None, offset=0, bytes_max=10**6)


def test_download_respects_the_speed_limit(
    gateway: JoinedGateway, manifest: Manifest, monkeypatch: pytest.MonkeyPatch
) -> None:
    slept: list[float] = []
    for module in (web, exchange):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: sum(slept), sleep=slept.append))
    gateway.configure(bytes_per_s=1000)
    assert gateway.fetch(manifest).line_bytes == round(1000 * sum(slept)) > 250_000


def test_unsynchronised_clock_does_not_prevent_tls(tmp_path: Path, repository: SignedRepository) -> None:
    """If a gateway's clock is in the wrong year, every certificate looks out of date, like this one."""
    authority, other_authority = Authority(tmp_path, "plant"), Authority(tmp_path, "stranger")
    unset: Any = SimpleNamespace(is_synchronised=lambda: False)
    synchronised: Any = SimpleNamespace(is_synchronised=lambda: True)
    with WebServer(repository.folder, authority.issue("web", days=-1)) as server:
        for name, url, trusted, clock, message in (
            ("a", server.url, authority, unset, ""),
            ("b", server.url, authority, synchronised, "certificate has expired"),
            ("c", server.url, other_authority, unset, "unable to get local issuer"),
            ("d", server.url.replace("127.0.0.1", "localhost"), authority, unset, "Hostname mismatch"),
        ):
            gateway = JoinedGateway(tmp_path / name, repository, url, trusted.file.read_bytes())
            expected = (
                pytest.raises(SourceUnavailableError, match=message) if message else contextlib.nullcontext()
            )
            with gateway.upstream(clock) as upstream, expected:
                upstream.prefer_newer_protocols()
                assert upstream.read(TIMESTAMP, 9999) == (repository.folder / TIMESTAMP).read_bytes()


def test_tls_session_is_resumed_on_reconnect(tmp_path: Path) -> None:
    authority, resumed = Authority(tmp_path, "plant"), []

    def hang_up(request: BaseHTTPRequestHandler, _: bytes) -> bool:
        resumed.append(request.connection.session_reused)
        request.close_connection = True
        # Announced, because OpenSSL discards a session whose connection ends unexpectedly.
        return respond(request, 200, b"yes", "Connection: close")

    with WebServer(tmp_path, authority.issue("web")) as server:
        server.fault, context = hang_up, ssl.create_default_context(cafile=authority.file)
        with contextlib.closing(WebClient(server.url, context=context)) as client:
            assert [client.post("any", b"{}", bytes_max=9).body for _ in range(3)] == [b"yes"] * 3
    assert resumed == [False, True, True]


@pytest.mark.parametrize("uses_curl", [False, True])
def test_download_through_a_proxy_with_authentication(
    tmp_path: Path, repository: SignedRepository, monkeypatch: pytest.MonkeyPatch, uses_curl: bool
) -> None:
    authority, tunnels = Authority(tmp_path, "plant"), []

    def connect(request: BaseHTTPRequestHandler) -> None:
        request.close_connection = True
        if request.headers["Proxy-Authorization"] != "Basic Z3c6cMOkc3M6MQ==":  # gw:päss:1
            respond(request, 407)
            return
        tunnels.append(request.path)
        with socket.create_connection(("127.0.0.1", server.server_port)) as target:
            request.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {target: request.connection, request.connection: target}
            while data := (end := select.select(other, [], [])[0][0]).recv(65_536):
                other[end].sendall(data)

    monkeypatch.setattr(support._Handler, "do_CONNECT", connect, raising=False)
    with WebServer(repository.folder, authority.issue("web")) as server, WebServer(tmp_path) as proxy:
        gateway = JoinedGateway(tmp_path / "pump-1", repository, server.url, authority.file.read_bytes())
        address = Address("127.0.0.1", proxy.server_port)
        for password, expected in (
            ("wrong", pytest.raises(SourceUnavailableError, match=f"through the proxy {address}: .*407")),
            ("päss:1", contextlib.nullcontext()),
        ):
            gateway.configure(proxy=ProxySettings(address=address, username="gw", password=password))
            with gateway.upstream() as upstream, expected:
                if uses_curl:
                    upstream.prefer_newer_protocols()
                assert upstream.read(TIMESTAMP, 9999) == (repository.folder / TIMESTAMP).read_bytes()
                assert (upstream._curl is not None) is uses_curl
    assert tunnels == [f"127.0.0.1:{server.server_port}"]


def test_http_proxy_is_instructed_not_to_cache_the_timestamp(
    gateway: JoinedGateway, server: WebServer, tmp_path: Path
) -> None:
    with WebServer(tmp_path) as proxy:
        proxy.fault = lambda request, _: respond(request, 200, request.headers["Cache-Control"].encode())
        gateway.configure(proxy=ProxySettings(address=Address("127.0.0.1", proxy.server_port)))
        with gateway.upstream() as upstream:
            assert upstream.read(TIMESTAMP, 99) == b"no-cache"
    assert (proxy.requests, server.requests) == ([(f"{server.url}/{TIMESTAMP}", 0)], [])


@pytest.mark.parametrize("days", [90, 30 * 365])
def test_certificate_expiry_matches_the_cryptography_package(
    tmp_path: Path, gateway: JoinedGateway, days: int
) -> None:
    assert certificate_end_ms(gateway.locations) == 0
    data = Authority(tmp_path, "fleet").issue("pump-1", days=days)[0].read_bytes()
    gateway.locations.certificate.write_bytes(data)
    end = x509.load_pem_x509_certificate(data).not_valid_after_utc
    assert certificate_end_ms(gateway.locations) == 1000 * end.timestamp()


def test_cleanup_keeps_needed_pieces_and_recent_ones_for_neighbours(tmp_path: Path) -> None:
    needed, recent, old = (Piece.from_bytes(data) for data in (b"needed", b"recent", b"old"))
    retained = {needed.path, recent.path, "partial/begun", "metadata/2.snapshot.json"}
    for path in (*retained, old.path, "partial/dropped", "metadata/1.snapshot.json", "targets/maps/a/1.json"):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).touch()
        os.utime(tmp_path / path, (0, 950 if path == recent.path else 0))
    Inbox(tmp_path).clean(
        pieces={needed.sha256, "begun"}, files={"metadata/2.snapshot.json"}, spared_s=100, now_s=1000
    )
    assert {str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file()} == retained
    assert not (tmp_path / "targets").exists()


def test_expired_certificate_passes_with_a_warning_until_the_grace_period_ends(
    tmp_path: Path, repository: SignedRepository
) -> None:
    authority, clock = Authority(tmp_path, "plant"), ManualClock()
    with WebServer(repository.folder, authority.issue("web", days=-1)) as server:
        gateway = JoinedGateway(tmp_path / "a", repository, server.url, authority.file.read_bytes())
        AtomicFile(RealFileSystem(), gateway.locations.agent / FLEET_CLOCK_GRACE).write(
            b"%d" % (clock.wall_ns() + 1)
        )
        with gateway.upstream(clock) as upstream:
            assert upstream.read(TIMESTAMP, 9999)
            upstream.close()  # as after each poll
            assert "has expired, and is accepted only until" in upstream.certificate_warning
            clock.advance(1)
            with pytest.raises(SourceUnavailableError, match="certificate has expired"):
                upstream.read(TIMESTAMP, 9999)
            assert not upstream.certificate_warning
