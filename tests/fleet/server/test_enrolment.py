"""Pairing with an enrolment token, over real TLS and with the commands as users type them."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest
from click.testing import Result
from msgspec.structs import replace

from gateway.core.errors import StorageError
from gateway.features.demo.ports import free_port
from gateway.fleet import joining
from gateway.fleet.cli import token_pairing
from gateway.fleet.errors import FleetError, SourceUnavailableError
from gateway.fleet.identity import Member
from gateway.fleet.locations import Locations
from gateway.fleet.pairing import enrolment, names
from gateway.fleet.pairing.token import (
    ENROLMENT_PATH,
    TOKEN_BYTES_MAX,
    EnrolmentRequest,
    EnrolmentToken,
    format_token,
    parse_token,
    token_id,
)
from gateway.fleet.server import tokens
from gateway.fleet.server.storage.file_records import FileRecords
from gateway.fleet.server.token_revocation import revoke_enrolment_tokens
from gateway.fleet.server.token_views import LIFE_S_MAX, USES_MAX
from gateway.fleet.settings import Address
from gateway.fleet.trust.verify import trusted_root
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.enrolment_rig import create, list_tokens, run
from tests.fleet.server.servers import HttpReply, RunningServer, new_gateway
from tests.support.declared_limits import reaches
from tests.system.waiting import LOOPBACK

pytestmark = pytest.mark.slow


def audit(server: RunningServer) -> list[tuple[str, str]]:
    return [(line["by"], line["did"]) for line in server.send_request("audit")]


def enrol(locations: Locations, token: EnrolmentToken, name: str = "pump-1", url: str = "") -> Member:
    return enrolment.enrol(locations, token, url=url or token.url, template=name)


def post(server: RunningServer, token: EnrolmentToken, name: str, keys: Any) -> HttpReply:
    request = EnrolmentRequest(
        secret=token.secret, gateway=name, signing_key=keys.signing_key, encryption_key=keys.encryption_key
    )
    return server.request(None, "POST", ENROLMENT_PATH, msgspec.json.encode(request))


def restart(server: RunningServer) -> None:
    server.stop()
    server.start()
    server.await_serving()


@pytest.fixture
def machine(tmp_path: Path) -> Callable[[str], Locations]:
    return lambda folder: new_gateway(tmp_path / "machines" / folder)


@pytest.fixture(autouse=True)
def machine_id(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    file = tmp_path / "machine-id"
    file.write_text("1" * 32 + "\n")
    monkeypatch.setattr(names, "MACHINE_ID_FILE", file)
    return file


@pytest.fixture
def other_server(tmp_path: Path) -> Iterator[RunningServer]:
    with closing(RunningServer(tmp_path / "other")) as running:
        yield running


def test_a_token_pairs_once_idempotently_and_is_stored_hashed(server, machine, tmp_path, caplog) -> None:
    caplog.set_level("INFO")
    created = run(server.locations, "token", "create", "--group", "plants", "--note", "hall 3")
    token, pump, file = parse_token(created.stdout.encode()), machine("a"), tmp_path / "token"
    identifier = token_id(token.secret)
    file.write_text(created.stdout)

    first = run(pump, "pair", "--token-file", file, "--name", "pump-1", "--remove-token")
    assert "has joined the fleet as pump-1, in the group plants" in first.stdout
    assert not any(path.exists() for path in (file, *joining.enrolment_files(pump)))
    assert trusted_root(pump.trust) == server.repository.root
    assert server.check_in(pump).publication > 0

    second = run(pump, "pair", "--token-file", "-", stdin=created.stdout)
    assert (second.exit_code, second.stdout) == (
        0,
        "This gateway is already in the fleet, as pump-1 in the group plants.\n",
    )
    with pytest.raises(FleetError, match="is in the fleet as pump-1: to rename it"):
        run(pump, "pair", "--token-file", "-", "--name", "pump-2", stdin=created.stdout)
    with pytest.raises(FleetError, match=f"the token {identifier} is used up"):
        enrol(machine("b"), token, "pump-2")

    table = run(server.locations, "token", "list").stdout
    assert all(text in table for text in ("used up", "1 of 1", "hall 3", "last rejected pump-2 at 127."))
    assert (f"enrolment token {identifier}", "admitted pump-1 to the group plants") in audit(server)
    assert any(
        f"created the enrolment token {identifier} for 1 gateway" in action for _, action in audit(server)
    )
    exported = run(server.locations, "token", "list", "--json").stdout + caplog.text
    stored = b"".join(path.read_bytes() for path in server.locations.server.rglob("*") if path.is_file())
    for secret in (token.secret, token.secret.hex().encode(), msgspec.json.encode(token.secret)[1:-2]):
        assert secret not in stored + exported.encode()
    assert created.stdout.strip()[-40:].encode() not in stored + exported.encode()


@pytest.mark.integration
def test_expired_revoked_and_unknown_tokens_are_rejected_after_a_restart(server, machine) -> None:
    expired, revoked, valid = create(server, valid_s=3600), create(server), create(server)
    run(server.locations, "token", "revoke", token_id(revoked.secret).upper())
    assert audit(server)[-1][1] == f"revoked the enrolment token {token_id(revoked.secret)}"
    restart(server)
    server.clock.shift_s = 3600
    unknown = replace(valid, secret=bytes(32))
    for token, reason in ((expired, "is expired"), (revoked, "is revoked"), (unknown, "does not recognise")):
        with pytest.raises(FleetError, match=reason) as raised:
            enrol(machine("a"), token, url=server.url)
        assert not isinstance(raised.value, SourceUnavailableError)
    assert server.send_request("members") == []
    asyncio.run(revoke_enrolment_tokens(server.locations, created_by="otto", by="root"))
    assert sorted(view.state for view in list_tokens(server)) == ["expired", "revoked", "valid"]
    asyncio.run(revoke_enrolment_tokens(server.locations, created_by="anna", by="root"))
    assert {view.state for view in list_tokens(server)} == {"revoked"}


def test_concurrent_gateways_get_exactly_the_tokens_uses(server, machine) -> None:
    token = create(server, uses=3)
    keys = [joining.keys_for_joining(machine("a")) for _ in range(8)]
    with ThreadPoolExecutor(8) as pool:
        statuses = pool.map(lambda index: post(server, token, f"g{index}", keys[index]).status, range(8))
    assert sorted(statuses) == [200] * 3 + [403] * 5
    assert len(server.send_request("members")) == list_tokens(server)[0].used == 3


def test_a_lost_response_does_not_waste_the_token(server, machine, machine_id, monkeypatch) -> None:
    def lose(*_: object) -> None:
        raise SourceUnavailableError("lost")

    token, pump = create(server, valid_s=3600), machine("a")
    with monkeypatch.context() as patch:
        patch.setattr(enrolment, "_parse_response", lose)
        patch.setattr(socket, "gethostname", lambda: "first")
        with pytest.raises(SourceUnavailableError, match="lost"):
            enrol(pump, token, "{hostname}")
    pending = joining.enrolment_files(pump)[1]
    assert pending.stat().st_mode & 0o777 == 0o600
    restart(server)
    server.clock.shift_s = 3600

    copy = machine("copy")
    copy.updates.mkdir()
    joining.enrolment_files(copy)[1].write_bytes(pending.read_bytes())
    machine_id.write_text("2" * 32)
    with pytest.raises(FleetError, match="is used up"):
        enrol(copy, token, "{hostname}", server.url)

    machine_id.write_text("1" * 32)
    assert enrol(pump, token, "{hostname}", server.url).gateway == "first"
    assert server.check_in(pump).publication > 0
    assert sum("admitted" in action for _, action in audit(server)) == 1


@pytest.mark.integration
@pytest.mark.parametrize("failing", ["token-uses/", "members/"])
def test_a_failed_write_does_not_waste_the_token(server, machine, monkeypatch, failing: str) -> None:
    write = FileRecords.write

    async def fail(self: FileRecords, records: Any) -> None:
        if any(key.startswith(failing) for key in records):
            raise StorageError("the disk is full")
        await write(self, records)

    token = create(server)
    with monkeypatch.context() as patch:
        patch.setattr(FileRecords, "write", fail)
        for _ in range(2):
            with pytest.raises(SourceUnavailableError, match="the disk is full"):
                enrol(machine("a"), token)
    enrol(machine("a"), token)
    restart(server)
    assert len(server.send_request("members")) == list_tokens(server)[0].used == 1


def test_the_secret_is_not_sent_to_another_server(server, other_server, machine, monkeypatch) -> None:
    token, pump = create(server), machine("a")
    monkeypatch.setattr(tokens.TokenStore, "by_secret", lambda *_: pytest.fail("it was sent"))
    with pytest.raises(SourceUnavailableError, match="is not the server that issued the token"):
        enrol(pump, token, url=other_server.url)
    with pytest.raises(FleetError, match="is not paired with the token's server"):
        run(other_server.pair("pump-2"), "pair", "--token-file", "-", stdin=format_token(token))


@pytest.mark.integration
def test_the_token_pins_the_root_also_across_a_rotation(server, machine, tmp_path) -> None:
    token, first_root = create(server, uses=5), server.repository.root
    server.repository.renew("root")
    with pytest.raises(FleetError, match="a repository root that differs from the one pinned by the token"):
        enrol(machine("a"), replace(token, root_sha256=bytes(32)), "a")
    assert joining.read_identity(machine("a")) is None
    enrol(machine("a"), token, "a")
    assert trusted_root(machine("a").trust) == first_root

    root_file = server.repository.folder / "metadata/1.root.json"
    root_file.unlink()
    with pytest.raises(SourceUnavailableError, match="cannot read the repository's root 1"):
        enrol(machine("b"), token, "b")
    root_file.write_bytes(SignedRepository(tmp_path / "another").root)
    with pytest.raises(FleetError, match="was created for another repository"):
        enrol(machine("b"), token, "b")
    assert list_tokens(server)[0].used == 1


def test_a_token_never_changes_a_member(server, gateway, machine) -> None:
    token, before = create(server, uses=5), server.send_request("members")
    keys = joining.keys_for_joining(gateway)
    new_keys = joining.keys_for_joining(machine("a"))
    for used_token, name, used_keys, reason in (
        (token, "pump-7", new_keys, "a token cannot replace a gateway"),
        (token, "PUMP-7", new_keys, "only in case"),
        (token, "pump-7", replace(keys, encryption_key="0" * 64), "a token cannot replace a gateway"),
        (token, "pump-8", keys, "has the key of pump-7"),
        (token, "pump-8", replace(new_keys, signing_key="key"), "found no ECDSA P-256 public key"),
        (create(server, "wells"), "pump-7", keys, "a token cannot move it to wells"),
    ):
        response = post(server, used_token, name, used_keys)
        assert (response.status, reason in response.text) == (403, True), response.text
    assert server.request(None, "POST", ENROLMENT_PATH, b'{"secret": ""}').status == 400
    run(gateway, "pair", "--token-file", "-", "--again", stdin=format_token(token))
    assert server.send_request("members") == before
    assert [view.used for view in list_tokens(server)] == [0, 0]
    server.send_request("shut-out", gateway="pump-7")
    assert "is shut out" in post(server, token, "pump-7", keys).text


def test_a_changed_encryption_key_needs_an_administrator(server, gateway) -> None:
    identity = json.loads(gateway.identity.read_text())
    gateway.identity.write_text(json.dumps(identity | {"encryption_key": "ab" * 32}))
    pairing = server.start_pairing("pump-7")
    with pytest.raises(FleetError, match="the encryption key of pump-7 has changed"):
        server.admit(pairing.code)
    assert server.send_request("members")[0]["encryption_key"] == identity["encryption_key"]
    assert server.admit(pairing.code, replace="yes").encryption_key == "ab" * 32
    pairing.result()
    assert audit(server)[-1] == ("anna", "accepted a new encryption key for pump-7")


@pytest.mark.integration
def test_an_image_waits_for_its_server_and_gets_a_distinct_name(server, machine, machine_id) -> None:
    token, errors, delays = create(server, uses=2, names="pump-{machine-id}"), [], []
    server.stop()

    def sleep(delay_s: float) -> None:
        delays.append(delay_s)
        if len(delays) == 8:
            server.start()
            server.await_serving()

    first = enrolment.retry_while_unavailable(
        lambda: enrol(machine("a"), token, token.names, server.url), on_new_error=errors.append, sleep=sleep
    )
    assert ["cannot reach" in error for error in errors] == [True]
    assert delays[0] <= enrolment.RETRY_FIRST_S < delays[-1] <= enrolment.RETRY_MAX_S

    def boot() -> Result:
        return run(machine("b"), "pair", server.url, "--token-file", "-", "--wait", stdin=format_token(token))

    with pytest.raises(FleetError, match="a token cannot replace a gateway"):
        boot()
    machine_id.write_text("uninitialized\n")
    with pytest.raises(FleetError, match="found no machine id"):
        boot()
    machine_id.write_text("2" * 32)
    boot()
    second = joining.read_member(machine("b"))
    assert first.gateway != second.gateway
    assert (second.gateway[:5], len(second.gateway), "2222" in second.gateway) == ("pump-", 17, False)


@reaches(
    "gateway.fleet.server.tokens.TOKENS_MAX",
    "gateway.fleet.server.token_views.USES_MAX",
    "gateway.fleet.server.token_views.LIFE_S_MAX",
)
def test_invalid_parameters_and_too_many_tokens_are_rejected(server, machine, monkeypatch) -> None:
    for arguments, reason in (
        ({"uses": USES_MAX + 1}, "uses"),
        ({"uses": 0}, "uses"),
        ({"valid_s": LIFE_S_MAX + 1}, "valid_s"),
        ({"group": "a b"}, "found the group"),
        ({"url": "http://fleet"}, "expected an address"),
        ({"names": "{serial}"}, "found the name"),
        ({"names": "pump", "uses": 2}, "the fixed name pump for 2 gateways"),
    ):
        with pytest.raises(FleetError, match=reason):
            create(server, **arguments)
    monkeypatch.setattr(tokens, "TOKENS_MAX", 2)
    oldest = create(server)
    create(server, uses=USES_MAX, valid_s=LIFE_S_MAX)
    with pytest.raises(FleetError, match="found 2 valid tokens"):
        create(server)
    enrol(machine("a"), oldest)
    create(server)
    restart(server)
    assert [view.state for view in list_tokens(server)] == ["valid", "valid"]


TOKEN = EnrolmentToken(
    authority=b"der", root_sha256=bytes(32), url="https://f:1", group="g", names="n", secret=b"s" * 32
)
TEXT = format_token(TOKEN)


@pytest.mark.parametrize("encoding", ["ascii", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", [TEXT, f' "{TEXT}"\r\n', f"{TEXT[:40]}\n  {TEXT[40:]}\n"], ids=range(3))
def test_a_token_is_read_however_it_was_saved(text: str, encoding: str) -> None:
    assert parse_token(text.encode(encoding)) == TOKEN


@reaches("gateway.fleet.pairing.token.TOKEN_BYTES_MAX")
def test_a_damaged_token_is_rejected_without_being_quoted(machine) -> None:
    changed = TEXT[:-20] + ("B" if TEXT[-20] == "A" else "A") + TEXT[-19:]
    truncated = (TEXT[:length] for length in range(len(TEXT)))
    for text in (*truncated, changed, TEXT + "é", TEXT * 2, TEXT.ljust(TOKEN_BYTES_MAX + 1)):
        with pytest.raises(FleetError, match="expected the output of") as raised:
            parse_token(text.encode())
        assert TEXT[12:24] not in str(raised.value)
    for args in ((TEXT,), ("--token-file", TEXT)):
        with pytest.raises(FleetError, match="--token-file") as raised:
            run(machine("a"), "pair", *args)
        assert TEXT[12:24] not in str(raised.value)


def test_pair_with_wait_reports_why_it_retries(server, machine, monkeypatch) -> None:
    token, port = create(server), free_port()
    server.stop()
    server.configure(listen=Address(LOOPBACK, port))

    def start_server(_delay_s: float) -> None:
        server.start()
        server.await_serving()

    retry = partial(enrolment.retry_while_unavailable, sleep=start_server)
    monkeypatch.setattr(token_pairing, "retry_while_unavailable", retry)
    command = f"pair https://{LOOPBACK}:{port} --name pump-1 --token-file - --wait"
    result = run(machine("a"), *command.split(), stdin=format_token(token))
    [line] = [line for line in result.stderr.splitlines() if line.endswith(". Retrying.")]
    assert "cannot reach" in line
    assert joining.read_member(machine("a")).gateway == "pump-1"
