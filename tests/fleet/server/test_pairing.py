"""Pairing over real TLS: with the right code, with wrong ones, and through somebody who stands between."""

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
from gateway.fleet.errors import FleetError, SourceUnavailable
from gateway.fleet.identity import Identity, Member
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.code import ALPHABET, PairingCode, new_code, read_code
from gateway.fleet.pairing.exchange import (
    CONFIRMATION_PATH,
    HELLO_PATH,
    Confirmation,
    GatewaySide,
    NotProved,
)
from gateway.fleet.server import pairings
from gateway.fleet.trust.verify import trusted_root
from tests.fleet.server.servers import RunningServer, new_gateway
from tests.system.waiting import LOOPBACK, until


def long(value: object) -> object:
    return pytest.param(value, marks=pytest.mark.long)


def with_other_secret(code: PairingCode) -> PairingCode:
    """One that passes the check for typing errors."""
    body = code.public_part + ("22222" if code.characters[6:11] == "11111" else "11111")
    for last in ALPHABET:
        try:
            return read_code(body + last)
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
    pairing = server.begin_pairing("pump-7")
    (waiting,) = server.ask("pairings")
    assert (waiting["gateway"], waiting["address"]) == ("pump-7", LOOPBACK)
    assert waiting["code_begins"] == str(pairing.code)[:4]

    admitted = server.admit(f" {str(pairing.code).lower().replace('-', ' ').replace('0', 'o')}\n")

    own, gateway = pairing.result(), pairing.locations
    assert (admitted.signing_key, admitted.encryption_key) == (own.signing_key, own.encryption_key)
    assert server.ask("members", list[Member]) == [admitted]
    assert admitted.admitted_by == "anna"
    assert joining.read_identity(gateway) == Identity(
        gateway="pump-7", group="plants", url=server.url, is_paired=True, encryption_key=own.encryption_key
    )
    assert trusted_root(gateway.trust) == server.repository.root
    assert server.check_in(gateway).publication == server.view().publication > 0
    assert server.ask("pairings") == []
    with pytest.raises(FleetError, match="was used already"):
        server.admit(pairing.code)


def test_a_wrong_code_has_one_guess_and_both_ends_say_so(server: RunningServer) -> None:
    pairing = server.begin_pairing("pump-7")
    with pytest.raises(FleetError, match="have different codes"):
        server.admit(with_other_secret(pairing.code))
    with pytest.raises(NotProved, match="has not proved that it knows the code"):
        pairing.result()
    with pytest.raises(FleetError, match="was used already"):
        server.admit(pairing.code)
    assert server.ask("members") == []
    assert joining.read_identity(pairing.locations) is None
    assert not pairing.locations.signing_key.exists()


@pytest.mark.parametrize("proof", [bytes(32), long(b"")], ids=["wrong proof", "no proof"])
def test_who_overheard_the_public_part_has_one_guess(
    server: RunningServer, tmp_path: Path, proof: bytes
) -> None:
    code = new_code()
    hello = hello_of(with_other_secret(code), tmp_path / "intruder")
    confirmation = msgspec.json.encode(Confirmation(code=code.public_part, proof=proof))
    with ThreadPoolExecutor(1) as person:
        typed = person.submit(server.admit, code)
        until(lambda: server.request(None, "POST", HELLO_PATH, hello).status == 200, "a challenge")
        assert server.request(None, "POST", HELLO_PATH, hello)[:2] == (403, b"this code was used already\n")
        assert server.request(None, "POST", CONFIRMATION_PATH, confirmation).status == 403
        assert "no pairing" in server.request(None, "POST", CONFIRMATION_PATH, confirmation).text
        with pytest.raises(FleetError, match="have different codes"):
            typed.result()
    assert server.ask("members") == []


@pytest.mark.parametrize(
    "spake",
    [b"A\x01" + bytes(31), *map(long, (b"A" + bytes(32), b"A" + b"\xff" * 32, b"B" * 33))],
    ids=range(4),
)
def test_a_bad_point_ends_the_pairing_and_not_the_server(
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
    """Opens TLS with the certificate in `files`, and passes on what `change` leaves of each message."""

    def changed(body: bytes) -> bytes:
        if not body.startswith(b"{"):
            return body
        message = json.loads(body)
        change(message)
        return json.dumps(message).encode()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = changed(self.rfile.read(int(self.headers["Content-Length"])))
            answer = server.request(None, "POST", self.path, body)
            self.send_response(answer.status)
            self.end_headers()
            self.wfile.write(changed(answer.body))

        def log_message(self, *_: object) -> None:
            pass

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files / certificates.SELF_MADE, files / certificates.SELF_MADE_KEY)
    with http.server.HTTPServer((LOOPBACK, 0), Handler) as between:
        between.socket = context.wrap_socket(between.socket, server_side=True)
        thread = threading.Thread(target=between.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"https://{LOOPBACK}:{between.server_port}"
        finally:
            between.shutdown()
            thread.join()


def test_a_man_in_the_middle_is_noticed_though_he_changes_nothing(
    server: RunningServer, tmp_path: Path
) -> None:
    certificates.prepare(tmp_path / "between", ())
    with relay(server, tmp_path / "between", lambda _: None) as url:
        pairing = server.begin_pairing("pump-7", url=url)
        with pytest.raises(FleetError, match="somebody stands between"):
            server.admit(pairing.code)
        with pytest.raises(NotProved, match="a proxy that opens TLS"):
            pairing.result()
    assert server.ask("members") == []


@pytest.mark.parametrize(
    "field", ["signing_key", "admission", *map(long, ("nothing", "gateway", "encryption_key"))]
)
def test_even_with_the_servers_certificate_he_can_change_nothing(
    server: RunningServer, tmp_path: Path, field: str
) -> None:
    keys = joining.keys_for_joining(new_gateway(tmp_path / "intruder"))
    own = {"gateway": "pump-8", "signing_key": keys.signing_key, "encryption_key": keys.encryption_key}

    def change(message: dict[str, Any]) -> None:
        if field == "admission" and field in message:
            admission = base64.b64decode(message[field]).replace(b'"plants"', b'"others"')
            message[field] = base64.b64encode(admission).decode()
        elif field in message:
            message[field] = own[field]

    with relay(server, server.locations.server, change) as url:
        pairing = server.begin_pairing("pump-7", url=url)
        if field in own:
            with pytest.raises(FleetError, match="somebody stands between"):
                server.admit(pairing.code)
        else:
            server.admit(pairing.code)
        if field == "nothing":
            assert pairing.result().gateway == "pump-7"
        else:
            with pytest.raises(NotProved):
                pairing.result()
            assert joining.read_identity(pairing.locations) is None


def test_strangers_who_wait_keep_nobody_from_pairing(server: RunningServer, tmp_path: Path) -> None:
    hello = json.loads(hello_of(new_code(), tmp_path / "intruder"))
    with closing(server.connect(None)) as connection:
        for number in range(pairings.SHOWN_MAX + 50):
            connection.request("POST", HELLO_PATH, json.dumps({**hello, "code": f"{number:06}"}))
            with connection.getresponse() as response:
                assert response.status == 204
    assert len(server.ask("pairings")) <= pairings.SHOWN_OF_ONE_ADDRESS_MAX
    server.check_in(server.pair("pump-7"))


def test_a_name_is_taken_over_only_when_a_person_says_so(server: RunningServer, gateway: Locations) -> None:
    pairing = server.begin_pairing("pump-7", folder="spare")
    with pytest.raises(FleetError, match=r"belongs to another gateway.*--replace"):
        server.admit(pairing.code)
    with pytest.raises(FleetError, match="only in capitals"):
        server.admit(pairing.code, name="Pump-7")
    with pytest.raises(FleetError, match="found the group 'my plants'"):
        server.admit(pairing.code, "my plants")
    server.check_in(gateway)

    server.admit(pairing.code, replace="yes")

    pairing.result()
    server.check_in(pairing.locations)
    assert server.report(gateway)[:2] == (403, b"another gateway has taken the place of pump-7\n")


@pytest.mark.long
def test_the_person_chooses_name_and_group_and_a_gateway_keeps_its_keys(server: RunningServer) -> None:
    server.repository.roll_out("maps", "meters", "1", {"a.yaml": "a"}, to="plants")
    until(lambda: server.view().groups, "the publication")
    first = server.begin_pairing("raspberrypi")
    before = server.admit(first.code, " Plants ", name="well-3")
    assert (first.result().gateway, before.group) == ("well-3", "plants")

    again = server.begin_pairing("well-4", folder="raspberrypi")
    with pytest.raises(FleetError, match="has the key of well-3"):
        server.admit(again.code)
    after = server.admit(again.code, "wells", name="well-3")
    assert (again.result().group, after.encryption_key) == ("wells", before.encryption_key)


def test_a_key_that_is_shut_out_is_not_admitted(server: RunningServer, gateway: Locations) -> None:
    server.ask("shut-out", gateway="pump-7")
    code = new_code()
    hello = hello_of(code, gateway.state)
    with ThreadPoolExecutor(1) as person:
        typed = person.submit(server.admit, code, replace="yes")
        until(lambda: server.request(None, "POST", HELLO_PATH, hello).status != 204 or typed.done(), "an end")
        with pytest.raises(FleetError, match="which is shut out"):
            typed.result()

    joining.leave(gateway)
    anew = server.begin_pairing("pump-7")
    server.admit(anew.code, replace="yes")
    anew.result()
    server.check_in(gateway)


def test_a_code_ends(server: RunningServer, monkeypatch: pytest.MonkeyPatch) -> None:
    pairing = server.begin_pairing("pump-7", valid_s=0.05)
    with pytest.raises(FleetError, match="the code has ended"):
        pairing.result()
    monkeypatch.setattr(pairings, "TYPED_S", 0.05)
    with pytest.raises(FleetError, match=f"no gateway with the code {pairing.code} has asked"):
        server.admit(pairing.code)


def test_no_code_is_shown_where_no_server_answers(server: RunningServer) -> None:
    server.stop()
    with pytest.raises(SourceUnavailable, match="is not reached: Connection refused"):
        server.begin_pairing("pump-7")
