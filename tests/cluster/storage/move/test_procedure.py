"""A move from a store in memory to a real etcd: kills at every write, refusals, and what is copied."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Self

import pytest

from gateway.aio.clock import SystemClock
from gateway.api.management.wire import StorageSettings
from gateway.cluster.keyvalue.reserved_keys import MOVE_GUARD, RESERVED
from gateway.cluster.keyvalue.shadow_keys import past_move_guard
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.engines.choice import open_engine
from gateway.cluster.storage.entries import APPLICATIONS, DETAILS, IDENTITY, LEASES, MOVE_MARK
from gateway.cluster.storage.move import content, gate
from gateway.cluster.storage.move.old_copy import OldCopy
from gateway.cluster.storage.move.procedure import Move, UnconfirmedError, return_to_embedded
from gateway.cluster.storage.move.target import Target
from gateway.cluster.storage.move_record import Stage, current_move
from gateway.cluster.wire.commands import Delete, Grant, Put, Transaction
from gateway.cluster.wire.files import FileReference
from gateway.core.crdt.replica import ReplicaUpdate
from gateway.core.errors import GatewayError
from gateway.features.shadows.messages import encode_update
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.etcd_rig import add_users
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.store_engine import StoreEngine

pytestmark = pytest.mark.interop
_names = (f"plant-{number}" for number in itertools.count())
OWN_KEYS = {
    RESERVED + b"overrides/pump": b"inhibited",
    b"\x00fleet/records/1": b"gateway",
    b"k3/gw1": encode_update(ReplicaUpdate(sender="gw1/a", seen={"gw1/a": 1}, paths={}, is_everything=True)),
}


class KilledError(Exception):
    """The command's process has ended."""


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdMembers]:
    with EtcdMembers(tmp_path_factory.mktemp("etcd"), max_txn_ops=1024) as members:
        yield members


class Site:
    """An embedded store and a target. `after_write` is awaited after each write of the command."""

    def __init__(self, **settings: Any) -> None:
        self.settings = StorageSettings(**{"cluster": next(_names), **settings})
        self.embedded = StoreEngine()
        self.lines: list[str] = []
        self.expected: dict[bytes, bytes] = {}
        self.after_write: Any = lambda _operation: asyncio.sleep(0)

    async def __aenter__(self) -> Self:
        self.target = open_engine(self.settings, SystemClock())
        for key, value in OWN_KEYS.items():
            await self.embedded.change(Put(key, value))
        await self.write({APPLICATIONS + b"mes": b"record"}, {IDENTITY: b"identity"})
        await self.write(*({b"k%d" % n: b"%d" % n, DETAILS + b"k%d" % n: b"labels"} for n in range(8)))
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.target.close()

    async def write(self, *entries: dict[bytes, bytes]) -> None:
        for entry in entries:
            await self.embedded.change(Transaction((), tuple(Put(*pair) for pair in entry.items())))
            self.expected |= entry

    def command(self) -> Move:
        site = self

        class Observed:
            def __init__(self, engine: Any) -> None:
                self._engine, self.look, self.confirm = engine, engine.look, engine.confirm

            async def change(self, *arguments: Any) -> Any:
                outcome = await self._engine.change(*arguments)
                await site.after_write(arguments[0])
                return outcome

        async def load_store() -> Store:
            return Store.decode(self.embedded.store.encode())

        old, target = OldCopy(Observed(self.embedded)), Target(Observed(self.target), "the target")
        return Move(
            old, target, self.settings, load_store=load_store, report=self.lines.append, clock=SystemClock()
        )

    def kill_after(self, writes: int) -> None:
        counter = itertools.count(1)

        async def count(_operation: object) -> None:
            if next(counter) == writes:
                raise KilledError

        self.after_write = count

    async def copied(self) -> dict[bytes, bytes]:
        """Return the target's keys, with only the metadata that is valid."""
        items = await content.read_range(self.target, b"\x00", content.LAST_KEY)
        for key in [key for key in items if key.startswith(DETAILS)]:
            assert items[key].revision == items[key.removeprefix(DETAILS)].revision
        return {key: item.value for key, item in items.items() if key != MOVE_MARK}

    @property
    def stage(self) -> Stage | None:
        record = current_move(self.embedded.store.get)
        return None if record is None else record.stage


@pytest.mark.parametrize("is_cancelled", [False, True], ids=["repeated", "cancelled and begun again"])
def test_a_kill_after_any_write_loses_nothing(
    is_cancelled: bool, etcd: EtcdMembers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(content, "PAGE_KEYS", 3)

    async def run(writes: int) -> bool:
        async with Site(etcd=etcd.settings()) as site:
            site.kill_after(writes)
            with suppress(KilledError):
                await site.command().run()
                return False
            is_marked = any(b'"moved"' in item.value for item in (await site.target.look(MOVE_MARK)).held)
            if is_cancelled and not is_marked:
                await return_to_embedded(OldCopy(site.embedded))
                await site.write({b"k1": b"new", DETAILS + b"k1": b"labels"}, {b"z": b"added"})
                await site.embedded.change(Transaction((), (Delete(b"k2"), Put(b"k3", b"3"))))
                for gone in (b"k2", DETAILS + b"k2", DETAILS + b"k3"):
                    del site.expected[gone]
            await site.command().run()
            assert (site.stage, await site.copied()) == (Stage.MOVED, site.expected)
            return True

    assert len(list(itertools.takewhile(lambda n: asyncio.run(run(n)), itertools.count(1)))) >= 9


def test_the_old_copy_is_locked_and_deleted_without_the_gateways_own_keys(etcd: EtcdMembers) -> None:
    async def run() -> None:
        async with Site(etcd=etcd.settings()) as site:
            await site.command().run()
            store = site.embedded.store
            with pytest.raises(GatewayError, match="k1 is locked: the store has moved to etcd"):
                await site.embedded.change(past_move_guard(Put(b"k1", b'{"everything": true}'), store))
            for key, value in OWN_KEYS.items():
                assert (await site.embedded.change(past_move_guard(Put(key, value), store))).is_done
            site.kill_after(2)
            with pytest.raises(KilledError):
                await site.command().delete_old_copy()
            lost = Target(StoreEngine(), "etcd")
            assert "It is empty" in await return_to_embedded(OldCopy(site.embedded), lost, is_confirmed=True)
            left = dict(site.embedded.store.range(b"\x00", content.LAST_KEY, limit=100))
            assert left.keys() - {RESERVED + b"storage-move"} == OWN_KEYS.keys()
            assert await site.copied() == site.expected

    asyncio.run(run())


def test_a_return_is_confirmed_and_can_be_undone(etcd: EtcdMembers) -> None:
    async def run() -> None:
        async with Site(etcd=etcd.settings()) as site:
            await site.command().run()
            await site.target.change(Put(b"later", b"1"))
            with pytest.raises(UnconfirmedError, match="without anything written to etcd"):
                await return_to_embedded(OldCopy(site.embedded))
            assert site.stage is Stage.MOVED
            await return_to_embedded(OldCopy(site.embedded), is_confirmed=True)
            await site.embedded.change(Put(b"returned", b"1"))
            await assert_refused(site, "already has a complete move of this store")
            await site.command().run(is_confirmed=True)
            assert (site.stage, await site.copied()) == (Stage.MOVED, site.expected | {b"later": b"1"})

    asyncio.run(run())


def test_no_return_cuts_a_site_off_from_its_only_data(etcd: EtcdMembers) -> None:
    async def run() -> None:
        async with Site(etcd=etcd.settings()) as site:
            await site.command().run()
            await site.command().delete_old_copy()
            down = StoreEngine()
            down.failure = "no response"
            for target, message in (
                (None, "specify DIR"),
                (Target(StoreEngine(), "NATS"), "specify DIR"),
                (Target(down, "etcd"), "may still have them"),
                (Target(site.target, "etcd"), "is not empty"),
            ):
                with pytest.raises(GatewayError, match=f"cannot return: .*{message}"):
                    await return_to_embedded(OldCopy(site.embedded), target, is_confirmed=True)
            with pytest.raises(UnconfirmedError, match="an empty store"):
                await return_to_embedded(OldCopy(site.embedded), Target(StoreEngine(), "etcd"))
            assert site.stage is Stage.DELETED

    asyncio.run(run())


@pytest.mark.parametrize("state", ["restored", "returned", "another store"])
def test_a_platform_locks_only_a_state_of_this_store_from_before_the_move(
    state: str, etcd: EtcdMembers, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run() -> None:
        async with Site(etcd=etcd.settings()) as site, Site(etcd=etcd.settings()) as earlier:
            await site.command().run()
            if state == "returned":
                await return_to_embedded(OldCopy(site.embedded), is_confirmed=True)
            else:
                if state == "another store":
                    await earlier.write({APPLICATIONS + b"mes": b"other"}, {IDENTITY: b"another"})
                site.embedded = earlier.embedded
            monkeypatch.setattr(
                gate, "open_engine", lambda s, clock: open_engine(s, clock) if s.engine else site.embedded
            )
            with suppress(gate.StoreRefusedError):
                await (await gate.StoreGate(SystemClock(), restart=lambda: None).open(site.settings)).close()
            assert site.stage is (Stage.MOVED if state == "restored" else None)
            if state == "restored":
                await site.command().delete_old_copy()
            elif state == "another store":
                await assert_refused(site, "found the copy from another move")

    asyncio.run(run())


def test_a_key_with_a_lease_still_ends_and_has_no_owner(etcd: EtcdMembers) -> None:
    async def run() -> None:
        async with Site(etcd=etcd.settings()) as site:
            lease = (await site.embedded.change(Grant(3_600_000))).revision
            puts = Put(b"lock", b"mes", lease), Put(LEASES + b"%d" % lease, b"mes", lease)
            await site.embedded.change(Transaction((), puts))
            await site.command().run()
            assert await site.copied() == site.expected | {b"lock": b"mes"}
            etcd.control("lease", "revoke", f"{(await site.target.look(b'lock')).held[0].lease:x}")
            assert await site.copied() == site.expected

    asyncio.run(run())


@pytest.mark.parametrize(
    ("store", "change", "message"),
    [
        ("target", Put(b"k1", b"other"), "differs at the key 'k1'"),
        ("target", Put(b"stray", b""), "differs at the key 'stray'"),
        ("target", Put(b"k1", b"1"), "differs at the key 'k1'"),  # which makes its labels invalid
        ("embedded", Put(APPLICATIONS + b"mes", b"revoked"), "has changed during the copy"),
        ("embedded", Delete(MOVE_GUARD), "has changed during the copy"),  # as an earlier release would
    ],
)
def test_a_change_during_the_copy_is_noticed(
    store: str, change: Any, message: str, etcd: EtcdMembers
) -> None:
    async def run() -> None:
        async with Site(etcd=etcd.settings()) as site:

            async def interfere(operation: Any) -> None:
                if Put(b"k1", b"1") in operation.then:
                    await getattr(site, store).change(change)

            site.after_write = interfere
            with pytest.raises(GatewayError, match=message):
                await site.command().run()
            assert site.stage is Stage.COPYING

    asyncio.run(run())


async def assert_refused(site: Site, message: str) -> None:
    with pytest.raises(GatewayError, match=message):
        await site.command().run()
    assert site.stage is None


def test_a_target_with_data_and_a_store_with_files_are_refused(etcd: EtcdMembers) -> None:
    async def run() -> None:
        async with Site(etcd=etcd.settings()) as site:
            await site.target.change(Put(b"theirs", b"1"))
            await assert_refused(
                site, "found the key theirs in the target, expected no data under edge-gateway/"
            )
            assert await site.copied() == {b"theirs": b"1"}
        async with Site(etcd=etcd.settings()) as site:
            await site.write(
                {b"manual.pdf": FileReference("ab" * 32, 2_000_000, "application/pdf").line().encode()}
            )
            await assert_refused(site, "found 1 file .* such as manual.pdf")

    asyncio.run(run())


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({}, "--max-txn-ops=1024"),
        ({"max_txn_ops": 1024, "quota_backend_bytes": 1 << 20}, "raise its --quota-backend-bytes"),
    ],
    ids=["settings", "quota"],
)
def test_an_unsuitable_etcd_is_refused(options: dict[str, Any], message: str, tmp_path: Path) -> None:
    async def run() -> None:
        async with Site(etcd=servers.settings()) as site:
            await site.write({b"large": bytes(600_000)})
            await assert_refused(site, message)

    with EtcdMembers(tmp_path, **options) as servers:
        asyncio.run(run())


def test_the_rights_of_the_manual_suffice_and_others_are_refused(tmp_path: Path) -> None:
    async def run() -> None:
        await add_users(servers)
        settings = servers.settings(username="gateway", password="pässword")
        async with Site(etcd=settings) as site:
            await assert_refused(site, "permission denied")
        async with Site(etcd=settings, cluster="plant") as site:
            await site.command().run()
            assert await site.copied() == site.expected

    with EtcdMembers(tmp_path, max_txn_ops=1024) as servers:
        asyncio.run(run())


@pytest.mark.long
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"sync": ""}, "sync_interval: always"),
        ({"sync": "sync_interval: always, max_file_store: 2MB"}, "raise its jetstream"),
        ({"more": "max_payload: 512KB"}, "set max_payload"),
    ],
    ids=["settings", "quota", "payload"],
)
def test_an_unsuitable_nats_is_refused(options: dict[str, Any], message: str, tmp_path: Path) -> None:
    async def run() -> None:
        async with Site(nats=servers.settings()) as site:
            await site.write({b"large": bytes(600_000)})
            await assert_refused(site, message)

    with NatsServers(tmp_path, **options) as servers:
        asyncio.run(run())
