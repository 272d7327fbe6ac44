"""A real etcd or NATS is restored from a backup, changes its users, or has a long history."""

from __future__ import annotations

import asyncio
import secrets
import shutil
import tracemalloc
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.api.management.wire import StorageSettings
from gateway.cluster.storage import store_monitor as monitor
from gateway.cluster.storage.copy import FIRST, LAST, StoreCopy
from gateway.cluster.storage.engine import Compacted, Engine
from gateway.cluster.storage.health import HealthService
from gateway.cluster.wire.commands import Put
from tests.cluster.storage.engines import etcd_rig, nats_rig
from tests.cluster.storage.engines.copies import contents, running_copy
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.etcd_rig import restore_etcd
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.objects.site import until

pytestmark = pytest.mark.interop


async def write(engine: Engine, key: bytes, count: int) -> int:
    for _ in range(count):
        outcome = await engine.change(Put(key, b"1"))
    return outcome.revision


def test_a_write_after_a_restore_of_etcd_is_read_back_at_once(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with etcd_rig.open_engine(etcd) as engine, running_copy(engine) as copy:
            await write(engine, b"saved", 1)
            etcd.control("snapshot", "save", str(tmp_path / "saved.db"))
            await copy.wait_for_revision(await write(engine, b"lost", 20))
            restore_etcd(etcd, tmp_path / "saved.db")
            await copy.wait_for_revision(await write(engine, b"new", 1))
            assert contents(copy).keys() == {b"saved", b"new"}

    with EtcdMembers(tmp_path) as etcd:
        asyncio.run(run(etcd))


def test_etcd_engine_reports_an_interrupted_watch_until_it_resumes(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with etcd_rig.open_engine(etcd) as engine, running_copy(engine) as copy:
            await copy.wait_for_revision(await write(engine, b"key", 1))
            await copy.wait_for_revision(await write(engine, b"key", 1))  # only the watch can deliver this
            etcd.kill(0)
            await until(engine.is_reconnecting)
            etcd.start(0)
            await until(lambda: not engine.is_reconnecting())

    with EtcdMembers(tmp_path) as etcd:
        asyncio.run(run(etcd))


async def watch_up_to(engine: Engine, first: int, last: int) -> None:
    async for update in engine.watch(FIRST, LAST, from_revision=first):
        if update.revision >= last:
            return


def test_restored_etcd_is_detected_although_its_revision_passed_the_old_one(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with (
            etcd_rig.open_engine(etcd, "plant") as engine,
            etcd_rig.open_engine(etcd, "plant") as other,
        ):
            await write(other, b"saved", 1)
            etcd.control("snapshot", "save", str(tmp_path / "saved.db"))
            reached = await write(other, b"lost", 5)
            await watch_up_to(engine, 1, reached)
            restore_etcd(etcd, tmp_path / "saved.db")
            newest = await write(other, b"new", 10)
            with pytest.raises(Compacted):
                await watch_up_to(engine, reached + 1, newest)

            await watch_up_to(engine, 1, newest)
            etcd.kill(0)  # a plain restart does not count as a restore
            etcd.start(0)
            await watch_up_to(engine, newest + 1, await write(other, b"new", 1))

    with EtcdMembers(tmp_path) as etcd:
        asyncio.run(run(etcd))


@pytest.mark.parametrize("writes", [1, 30], ids=["shorter log", "longer log"])
@pytest.mark.long
def test_a_copy_follows_a_restored_nats(tmp_path: Path, writes: int) -> None:
    data, backup = tmp_path / "nats0", tmp_path / "backup"

    async def prepare_backup(nats: NatsServers) -> None:
        """Make the state that another gateway has reached when this one reconnects after the restore."""
        async with nats_rig.open_engine(nats, "plant") as other:
            await write(other, b"saved", 1)
        nats.kill(0)
        shutil.copytree(data, tmp_path / "saved")
        nats.start(0)
        async with nats_rig.open_engine(nats, "plant") as other:
            await write(other, b"new", writes)
        nats.kill(0)
        data.rename(backup)
        (tmp_path / "saved").rename(data)
        nats.start(0)

    async def run(nats: NatsServers) -> None:
        await prepare_backup(nats)
        async with nats_rig.open_engine(nats, "plant") as engine, running_copy(engine) as copy:
            await copy.wait_for_revision(await write(engine, b"lost", 10))
            nats.kill(0)
            shutil.rmtree(data)
            backup.rename(data)
            nats.start(0)
            await copy.catch_up()
            assert contents(copy).keys() == {b"saved", b"new"}

    with NatsServers(tmp_path) as nats:
        asyncio.run(run(nats))


def test_user_changes_trigger_a_login_and_revoked_permission_shows_in_health(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(monitor, "MONITOR_S", 0.05)
    monkeypatch.setattr("gateway.cluster.storage.health.PROBE_S", 0.0)
    (tmp_path / "key").write_text(secrets.token_hex())
    root = "--user=root:secret"

    async def run(etcd: EtcdMembers) -> None:
        await etcd_rig.add_users(etcd)
        async with etcd_rig.open_engine(etcd, "plant", username="gateway", password="pässword") as engine:
            await write(engine, b"before", 1)
            etcd.control(root, "user", "add", "backup:secret")
            revision = await write(engine, b"after", 1)
            etcd.control(root, "user", "delete", "backup")
            await watch_up_to(engine, 1, revision)

            health = HealthService(engine, StoreCopy(engine), ())
            settings = StorageSettings(etcd=etcd.settings())
            (probe,) = monitor.create_monitors(settings, engine, health, SystemClock())
            task = asyncio.create_task(probe.run())
            etcd.control(root, "user", "revoke-role", "gateway", "gateway")
            await until(lambda: "permission denied" in health.write_error)
            etcd.control(root, "user", "grant-role", "gateway", "gateway")
            await until(lambda: not health.write_error)
            task.cancel()

    tokens = f"jwt,priv-key={tmp_path / 'key'},sign-method=HS256,ttl=1h"
    with EtcdMembers(tmp_path, auth_token=tokens, bcrypt_cost=4) as etcd:
        asyncio.run(run(etcd))


@pytest.mark.own_process
def test_loading_a_copy_does_not_hold_the_history_of_etcd_in_memory(tmp_path: Path) -> None:
    async def run(etcd: EtcdMembers) -> None:
        async with etcd_rig.open_engine(etcd) as engine:
            for number in range(80):
                revision = (await engine.change(Put(b"k", bytes([number]) * 1_000_000))).revision
            tracemalloc.start()
            try:
                async with running_copy(engine) as copy:
                    await copy.wait_for_revision(revision)
                    assert tracemalloc.get_traced_memory()[1] < 30_000_000
                    assert contents(copy) == {b"k": bytes([79]) * 1_000_000}
                    assert copy.changes_at(revision - 1), "a recent watch can resume"
            finally:
                tracemalloc.stop()

    with EtcdMembers(tmp_path) as etcd:
        asyncio.run(run(etcd))
