"""A change is committed or rolled back, even across a restart or a power cut."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest

from gateway.change.startup import INTERRUPTED, Startup, prepare_start, record_start_failure
from gateway.change.transaction import ReloadRejectedError, TransactionConflictError
from gateway.change.transaction_record import TransactionRecord, TransactionState
from gateway.disk.filesystem import RealFileSystem
from tests.change.gateway_rig import NEW, OLD, Gateway
from tests.disk.power_cuts import DyingFileSystem, PowerCut
from tests.support.virtual_time import run


def scenario(test: Callable[[Gateway], Coroutine[Any, Any, None]]) -> Callable[[Path], None]:
    def run_test(tmp_path: Path) -> None:
        async def main() -> None:
            await test(Gateway(tmp_path))

        run(main())

    return run_test


@scenario
async def test_an_unconfirmed_change_is_rolled_back(gateway: Gateway) -> None:
    await gateway.start_change(confirm_s=20)
    with pytest.raises(TransactionConflictError, match="by erik is pending confirmation"):
        await gateway.start_change("otto")
    await asyncio.sleep(19)
    assert gateway.outcome() == "open"
    await asyncio.sleep(2)
    assert (gateway.outcome(), gateway.reloads) == ("it was not confirmed in time", 2)
    with pytest.raises(TransactionConflictError, match="rolled back"):
        await gateway.transaction.confirm("erik")


@scenario
async def test_confirmed_change_is_committed_once_its_link_is_up_again(gateway: Gateway) -> None:
    await gateway.start_change()
    gateway.link = "starting"
    await gateway.transaction.confirm("erik")
    await asyncio.sleep(10)
    view = gateway.transaction.view()
    assert view is not None
    assert (view.is_confirmed, view.down) == (True, ("device oven", "link plc"))
    gateway.link = "ok"
    await asyncio.sleep(3)
    assert (gateway.outcome(), gateway.reloads, gateway.restarts) == ("kept", 1, 0)
    assert prepare_start(gateway.state) == Startup()
    assert gateway.outcome() == "kept"


@pytest.mark.parametrize(("result", "outcome"), [("demoted", "not good: oven/heat"), ("ok", "kept")])
def test_an_early_confirmation_waits_for_the_first_read(tmp_path: Path, result: str, outcome: str) -> None:
    async def main() -> None:
        gateway = Gateway(tmp_path)
        await gateway.start_change(confirm_s=5)
        gateway.device = "unknown"
        await gateway.transaction.confirm("erik")
        await asyncio.sleep(10)  # the device's timeout is longer than the deadline
        assert gateway.outcome() == "open"
        gateway.device = result
        await asyncio.sleep(3)
        assert outcome in gateway.outcome()

    run(main())


@pytest.mark.parametrize("how", [{"without": ["link plc"]}, {"is_forced": True}])
def test_a_failure_can_be_accepted(tmp_path: Path, how: dict[str, Any]) -> None:
    async def main() -> None:
        gateway = Gateway(tmp_path)
        await gateway.start_change()
        gateway.link = "down"
        await gateway.transaction.confirm("erik", **how)
        await asyncio.sleep(3)
        assert gateway.outcome() == "kept"

    run(main())


@scenario
async def test_console_that_cannot_listen_causes_an_immediate_rollback(gateway: Gateway) -> None:
    await gateway.start_change()
    gateway.console = "down"
    await asyncio.sleep(1)
    assert gateway.outcome() == "server console is down"


@scenario
async def test_a_secret_needs_no_confirmation_but_must_break_nothing(gateway: Gateway) -> None:
    path = gateway.state / "credentials" / "broker"
    await gateway.transaction.begin({}, by="erik", why="", secrets={str(path): b"right"})
    await asyncio.sleep(3)
    assert not gateway.transaction.is_open
    await gateway.transaction.begin({}, by="erik", why="", secrets={str(path): b"wrong"}, confirm_s=10)
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"wrong", 0o600)
    gateway.link = "down"
    await asyncio.sleep(11)
    assert path.read_bytes() == b"right"


@scenario
async def test_rejected_reload_is_rolled_back_immediately(gateway: Gateway) -> None:
    gateway.errors = lambda: ["found x, expected y"] * (gateway.main.read_bytes() == NEW)
    with pytest.raises(ReloadRejectedError, match="found x, expected y"):
        await gateway.start_change()
    assert gateway.outcome() == "the gateway rejected it"


@scenario
async def test_a_client_that_disconnects_does_not_interrupt_the_apply(gateway: Gateway) -> None:
    request = asyncio.ensure_future(gateway.start_change())
    await asyncio.sleep(0)
    request.cancel()
    await asyncio.sleep(1)
    assert gateway.outcome() == "open"
    await gateway.transaction.roll_back("anna")
    assert gateway.outcome() == "anna rolled it back"


@scenario
async def test_only_an_announced_restart_takes_place(gateway: Gateway) -> None:
    gateway.pending = ("http",)  # from a manual edit
    await gateway.start_change(is_confirmed=True)
    await asyncio.sleep(5)
    assert (gateway.outcome(), gateway.restarts) == ("kept", 0)


@scenario
async def test_a_rollback_before_the_restart_cancels_it(gateway: Gateway) -> None:
    gateway.pending = ("http",)
    await gateway.start_change(restart_for=["http"])
    await gateway.transaction.roll_back("erik")
    await asyncio.sleep(5)
    assert (gateway.outcome(), gateway.restarts) == ("erik rolled it back", 0)


@scenario
async def test_manual_restart_after_confirmation_starts_with_the_pending_change(gateway: Gateway) -> None:
    gateway.pending = ("journal",)
    await gateway.start_change(restart_for=["journal"])
    await gateway.transaction.confirm("erik")
    pending = prepare_start(gateway.state).trial
    assert pending is not None
    assert pending.is_confirmed


@pytest.mark.parametrize("confirm_after_s", [0, 2.5], ids=["before the restart", "while it stops"])
def test_a_confirmation_survives_the_restart(tmp_path: Path, confirm_after_s: float) -> None:
    async def main() -> None:
        gateway = Gateway(tmp_path)
        gateway.pending = ("journal",)
        await gateway.start_change(restart_for=["journal"])
        await asyncio.sleep(confirm_after_s)
        await gateway.transaction.confirm("erik", is_forced=True)  # even this does not skip the restart
        gateway, pending = await gateway.restart_with_pending_change()
        gateway.transaction.resume(pending)
        await asyncio.sleep(3)
        assert (gateway.outcome(), gateway.restarts) == ("kept", 0)

    run(main())


@scenario
async def test_change_stays_open_during_startup(gateway: Gateway) -> None:
    gateway.pending = ("journal",)
    await gateway.start_change(restart_for=["journal"])
    gateway, pending = await gateway.restart_with_pending_change()
    gateway.transaction.expect(pending)
    with pytest.raises(TransactionConflictError, match="is pending confirmation"):
        await gateway.start_change()
    with pytest.raises(TransactionConflictError, match="restarting"):
        await gateway.transaction.roll_back("anna")
    gateway.transaction.resume(pending)
    await gateway.transaction.roll_back("anna")
    assert gateway.outcome() == "anna rolled it back"


@scenario
async def test_failure_after_the_restart_causes_a_second_restart(gateway: Gateway) -> None:
    gateway.pending = ("journal",)
    await gateway.start_change(restart_for=["journal"], is_confirmed=True, confirm_s=5)
    gateway, pending = await gateway.restart_with_pending_change()
    gateway.link, gateway.pending = "down", ("journal",)
    gateway.transaction.resume(pending)
    await asyncio.sleep(7)
    assert (gateway.outcome(), gateway.restarts) == ("open", 1)
    assert prepare_start(gateway.state) == Startup()
    assert "link plc is down" in Gateway(gateway.home.parent).outcome()


@pytest.mark.parametrize("failure", ["the port is taken", ""], ids=["error", "crash"])
def test_failed_start_rolls_back_once(tmp_path: Path, failure: str) -> None:
    async def main() -> None:
        gateway = Gateway(tmp_path)
        gateway.pending = ("http",)
        await gateway.start_change(restart_for=["http"], is_confirmed=True)
        gateway, pending = await gateway.restart_with_pending_change()
        if failure:
            record_start_failure(gateway.state, pending, failure)
        startup = prepare_start(gateway.state)
        assert startup.trial is None
        assert startup.fallback.endswith(failure or "it stopped during startup")
        assert gateway.outcome().startswith("the gateway could not start with it")
        gateway.main.write_bytes(b"broken")
        assert prepare_start(gateway.state) == Startup()
        assert gateway.main.read_bytes() == b"broken"

    run(main())


@scenario
async def test_stop_after_a_successful_start_is_not_a_failed_start(gateway: Gateway) -> None:
    gateway.pending = ("http",)
    await gateway.start_change(restart_for=["http"])
    gateway, pending = await gateway.restart_with_pending_change()
    gateway.transaction.resume(pending)
    await asyncio.sleep(1)
    assert prepare_start(gateway.state) == Startup()
    assert Gateway(gateway.home.parent).outcome() == INTERRUPTED


def test_manual_edit_cancels_the_rollback_of_an_offline_change(tmp_path: Path) -> None:
    pending = TransactionState(by="anna", why="", files=(), applied_ms=1, confirm_s=5)
    record = TransactionRecord(RealFileSystem(), tmp_path / "state")
    record.files.replace(tmp_path, {"gateway.yaml": NEW}, pending.about())
    record.save_restart(pending)
    (tmp_path / "gateway.yaml").write_bytes(b"broken")
    assert prepare_start(tmp_path / "state") == Startup()
    assert (record.files.pending(), (tmp_path / "gateway.yaml").read_bytes()) == (None, b"broken")


@pytest.mark.integration
@pytest.mark.parametrize("ending", ["keep", "roll back", "failed start"])
def test_a_power_cut_at_any_step_leaves_all_old_or_all_new_files(tmp_path: Path, ending: str) -> None:
    names = ("gateway.yaml", "more.yaml")
    for step in range(1, 100):
        config_dir, state = tmp_path / f"config-{step}", tmp_path / f"state-{step}"
        config_dir.mkdir()
        state.mkdir()
        for name in names:
            (config_dir / name).write_bytes(OLD)
        filesystem = DyingFileSystem(step)
        record = TransactionRecord(filesystem, state)
        pending = TransactionState(by="erik", why="", files=names, applied_ms=1, confirm_s=5, baseline=b"{}")
        with contextlib.suppress(PowerCut):
            record.files.replace(config_dir, dict.fromkeys(names, NEW), pending.about())
            record.save_restart(pending)
            prepare_start(state, filesystem)
            if ending == "failed start":
                prepare_start(state, filesystem)
            else:
                record.clear_restart()
                record.commit() if ending == "keep" else record.roll_back("a test")
        startup = prepare_start(state)
        contents = {(config_dir / name).read_bytes() for name in names}
        assert contents == {NEW} if startup.trial else len(contents) == 1
        if filesystem.left > 0:
            assert (startup, contents) == (Startup(), {NEW if ending == "keep" else OLD})
            return
    pytest.fail("the sequence never ended")
