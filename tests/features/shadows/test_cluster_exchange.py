"""Gateways synchronise through a cluster's store, both as members and as non-members with a cached copy."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from gateway.cluster.api import (
    Applied,
    ChangesView,
    ChangeView,
    ClusterRequest,
    KeysView,
    KeyView,
    LargeValues,
    WatchRequest,
)
from gateway.cluster.wire.history import HistoryMark
from gateway.config.load import check
from gateway.core.crdt.replica import ReplicaUpdate, State
from gateway.core.errors import GatewayError
from gateway.features.shadows import cluster
from gateway.features.shadows.cluster import ClusterExchange
from gateway.features.shadows.other_side import PeerSync, SavedSide
from gateway.pipeline.plan.kinds import kinds


class Store:
    """A fake `ClusterSource` for a cluster that always responds."""

    def __init__(self) -> None:
        self.changes: list[ChangeView] = []
        self.changed = asyncio.Event()
        self.files: dict[str, bytes] = {}
        self.lost: set[str] = set()

    def view(self) -> Any:
        raise NotImplementedError

    def large_values(self) -> LargeValues:
        return self

    async def keep(self, data: bytes, content_type: str) -> str:
        assert content_type == "application/json"
        self.files[f"file {len(self.files)}"] = data
        return f"file {len(self.files) - 1}"

    async def content(self, value: str) -> bytes | None:
        if value in self.lost:
            raise GatewayError("no member has it")
        return self.files.get(value)

    def execute(
        self,
        request: ClusterRequest,
        *,
        done: Callable[[KeyView | KeysView | Applied], None],
        refused: object,
    ) -> None:
        if request.action == "put":
            self.changes.append(
                ChangeView(revision=len(self.changes) + 1, key=request.key, value=request.value)
            )
            self.changed.set()
            done(Applied(done="", revision=len(self.changes)))
        else:
            latest = {change.key: KeyView(key=change.key, value=change.value) for change in self.changes}
            done(KeysView(revision=len(self.changes), keys=tuple(latest.values()), is_all=True))

    def follow(self, interest: WatchRequest, *, done: Callable[[ChangesView], None], refused: object) -> None:
        async def wait() -> None:
            after = interest.after or 0
            while len(self.changes) <= after:
                self.changed.clear()
                await self.changed.wait()
            marks = tuple(
                HistoryMark(upto, upto, hash(tuple(self.changes[:upto])))
                for upto in (after, len(self.changes))
            )
            done(ChangesView(revision=len(self.changes), changes=tuple(self.changes[after:]), marks=marks))

        asyncio.get_running_loop().create_task(wait())


class Gateway:
    """A gateway that responds to every update it receives, as the service does."""

    def __init__(self, name: str, store: Store) -> None:
        self.side = PeerSync(SavedSide(State(site=f"{name}/1")), new_site=str)
        self.tasks: set[asyncio.Task[None]] = set()
        self.exchange = ClusterExchange(
            cluster=lambda: store,
            gateway=name,
            launch=lambda _name, work: self.tasks.add(asyncio.get_running_loop().create_task(work)),
            on_update=self.on_update,
        )
        self.exchange.set_topics(["recipes"])

    def on_update(self, topic: str, update: ReplicaUpdate) -> None:
        self.side.receive(update)
        self.exchange.send(topic, self.side)


def test_each_change_is_sent_once_and_then_traffic_stops() -> None:
    async def go() -> None:
        store = Store()
        gateways = [Gateway("gw-1", store), Gateway("gw-2", store)]

        async def pass_time() -> None:
            for _ in range(20):
                for gateway in gateways:
                    gateway.exchange.each_second()
                for _ in range(10):
                    await asyncio.sleep(0)

        await pass_time()
        for number, gateway in enumerate(gateways, 1):
            before = len(store.changes)
            gateway.side.replica.write({"documents/steel": number}, 1_000 * number)
            gateway.exchange.send("recipes", gateway.side)
            await pass_time()
            sent = store.changes[before:]
            assert [change.key for change in sent] == [
                f"recipes/gw-{number}",
                f"recipes/gw-{3 - number}",
            ]
            for peer in gateways:
                assert peer.side.replica.changes("documents/steel")[-1].value == number
        for gateway in gateways:
            for task in gateway.tasks:
                task.cancel()

    asyncio.run(go())


def test_state_is_written_again_to_a_restored_store(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster, "RETRY_S", 0.0)

    async def go() -> None:
        store = Store()
        gateway = Gateway("gw-1", store)

        async def pass_time() -> None:
            for _ in range(20):
                gateway.exchange.each_second()
                for _ in range(10):
                    await asyncio.sleep(0)

        gateway.side.replica.write({"documents/steel": 1}, 1_000)
        gateway.exchange.send("recipes", gateway.side)
        await pass_time()
        [written] = store.changes
        store.changes[:] = [ChangeView(revision=revision, key="other", value="") for revision in (1, 2)]
        store.changed.set()
        await pass_time()
        assert [(change.key, change.value) for change in store.changes[2:]] == [(written.key, written.value)]
        for task in gateway.tasks:
            task.cancel()

    asyncio.run(go())


def test_state_too_large_for_a_value_is_stored_as_a_file(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster, "RETRY_S", 0.0)

    async def go() -> None:
        store = Store()
        first, second = [Gateway("gw-1", store), Gateway("gw-2", store)]

        async def pass_time() -> None:
            for _ in range(20):
                for gateway in (first, second):
                    gateway.exchange.each_second()
                for _ in range(10):
                    await asyncio.sleep(0)

        values = {f"documents/{number}": "x" * 48_000 for number in range(30)}
        first.side.replica.write(values, 1_000)
        first.exchange.send("recipes", first.side)
        store.lost.add("file 0")
        await pass_time()
        assert second.exchange.last_error == "recipes/gw-1: no member has it"
        store.lost.clear()
        await pass_time()
        assert len(second.side.replica) == 30
        assert second.exchange.last_error == ""
        # needs the whole file again, which is rate-limited
        first.side.replica.write({"documents/0": 1}, 2_000)
        first.exchange.send("recipes", first.side)
        await pass_time()
        assert second.side.replica.changes("documents/0")[-1].value != 1
        monkeypatch.setattr(cluster, "FILE_EVERY_S", 0.0)
        await pass_time()
        assert second.side.replica.changes("documents/0")[-1].value == 1
        for gateway in (first, second):
            for task in gateway.tasks:
                task.cancel()

    asyncio.run(go())


def test_non_member_gateway_can_sync_through_a_cluster(tmp_path: Any) -> None:
    text = "version: 1\ngateway: {name: gw1}\nsync: [{documents: recipes, uplink: cluster, topic: recipes}]\n"
    (tmp_path / "gateway.yaml").write_text(text)
    [error] = check(tmp_path, kinds()).errors
    assert "no uplink 'cluster'" in error
    (tmp_path / "gateway.yaml").write_text(text + 'cache: {cluster: plant, members: {1: "10.0.0.1:7400"}}\n')
    assert check(tmp_path, kinds()).errors == ()
    text = (
        text.replace("documents: recipes", "configuration: true")
        + 'cache: {cluster: p, members: {1: "a:1"}}\n'
    )
    (tmp_path / "gateway.yaml").write_text(text)
    [error] = check(tmp_path, kinds()).errors
    assert "found 'recipes' without {gateway}, expected a topic for each gateway" in error
    (tmp_path / "gateway.yaml").write_text(text.replace("topic: recipes", "topic: 'recipes/{gateway}'"))
    assert check(tmp_path, kinds()).errors == ()
