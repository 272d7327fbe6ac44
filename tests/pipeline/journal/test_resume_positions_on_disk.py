"""A resume position is never ahead of its batches, and survives the deletion of their segments."""

import threading
from contextlib import suppress

import pytest

from gateway.pipeline.journal.lanes import lane_positions
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.pipeline.journal.support import Bench, N, read_all
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds


def put(bench, committed):
    bench.append()
    group = bench.journal.append_positions({"block": b"%d" % bench.seq})
    group.on_commit(lambda seq=bench.seq: committed.append(seq))


@seeds(2, of=4)
def test_power_cut_at_every_operation(seed):
    for operation in range(1, 1000):
        disk, committed = FaultyFileSystem(seed), [0]
        disk.crash_at = operation
        with suppress(Crash):
            bench = Bench(disk)
            bench.cursor()
            for _ in range(8):
                for _ in range(6):
                    put(bench, committed)
                bench.journal.commit()
            assert operation > 20
            return
        for _ in range(2):  # the second start must not revive a position that the first has rejected
            disk = disk.after_crash(operation)
            journal = Bench(disk).journal
            position = int(journal.positions.get("block", b"0"))
            stored = {record.position[1] for record in read_all(journal.reader(N, (0, 0)))}
            assert position >= committed[-1]
            assert stored.issuperset(range(1, position + 1))
            journal.commit()
    pytest.fail("the scenario does not end")


@reaches("gateway.pipeline.journal.lanes.lane_positions.POSITIONS_MAX")
def test_positions_outlive_their_segments_up_to_a_limit(monkeypatch):
    monkeypatch.setattr(lane_positions, "POSITIONS_MAX", 2)
    bench = Bench(disk := FaultyFileSystem())
    for key in "abac":
        bench.journal.append_positions({key: key.encode()})
    first = bench.journal.segments(N)[0]
    bench.put(200)
    bench.journal.maintain()
    assert first not in bench.journal.segments(N)
    bench.journal.close()
    assert Bench(disk).journal.positions == {"a": b"a", "c": b"c"}


def test_the_writer_cannot_commit_between_a_batch_and_its_position():
    bench = Bench(FaultyFileSystem())
    writer = threading.Thread(target=bench.journal.commit)
    with bench.journal.commit_lock():
        group = bench.append()
        writer.start()
        writer.join(0.05)
        assert bench.journal.append_positions({"block": b"1"}) is group
    writer.join()
    assert group.is_committed()
