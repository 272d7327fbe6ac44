"""A move and a start over a line of 10 Mbit/s, with real etcd, NATS and S3 servers."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from gateway.cluster.storage.engines.etcd_engine import EtcdEngine
from gateway.cluster.storage.engines.nats_engine import NatsEngine
from gateway.cluster.wire.commands import Put
from tests.cluster.member_rig import TcpProxy
from tests.cluster.storage.engines.copies import contents, running_copy
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.engines.s3_store import seaweedfs, storage_section
from tests.cluster.storage.move.moving_site import MovingSite, engine_section
from tests.system.waiting import LOOPBACK, until

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.timeout(400)]
BYTES_PER_S = 1_250_000
large_etcd = partial(EtcdMembers, max_txn_ops=1024, max_request_bytes=8 << 20)
large_nats = partial(NatsServers, more="max_payload: 4MB")


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


def slow_line(stack: ExitStack, address: str) -> str:
    """Return an address that reaches `address` over a slow line."""
    line = TcpProxy(LOOPBACK, int(address.rpartition(":")[2]))
    stack.callback(line.close)
    line.bytes_a_second = BYTES_PER_S
    return f"{LOOPBACK}:{line.port}"


def curves(count: int) -> dict[str, bytes]:
    return {f"curves/{number:03}": random.Random(number).randbytes(60_000) for number in range(count)}


@pytest.mark.parametrize(
    ("new_servers", "new_engine", "count"),
    [
        pytest.param(EtcdMembers, EtcdEngine, 80, id="etcd"),
        pytest.param(large_etcd, EtcdEngine, 200, id="etcd, large messages", marks=pytest.mark.long),
        pytest.param(large_nats, NatsEngine, 900, id="NATS, with snapshots", marks=pytest.mark.long),
    ],
)
def test_a_store_loads(
    new_servers: Any, new_engine: Any, count: int, stack: ExitStack, tmp_path: Path
) -> None:
    settings = stack.enter_context(new_servers(tmp_path)).settings()
    expected = {key.encode(): value for key, value in curves(count).items()}

    async def run() -> None:
        direct = new_engine(settings, cluster="plant")
        for key, value in expected.items():
            await direct.change(Put(key, value))
        await direct.close()
        engine = new_engine(
            replace(settings, addresses=(slow_line(stack, *settings.addresses),)), cluster="plant"
        )
        try:
            async with running_copy(engine) as copy, asyncio.timeout(150):
                await copy.catch_up()
                assert contents(copy) == expected
        finally:
            await engine.close()

    asyncio.run(run())


@pytest.mark.long
@pytest.mark.never_repeated
@pytest.mark.parametrize(
    "new_servers", [partial(EtcdMembers, max_txn_ops=1024), large_nats], ids=["etcd", "NATS"]
)
def test_a_store_and_its_objects_move(new_servers: Any, stack: ExitStack, tmp_path: Path) -> None:
    expected, film = curves(330), random.Random(1).randbytes(5_000_000)
    site = stack.enter_context(MovingSite(tmp_path / "site"))
    client = stack.enter_context(site.program("mes", site.add_application("mes"), timeout_s=120))
    for key, value in expected.items():
        client.write(key, value)
    client.upload("film", film)
    for name in ("servers", "s3"):
        (tmp_path / name).mkdir()
    settings = stack.enter_context(new_servers(tmp_path / "servers")).settings()
    bucket = stack.enter_context(seaweedfs(tmp_path / "s3"))
    keys = engine_section(replace(settings, addresses=(slow_line(stack, *settings.addresses),)))
    keys |= storage_section(
        replace(bucket, url=f"http://{slow_line(stack, bucket.url)}"), tmp_path / "secret"
    )

    state = site.members.gateways[1].state
    assert list(state.glob("**/objects/??/*"))
    site.write_draft(keys)
    site.storages[1].kill()
    assert "verified 100 %" in site.move()
    site.configure(1, keys)
    site.storages[1].start()

    until(lambda: not list(state.glob("**/objects/??/*")), "the chunks to leave the disk", within_s=150)
    assert {entry.key: entry.value for entry in client.list("curves/")} == expected
    client.download("film", tmp_path / "film")
    assert (tmp_path / "film").read_bytes() == film
