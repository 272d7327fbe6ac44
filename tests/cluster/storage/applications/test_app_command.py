"""`gateway app` end to end, with a running gateway, its storage process and a client."""

from __future__ import annotations

import json
import re
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest

from gateway.cluster.storage.generated import storage_service_pb2 as m
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.kit.simulate.simulator import gateway as say
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import until

pytestmark = pytest.mark.kills


@pytest.fixture(scope="module")
def storage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Storage]:
    section = {"storage": {"listen": "127.0.0.1:0", "http": "127.0.0.1:0"}}
    members = Members(tmp_path_factory.mktemp("site"), 1, site=section)
    members.start_all()
    storage = Storage(members.gateways[1])
    assert "its process is not running" in storage.app("list")
    storage.start()
    yield storage
    storage.kill()
    members.stop()


def error_code_of(call: Callable[[], None]) -> grpc.StatusCode | None:
    """Return the error code of a call, or None if it succeeds."""
    try:
        call()
    except grpc.RpcError as error:
        return error.code()  # type: ignore[attr-defined,no-any-return]  # every call has one
    return None


def test_application_life_cycle_from_add_to_remove(storage: Storage) -> None:
    assert (
        storage.app("list") == 'no applications: add one with gateway app add NAME --may "read recipes/*"\n'
    )
    token = storage.log_in("mes", "read,write recipes/*", "command press/sp")
    with grpc.insecure_channel(storage.address) as channel:
        stub = StorageServiceStub(channel)

        def write(key: str) -> None:
            request = m.WriteRequest(write=m.Write(key=key, value=b"1"))
            stub.Write(request, metadata=token, timeout=scaled_timeout(10))

        write("recipes/7")
        assert error_code_of(lambda: write("results/7")) == grpc.StatusCode.PERMISSION_DENIED
        assert "mes may read,write re*" in storage.app("change", "mes", "--may", "read,write re*")
        denied = 1

        def has_new_right() -> bool:
            nonlocal denied
            code = error_code_of(lambda: write("results/7"))
            denied += code == grpc.StatusCode.PERMISSION_DENIED
            return code is None

        until(has_new_right, "the new right", within_s=2)
        [listed] = [json.loads(line) for line in storage.app("list", "--json").splitlines()]
        assert (listed["id"], listed["state"], listed["denied"]) == ("mes", "active", denied)
        sample = f'gateway_storage_denied_calls_total{{application="mes"}} {denied}.0'
        until(lambda: sample in storage.gateway.get("/metrics").body.decode(), "its metrics")
        assert "mes is revoked" in storage.app("revoke", "mes")
        until(lambda: error_code_of(lambda: write("recipes/7")), "its token to be rejected", within_s=2)
        assert error_code_of(lambda: write("recipes/7")) == grpc.StatusCode.UNAUTHENTICATED
        assert "secret: gws_" in storage.app("rotate", "mes")
        assert storage.app("remove", "mes") == "mes was removed\n"
        assert "application mes not found" in storage.app("rotate", "mes")
    audit = storage.gateway.audit("access-terminal")
    assert [(line["did"], line["whom"]) for line in audit][:2] == [
        ("add-application", "mes: read,write recipes/*; command press/sp"),
        ("change-application", "mes: may=read,write re*"),
    ]
    until(lambda: len(storage.gateway.audit("applications")) >= 2, "the login and the denial in the audit")
    lines = storage.gateway.audit("applications")
    assert [(record["by"], record["did"], record.get("whom"), record.get("why_not")) for record in lines][
        :2
    ] == [
        ("application:mes", "log-in", None, None),
        ("application:mes", "call", "StorageService/Write", "may not write results/7"),
    ]


def test_token_from_http_is_valid_for_grpc(storage: Storage) -> None:
    address = until(lambda: re.search(r"address=\"?(http://[^\s\"]+)", storage.log), "an address")[1]
    output = storage.app("add", "reporting", "--may", "read reports/*", "--until", "2100-01-01")
    secret = re.search(r"secret: (\S+)", output)
    assert secret is not None, output
    form = {"grant_type": "client_credentials", "client_id": "reporting", "client_secret": secret[1]}
    request = urllib.request.Request(f"{address}/oauth2/token", urllib.parse.urlencode(form).encode())
    with urllib.request.urlopen(request, timeout=scaled_timeout(10)) as response:
        token = json.loads(response.read())["access_token"]
    with grpc.insecure_channel(storage.address) as channel:
        stub = StorageServiceStub(channel)
        listed = stub.List(
            m.ListRequest(range=m.KeyRange(prefix="reports/")),
            metadata=(("authorization", f"Bearer {token}"),),
            timeout=scaled_timeout(10),
        )
        assert not listed.entries


def test_missing_storage_section_is_reported(tmp_path: Path) -> None:
    site = {"version": 1, "gateway": {"name": "gw1"}, "http": {"listen": "127.0.0.1:0"}}
    gateway = Gateway(tmp_path, site)
    gateway.start()
    try:
        for arguments in (("list",), ("add", "mes", "--may", "read *"), ("revoke", "mes")):
            assert "has no `storage` section" in Storage(gateway).app(*arguments)
        assert "has no `storage` section" in say("cluster", "verify", "--state", str(gateway.state)).stderr
    finally:
        gateway.kill()
    assert "no gateway is responding" in Storage(gateway).app("list")


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (("add", "a", "--may", "reed *"), "found the verb 'reed'"),
        (("add", "a", "--may", "read *", "--until", "soon"), "--until: found 'soon', expected a time"),
        (("add", "a", "--may", "read *", "--storage", "5"), "--storage: found '5', expected a size"),
        (("add", "a", "--may", "read *", "--keys", "-5"), "--keys: found '-5', expected an integer"),
        (("change", "reporting"), "found no changes"),
        (("rotate", "a", "--keep-old", "x"), "--keep-old: found 'x', expected a duration"),
    ],
)
def test_invalid_option_is_rejected_with_a_reason(
    storage: Storage, words: tuple[str, ...], says: str
) -> None:
    assert says in storage.app(*words)
