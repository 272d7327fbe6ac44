"""NATS-specific behaviour: the log, snapshots, settings that lose writes, TLS and users."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import WriteIdentity
from gateway.cluster.storage.engines.nats_engine import NatsEngine
from gateway.cluster.storage.engines.nats_link import NatsLink
from gateway.cluster.storage.errors import Failure
from gateway.cluster.wire.commands import Grant, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.members import Members
from tests.cluster.storage.engines.nats_rig import _names, open_engine
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.objects.uploads import Content, Uploader, digest_at
from tests.cluster.storage.storage_process import Storage
from tests.drivers.opcua.broken_cable import proxy_to
from tests.support.certificates import Authority

pytestmark = [pytest.mark.interop, pytest.mark.long]


@pytest.fixture(scope="module")
def nats(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatsServers]:
    with NatsServers(tmp_path_factory.mktemp("nats")) as servers:
        yield servers


async def sequence_range(nats: NatsServers, stream: str, **settings: Any) -> tuple[int, int]:
    """Return the first and last sequence numbers of a stream."""
    state = (await nats_request(nats, f"$JS.API.STREAM.INFO.{stream}", **settings))["state"]
    return state["first_seq"], state["last_seq"]


async def nats_request(nats: NatsServers, subject: str, request: object = None, **settings: Any) -> Any:
    link = NatsLink(nats.settings(**settings))
    try:
        return await link.request(subject, request)
    finally:
        await link.close()


def test_log_is_compacted_and_late_engines_get_the_full_state(nats: NatsServers) -> None:
    async def run() -> None:
        name = next(_names)
        async with open_engine(nats, name, log_bytes=50_000) as engine, open_engine(nats, name) as lagging:
            await lagging.probe()
            session = await engine.open_session()
            lease = (await engine.change(Grant(60_000))).revision
            await engine.change(Put(b"leased", b"1", lease))
            outcome = await engine.change(Put(b"once", b"1"), WriteIdentity(session, 1))
            for number in range(300):
                await engine.change(Put(b"k%d" % (number % 50), b"%d" % number + bytes(1000)))
            first, last = await sequence_range(nats, f"edge-gateway-{name}")
            assert first > 1
            assert last - first < 250
            assert len((await lagging.look(b"k", b"l")).held) == 50

            async with open_engine(nats, name) as later:
                assert (await later.look(b"k", b"l")) == (await engine.look(b"k", b"l"))
                assert await later.change(Put(b"once", b"1"), WriteIdentity(session, 1)) == outcome
                assert (await later.look(b"leased")).held[0].lease == lease
                copy = StoreCopy(later)
                following = asyncio.create_task(copy.run())
                await copy.catch_up()
                assert (len(copy), copy.oldest < copy.revision - 20) == (52, True)
                following.cancel()

    asyncio.run(run())


def test_engine_disconnected_during_compaction_reloads_the_state(nats: NatsServers) -> None:
    async def run() -> None:
        name = next(_names)
        settings = nats.settings()
        async with proxy_to(int(settings.addresses[0].rpartition(":")[2])) as cable:
            settings = msgspec.structs.replace(settings, addresses=(cable.url.rpartition("/")[2],))
            lagging = NatsEngine(settings, cluster=name)
            copy = StoreCopy(lagging)
            following = asyncio.create_task(copy.run())
            await lagging.change(Put(b"old", b"1"))
            await copy.catch_up()
            cable.swallows = True
            async with open_engine(nats, name, log_bytes=20_000) as engine:
                for number in range(200):
                    await engine.change(Put(b"k%d" % (number % 50), bytes(1000)))
            assert (await sequence_range(nats, f"edge-gateway-{name}"))[0] > 10
            cable.swallows = False
            cable.cut()
            await copy.catch_up()
            assert len(copy) == 51
            following.cancel()
            await lagging.close()

    asyncio.run(run())


def test_servers_that_can_lose_acknowledged_writes_are_rejected(tmp_path: Path) -> None:
    """See nats-io/nats-server#7564."""

    async def run(nats: NatsServers) -> None:
        async with open_engine(nats, "plant") as engine:
            with pytest.raises(
                GatewayError, match=r"n0 .* can be lost in a power cut: expected .*sync_interval: always"
            ):
                await engine.change(Put(b"k", b"1"))
            with pytest.raises(GatewayError, match="power cut"):
                await engine.look(b"k")
            nats.kill(0)
            nats.sync = "sync_interval: always"
            nats.start(0)
            await until_written(engine)
            nats.kill(0)
            nats.sync = "sync_interval: 2m"
            nats.start(0)
            with pytest.raises(GatewayError, match="power cut"):
                await keep_writing(engine)

    with NatsServers(tmp_path, sync="") as nats:
        asyncio.run(run(nats))


async def keep_writing(engine: NatsEngine, value: bytes = b"") -> None:
    while True:
        await engine.change(Put(b"k", value))


async def until_written(engine: NatsEngine) -> None:
    while True:
        try:
            await engine.change(Put(b"k", b"1"))
            return
        except GatewayError:
            await asyncio.sleep(0.1)


def test_self_discarding_or_deleted_stream_is_rejected(nats: NatsServers) -> None:
    async def run() -> None:
        name = next(_names)
        stream = f"edge-gateway-{name}"
        config = {"name": stream, "subjects": [f"edge-gateway.{name}.log"], "max_msgs": 10, "discard": "old"}
        await nats_request(
            nats, f"$JS.API.STREAM.CREATE.{stream}", {"retention": "limits", "storage": "file", **config}
        )
        async with open_engine(nats, name) as engine:
            with pytest.raises(GatewayError, match="discard: old, expected new"):
                await engine.look(b"k")
        name = next(_names)
        async with open_engine(nats, name) as engine:
            await engine.change(Put(b"k", b"1"))
            await nats_request(nats, f"$JS.API.STREAM.DELETE.edge-gateway-{name}")
            with pytest.raises(GatewayError, match="was deleted"):
                await engine.change(Put(b"k", b"2"))

    asyncio.run(run())


def test_oversized_write_and_full_server_give_specific_errors(tmp_path: Path) -> None:
    async def run(nats: NatsServers) -> None:
        async with open_engine(nats) as engine:
            value = bytes(250_000)
            await engine.change(Transaction((), tuple(Put(b"%d" % number, value) for number in range(4))))
            await engine.change(Put(b"k", b"1"))
            with pytest.raises(Failure, match="max_payload: 4MB"):
                await engine.change(Put(b"k", bytes(1 << 20)))
            with pytest.raises(Failure, match="NATS is full"):
                await keep_writing(engine, value)

    more = "accounts { A { jetstream: { max_file: 10M }, users: [{user: a, password: b}] } }, no_auth_user: a"
    with NatsServers(tmp_path, more=more) as nats:
        asyncio.run(run(nats))


def test_tls_and_a_user_with_only_the_documented_permissions(tmp_path: Path) -> None:
    async def run(nats: NatsServers) -> None:
        async with open_engine(nats, username="gateway", password="wrong") as engine:
            with pytest.raises(GatewayError, match="Authorization Violation"):
                await engine.look(b"k")
        user = {"username": "gateway", "password": "pässword"}
        async with open_engine(nats, "plant", log_bytes=20_000, **user) as engine:
            for number in range(100):
                await engine.change(Put(b"k%d" % number, bytes(1000)))
            assert len((await engine.look(b"k", b"l")).held) == 100
        assert (await sequence_range(nats, "edge-gateway-plant", **user))[0] > 1

    rights = (
        'publish: ["edge-gateway.>", "$JS.API.STREAM.>", "$JS.API.CONSUMER.CREATE.>", "$JS.FC.>"],'
        ' subscribe: "_INBOX.>"'
    )
    user = f'{{user: gateway, password: "pässword", permissions: {{ {rights} }} }}'
    more = f"authorization {{ users: [{user}] }}"
    with NatsServers(tmp_path, more=more, authority=Authority(tmp_path, "ca")) as nats:
        asyncio.run(run(nats))


@pytest.mark.kills
def test_site_stores_its_keys_in_nats_as_configured(nats: NatsServers, tmp_path: Path) -> None:
    settings = nats.settings()
    section = {"addresses": list(settings.addresses), "monitoring": list(settings.monitoring)}
    storage_section = {"listen": "127.0.0.1:0", "engine": "nats", "nats": section}
    members = Members(tmp_path, 1, site={"storage": storage_section})
    storage = Storage(members.gateways[1])
    try:
        members.start_all()
        storage.start()
        asyncio.run(Uploader([storage.address], storage.metadata).upload("film", Content(1, 3_000_000)))
        metadata = storage.metadata()
        assert asyncio.run(digest_at(storage.address, "film", metadata)) == Content(1, 3_000_000).digest()
        assert "film" not in members.cluster(1, "get", "*")
        assert "film" in [key.decode() for key in asyncio.run(keys_of(nats, "plant"))]
    finally:
        storage.kill()
        members.stop()


async def keys_of(nats: NatsServers, name: str) -> list[bytes]:
    async with open_engine(nats, name) as engine:
        return [entry.key for entry in (await engine.look(b"a", b"z")).held]
