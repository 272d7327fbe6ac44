"""A dead device stays dead, and its calculated values wait for its return, also across restarts."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from gateway.core.quality import BAD, PARTIAL, STALE, UNCERTAIN
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.unsaved_files import UnsavedFiles
from gateway.kit.mqtt.wire.packets import Pingresp
from gateway.uplink.sparkplug import deferred
from gateway.uplink.sparkplug.dead_store import DeadDeviceStore
from tests.support.virtual_time import run
from tests.uplink.sparkplug.uplink_rig import PUMP, UplinkRig, summarise


async def run_inline(work: Callable[[], object]) -> object:
    return work()


@contextlib.asynccontextmanager
async def running_uplink(state: Path) -> AsyncIterator[UplinkRig]:
    """Run an uplink with its state in a directory, and stop it abruptly."""
    async with asyncio.TaskGroup() as tasks:
        store = DeadDeviceStore(
            state / "sparkplug" / "u",
            filesystem=RealFileSystem(),
            run_in_thread=run_inline,
            launch=lambda _name, coroutine: tasks.create_task(coroutine),
        )
        stage = UplinkRig(in_flight_max=10, store=store)
        task = tasks.create_task(stage.uplink.run())
        await asyncio.sleep(0)
        yield stage
        task.cancel()


async def after(stage: UplinkRig, seconds: int) -> list[str]:
    """Wait for `seconds`, and return the device messages sent meanwhile."""
    await asyncio.sleep(seconds + 0.001)
    return [message for message in summarise(stage.out()) if message.startswith("D")]


async def kill_pump(stage: UplinkRig) -> None:
    stage.connect()
    stage.plant.gone.add("pump")
    assert await after(stage, 1) == ["DDEATH pump"]
    stage.outbox.put(1, text="stale", quality=UNCERTAIN | STALE)
    assert summarise(stage.send()) == []
    stage.plant.calculated.add(PUMP)
    stage.outbox.put(2, text="mean")
    stage.outbox.put(3, quality=BAD | PARTIAL)
    assert summarise(stage.send()) == []
    assert stage.outbox.acknowledged == [3]


RETURN = ["DBIRTH pump", "DDATA pump stale old", "DDATA pump mean old"]


def test_values_wait_across_restarts_until_their_delivery_is_confirmed(tmp_path: Path) -> None:
    async def main() -> None:
        async with running_uplink(tmp_path) as stage:
            await kill_pump(stage)
            assert await after(stage, 1) == []
            assert stage.outbox.acknowledged == [3, 1, 2]
            stage.lose()
            assert summarise(stage.connect()) == ["NBIRTH", "DBIRTH valve"]
        async with running_uplink(tmp_path) as stage:
            stage.plant.silent.add("pump")  # its driver has not timed out yet
            stage.plant.calculated.add(PUMP)
            assert summarise(stage.connect()) == ["NBIRTH", "DBIRTH valve"]
            stage.outbox.put(2, text="mean", stored=True)  # the cursor was not saved
            assert await after(stage, 5) == []
            stage.plant.silent.clear()
            assert await after(stage, 1) == RETURN
            stage.lose()
            assert summarise(stage.connect()) == ["NBIRTH", "DBIRTH pump", "DBIRTH valve"]
            assert await after(stage, 1) == RETURN[1:]
            for _ in range(3):
                await after(stage, 11)
                stage.receive(Pingresp())
        async with running_uplink(tmp_path) as stage:
            stage.plant.silent.add("pump")
            assert summarise(stage.connect()) == ["NBIRTH", "DBIRTH pump", "DBIRTH valve"]
            assert await after(stage, 2) == []

    run(main())


def test_only_a_reading_from_after_the_death_causes_a_birth(tmp_path: Path) -> None:
    async def main() -> None:
        async with running_uplink(tmp_path) as stage:
            stage.connect()
            stage.plant.at = (1, 5)
            stage.plant.gone.add("pump")
            assert await after(stage, 1) == ["DDEATH pump"]
            stage.outbox.put(5, stored=True)
            assert summarise(stage.send()) == []
            stage.outbox.put(6, stored=True)
            assert summarise(stage.send())[0] == "DBIRTH pump"

    run(main())


def test_the_last_readings_are_sent_before_the_death(tmp_path: Path) -> None:
    async def main() -> None:
        async with running_uplink(tmp_path) as stage:
            stage.connect()
            stage.plant.at = (1, 5)
            stage.plant.gone.add("pump")
            stage.outbox.put(5, text="last")
            assert await after(stage, 2) == ["DDATA pump last", "DDEATH pump"]

    run(main())


def test_a_full_queue_is_delivered(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deferred, "DEFERRED_MAX", 2)

    async def main() -> None:
        async with running_uplink(tmp_path) as stage:
            await kill_pump(stage)
            assert await after(stage, 3) == [*RETURN, "DDEATH pump"]

    run(main())


def test_the_journal_keeps_values_that_cannot_be_saved(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with running_uplink(tmp_path) as stage:
            (tmp_path / "sparkplug").touch()
            await kill_pump(stage)
            await after(stage, 10)
            assert stage.outbox.acknowledged == [3]
            (tmp_path / "sparkplug").unlink()
            await after(stage, 10)
            assert stage.outbox.acknowledged == [3, 1, 2]

    run(main())
    assert caplog.text.count("cannot save") == 1


def test_a_reload_does_not_take_unsaved_values_for_saved(tmp_path: Path) -> None:
    async def main() -> None:
        (tmp_path / "sparkplug" / "u.deferred.new").mkdir(parents=True)
        async with running_uplink(tmp_path) as stage:
            await kill_pump(stage)
            await after(stage, 10)
        async with running_uplink(tmp_path) as stage:
            stage.plant.gone.add("pump")
            stage.connect()
            stage.outbox.put(1, text="stale", quality=UNCERTAIN | STALE)
            stage.send()
            await after(stage, 10)
            assert stage.outbox.acknowledged == []

    with UnsavedFiles().collecting():
        run(main())


def test_a_connection_that_opens_without_a_response_causes_no_birth(tmp_path: Path) -> None:
    async def main() -> None:
        async with running_uplink(tmp_path) as stage:
            stage.connect()
            stage.plant.gone.add("pump")
            stage.plant.silent.add("pump")
            assert await after(stage, 1) == ["DDEATH pump"]
            stage.plant.gone.clear()
            assert await after(stage, 5) == []
            stage.plant.silent.clear()
            assert await after(stage, 1) == ["DBIRTH pump"]

    run(main())
