"""Downloading from third-party web servers: HTTP/1.1 and HTTP/2 from nginx, HTTP/3 from Caddy."""

from __future__ import annotations

import contextlib
import json
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.features.demo.ports import free_port
from gateway.fleet.errors import NotPublishedError, UpdateRejectedError
from tests.fleet.agent.support import JoinedGateway, noise
from tests.fleet.repositories import SignedRepository
from tests.support.certificates import Authority
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.interop


def nginx(folder: Path, root: Path, port: int, certificate: tuple[Path, Path]) -> list[str]:
    temporary = "".join(
        f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/pid; events {{}}\n"
        f"http {{ access_log off; {temporary} server {{ listen {LOOPBACK}:{port} ssl http2; root {root};\n"
        f"ssl_certificate {certificate[0]}; ssl_certificate_key {certificate[1]}; }} }}\n"
    )
    return [require("nginx"), "-e", f"{folder}/errors", "-p", str(folder), "-c", f"{folder}/nginx.conf"]


def caddy(folder: Path, root: Path, port: int, certificate: tuple[Path, Path]) -> list[str]:
    server = {
        "listen": [f"{LOOPBACK}:{port}"],
        "automatic_https": {"disable": True},
        "tls_connection_policies": [{}],
        "routes": [{"handle": [{"handler": "file_server", "root": str(root)}]}],
    }
    files = [{"certificate": str(certificate[0]), "key": str(certificate[1])}]
    settings = {
        "admin": {"disabled": True, "config": {"persist": False}},
        "storage": {"module": "file_system", "root": str(folder / "caddy")},
        "apps": {"http": {"servers": {"updates": server}}, "tls": {"certificates": {"load_files": files}}},
    }
    (folder / "caddy.json").write_text(json.dumps(settings))
    return [require("caddy"), "run", "--config", f"{folder}/caddy.json"]


@contextlib.contextmanager
def serving(command: list[str], port: int) -> Iterator[None]:
    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((LOOPBACK, port)) == 0

    with subprocess.Popen(command) as process:
        try:
            until(listens, command[0])
            yield
        finally:
            process.kill()
            process.wait(scaled_timeout(10))


@pytest.mark.parametrize(
    ("program", "bytes_per_s", "protocol"),
    [(nginx, 10**9, "HTTP/1.1"), (nginx, 0, "HTTP/2"), (caddy, 0, "HTTP/3")],
)
def test_download_resumes_with_a_range_over_the_newest_protocol(
    tmp_path: Path, repository: SignedRepository, program: object, bytes_per_s: int, protocol: str
) -> None:
    authority, port = Authority(tmp_path, "plant"), free_port()
    manifest = repository.add("firmware", "board", "2", {"image.bin": noise(800_000)})
    large = max(repository.folder.glob("pieces/*/*"), key=lambda path: path.stat().st_size)
    url = f"https://{LOOPBACK}:{port}"
    with serving(program(tmp_path, repository.folder, port, authority.issue("web")), port):
        # On a busy machine, the QUIC handshake may lose the race against the TCP handshake.
        for attempt in range(5):
            state = tmp_path / f"pump-{attempt}"
            gateway = JoinedGateway(
                state, repository, url, authority.file.read_bytes(), bytes_per_s=bytes_per_s
            )
            (gateway.locations.inbox / "partial").mkdir(parents=True)
            (gateway.locations.inbox / "partial" / large.name).write_bytes(large.read_bytes()[:500_000])
            fetched = gateway.fetch(manifest)
            assert fetched.stock.is_complete
            assert 300_000 < fetched.line_bytes < 305_000
            if fetched.protocol == protocol:
                break
        assert fetched.protocol == protocol
        with gateway.upstream() as upstream:
            upstream.prefer_newer_protocols()
            with pytest.raises(NotPublishedError):
                upstream.read("metadata/9.root.json", 1000)
            with pytest.raises(UpdateRejectedError, match="found more than 1,000 bytes"):
                upstream.read(str(large.relative_to(repository.folder)), 1000)
