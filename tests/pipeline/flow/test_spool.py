"""`durability: spill`: records that are acknowledged in time are never written; all others are written in
order.
"""

from __future__ import annotations

from gateway.core.batch import Batch
from gateway.core.point import Priority
from gateway.pipeline.flow.outboxes.outbox import Replay
from gateway.pipeline.flow.outboxes.spool import SPILL_AFTER_NS, Spool
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.pipeline.flow.outbox_rig import SpillSetup, positions
from tests.pipeline.journal.support import LAYOUT, Bench, N, numbers, read_all

S = Priority.SPILLED


def spilled_positions(bench: Bench) -> list[tuple[int, int]]:
    bench.journal.commit()
    return numbers(read_all(bench.journal.reader(S, (0, 0))))


def test_records_acknowledged_in_time_cause_no_write_or_sync() -> None:
    setup = SpillSetup(Replay())
    setup.outbox.online()
    journal, disk = setup.bench.journal, setup.disk
    for iteration in range(50):
        setup.offer()
        entry = setup.outbox.take()
        assert entry is not None
        entry.acknowledge()
        setup.bench.clock.now_ns += SPILL_AFTER_NS // 2
        setup.spool.spill_late()
        journal.maintain()
        journal.commit()
        if iteration == 2:
            syncs = disk.syncs
    assert disk.syncs == syncs  # cursors that refer to nothing on disk are not saved
    assert spilled_positions(setup.bench) == []
    assert (setup.spool.writes_avoided, setup.spool.spilled, len(setup.spool), setup.spool.bytes) == (
        50,
        0,
        0,
        0,
    )


def test_late_records_of_all_rules_are_written_in_sequence_order() -> None:
    setup = SpillSetup(Replay())
    setup.outbox.online()
    for _ in range(4):
        setup.offer(stream="b")
        setup.offer()
    first = setup.outbox.take()
    assert first is not None
    first.acknowledge()  # the second record offered; it need not be written
    setup.bench.clock.now_ns += SPILL_AFTER_NS
    setup.offer()  # too recent to spill
    setup.spool.spill_late()
    assert spilled_positions(setup.bench) == [(1, seq) for seq in (1, 3, 4, 5, 6, 7, 8)]
    assert len(setup.spool) == 1
    assert positions(setup.drain()) == [4, 6, 8, 9]


def test_receipt_is_committed_by_acknowledgement_or_by_disk_write() -> None:
    setup = SpillSetup(Replay())
    events: list[str] = []
    setup.outbox.online()
    setup.offer()
    first = setup.receipt
    first.on_commit(lambda: events.append("acknowledged"))
    setup.offer()
    second = setup.receipt
    second.on_commit(lambda: events.append("on disk"))
    entry = setup.outbox.take()
    assert entry is not None
    assert not first.is_committed()
    entry.acknowledge()
    assert first.is_committed()
    setup.spool.spill()
    assert events == ["acknowledged"]
    setup.bench.journal.commit()
    assert second.is_committed()
    assert events == ["acknowledged", "on disk"]


def test_spilling_bounds_memory() -> None:
    setup = SpillSetup(Replay())
    for _ in range(200):
        setup.offer()
    assert setup.spool.bytes <= setup.spool.max_bytes
    assert setup.spool.spilled >= 150
    (level,) = setup.spool.levels()
    assert (level.depth, level.limit, level.lost) == (setup.spool.bytes, 20_000, setup.spool.spilled)
    assert positions(setup.drain()) == list(range(1, 201))


def test_a_crash_at_every_operation_loses_only_what_was_in_memory() -> None:
    lost_in_memory = 0
    for crash_at in range(1, 60):
        disk = FaultyFileSystem(3)
        disk.crash_at = crash_at
        promised: set[tuple[int, int]] = set()
        acknowledged: set[tuple[int, int]] = set()
        offered: set[tuple[int, int]] = set()
        try:
            simulate_run(disk, promised, acknowledged, offered)
        except Crash:
            disk = disk.after_crash(crash_at)
        else:
            assert crash_at > 20
            break
        bench = Bench(disk, lanes=(N, S))
        recovered = set(numbers(bench.backlog(bench.cursor("s", lane=S))))
        assert recovered <= offered
        assert promised <= recovered | acknowledged
        lost_in_memory += len(offered - recovered - acknowledged)
    assert lost_in_memory > 0  # `spill` can lose these records, unlike `always`


def simulate_run(
    disk: FaultyFileSystem,
    promised: set[tuple[int, int]],
    acknowledged: set[tuple[int, int]],
    offered: set[tuple[int, int]],
) -> None:
    """Simulate one run.

    Every third record is acknowledged immediately, and late records spill after every fourth.
    """
    bench = Bench(disk, lanes=(N, S))
    cursor = bench.cursor("s", lane=S)
    spool = Spool(
        append=lambda batch, stream: bench.journal.append(batch, lane=S, stream=stream),
        monotonic_ns=bench.clock.monotonic_ns,
        max_bytes=1 << 20,
    )
    after = (bench.journal.epoch, 0)
    for seq in range(1, 40):
        position = (bench.journal.epoch, seq)
        batch = Batch(layout=LAYOUT, values=(seq, position[0]), received_ns=0, epoch=position[0], seq=seq)
        receipt = spool.hold(batch, "a")
        offered.add(position)
        receipt.on_commit(lambda position=position: promised.add(position))
        if seq % 3 == 0:
            acknowledged.add(position)
            cursor.acknowledge(after, position)
            spool.on_acknowledged(position)
        after = position
        bench.clock.now_ns += SPILL_AFTER_NS // 4
        if seq % 4 == 0:
            spool.spill_late()
        bench.journal.maintain()
        bench.journal.commit()
    spool.spill()
    bench.journal.close()


def test_a_new_outbox_sends_the_records_that_were_only_in_memory() -> None:
    setup = SpillSetup(Replay())
    for _ in range(3):
        setup.offer()
    setup.replace_outbox()
    assert not setup.spool.spilled
    assert positions(setup.drain()) == [1, 2, 3]
