"""Pairing over real TLS: with the correct code, with wrong codes, and through a man in the middle."""

from __future__ import annotations

import base64
import http.server
import json
import ssl
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.api import certificates
from gateway.fleet import joining
from gateway.fleet.errors import FleetError, SourceUnavailableError
from gateway.fleet.identity import Identity, Member
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.code import ALPHABET, PairingCode, new_code, parse_code
from gateway.fleet.pairing.exchange import (
    CONFIRMATION_PATH,
    HELLO_PATH,
    Confirmation,
    GatewaySide,
    PairingProofError,
)
from gateway.fleet.server.enrolling import pairings
from gateway.fleet.trust.verify import trusted_root
from tests.fleet.server.servers import RunningServer, new_gateway
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.slow


def long(value: object) -> object:
    return pytest.param(value, marks=pytest.mark.integration)


def with_other_secret(code: PairingCode) -> PairingCode:
    """Return a code with the same public part but another secret, and a valid check character."""
    body = code.public_part + ("22222" if code.characters[6:11] == "11111" else "11111")
    for last in ALPHABET:
        try:
            return parse_code(body + last)
        except FleetError:
            continue
    raise AssertionError("no check character fits")


def hello_of(code: PairingCode, folder: Path, **changes: Any) -> bytes:
    keys = joining.keys_for_joining(new_gateway(folder))
    side = GatewaySide(
        code, gateway="intruder", signing_key=keys.signing_key, encryption_key=keys.encryption_key
    )
    return msgspec.json.encode(msgspec.structs.replace(side.hello, **changes))


def test_a_paired_gateway_has_the_root_and_is_known_by_its_keys(server: RunningServer) -> None:
    pairing = server.start_pairing("pump-7")
    (waiting,) = server.send_request("pairings")
    assert (waiting["gateway"], waiting["address"]) == ("pump-7", LOOPBACK)
    assert waiting["code_begins"] == str(pairing.code)[:4]

    admitted = server.admit(f" {str(pairing.code).lower().replace('-', ' ').replace('0', 'o')}\n")

    member, gateway = pairing.result(), pairing.locations
    assert (admitted.signing_key, admitted.encryption_key) == (member.signing_key, member.encryption_key)
    assert server.send_request("members", list[Member]) == [admitted]
    assert admitted.admitted_by == "anna"
    assert joining.read_identity(gateway) == Identity(
        gateway="pump-7", group="plants", url=server.url, is_paired=True, encryption_key=member.encryption_key
    )
    assert trusted_root(gateway.trust) == server.repository.root
    assert server.check_in(gateway).publication == server.view().publication > 0
    assert server.send_request("pairings") == []
    with pytest.raises(FleetError, match="was already used"):
        server.admit(pairing.code)


def test_wrong_code_gets_one_guess_and_both_sides_report_it(server: RunningServer) -> None:
    pairing = server.start_pairing("pump-7")
    with pytest.raises(FleetError, match="have different codes"):
        server.admit(with_other_secret(pairing.code))
    with pytest.raises(PairingProofError, match="did not prove that it knows the code"):
        pairing.result()
    with pytest.raises(FleetError, match="was already used"):
        server.admit(pairing.code)
    assert server.send_request("members") == []
    assert joining.read_identity(pairing.locations) is None
    assert not pairing.locations.signing_key.exists()


@pytest.mark.parametrize("proof", [bytes(32), long(b"")], ids=["wrong proof", "no proof"])
def test_eavesdropper_with_the_public_part_gets_one_guess(
    server: RunningServer, tmp_path: Path, proof: bytes
) -> None:
    code = new_code()
    hello = hello_of(with_other_secret(code), tmp_path / "intruder")
    confirmation = msgspec.json.encode(Confirmation(code=code.public_part, proof=proof))
    with ThreadPoolExecutor(1) as person:
        typed = person.submit(server.admit, code)
        until(lambda: server.request(None, "POST", HELLO_PATH, hello).status == 200, "a challenge")
        assert server.request(None, "POST", HELLO_PATH, hello)[:2] == (403, b"this code was already used\n")
        assert server.request(None, "POST", CONFIRMATION_PATH, confirmation).status == 403
        assert "no pairing" in server.request(None, "POST", CONFIRMATION_PATH, confirmation).text
        with pytest.raises(FleetError, match="have different codes"):
            typed.result()
    assert server.send_request("members") == []


@pytest.mark.parametrize(
    "spake",
    [b"A\x01" + bytes(31), *map(long, (b"A" + bytes(32), b"A" + b"\xff" * 32, b"B" * 33))],
    ids=range(4),
)
def test_invalid_curve_point_fails_the_pairing_but_not_the_server(
    server: RunningServer, tmp_path: Path, spake: bytes
) -> None:
    code = new_code()
    hello = hello_of(code, tmp_path / "intruder", spake=spake)
    with ThreadPoolExecutor(1) as person:
        typed = person.submit(server.admit, code)
        until(lambda: server.request(None, "POST", HELLO_PATH, hello).status == 403, "a refusal")
        with pytest.raises(FleetError, match="have different codes"):
            typed.result()


@contextmanager
def relay(server: RunningServer, files: Path, change: Callable[[dict[str, Any]], None]) -> Iterator[str]:
    """Run a relay that terminates TLS with the certificate in `files` and forwards each message after
    `change` has edited it.
    """

    def changed(body: bytes) -> bytes:
        if not body.startswith(b"{"):
            return body
        message = json.loads(body)
        change(message)
        return json.dumps(message).encode()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = changed(self.rfile.read(int(self.headers["Content-Length"])))
            response = server.request(None, "POST", self.path, body)
            self.send_response(response.status)
            self.end_headers()
            self.wfile.write(changed(response.body))

        def log_message(self, *_: object) -> None:
            pass

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files / certificates.GENERATED, files / certificates.GENERATED_KEY)
    with http.server.HTTPServer((LOOPBACK, 0), Handler) as between:
        between.socket = context.wrap_socket(between.socket, server_side=True)
        thread = threading.Thread(target=between.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"https://{LOOPBACK}:{between.server_port}"
        finally:
            between.shutdown()
            thread.join()


def test_passive_man_in_the_middle_is_detected(server: RunningServer, tmp_path: Path) -> None:
    certificates.prepare(tmp_path / "between", ())
    with relay(server, tmp_path / "between", lambda _: None) as url:
        pairing = server.start_pairing("pump-7", url=url)
        with pytest.raises(FleetError, match="the connection is intercepted"):
            server.admit(pairing.code)
        with pytest.raises(PairingProofError, match="a TLS proxy"):
            pairing.result()
    assert server.send_request("members") == []


@pytest.mark.parametrize(
    "field", ["signing_key", "admission", *map(long, ("nothing", "gateway", "encryption_key"))]
)
def test_man_in_the_middle_with_the_server_certificate_cannot_alter_messages(
    server: RunningServer, tmp_path: Path, field: str
) -> None:
    keys = joining.keys_for_joining(new_gateway(tmp_path / "intruder"))
    forged = {"gateway": "pump-8", "signing_key": keys.signing_key, "encryption_key": keys.encryption_key}

    def change(message: dict[str, Any]) -> None:
        if field == "admission" and field in message:
            admission = base64.b64decode(message[field]).replace(b'"plants"', b'"others"')
            message[field] = base64.b64encode(admission).decode()
        elif field in message:
            message[field] = forged[field]

    with relay(server, server.locations.server, change) as url:
        pairing = server.start_pairing("pump-7", url=url)
        if field in forged:
            with pytest.raises(FleetError, match="the connection is intercepted"):
                server.admit(pairing.code)
        else:
            server.admit(pairing.code)
        if field == "nothing":
            assert pairing.result().gateway == "pump-7"
        else:
            with pytest.raises(PairingProofError):
                pairing.result()
            assert joining.read_identity(pairing.locations) is None


def test_pending_unknown_peers_do_not_block_pairing(server: RunningServer, tmp_path: Path) -> None:
    hello = json.loads(hello_of(new_code(), tmp_path / "intruder"))
    with closing(server.connect(None)) as connection:
        for number in range(pairings.LISTED_MAX + 50):
            connection.request("POST", HELLO_PATH, json.dumps({**hello, "code": f"{number:06}"}))
            with connection.getresponse() as response:
                assert response.status == 204
    assert len(server.send_request("pairings")) <= pairings.LISTED_PER_ADDRESS_MAX
    server.check_in(server.pair("pump-7"))


def test_existing_name_is_reused_only_with_replace(server: RunningServer, gateway: Locations) -> None:
    pairing = server.start_pairing("pump-7", folder="spare")
    with pytest.raises(FleetError, match=r"belongs to another gateway.*--replace"):
        server.admit(pairing.code)
    with pytest.raises(FleetError, match="only in case"):
        server.admit(pairing.code, name="Pump-7")
    with pytest.raises(FleetError, match="found the group 'my plants'"):
        server.admit(pairing.code, "my plants")
    server.check_in(gateway)

    server.admit(pairing.code, replace="yes")

    pairing.result()
    server.check_in(pairing.locations)
    assert server.report(gateway)[:2] == (403, b"pump-7 was replaced by another gateway\n")


@pytest.mark.integration
def test_operator_chooses_name_and_group_and_the_gateway_keeps_its_keys(server: RunningServer) -> None:
    server.repository.roll_out("maps", "meters", "1", {"a.yaml": "a"}, to="plants")
    until(lambda: server.view().groups, "the publication")
    first = server.start_pairing("raspberrypi")
    before = server.admit(first.code, " Plants ", name="well-3")
    assert (first.result().gateway, before.group) == ("well-3", "plants")

    second = server.start_pairing("well-4", folder="raspberrypi")
    with pytest.raises(FleetError, match="has the key of well-3"):
        server.admit(second.code)
    after = server.admit(second.code, "wells", name="well-3")
    assert (second.result().group, after.encryption_key) == ("wells", before.encryption_key)


def test_blocked_key_is_not_admitted(server: RunningServer, gateway: Locations) -> None:
    server.send_request("shut-out", gateway="pump-7")
    code = new_code()
    hello = hello_of(code, gateway.state)
    with ThreadPoolExecutor(1) as person:
        typed = person.submit(server.admit, code, replace="yes")
        until(lambda: server.request(None, "POST", HELLO_PATH, hello).status != 204 or typed.done(), "an end")
        with pytest.raises(FleetError, match="which is shut out"):
            typed.result()

    joining.leave(gateway)
    new_pairing = server.start_pairing("pump-7")
    server.admit(new_pairing.code, replace="yes")
    new_pairing.result()
    server.check_in(gateway)


def test_pairing_code_expires(server: RunningServer, monkeypatch: pytest.MonkeyPatch) -> None:
    pairing = server.start_pairing("pump-7", valid_s=0.05)
    with pytest.raises(FleetError, match="the pairing code has expired"):
        pairing.result()
    monkeypatch.setattr(pairings, "INVITATION_TIMEOUT_S", 0.05)
    with pytest.raises(FleetError, match=f"no gateway with the code {pairing.code} connected within"):
        server.admit(pairing.code)


def test_no_code_is_shown_if_the_server_is_unreachable(server: RunningServer) -> None:
    server.stop()
    with pytest.raises(SourceUnavailableError, match=r"cannot reach .*: Connection refused"):
        server.start_pairing("pump-7")
