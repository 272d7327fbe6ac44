"""Real gateways with the site's CA: failing over, upgrading, a stolen gateway, and where the key may go."""

from __future__ import annotations

import asyncio
import base64
import re
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import edge_gateway as eg
import grpc
import msgspec
import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from gateway.cli.main import cli
from gateway.cluster.keyvalue.reserved_keys import RESERVED_ERROR, STORAGE_AUTHORITY
from gateway.cluster.storage.authority.files import load_member_key
from gateway.cluster.storage.authority.record import AuthorityRecord, Keyholder, Share
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.wire.commands import Check, Put, Transaction
from gateway.core.errors import GatewayError
from gateway.features.backup.archive import ArchiveReader
from script.releases import Release
from tests.cluster.member_rig import TcpProxy, cache_gateway
from tests.cluster.members import NAME, Members
from tests.cluster.storage.sites.site_processes import RealSites
from tests.cluster.storage.storage_process import Storage
from tests.support.certificates import Authority
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.release import release_prefix, unpack_release
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(300)]

TLS = {"listen": "127.0.0.1:0", "tls": "always"}


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


def started(stack: ExitStack, folder: Path, count: int) -> tuple[Members, dict[int, Storage]]:
    members = Members(folder, count, site={"storage": TLS})
    stack.callback(members.stop)
    storages = {number: Storage(gateway) for number, gateway in members.gateways.items()}
    for storage in storages.values():
        stack.callback(storage.kill)
    members.start_all()
    return members, storages


def command(gateway: Gateway, *arguments: str) -> str:
    result = CliRunner().invoke(cli, [*arguments, "--state", str(gateway.state)], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


def files(storage: Storage) -> Path:
    return storage.gateway.state / "storage-files"


def trusted(storage: Storage) -> bytes:
    return (files(storage) / "authority.pem").read_bytes()


def verifies(authority: bytes, storage: Storage) -> bool:
    options = (("grpc.use_local_subchannel_pool", 1),)
    with grpc.secure_channel(storage.address, grpc.ssl_channel_credentials(authority), options) as channel:
        try:
            StorageServiceStub(channel).List(m.ListRequest(), timeout=scaled_timeout(10))
        except grpc.RpcError as error:
            return error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED and "connect" not in error.details()
    return True


def program(secret: str, authority: bytes, *storages: Storage) -> eg.Client:
    file = storages[0].gateway.folder / "program.pem"
    file.write_bytes(authority)
    addresses = [storage.address for storage in storages]
    return eg.Client(
        *addresses, application="mes", secret=secret, authority=file, timeout_s=scaled_timeout(30)
    )


def add_application(storage: Storage) -> str:
    return until(lambda: re.search(r"gws_\S+", storage.app("add", "mes", "--may", "read,write *")), "mes")[0]


def stored(members: Members, *numbers: int) -> dict[bytes, bytes]:
    async def read() -> dict[bytes, bytes]:
        async with members.client(*numbers) as client:
            result = await client.look(b"\x00", b"\xff")
            assert result.is_all
            return {held.key: held.value for held in result.held}

    return asyncio.run(read())


def replace_cluster_ca(members: Members, *numbers: int) -> None:
    """Follow the row "replace the CA" of cluster.md."""
    old, new = members.authority.file.read_bytes(), Authority(members.folder, "new-ca")
    for step in range(3):
        for number in numbers:
            gateway = members.gateways[number]
            if step == 1:
                pair = new.issue(f"new{number}", dns=f"member-{number}.{NAME}")
                for name, path in zip(("own.pem", "own.key"), pair, strict=True):
                    (gateway.config_dir / name).write_bytes(path.read_bytes())
            else:
                (gateway.config_dir / "ca.pem").write_bytes(new.file.read_bytes() + (b"" if step else old))
            gateway.reload()


def test_failover_and_the_procedure_for_a_stolen_gateway(stack: ExitStack, tmp_path: Path) -> None:
    members, storages = started(stack, tmp_path, 3)
    stolen, remaining = storages[3], (storages[1], storages[2])
    stolen.start()
    first, secret = trusted(stolen), add_application(stolen)  # before the others have a certificate
    for storage in remaining:
        storage.start()
        until(lambda storage=storage: verifies(first, storage), "a gateway that joined later")
    earlier, keys = trusted(storages[2]), stored(members)
    running = stack.enter_context(program(secret, earlier, stolen, storages[2]))
    running.write("recipes/7", "42")
    members.make_leader(1)
    stolen.gateway.kill()  # its storage process still presents its certificate

    members.remove(3)
    del members.addresses[3]
    for number in (1, 2):
        members.configure(number)
        members.gateways[number].reload()
    until(lambda: len(members.view(1).get("members", ())) == 2, "the removal")
    chunk_key = b"\x00keys/objects"
    assert stored(members, 1)[chunk_key] == keys[chunk_key]
    replace_cluster_ca(members, 1, 2)
    until(lambda: "has a new CA" in members.cluster(1, "replace-authority"), "the replacement")
    new = trusted(storages[1])

    until(lambda: all(verifies(new, storage) for storage in remaining), "both remaining gateways")
    assert verifies(first, stolen)
    assert not verifies(new, stolen)
    assert not verifies(trusted(storages[2]), stolen)
    assert [verifies(earlier, storage) for storage in remaining] == [False, True]
    record = load_member_key(files(storages[2])).record
    assert record is not None
    assert set(record.shares) == {1, 2}
    stolen.kill()
    assert running.read("recipes/7").text == "42"  # with a new token
    with program(secret, new, storages[2], storages[1]) as restarted:
        restarted.write("recipes/7", "43")
    command(members.gateways[1], "cluster", "snapshot", str(tmp_path / "after"))
    snapshot = (tmp_path / "after").read_bytes()
    assert chunk_key in snapshot
    assert not [
        key
        for key, value in keys.items()
        if key.startswith((chunk_key, b"\x00keys/tokens/")) and value in snapshot
    ]


def test_earlier_files_work_after_an_upgrade(stack: ExitStack, tmp_path: Path) -> None:
    released = release_prefix(unpack_release(tmp_path / "release", Release.V0_4_0))
    members = Members(tmp_path / "site", 2, site={"storage": TLS}, before=lambda _: released)
    stack.callback(members.stop)
    members.start_all()
    storages = [Storage(gateway) for gateway in members.gateways.values()]
    for storage in storages:
        stack.callback(storage.kill)
        storage.start(*released)
    earlier = [trusted(storage) for storage in storages]

    for storage in storages:
        storage.kill()
        storage.gateway.stop()
    for storage in storages:
        storage.gateway.start()
    for storage in storages:
        storage.start()
    site_ca = until(lambda: trusted(storages[0]).removeprefix(earlier[0]), "a second certificate")
    for own, storage in zip(earlier, storages, strict=True):
        until(lambda storage=storage: verifies(site_ca, storage), "the site's CA")
        assert verifies(own, storage)
        assert verifies(b"".join(earlier), storage)


def private_keys(storage: Storage) -> list[bytes]:
    """Return each private key of a storage process, in the encodings that a file or response could use."""
    own = load_member_key(files(storage))
    assert own.record is not None
    site = Keyholder(1, own.secret, cluster=NAME).authority_key(own.record)
    local = [
        load_pem_private_key((files(storage) / name).read_bytes(), None)
        for name in ("authority.key", "server.key")
    ]
    keys = [own.secret, *(key.private_numbers().private_value.to_bytes(32) for key in (site, *local))]
    shifted = [base64.b64encode(key[start : start + 24]) for key in keys for start in range(3)]
    return [b"PRIVATE KEY", *keys, *(key.hex().encode() for key in keys), *shifted]


def content_of(folder: Path) -> bytes:
    """Return the content of a state directory, without its gateway's own key files."""
    paths = [path for path in folder.rglob("*") if not path.name.endswith((".key", "sites-key.pem"))]
    return b"".join(path.read_bytes() for path in paths if path.is_file())


def test_no_private_key_leaves_the_members(stack: ExitStack, tmp_path: Path) -> None:
    rule = {"match": "*", "at": ["north", "south"]}
    sites = RealSites(tmp_path, rules=[rule], storage={"north": TLS, "south": TLS})
    stack.push(sites).start()
    members, storage, other = sites["north"].members, sites["north"].storages[1], sites["south"].storages[1]
    gateway, config = storage.gateway, str(storage.gateway.config_dir)
    line = TcpProxy(members.addresses[1].host, members.addresses[1].port)
    stack.callback(line.close)
    cache = cache_gateway(members, tmp_path / "cache", {1: line}, pin=["*"])
    stack.callback(cache.kill)
    cache.start()
    until(lambda: trusted(storage).count(b"BEGIN") == 2, "the site's CA")
    with program(add_application(storage), trusted(storage), storage) as client:
        client.write("marker", "reached-it")
        listed = b"".join(entry.key.encode() + entry.value for entry in client.list())
    for folder in (cache.state, other.gateway.state):
        until(lambda folder=folder: b"reached-it" in content_of(folder), "the last write")
    command(gateway, "support", str(tmp_path / "support.zip"), "--config", config)
    command(gateway, "backup", str(tmp_path / "backup"), "--config", config, "--with-objects")
    with zipfile.ZipFile(tmp_path / "support.zip") as bundle:
        support = b"".join(map(bundle.read, bundle.namelist()))
    reader = ArchiveReader(tmp_path / "backup", passphrase="")
    stack.callback(reader.close)
    everything = stored(members)
    places = {
        "application": listed + trusted(storage),
        "cluster get": members.cluster(1, "get", "*", "--json").encode(),
        "direct client": b"".join(everything.values()),
        "cache": content_of(cache.state),
        "other site": content_of(other.gateway.state),
        "backup": b"".join(chunk for member in reader.members() for chunk in reader.hashed_chunks(member)),
    }
    assert [place for place, content in places.items() if b"reached-it" not in content] == []
    places |= {"support bundle": support, "log": (storage.log + gateway.log).encode()}
    secrets = private_keys(storage)
    assert any(secret in (files(storage) / "member.key").read_bytes() for secret in secrets)
    assert [place for place, content in places.items() if any(key in content for key in secrets)] == []
    assert not verifies(trusted(other), storage)

    record = msgspec.json.decode(everything[STORAGE_AUTHORITY], type=AuthorityRecord)
    record.shares[9] = Share(bytes(range(32)))
    request = Put(STORAGE_AUTHORITY, msgspec.json.encode(record))

    async def request_the_key() -> None:
        async with members.client() as client:
            await client.change(Transaction((Check(b"absent", revision=0),), (request,)))

    with pytest.raises(GatewayError, match=RESERVED_ERROR):
        asyncio.run(request_the_key())
