"""The journal of a running gateway: values in memory are written to disk on shutdown, or when
memory is low.
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.environment import Environment
from gateway.config.load import load
from gateway.config.site import Site
from gateway.core.batch import Batch
from gateway.core.errors import StorageError
from gateway.core.point import Layout, Priority
from gateway.core.probation import Probation
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.journal.inspection import inspect_journal, journal_directory
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.subscriptions import stream_name
from gateway.runtime.store import LOW_MEMORY_BYTES, Store

CONFIG = """
version: 1
gateway: {name: g}
links: {hall: {driver: modbus, host: "127.0.0.1:502"}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1:1883"}}
devices: {d: {link: hall, unit: 1, tags: {t: {at: "hr:1", type: int16}}}}
publish: [{uplink: cloud, topic: "x/{device}", buffer: {durability: spill}}]
"""


def fail(error: BaseException) -> None:
    raise AssertionError(error)


class Run:
    """A store with unacknowledged values."""

    def __init__(self, folder: Path, more: str = "") -> None:
        (folder / "gateway.yaml").write_text(CONFIG + more)
        self.state = folder / "state"
        self.site: Site = load(folder, kinds())
        self.layouts: tuple[Layout, ...] = tuple(compile_site(self.site).layouts)
        self.store = Store(
            self.site,
            state=self.state,
            clock=SystemClock(),
            notify=lambda call, *arguments: call(*arguments),
            fail=fail,
            live_only=lambda: fail(RuntimeError("no disk")),
        )
        self.store.open(self.layouts)
        for seq in (1, 2, 3):
            batch = Batch(
                layout=self.layouts[0], values=(seq,), received_ns=seq, epoch=self.store.epoch, seq=seq
            )
            self.store.append([(batch, stream_name(self.site.publish[0]))], lane=Priority.SPILLED)

    def on_disk(self) -> list[object]:
        filesystem = RealFileSystem()
        views = inspect_journal(journal_directory(self.state), filesystem)
        return [record.batch.values[0] for view in views for record in view.records(filesystem)]


@pytest.fixture
def run(tmp_path: Path) -> Run:
    return Run(tmp_path)


def test_a_start_on_probation_makes_room_for_the_existing_backlog(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(CONFIG)
    site, lane = load(tmp_path, kinds()), Priority.NORMAL
    layouts = compile_site(site).layouts

    def start(probation: Probation) -> Store:
        store = Store(
            site,
            state=tmp_path / "state",
            clock=SystemClock(),
            notify=lambda call, *arguments: call(*arguments),
            fail=fail,
            live_only=lambda: None,
            probation=probation,
        )
        store.open(layouts)
        return store

    with closing(start(Probation())) as store:
        limit = store._settings.lane_limit(lane)
        store.journal.cursor(
            "s", lane=lane, streams=frozenset("s"), keep_ns=10**15, max_bytes=limit, full=OverflowPolicy.BLOCK
        )
        store.append(
            [(Batch(layout=layouts[0], values=(1,), received_ns=1, epoch=store.epoch, seq=1), "s")], lane=lane
        )
    with closing(start(Probation(is_active=True))) as store:
        assert store._settings.lane_limit(lane) > limit
        store.probation.end()
        assert store._settings.lane_limit(lane) == limit


def test_stop_writes_values_that_were_only_in_memory(run: Run) -> None:
    assert run.store.spool is not None
    assert len(run.store.spool) == 3
    assert run.on_disk() == []
    run.store.close()
    assert run.on_disk() == [1, 2, 3]


def test_values_that_are_only_in_memory_are_not_reported_as_committed(run: Run) -> None:
    store, epoch = run.store, run.store.epoch
    assert store.spool is not None
    assert store.committed() == (epoch, 0)
    store.spool.on_acknowledged((epoch, 2))
    assert store.committed() == (epoch, 0)
    store.spool.on_acknowledged((epoch, 1))
    assert store.committed() == (epoch, 2)
    store.close()
    assert run.on_disk() == [3]


def test_low_memory_spills_immediately(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    available = [LOW_MEMORY_BYTES]

    class SmallMachine(Environment):
        def available_memory_bytes(self) -> int:
            return available[0]

    with SmallMachine().as_current():
        run = Run(tmp_path)
    spool = run.store.spool
    assert spool is not None
    run.store.maintain()
    assert len(spool) == 3
    available[0] = LOW_MEMORY_BYTES - 1
    run.store.maintain()
    run.store.maintain()
    assert len(spool) == 0
    assert [record.message for record in caplog.records] == [
        "low memory: writing values of rules with durability: spill to disk"
    ]
    run.store.close()
    assert run.on_disk() == [1, 2, 3]


@pytest.mark.parametrize(("more", "is_written"), [("", False), ("journal: {spill_memory: 1MB}\n", True)])
def test_values_beyond_spill_memory_go_to_disk(tmp_path: Path, more: str, is_written: bool) -> None:
    run = Run(tmp_path, more)
    store, stream = run.store, stream_name(run.site.publish[0])
    with closing(store):
        for seq in range(4, 2000):  # about 1.3 MB
            batch = Batch(layout=run.layouts[0], values=(seq,), received_ns=seq, epoch=store.epoch, seq=seq)
            store.append([(batch, stream)], lane=Priority.SPILLED)
        assert store.spool is not None
        for seq in range(1, 2000):  # the receiver has them all, so the stop writes no more
            store.spool.on_acknowledged((store.epoch, seq))
    assert run.on_disk()[:1500] == (list(range(1, 1501)) if is_written else [])


def test_state_directory_is_locked_even_if_the_journal_is_elsewhere(run: Run) -> None:
    folder = run.state.parent
    elsewhere = f"journal: {{directory: {folder / 'elsewhere'}}}\n"
    with pytest.raises(StorageError, match="state"):
        Run(folder, elsewhere)
    run.store.close()
    Run(folder, elsewhere).store.close()


def test_receipt_of_several_records_in_memory_waits_for_all_of_them(run: Run) -> None:
    store, epoch = run.store, run.store.epoch
    assert store.spool is not None
    layout = Layout(device="d", scan="s", points=[])
    batches = [(Batch(layout=layout, values=(), received_ns=1, epoch=epoch, seq=seq), "a") for seq in (4, 5)]
    receipt = store.append(batches, lane=Priority.SPILLED)
    store.spool.on_acknowledged((epoch, 5))
    assert not receipt.is_committed()
    store.spool.on_acknowledged((epoch, 4))
    assert receipt.is_committed()
    store.close()
