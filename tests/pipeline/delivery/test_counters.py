"""Calculated counters across restarts and reloads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from gateway.core.quality import PARTIAL, UNCERTAIN
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.delivery.counters import SAVE_EVERY_NS, CounterStore
from gateway.pipeline.flow.calculated.counters import FILE, Count, CounterFile
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.plan.virtual_rig import ConfiguredHub

TAGS = (
    "energy: {expr: prev + pump-1/u * dt, start: 100}",
    "seen: {expr: prev or pump-1/on, start: false, result: bool}",
)


class Restarted:
    """A plant whose counters are stored in a directory."""

    def __init__(self, folder: Path, *tags: str) -> None:
        self.plant = ConfiguredHub(folder, *(tags or TAGS))
        self.tasks: list[Coroutine[Any, Any, None]] = []
        self.keeper = CounterStore(
            CounterFile(RealFileSystem(), folder),
            clock=self.plant.clock,
            run_in_thread=self.run,
            launch=lambda _name, work: self.tasks.append(work),
        )
        self.plant.hub._calculate(self.plant.compiled.virtual, self.keeper.read())

    async def run(self, work: Callable[[], None]) -> None:
        work()

    def read(self, value: int, *, is_on: bool = False) -> None:
        self.plant.clock.now_ns += S
        self.plant.read("pump-1", value, 1, is_on)

    def close(self) -> None:
        asyncio.run(self.keeper.close(self.plant.hub.counts))


def test_counters_resume_after_a_restart(tmp_path: Path) -> None:
    first = Restarted(tmp_path)
    for value in (1, 2, 3):
        first.read(value, is_on=value == 2)
    assert first.plant.current("hall/energy") == (105.0, 0)
    first.close()
    second = Restarted(tmp_path)
    second.read(50)  # the downtime is not counted
    assert second.plant.current("hall/energy") == (105.0, UNCERTAIN | PARTIAL)
    assert second.plant.current("hall/seen") == (True, 0)
    second.read(7)
    second.close()
    third = Restarted(tmp_path)
    third.close()  # nothing was read, and the stored counts must be kept
    changed = Restarted(tmp_path, TAGS[0].replace("100", "7"), TAGS[1])
    changed.read(1)
    assert changed.plant.current("hall/energy") == (7.0, 0)
    fourth = Restarted(tmp_path)
    fourth.read(1)
    assert fourth.plant.current("hall/energy") == (112.0, UNCERTAIN | PARTIAL)


def test_counters_are_saved_each_minute_and_only_if_changed(tmp_path: Path) -> None:
    rig = Restarted(tmp_path)
    rig.read(1)
    rig.keeper.maintain(rig.plant.hub.counts)
    assert not rig.tasks
    rig.plant.clock.now_ns += SAVE_EVERY_NS
    rig.keeper.maintain(rig.plant.hub.counts)
    asyncio.run(rig.tasks.pop())
    written = (tmp_path / FILE).stat()
    rig.plant.clock.now_ns += SAVE_EVERY_NS
    rig.keeper.maintain(rig.plant.hub.counts)
    asyncio.run(rig.tasks.pop())
    assert (tmp_path / FILE).stat() == written
    killed = Restarted(tmp_path)
    killed.read(0)
    killed.read(0)
    assert killed.plant.current("hall/energy") == (100.0, 0)


def test_collecting_many_counters_yields_to_other_tasks(tmp_path: Path) -> None:
    """Time-based tags compute their state during collection.

    Doing all of them at once would block the loop.
    """
    rig = Restarted(tmp_path, *(f"n{number}: {{expr: prev + pump-1/u, start: 0}}" for number in range(20)))
    rig.read(1)
    rig.plant.clock.now_ns += SAVE_EVERY_NS
    turns = [0]

    def slow(counts: Iterable[Count]) -> Iterator[Count]:
        for count in counts:
            rig.plant.clock.now_ns += 3_000_000
            yield count

    async def go() -> None:
        rig.plant.hub.counts = partial(slow, rig.plant.hub.counts())  # type: ignore[method-assign]  # slower
        rig.keeper.maintain(rig.plant.hub.counts)
        saving = asyncio.ensure_future(rig.tasks.pop())
        while not saving.done():
            turns[0] += 1
            await asyncio.sleep(0)

    asyncio.run(go())
    assert turns[0] > 20
    assert len(rig.keeper.read()) == 20
    rig.plant.clock.now_ns += SAVE_EVERY_NS // 2  # collection took 60 ms, which is a thousandth of a minute
    rig.keeper.maintain(rig.plant.hub.counts)
    assert not rig.tasks
    rig.plant.clock.now_ns += SAVE_EVERY_NS // 2
    rig.keeper.maintain(rig.plant.hub.counts)
    rig.tasks.pop().close()


def test_slow_collection_lengthens_the_save_interval(tmp_path: Path) -> None:
    rig = Restarted(tmp_path)
    rig.read(1)
    rig.plant.clock.now_ns += SAVE_EVERY_NS

    def slow() -> Iterator[Count]:
        for number in range(100):
            rig.plant.clock.now_ns += 10_000_000
            yield Count(f"hall/n{number}", "", number)

    async def at_once(_seconds: float) -> None:
        pass

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio, "sleep", at_once)
        rig.keeper.maintain(slow)
        asyncio.run(rig.tasks.pop())
    rig.plant.clock.now_ns += 990 * S
    rig.keeper.maintain(slow)
    assert not rig.tasks, "it worked for a second"
    rig.plant.clock.now_ns += 20 * S
    rig.keeper.maintain(slow)
    rig.tasks.pop().close()


def test_repeated_save_failure_is_logged_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    rig = Restarted(tmp_path)
    (tmp_path / FILE).mkdir()
    for number in range(3):
        rig.plant.clock.now_ns += SAVE_EVERY_NS
        rig.keeper.maintain(lambda number=number: [Count("hall/n", "", number)])
        asyncio.run(rig.tasks.pop())
    assert caplog.text.count("cannot save the calculated counters") == 1


def test_damaged_file_is_logged_and_counters_restart(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / FILE).write_bytes(b"torn")
    rig = Restarted(tmp_path)
    rig.read(1)
    assert rig.plant.current("hall/energy") == (100.0, 0)
    assert "cannot read the saved calculated counters: they restart" in caplog.text


def test_reload_that_adds_tags_to_a_pattern_keeps_the_count(tmp_path: Path) -> None:
    tag = "energy: {expr: prev + sum(*/u) * dt, start: 0}"
    plant = ConfiguredHub(tmp_path, tag)
    for _ in range(2):
        plant.clock.now_ns += S
        plant.read("pump-1", 3, 1, True)
        plant.read("pump-2", 4, 1)
    assert plant.current("hall/energy") == (7.0, 0)
    plant.reload(tag, "u: {expr: pump-1/u}")
    plant.clock.now_ns += S
    plant.read("pump-1", 3, 1, True)
    plant.read("pump-2", 4, 1)
    assert plant.current("hall/energy") == (17.0, 0)


def test_a_rare_change_is_saved_at_once_but_not_during_another_save(tmp_path: Path) -> None:
    rig = Restarted(tmp_path)
    rig.read(1)
    rig.keeper.save_soon(SAVE_EVERY_NS)
    rig.keeper.maintain(rig.plant.hub.counts)
    assert not rig.tasks
    for _ in range(2):
        rig.keeper.save_soon(15 * SAVE_EVERY_NS)
        rig.keeper.maintain(rig.plant.hub.counts)
    asyncio.run(rig.tasks.pop())
    assert not rig.tasks
    assert (tmp_path / FILE).exists()
    rig.keeper.maintain(rig.plant.hub.counts)
    asyncio.run(rig.tasks.pop())  # the second request
    rig.keeper.maintain(rig.plant.hub.counts)
    assert not rig.tasks
