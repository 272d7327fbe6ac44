"""The storage platform on a real etcd."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.cluster.storage.copy import FIRST, LAST, StoreCopy
from gateway.cluster.storage.engine import Compacted, SessionEndedError, WriteIdentity
from gateway.cluster.storage.engines.etcd_client import RANGE, EtcdClient, Method
from gateway.cluster.storage.engines.etcd_engine import EtcdEngine
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import etcd_pb2 as m
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Revoke, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.members import Members
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.etcd_rig import _names, add_users, open_engine
from tests.cluster.storage.objects.uploads import Content, Uploader, digest_at
from tests.cluster.storage.storage_process import Storage
from tests.support.certificates import Authority

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdMembers]:
    with EtcdMembers(tmp_path_factory.mktemp("etcd"), max_txn_ops=1024) as members:
        yield members


def test_acknowledged_results_are_deleted_and_never_applied_again(etcd: EtcdMembers) -> None:
    async def run() -> None:
        name = next(_names)
        async with open_engine(etcd, name) as engine:
            session = await engine.open_session()
            for serial in range(1, 100):
                await engine.change(Put(b"k", b"%d" % serial), WriteIdentity(session, serial, serial - 1))
            with pytest.raises(GatewayError, match="already acknowledged"):
                await engine.change(Put(b"k", b"1"), WriteIdentity(session, 1))
            assert (await engine.look(b"k")).held[0].value == b"99"
            assert await count_keys(etcd, f"edge-gateway/{name}/answers/") < 20

            await engine.change(Revoke(session))
            with pytest.raises(SessionEndedError):
                await engine.change(Put(b"k", b"100"), WriteIdentity(session, 100, 99))

    asyncio.run(run())


async def count_keys(etcd: EtcdMembers, prefix: str) -> int:
    first = prefix.encode()
    client = EtcdClient(etcd.settings())
    try:
        return (await client.request(RANGE, m.RangeRequest(first=first, end=end_of(first)))).count
    finally:
        await client.close()


def test_copy_follows_a_shared_etcd_after_compaction(etcd: EtcdMembers) -> None:
    async def run() -> None:
        async with open_engine(etcd) as engine, open_engine(etcd) as others:
            for number in range(30):
                await engine.change(Put(b"k%d" % number, b"1"))
            old = (await engine.look(b"k1")).held[0].revision
            for _ in range(30):
                await others.change(Put(b"k", b"theirs"))
            await compact(etcd, await others.confirm())
            with pytest.raises(Compacted):
                async for _ in engine.watch(FIRST, LAST, from_revision=old):
                    pass
            copy = StoreCopy(engine)
            following = asyncio.create_task(copy.run())
            try:
                await copy.catch_up()
                assert [key for key, _ in copy.range(b"k")] == sorted(b"k%d" % number for number in range(30))
                await others.change(Put(b"k", b"theirs"))
                await engine.change(Delete(b"k0"))
                await others.change(Put(b"k", b"theirs"))
                await copy.catch_up()
                assert (copy.get(b"k0"), len(copy)) == (None, 29)
            finally:
                following.cancel()

    asyncio.run(run())


async def compact(etcd: EtcdMembers, revision: int) -> None:
    """Compact etcd's history. LeaseRequest stands in for CompactionRequest, since both use field 1."""
    client = EtcdClient(etcd.settings())
    try:
        compaction = Method[m.LeaseRequest, m.LeaseResponse]("/etcdserverpb.KV/Compact", m.LeaseResponse)
        await client.request(compaction, m.LeaseRequest(lease=revision))
    finally:
        await client.close()


def test_transaction_limit_and_full_etcd_give_specific_errors(
    tmp_path: Path,
) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with open_engine(etcd) as engine:
            puts = tuple(Put(b"k%d" % number, b"") for number in range(400))
            assert (await engine.change(Transaction((), puts))).count == 400
            checks = tuple(Check(b"c%d" % number, revision=0) for number in range(200))
            with pytest.raises(Failure, match="--max-txn-ops=1024"):
                await engine.change(Transaction(checks, (Put(b"k", b""),)))
            await engine.probe()
            with pytest.raises(Failure, match="etcd is full"):
                await fill(engine)
            with pytest.raises(Failure, match="etcd is full"):
                await engine.probe()
            assert (await engine.look(b"k0")).held

    with EtcdMembers(tmp_path, quota_backend_bytes=10_000_000) as etcd:
        asyncio.run(run(etcd))


async def fill(engine: EtcdEngine) -> None:
    for _ in range(100):
        await engine.change(Put(b"k", b"x" * 1_000_000))


def test_tls_and_a_user_restricted_to_the_gateway_keys(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        await add_users(etcd)
        async with open_engine(etcd, "plant", username="gateway", password="wrong") as engine:
            with pytest.raises(GatewayError, match="authentication failed"):
                await engine.look(b"k")
        async with open_engine(etcd, "other", username="gateway", password="pässword") as engine:
            with pytest.raises(GatewayError, match="permission denied"):
                await engine.change(Put(b"k", b"1"))
        async with open_engine(etcd, "plant", username="gateway", password="pässword") as engine:
            copy = StoreCopy(engine)
            following = asyncio.create_task(copy.run())
            await engine.change(Put(b"k", b"1"))
            lease = (await engine.change(Grant(60_000))).revision
            await engine.change(Put(b"leased", b"1", lease))
            await engine.change(Revoke(lease))
            await engine.probe()
            etcd.kill(0)  # a restart invalidates all logins
            etcd.start(0)
            assert (await engine.look(b"k")).held[0].value == b"1"
            await engine.change(Put(b"k", b"2"))
            await copy.catch_up()
            item = copy.get(b"k")
            assert (len(copy), item and item.value) == (1, b"2")
            following.cancel()

    with EtcdMembers(tmp_path, authority=Authority(tmp_path, "ca")) as etcd:
        asyncio.run(run(etcd))


@pytest.mark.kills
def test_site_stores_its_keys_in_etcd_as_configured(etcd: EtcdMembers, tmp_path: Path) -> None:
    section = {"engine": "etcd", "etcd": {"addresses": list(etcd.settings().addresses)}}
    members = Members(tmp_path, 1, site={"storage": {"listen": "127.0.0.1:0", **section}})
    storage = Storage(members.gateways[1])
    try:
        members.start_all()
        storage.start()
        asyncio.run(Uploader([storage.address], storage.metadata).upload("film", Content(1, 3_000_000)))
        metadata = storage.metadata()
        assert asyncio.run(digest_at(storage.address, "film", metadata)) == Content(1, 3_000_000).digest()
        assert "film" not in members.cluster(1, "get", "*")
        chunks = [path for path in tmp_path.glob("**/objects/*/*") if path.is_file()]
        assert len(chunks) == 3
        # otherwise they would look unused to the other store
        assert all("etcd" in path.parts for path in chunks)
        assert "film" in [key.decode() for key in asyncio.run(keys_of(etcd, "plant"))]
    finally:
        storage.kill()
        members.stop()


async def keys_of(etcd: EtcdMembers, name: str) -> list[bytes]:
    async with open_engine(etcd, name) as engine:
        return [entry.key for entry in (await engine.look(b"a", LAST)).held]
