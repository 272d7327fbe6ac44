"""A full etcd or NATS, too large a call, and servers that fail."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

import msgspec
import pytest
from nats.aio.msg import Msg

from gateway.api.management.wire import EtcdSettings, Redundancy
from gateway.cluster.storage.engine import Engine, NoAnswer, RedundantEngine, SessionEndedError, WriteIdentity
from gateway.cluster.storage.engines.etcd_engine import EtcdEngine
from gateway.cluster.storage.engines.nats_engine import NatsEngine
from gateway.cluster.storage.engines.nats_link import NatsLink
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL, REASON_INVALID
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Revoke, Transaction
from gateway.core.errors import GatewayError
from gateway.features.demo.ports import free_port
from tests.cluster.storage.engines import etcd_rig, nats_rig
from tests.cluster.storage.engines.copies import contents, running_copy
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.nats_servers import NatsServers

pytestmark = pytest.mark.interop


async def fill(engine: Engine) -> None:
    """Write until not even an empty write fits."""
    for size in (200_000, 2000, 0):
        with pytest.raises(Failure, match="is full") as full:  # noqa: PT012 - the number of writes is unknown
            for number in range(5000):
                await engine.change(Put(b"fill/%d" % number, bytes(size)))
        assert full.value.reason == REASON_FULL
    with pytest.raises(Failure, match="is full"):  # noqa: PT012 - as above
        for _ in range(100):
            await engine.probe()


async def redundancy_with(engine: RedundantEngine, *, absent: int) -> Redundancy:
    while len((state := await engine.redundancy()).absent) != absent:  # noqa: ASYNC110 - polls the servers
        await asyncio.sleep(0.2)
    return state


def test_a_full_etcd_allows_reads_and_deletions_also_after_a_restart(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with etcd_rig.open_engine(etcd, "plant") as engine, etcd_rig.open_engine(etcd) as foreign:
            await engine.change(Put(b"a", b"1"))
            revision = (await engine.change(Put(b"b", b"2"))).revision
            lease = (await foreign.change(Grant(600_000))).revision
            await foreign.change(Put(b"leased", b"1", lease))
            await fill(engine)
            assert (await engine.change(Delete(b"a"))).count == 1
            await foreign.change(Revoke(lease))  # a revision that this cluster's watch never sees
        async with etcd_rig.open_engine(etcd, "plant") as engine, running_copy(engine) as copy:
            await copy.catch_up()
            assert (copy.get(b"a"), contents(copy)[b"b"]) == (None, b"2")
            session = await engine.open_session()
            for serial, (expected, is_done) in enumerate(((revision - 1, False), (revision, True)), 1):
                delete = Transaction((Check(b"b", revision=expected),), (Delete(b"b"),))
                assert (await engine.change(delete, WriteIdentity(session, serial))).is_done == is_done
                await copy.catch_up()
                assert (copy.get(b"b") is None) == is_done
            with pytest.raises(Failure, match=r"etcd is full.*alarm disarm"):
                await engine.change(Put(b"c", b"3"), WriteIdentity(session, 3))
            either = Transaction((Check(b"b", revision=revision),), (Delete(b"b"),), (Delete(b"c"),))
            with pytest.raises(Failure, match="etcd is full"):
                await engine.change(either, WriteIdentity(session, 4))

    with EtcdMembers(tmp_path, quota_backend_bytes=3_000_000) as etcd:
        asyncio.run(run(etcd))


def test_a_deletion_in_a_full_etcd_is_not_applied_again(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with (
            etcd_rig.open_engine(etcd, "plant") as engine,
            etcd_rig.open_engine(etcd, "plant") as other,
        ):
            await engine.change(Put(b"a", b"1"))
            identity = WriteIdentity(await engine.open_session(), 1)
            await fill(engine)
            assert (await engine.change(Delete(b"a"), identity)).count == 1
            with pytest.raises(SessionEndedError):
                await engine.change(Delete(b"a"), identity)
            revision = (await engine.change(Delete(b"fill/", b"fill0"))).revision
            for command in (("compact", "--physical", str(revision)), ("defrag",), ("alarm", "disarm")):
                etcd.control(*command)
            await other.change(Put(b"a", b"2"))
            with pytest.raises(SessionEndedError):
                await other.change(Delete(b"a"), identity)
            assert (await other.look(b"a")).held
            await engine.change(Put(b"b", b"1"))

    with EtcdMembers(tmp_path, quota_backend_bytes=3_000_000) as etcd:
        asyncio.run(run(etcd))


def test_a_call_that_is_too_large_for_etcd_is_invalid(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with etcd_rig.open_engine(etcd) as engine:
            for size in (160_000, 240_000):  # etcd's own limit, and that of its gRPC server
                checks = tuple(Check(b"%d" % number, value=bytes(size)) for number in range(4))
                puts = tuple(Put(b"%d" % number, bytes(240_000)) for number in range(4))
                for needs in ((), (Check(b"lock", revision=0),)):
                    with pytest.raises(Failure, match="--max-request-bytes") as failure:
                        await engine.change(Transaction(checks, puts, (), needs))
                    assert failure.value.reason == REASON_INVALID

    with EtcdMembers(tmp_path) as etcd:
        asyncio.run(run(etcd))


def test_etcd_reports_how_many_more_members_may_fail(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with etcd_rig.open_engine(etcd) as engine:
            assert await redundancy_with(engine, absent=0) == Redundancy(1)
            etcd.kill(2)
            assert await redundancy_with(engine, absent=1) == Redundancy(0, etcd.settings().addresses[2:])
            *listed, new = etcd.settings().addresses
            outdated = EtcdEngine(EtcdSettings((*listed, old := f"127.0.0.1:{free_port()}")), cluster="plant")
            try:
                assert await outdated.redundancy() == Redundancy(absent=(old,), unlisted=(new,))
            finally:
                await outdated.close()
            etcd.kill(1)
            assert await engine.redundancy() == Redundancy(0, etcd.settings().addresses[1:])

    with EtcdMembers(tmp_path, 3) as etcd:
        asyncio.run(run(etcd))


@pytest.mark.long
@pytest.mark.parametrize(
    ("server", "more"),
    [
        ("sync_interval: always, max_file_store: 5M", ""),
        (
            "sync_interval: always",
            "accounts {A {jetstream: {max_file: 5M}, users: [{user: a, password: b}]}}, no_auth_user: a",
        ),
    ],
    ids=["server", "account"],
)
def test_a_full_nats_allows_reads_also_after_a_restart(tmp_path: Path, server: str, more: str) -> None:
    async def run(nats: NatsServers) -> None:
        async with nats_rig.open_engine(nats, "plant") as engine:
            await engine.change(Put(b"a", b"1"))
            await fill(engine)
            assert (await engine.look(b"a")).held[0].value == b"1"
        async with nats_rig.open_engine(nats, "plant") as engine, running_copy(engine) as copy:
            await copy.catch_up()
            assert contents(copy)[b"a"] == b"1"

    with NatsServers(tmp_path, sync=server, more=more) as nats:
        asyncio.run(run(nats))


@pytest.mark.long
def test_a_stream_at_its_own_limit_is_full(tmp_path: Path) -> None:
    async def run(nats: NatsServers) -> None:
        link = NatsLink(nats.settings())
        try:
            config = {"name": "small", "subjects": ["small"], "discard": "new", "max_bytes": 100}
            await link.request("$JS.API.STREAM.CREATE.small", config)
            with pytest.raises(Failure, match="is full"):
                await link.request("small", data=bytes(200))
        finally:
            await link.close()

    with NatsServers(tmp_path) as nats:
        asyncio.run(run(nats))


@pytest.mark.long
def test_a_failure_of_nats_to_store_a_message_is_not_reported_as_full(tmp_path: Path) -> None:
    async def fail(message: Msg) -> None:
        await message.respond(
            b'{"error": {"code": 503, "err_code": 10077, "description": "input/output error"}}'
        )

    async def run(nats: NatsServers) -> None:
        link = NatsLink(nats.settings(), timeout_s=0.1)
        try:
            await (await link.connection()).client.subscribe("broken", cb=fail)
            with pytest.raises(NoAnswer, match="cannot store the message: input/output error"):
                await link.request("broken")
        finally:
            await link.close()

    with NatsServers(tmp_path) as nats:
        asyncio.run(run(nats))


@pytest.mark.long
def test_nats_keeps_its_replicas_and_reports_lost_ones(tmp_path: Path) -> None:
    async def run(nats: NatsServers) -> None:
        all_servers = nats.settings()
        one = msgspec.structs.replace(
            all_servers, addresses=all_servers.addresses[:1], monitoring=all_servers.monitoring[:1]
        )
        async with nats_rig.open_engine(nats, "plant") as engine:
            await engine.change(Put(b"a", b"1"))
            misconfigured, link = NatsEngine(one, cluster="plant"), NatsLink(all_servers)
            try:
                with pytest.raises(GatewayError, match="is not listed in `monitoring`"):
                    await misconfigured.change(Put(b"a", b"2"))
                for stream in ("edge-gateway-plant", "edge-gateway-plant-snapshots"):
                    assert (await link.request(f"$JS.API.STREAM.INFO.{stream}"))["config"][
                        "num_replicas"
                    ] == 3
            finally:
                await misconfigured.close()
                await link.close()
            assert await redundancy_with(engine, absent=0) == Redundancy(1)
            nats.kill(2)
            while (state := await redundancy_with(engine, absent=1)).absent != ("n2",):
                with suppress(GatewayError):  # the stream elects a leader
                    await engine.probe()
            assert state.survives == 0
            nats.kill(1)
            assert (await redundancy_with(engine, absent=2)).survives == 0

    with NatsServers(tmp_path, 3) as nats:
        asyncio.run(run(nats))
