"""`gateway fleet pair`, `admit`, `join` and `leave`, as users type them."""

from __future__ import annotations

import functools
import http.server
import os
import re
import select
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from gateway.api import certificates
from gateway.fleet import joining
from gateway.fleet.cli.group import fleet
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Identity
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.renewal import renew_certificate
from gateway.fleet.server.authority import LIFE_S
from gateway.fleet.settings import Address, FleetSettings, ProxySettings
from gateway.fleet.trust.verify import root_fingerprint, trusted_root, verify
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.servers import Pairing, RunningServer, new_gateway
from tests.system.waiting import LOOPBACK, ROOT

NOBODY = 65534
ROOT_ONLY = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to be two users")


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> SignedRepository:
    """A repository with two root versions."""
    repository = SignedRepository(tmp_path_factory.mktemp("stick") / "edge-gateway-updates")
    repository.renew("root")
    repository.roll_out("maps", "meters", "1", {"a.yaml": "a"}, to="b")
    return repository


@pytest.fixture
def well(tmp_path: Path) -> Locations:
    return new_gateway(tmp_path / "well")


def run_fleet(locations: Locations, *args: object) -> str:
    command = [*map(str, args), "--state", str(locations.state)]
    return CliRunner().invoke(fleet, command, catch_exceptions=False).output


def join(locations: Locations, source: object, root: bytes, *args: object) -> str:
    options = ("--group", "wells", "--name", "well-3", "--fingerprint", root_fingerprint(root).upper())
    return run_fleet(locations, "join", source, *options, *args)


def test_a_gateway_joins_by_stick_and_leaves(repository: SignedRepository, well: Locations) -> None:
    stick = repository.folder.parent
    assert "has joined the fleet as well-3, in the group wells" in join(well, stick, repository.root)
    assert trusted_root(well.trust) == repository.root
    member = joining.read_member(well)
    assert {path.stat().st_mode & 0o777 for path in (well.signing_key, well.decryption_key)} == {0o600}

    with pytest.raises(FleetError, match="already in a fleet, as well-3"):
        join(well, stick, repository.root)
    join(well, stick, repository.root, "--again")
    assert joining.read_member(well) == member

    with pytest.raises(FleetError, match="expected --yes"):
        run_fleet(well, "leave")
    assert "has left" in run_fleet(well, "leave", "--yes")
    assert [path for path in well.state.rglob("*") if path.is_file()] == []
    join(well, stick, repository.root)
    assert joining.read_member(well).signing_key != member.signing_key


def test_nothing_is_trusted_without_its_fingerprint(repository: SignedRepository, well: Locations) -> None:
    with pytest.raises(FleetError, match="this is not your repository"):
        join(well, repository.folder, b"another root")
    with pytest.raises(FleetError, match="expected --fingerprint"):
        run_fleet(well, "join", repository.folder, "--group", "wells", "--name", "a")
    assert joining.read_identity(well) is None


@pytest.mark.parametrize(("answer", "joins"), [("y\n", True), ("\n", False)])
def test_user_confirms_the_newest_root(
    repository: SignedRepository, well: Locations, monkeypatch: pytest.MonkeyPatch, answer: str, joins: bool
) -> None:
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True)
    args = ["join", str(repository.folder), "--group", "wells", "--name", "a", "--state", str(well.state)]
    output = CliRunner().invoke(fleet, args, input=answer).output
    assert root_fingerprint((repository.folder / "metadata/2.root.json").read_bytes()) in output
    assert well.identity.exists() == joins


def test_a_new_address_changes_nothing_else(repository: SignedRepository, well: Locations) -> None:
    identity = Identity(gateway="a", group="b", url="https://old.example")
    joining.join(well, identity, root=repository.root, authority=b"of the old server")
    verify(repository.source, well.trust, group="b", machine="", python="", now_ms=repository.now_ms)
    newest = trusted_root(well.trust)
    assert newest != repository.root

    joining.join(well, Identity(gateway="a", group="b", url="https://new.example"), root=repository.root)
    assert joining.read_identity(well).url == "https://new.example"
    assert (trusted_root(well.trust), well.authority.exists()) == (newest, False)

    joining.join(well, Identity(gateway="a", group="c"), root=repository.root)
    assert trusted_root(well.trust) == repository.root


def test_invalid_root_leaves_a_member_unchanged(repository: SignedRepository, well: Locations) -> None:
    member = joining.join(well, Identity(gateway="a", group="b"), root=repository.root)
    with pytest.raises(FleetError):
        joining.join(well, Identity(gateway="c", group="d"), root=b"{}")
    assert (joining.read_member(well), trusted_root(well.trust)) == (member, repository.root)


@pytest.fixture
def web_server(repository: SignedRepository, tmp_path: Path) -> Iterator[str]:
    certificate = certificates.prepare(tmp_path / "web", ())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.file, certificate.key_file)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=repository.folder.parent)
    with http.server.HTTPServer((LOOPBACK, 0), handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"https://{LOOPBACK}:{server.server_port}"
        server.shutdown()
        thread.join()


def test_a_gateway_joins_at_a_plain_web_server(
    repository: SignedRepository, well: Locations, web_server: str, tmp_path: Path
) -> None:
    url, authority = f"{web_server}/{repository.folder.name}", tmp_path / "web" / certificates.AUTHORITY
    newest = (repository.folder / "metadata/2.root.json").read_bytes()
    saved = tmp_path / "saved on Windows.pem"
    saved.write_bytes("\ufeffBüro Nord\r\n".encode() + authority.read_bytes().replace(b"\n", b"\r\n"))
    with pytest.raises(FleetError, match="specify its CA certificate with --ca"):
        join(well, url, newest)
    with pytest.raises(FleetError, match="status 404"):
        join(well, web_server, newest, "--ca", saved)

    join(well, f"{url}/", newest, "--ca", saved)

    identity = joining.read_identity(well)
    assert (identity.url, identity.is_paired, trusted_root(well.trust)) == (url, False, newest)
    assert well.authority.read_bytes() == authority.read_bytes()


def test_pairing_and_renewal_go_through_the_gateways_proxy(server: RunningServer, well: Locations) -> None:
    requests: list[tuple[str, str]] = []

    class Tunnel(http.server.BaseHTTPRequestHandler):
        def do_CONNECT(self) -> None:
            requests.append((self.path, self.headers["Proxy-Authorization"]))
            with socket.create_connection((LOOPBACK, server.port)) as target, suppress(ConnectionError):
                self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")
                other = {target: self.connection, self.connection: target}
                while data := (end := select.select(other, (), ())[0][0]).recv(65536):
                    other[end].sendall(data)

    with http.server.ThreadingHTTPServer((LOOPBACK, 0), Tunnel) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            login = ProxySettings(address=Address(LOOPBACK, proxy.server_port), username="a", password="b")
            well.agent.mkdir()
            well.settings.write_bytes(msgspec.json.encode(FleetSettings(proxy=login)))
            pairing = Pairing(well, server.url, "well-3")
            server.admit(pairing.code)
            pairing.result()
            server.clock.shift_s = LIFE_S
            assert renew_certificate(well)
        finally:
            proxy.shutdown()
    assert requests == [(server.address, "Basic YTpi")] * 2


@pytest.mark.integration
@ROOT_ONLY
def test_root_does_not_follow_symlinks_created_by_the_gateway_user(repository: SignedRepository) -> None:
    with tempfile.TemporaryDirectory() as name:
        folder, identity = Path(name), Identity(gateway="a", group="b")
        folder.chmod(0o755)
        (folder / "etc").mkdir()
        (folder / "etc/certificate.pem").write_text("of root")
        locations = Locations(state=new_gateway(folder / "state").state, updates=folder / "updates")
        os.chown(locations.state, NOBODY, NOBODY)
        locations.agent.symlink_to(folder / "etc")
        with pytest.raises(FleetError, match="Permission denied"):
            joining.join(locations, identity, root=repository.root)
        assert [path.name for path in (folder / "etc").iterdir()] == ["certificate.pem"]

        locations.agent.unlink()
        joining.join(locations, identity, root=repository.root)
        owners = [path.stat().st_uid for path in (locations.signing_key, locations.decryption_key)]
        assert (owners, os.geteuid()) == ([NOBODY, 0], 0)


@pytest.mark.integration
def test_pair_and_admit_commands_work_together(server: RunningServer, well: Locations) -> None:
    command = [sys.executable, "-m", "gateway.cli.main", "fleet", "pair", server.address, "--name", "well-3"]
    with subprocess.Popen(
        [*command, "--state", well.state], stdout=subprocess.PIPE, text=True, cwd=ROOT
    ) as pair:
        try:
            code = next(line for line in pair.stdout if re.fullmatch(r" +\w{4}-\w{4}-\w{4}\n", line)).strip()
            assert re.search(rf"well-3 +{LOOPBACK} +{code[:4]}", run_fleet(server.locations, "admit"))
            admitted = run_fleet(server.locations, "admit", *code.lower().split("-"), "--group", "wells")
            paired = pair.stdout.read()
            assert pair.wait() == 0
        finally:
            pair.kill()
    assert "well-3 was admitted to the group wells" in admitted
    assert re.search("Its fingerprint is .*", admitted)[0] in paired
    server.check_in(well)
