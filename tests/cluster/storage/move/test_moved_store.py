"""A moved store rejects what programs kept from before, and spares the chunks of the old copy."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.api.management.wire import StorageSettings
from gateway.cluster.keyvalue.reserved_keys import MOVE_GUARD, RESERVED, STORAGE_MOVE, is_move_update
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import LeaseNotFoundError, SessionEndedError, WriteIdentity
from gateway.cluster.storage.move import gate
from gateway.cluster.storage.move.content import Content
from gateway.cluster.storage.move.old_copy import OldCopy
from gateway.cluster.storage.move.shifted_engine import BASE_STEP, ShiftedEngine
from gateway.cluster.storage.move.target import Target
from gateway.cluster.storage.move_record import MoveRecord, Stage
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Renew, Transaction
from tests.cluster.storage import service_checks
from tests.cluster.storage.objects.site import members, until
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.timeouts import scaled_timeout


@pytest.mark.parametrize(
    "story",
    [
        service_checks.check_conditional_write,
        service_checks.check_transaction_runs_exactly_one_branch,
        service_checks.check_unseen_lock_aborts_either_transaction_branch,
        service_checks.check_retried_write_is_applied_once,
        service_checks.check_keys_are_deleted_with_their_lease,
    ],
    ids=lambda story: story.__name__.removeprefix("check_"),
)
def test_it_behaves_like_any_store(story: Callable[[], None], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "tests.cluster.storage.serving.StoreEngine", lambda: ShiftedEngine(StoreEngine(), BASE_STEP)
    )
    story()


def test_old_revisions_sessions_and_leases_match_nothing() -> None:
    """NATS numbers all three as the embedded store does, so the same numbers occur again."""

    async def run() -> None:
        old, new = StoreEngine(), ShiftedEngine(StoreEngine(), BASE_STEP)
        for engine in (new, old):
            session, lease = await engine.open_session(), (await engine.change(Grant(60_000))).revision
            revision = (await engine.change(Put(b"k", b"1"))).revision
        assert not (await new.change(Transaction((Check(b"k", revision=revision),), ()))).is_done
        assert not (await new.change(Transaction((Check(b"absent", revision=BASE_STEP),), ()))).is_done
        with pytest.raises(SessionEndedError):
            await new.change(Put(b"k", b"2"), WriteIdentity(session, 1))
        with pytest.raises(LeaseNotFoundError):
            await new.change(Renew(lease))

    asyncio.run(run())


def test_a_platform_that_could_not_read_the_record_loads_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        embedded, restart = StoreEngine(), asyncio.Event()
        await OldCopy(embedded).write(MoveRecord(engine="etcd", stage=Stage.MOVED))
        monkeypatch.setattr(gate, "open_engine", lambda *_: embedded)
        store_gate = gate.StoreGate(SystemClock(), restart=restart.set)
        embedded.failure = "there is no leader"
        copy = StoreCopy(await store_gate.open(StorageSettings()), admit=store_gate.admit)
        embedded.failure = ""
        following = asyncio.create_task(copy.run())
        async with asyncio.timeout(scaled_timeout(10)):
            await restart.wait()
        following.cancel()
        assert not copy.is_loaded
        embedded.failure = "there is no leader"
        with pytest.raises(gate.StoreRefusedError, match="the store has moved to etcd"):
            await store_gate.open(StorageSettings())

    asyncio.run(run())


def test_chunks_of_the_old_copy_stay_until_it_is_deleted(tmp_path: Path) -> None:
    async def run() -> None:
        old, target = StoreEngine(), Target(StoreEngine(), "NATS")
        async with members(tmp_path, engine=old) as (member,):
            await member.upload("drawing", b"first")
            await member.upload("drawing", b"second")
        await target.copy(Content(old.store), lambda: None)
        async with members(tmp_path, engine=ShiftedEngine(target.engine, BASE_STEP)) as (member,):

            async def chunks_after_some_days() -> int:
                await member.copy.catch_up()
                for _ in range(2):
                    await member.objects.upkeep.sweep()
                    member.clock.days += 2
                return len(member.chunk_files())

            await member.upload("new", b"third")
            await target.engine.change(Transaction((), (Delete(b"drawing"), Delete(b"new"))))
            await until(lambda: member.copy.get(b"new") is None)
            assert await chunks_after_some_days() == 2  # the identity has moved, so the third is deleted
            await target.release_old_chunks()
            assert await chunks_after_some_days() == 0

    asyncio.run(run())


def test_the_command_may_change_no_other_reserved_key() -> None:
    record, other = Put(STORAGE_MOVE, b"{}"), Put(RESERVED + b"overrides/pump", b"")
    assert is_move_update(Transaction((), (record, Delete(MOVE_GUARD))))
    for steps in ((record, other), (Delete(STORAGE_MOVE, b"\xff"), Delete(MOVE_GUARD))):
        assert not is_move_update(Transaction((), steps))
    assert not is_move_update(Transaction((), (record, Delete(MOVE_GUARD)), (other,)))
