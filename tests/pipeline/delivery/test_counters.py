"""Calculated counters over restarts and reloads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.delivery.counters import SAVE_EVERY_NS, CounterKeeper
from gateway.pipeline.flow.counters import FILE, Count, CounterFile
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.plan.virtual_rig import Plant

TAGS = (
    "energy: {expr: prev + pump-1/u * dt, start: 100}",
    "seen: {expr: prev or pump-1/on, start: false, result: bool}",
)


class Restarted:
    """A plant whose counters are kept in a directory."""

    def __init__(self, folder: Path, *tags: str) -> None:
        self.plant = Plant(folder, *(tags or TAGS))
        self.tasks: list[Coroutine[Any, Any, None]] = []
        self.keeper = CounterKeeper(
            CounterFile(RealFileSystem(), folder),
            clock=self.plant.clock,
            run_in_thread=self.run,
            launch=lambda _name, work: self.tasks.append(work),
        )
        self.plant.hub.derive(self.plant.compiled.virtual, self.keeper.read())

    async def run(self, work: Callable[[], None]) -> None:
        work()

    def read(self, value: int, *, is_on: bool = False) -> None:
        self.plant.clock.now_ns += S
        self.plant.read("pump-1", value, 1, is_on)

    def close(self) -> None:
        asyncio.run(self.keeper.close(self.plant.hub.counts))


def test_they_go_on_where_they_were(tmp_path: Path) -> None:
    first = Restarted(tmp_path)
    for value in (1, 2, 3):
        first.read(value, is_on=value == 2)
    assert first.plant.shown("hall/energy") == (105.0, 0)
    first.close()
    second = Restarted(tmp_path)
    second.read(50)  # what passed meanwhile is not in it
    assert second.plant.shown("hall/energy") == (105.0, 0)
    assert second.plant.shown("hall/seen") == (True, 0)
    second.read(7)
    second.close()
    third = Restarted(tmp_path)
    third.close()  # nothing was read: nothing is forgotten
    changed = Restarted(tmp_path, TAGS[0].replace("100", "7"), TAGS[1])
    changed.read(1)
    assert changed.plant.shown("hall/energy") == (7.0, 0)
    again = Restarted(tmp_path)
    again.read(1)
    assert again.plant.shown("hall/energy") == (112.0, 0)


def test_they_are_kept_each_minute_and_only_where_they_changed(tmp_path: Path) -> None:
    made = Restarted(tmp_path)
    made.read(1)
    made.keeper.maintain(made.plant.hub.counts)
    assert not made.tasks
    made.plant.clock.now_ns += SAVE_EVERY_NS
    made.keeper.maintain(made.plant.hub.counts)
    asyncio.run(made.tasks.pop())
    written = (tmp_path / FILE).stat()
    made.plant.clock.now_ns += SAVE_EVERY_NS
    made.keeper.maintain(made.plant.hub.counts)
    asyncio.run(made.tasks.pop())
    assert (tmp_path / FILE).stat() == written
    killed = Restarted(tmp_path)
    killed.read(1)
    assert killed.plant.shown("hall/energy") == (100.0, 0)


def test_others_go_first_while_much_is_gathered(tmp_path: Path) -> None:
    """Tags over time work out then what they know: together that would hold all else up."""
    made = Restarted(tmp_path, *(f"n{number}: {{expr: prev + pump-1/u, start: 0}}" for number in range(20)))
    made.read(1)
    made.plant.clock.now_ns += SAVE_EVERY_NS
    turns = [0]

    def slow(counts: Iterable[Count]) -> Iterator[Count]:
        for one in counts:
            made.plant.clock.now_ns += 3_000_000
            yield one

    async def go() -> None:
        made.plant.hub.counts = partial(slow, made.plant.hub.counts())  # type: ignore[method-assign]  # slower
        made.keeper.maintain(made.plant.hub.counts)
        saving = asyncio.ensure_future(made.tasks.pop())
        while not saving.done():
            turns[0] += 1
            await asyncio.sleep(0)

    asyncio.run(go())
    assert turns[0] > 20
    assert len(made.keeper.read()) == 20
    made.plant.clock.now_ns += SAVE_EVERY_NS // 2  # it worked for 60 ms, which is a 1000th of a minute
    made.keeper.maintain(made.plant.hub.counts)
    assert not made.tasks
    made.plant.clock.now_ns += SAVE_EVERY_NS // 2
    made.keeper.maintain(made.plant.hub.counts)
    made.tasks.pop().close()


def test_what_takes_long_to_gather_is_written_seldom(tmp_path: Path) -> None:
    made = Restarted(tmp_path)
    made.read(1)
    made.plant.clock.now_ns += SAVE_EVERY_NS

    def slow() -> Iterator[Count]:
        for number in range(100):
            made.plant.clock.now_ns += 10_000_000
            yield Count(f"hall/n{number}", "", number)

    async def at_once(_seconds: float) -> None:
        pass

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio, "sleep", at_once)
        made.keeper.maintain(slow)
        asyncio.run(made.tasks.pop())
    made.plant.clock.now_ns += 990 * S
    made.keeper.maintain(slow)
    assert not made.tasks, "it worked for a second"
    made.plant.clock.now_ns += 20 * S
    made.keeper.maintain(slow)
    made.tasks.pop().close()


def test_a_disk_that_takes_nothing_is_logged_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    made = Restarted(tmp_path)
    (tmp_path / FILE).mkdir()
    for number in range(3):
        made.plant.clock.now_ns += SAVE_EVERY_NS
        made.keeper.maintain(lambda number=number: [Count("hall/n", "", number)])
        asyncio.run(made.tasks.pop())
    assert caplog.text.count("not kept for a restart") == 1


def test_what_is_damaged_is_said_and_begins_anew(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / FILE).write_bytes(b"torn")
    made = Restarted(tmp_path)
    made.read(1)
    assert made.plant.shown("hall/energy") == (100.0, 0)
    assert "calculated counters begin anew" in caplog.text


def test_a_reload_that_brings_more_tags_for_a_pattern_takes_nothing_from_a_counter(tmp_path: Path) -> None:
    tag = "energy: {expr: prev + sum(*/u) * dt, start: 0}"
    plant = Plant(tmp_path, tag)
    for _ in range(2):
        plant.clock.now_ns += S
        plant.read("pump-1", 3, 1, True)
        plant.read("pump-2", 4, 1)
    assert plant.shown("hall/energy") == (7.0, 0)
    plant.reload(tag, "u: {expr: pump-1/u}")
    plant.clock.now_ns += S
    plant.read("pump-1", 3, 1, True)
    assert plant.shown("hall/energy") == (17.0, 0)


def test_a_rare_change_is_saved_at_once_but_not_during_another_save(tmp_path: Path) -> None:
    made = Restarted(tmp_path)
    made.read(1)
    made.keeper.save_soon(SAVE_EVERY_NS)
    made.keeper.maintain(made.plant.hub.counts)
    assert not made.tasks
    for _ in range(2):
        made.keeper.save_soon(15 * SAVE_EVERY_NS)
        made.keeper.maintain(made.plant.hub.counts)
    asyncio.run(made.tasks.pop())
    assert not made.tasks
    assert (tmp_path / FILE).exists()
    made.keeper.maintain(made.plant.hub.counts)
    asyncio.run(made.tasks.pop())  # the second request
    made.keeper.maintain(made.plant.hub.counts)
    assert not made.tasks
