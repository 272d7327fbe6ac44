"""Three engine servers are killed and suspended in turn while clients write and a copy watches."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Self

import pytest

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engines.etcd_engine import EtcdEngine
from gateway.cluster.storage.engines.nats_engine import NatsEngine
from gateway.cluster.wire.commands import Operation, Outcome, Put
from gateway.cluster.wire.frames import KeyValue
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.workload import Workload
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.timeout(300)]

NAME = "plant"
Make = Callable[[], Any]


class Client:
    """Adapts an engine to the cluster client interface that `Workload` expects."""

    def __init__(self, make: Make) -> None:
        self._make = make

    async def __aenter__(self) -> Self:
        self._engine = self._make()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._engine.close()

    async def get(self, key: bytes) -> KeyValue | None:
        items = (await self._engine.look(key)).held
        return items[0] if items else None

    async def put(self, key: bytes, value: bytes) -> None:
        await self.change(Put(key, value))

    async def change(self, operation: Operation) -> Outcome:
        outcome: Outcome = await self._engine.change(operation)
        return outcome


async def follow(make: Make, stopped: asyncio.Event) -> tuple[dict[bytes, Any], dict[bytes, Any]]:
    """Follow the store until `stopped` is set, then return the contents of the copy and of the store."""
    engine = make()
    copy = StoreCopy(engine)
    following = asyncio.create_task(copy.run())
    try:
        await stopped.wait()
        async with asyncio.timeout(scaled_timeout(30)):
            await copy.catch_up()
        items = (await engine.look(b"\x00", b"\xff")).held
        return {key: item.value for key, item in copy.range(b"")}, {entry.key: entry.value for entry in items}
    finally:
        following.cancel()
        await engine.close()


@pytest.mark.parametrize(
    ("new_servers", "new_engine"),
    [
        (EtcdMembers, EtcdEngine),
        pytest.param(NatsServers, partial(NatsEngine, log_bytes=100_000), marks=pytest.mark.long),
    ],
    ids=["etcd", "nats"],
)
@pytest.mark.never_repeated
def test_client_histories_are_linearizable(new_servers: Any, new_engine: Any, tmp_path: Path) -> None:
    background = Background()
    with new_servers(tmp_path, 3) as servers:

        def make() -> Any:
            return new_engine(servers.settings(), cluster=NAME)

        stopped = asyncio.Event()
        copying = background.launch(follow(make, stopped))
        users = Workload(background, lambda: Client(make), seed=7)  # type: ignore[arg-type, return-value]  # duck-typed
        try:
            users.await_progress(within_s=60)
            for round_number in range(6):
                member = round_number % 3
                if round_number % 2:
                    servers.kill(member)
                    users.await_progress(within_s=60)
                    servers.start(member)
                else:
                    servers.stand_still(member)
                    users.await_progress(within_s=60)
                    servers.go_on(member)
                target = users.answered + 300
                until(lambda: users.answered >= target, "300 more answers", within_s=60)  # noqa: B023
                users.check_histories()
            users.end()
            background.do(stopped.set)
            copied, stored = copying.result(scaled_timeout(60))
        finally:
            background.close()
    print(users.summary())
    assert not users.faults
    assert users.answered > 1800
    assert copied == stored
