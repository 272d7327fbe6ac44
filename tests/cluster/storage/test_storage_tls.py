"""TLS on the storage platform: a generated certificate, replaced by the site's own after a reload."""

from __future__ import annotations

from collections.abc import Iterator

import grpc
import pytest

from gateway.cluster.storage.generated import storage_service_pb2 as m
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

pytestmark = pytest.mark.kills


@pytest.fixture
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Members, Storage]]:
    members = Members(
        tmp_path_factory.mktemp("site"), 1, site={"storage": {"listen": "127.0.0.1:0", "tls": "always"}}
    )
    members.start_all()
    storage = Storage(members.gateways[1])
    storage.start()
    yield members, storage
    storage.kill()
    members.stop()


def channel_to(storage: Storage, authority: bytes, name: str) -> grpc.Channel:
    """Return a channel that trusts `authority` and expects the server name `name`."""
    options = (("grpc.ssl_target_name_override", name), ("grpc.use_local_subchannel_pool", 1))
    port = storage.address.rpartition(":")[2]
    return grpc.secure_channel(f"127.0.0.1:{port}", grpc.ssl_channel_credentials(authority), options)


def is_served(channel: grpc.Channel) -> bool:
    """Return whether the TLS handshake succeeds. A failed one ends the call immediately with UNAVAILABLE."""
    try:
        StorageServiceStub(channel).List(m.ListRequest(), timeout=scaled_timeout(10))
    except grpc.RpcError as error:
        return error.code() is grpc.StatusCode.UNAUTHENTICATED  # type: ignore[attr-defined]  # every call has one
    return True


def test_generated_certificate_is_replaced_by_the_configured_one(site: tuple[Members, Storage]) -> None:
    members, storage = site
    generated = (members.gateways[1].state / "storage-files/authority.pem").read_bytes()
    foreign = members.authority.file.read_bytes()
    with (
        channel_to(storage, generated, "localhost") as before,
        channel_to(storage, foreign, "store.plant.example") as after,
    ):
        assert is_served(before)
        configure_certificate(members)
        until(lambda: is_served(after), lambda: storage.log)
        assert is_served(before)  # existing connections stay open
        with channel_to(storage, generated, "localhost") as late:
            assert not is_served(late)
    assert storage.log.count("storage platform listens") == 1


def configure_certificate(members: Members) -> None:
    gateway = members.gateways[1]
    cert, key = members.authority.issue("storage", dns="store.plant.example")
    for name, path in (("store.pem", cert), ("store.key", key)):
        (gateway.config_dir / name).write_bytes(path.read_bytes())
        (gateway.config_dir / name).chmod(0o600)
    main = gateway.config_dir / "gateway.yaml"
    before = main.read_text()
    main.write_text(
        before.replace('"tls": "always"', '"tls": "always", "cert": "store.pem", "key_file": "store.key"')
    )
    assert main.read_text() != before
    gateway.reload()
