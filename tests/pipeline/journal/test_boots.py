"""Timestamps on a machine without a battery-backed clock are marked uncertain, and corrected once the clock
is set.
"""

from __future__ import annotations

import pytest

from gateway.core.batch import Batch
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, DATED_LATER, UNCERTAIN
from gateway.pipeline.flow.times.unsynchronised import mark
from gateway.pipeline.journal.boots import BOOTS_MAX, Boot, Boots
from gateway.pipeline.journal.cursor import OverflowPolicy
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.journal.support import DAY_NS, LAYOUT, SECOND_NS, Bench, ManualClock, N, read_all
from tests.support.declared_limits import reaches

UNSYNCHRONISED = UNCERTAIN | CLOCK_NOT_SYNCHRONISED
DATED = UNCERTAIN | DATED_LATER
TRUE_NS = 1_750_000_000 * SECOND_NS  # the true time at monotonic time 0


class Clock(ManualClock):
    """A clock that starts in 1970 and is set later."""

    def __init__(self, monotonic_ns: int = 0) -> None:
        super().__init__(monotonic_ns, 0)
        self.is_set = False

    def wall_ns(self) -> int:
        return self.now_ns + TRUE_NS if self.is_set else self.now_ns

    def is_synchronised(self) -> bool:
        return self.is_set


def put(bench: Bench, source: int | tuple[int | None, ...] | None = None) -> None:
    bench.seq += 1
    clock = bench.clock
    clock.now_ns += SECOND_NS
    batch = Batch(
        layout=LAYOUT,
        values=(bench.seq, bench.journal.epoch),
        received_ns=clock.wall_ns(),
        monotonic_ns=clock.now_ns,
        source_time_ns=source,
        epoch=bench.journal.epoch,
        seq=bench.seq,
    )
    if not clock.is_synchronised():
        mark(batch)
    bench.journal.append(batch, lane=N, stream="a")
    bench.journal.commit()


def read(bench: Bench) -> list[Batch]:
    return [record.batch for record in read_all(bench.journal.reader(N, (0, 0)))]


def test_records_from_before_the_clock_was_set_are_dated_on_read() -> None:
    clock = Clock()
    bench = Bench(FaultyFileSystem(), clock=clock)
    for _ in range(3):
        put(bench)
    bench.journal.maintain()
    assert [(batch.time_quality, batch.dated_ns) for batch in read(bench)] == [(UNSYNCHRONISED, None)] * 3
    clock.is_set = True
    bench.journal.maintain()
    put(bench)
    batches = read(bench)
    assert [batch.dated_ns for batch in batches[:3]] == [TRUE_NS + n * SECOND_NS for n in (1, 2, 3)]
    assert [batch.received_ns for batch in batches[:3]] == [n * SECOND_NS for n in (1, 2, 3)]  # unchanged
    assert [batch.time_quality for batch in batches] == [DATED] * 3 + [0]


@pytest.mark.parametrize("is_closed", [True, False])
def test_time_correction_survives_a_restart_and_a_reboot(is_closed: bool) -> None:
    clock = Clock()
    first = Bench(FaultyFileSystem(), clock=clock)
    put(first)
    if is_closed:
        first.journal.close()
    second = Bench(first.disk, clock=clock)  # the same boot
    put(second)
    clock.is_set = True
    second.journal.maintain()
    second.journal.commit()
    if is_closed:
        second.journal.close()
    third = Bench(second.disk, clock=Clock(), boot_id="boot-2")
    put(third)
    batches = read(third)
    assert [batch.dated_ns for batch in batches] == [TRUE_NS + SECOND_NS, TRUE_NS + 2 * SECOND_NS, None]
    assert batches[2].time_quality == UNSYNCHRONISED  # from another boot, whose true time is unknown


def test_only_gateway_timestamps_are_marked_and_corrected() -> None:
    clock = Clock()
    bench = Bench(FaultyFileSystem(), clock=clock)
    put(bench, source=7)
    put(bench, source=(7, None))
    clock.is_set = True
    bench.journal.maintain()
    device, mixed = read(bench)
    assert (device.time_quality, device.dated_ns) == (0, None)
    assert (mixed.time_quality, mixed.dated_ns) == ((0, DATED), TRUE_NS + 2 * SECOND_NS)
    assert mixed.source_time_ns == (7, None)


@reaches("gateway.pipeline.journal.boots.BOOTS_MAX")
def test_boots_are_bounded_and_the_first_anchor_counts() -> None:
    boots = Boots()
    for number in range(1, BOOTS_MAX + 10):
        boots.start_epoch(f"b{number}", number)
    assert len(boots.known) == BOOTS_MAX
    last = f"b{BOOTS_MAX + 9}"
    boots.anchor(last, monotonic_ns=5, wall_ns=100)
    boots.anchor(last, monotonic_ns=5, wall_ns=999)
    assert boots.known[-1] == Boot(last, BOOTS_MAX + 9, BOOTS_MAX + 9, 5, 100)
    boots.merge([Boot(last, BOOTS_MAX + 10, BOOTS_MAX + 12)])
    assert boots.known[-1] == Boot(last, BOOTS_MAX + 9, BOOTS_MAX + 12, 5, 100)


@pytest.mark.parametrize("step_ns", [DAY_NS, -DAY_NS, -ManualClock().now_wall_ns])
@pytest.mark.parametrize("full", list(OverflowPolicy))
def test_no_step_of_the_clock_deletes_or_reorders_anything(step_ns: int, full: OverflowPolicy) -> None:
    bench = Bench(FaultyFileSystem())
    cursor = bench.cursor(keep_ns=3600 * SECOND_NS, full=full)
    for second in range(120):
        bench.put(1)
        bench.clock.now_ns += SECOND_NS
        bench.clock.now_wall_ns += SECOND_NS + (step_ns if second == 60 else 0)
        bench.journal.maintain()
    records = bench.backlog(cursor)
    assert [record.position for record in records] == [(1, seq) for seq in range(1, 121)]
    assert (cursor.dropped, cursor.thinned) == (0, 0)
    bench.journal.close()
    reopened = Bench(bench.disk, clock=bench.clock)
    assert len(reopened.backlog(reopened.cursor(keep_ns=3600 * SECOND_NS, full=full))) == 120
