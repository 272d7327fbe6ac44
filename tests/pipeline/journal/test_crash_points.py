"""Cut the power at every disk operation of the production code, and check that nothing committed is lost."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable

import msgspec
import pytest

from gateway.disk.block import Compression
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.disk.salts import salts as salts  # noqa: PLC0414 - a fixture
from tests.pipeline.journal.support import (
    DAY_NS,
    SECOND_NS,
    SMALL,
    Bench,
    ManualClock,
    N,
    numbers,
    read_all,
    rewritten,
)
from tests.support.seeds import seeds

Seen = set[tuple[int, int]]


class Scenario:
    """The externally observed state of all runs on one disk."""

    def __init__(self, settings: JournalSettings = SMALL) -> None:
        self.settings = settings
        self.accepted: Seen = set()
        self.committed: Seen = set()
        self.acknowledged: Seen = set()
        self.epochs: list[int] = []
        self.where: Counter[str] = Counter()

    def run(self, disk: FaultyFileSystem, seed: int, rounds: int) -> None:
        """Simulate one run: deliver, accept and acknowledge in an order given by the seed.

        May raise `Crash`.
        """
        chance = random.Random(seed)
        bench = Bench(disk, clock=ManualClock(seed * SECOND_NS), settings=self.settings)
        journal = bench.journal
        assert journal.epoch > max(self.epochs, default=0)
        self.epochs.append(journal.epoch)
        assert not [lane.missing for lane in bench.recovery.lanes if lane.missing or lane.unknown]
        cursor = journal.cursor(
            "c",
            lane=N,
            streams=frozenset("a"),
            keep_ns=DAY_NS,
            max_bytes=1 << 30,
            full=OverflowPolicy.DROP_OLDEST,
        )
        self.check(bench)
        reader = journal.reader(cursor, cursor.low)
        for _ in range(rounds):
            for _ in range(chance.randrange(1, 6)):
                receipt = bench.append(stream=(stream := chance.choice("aab")))
                position = journal.end(N)
                if stream == "a":
                    self.accepted.add(position)
                    receipt.on_commit(lambda position=position: self.committed.add(position))
            journal.commit()
            if chance.random() < 0.7:
                for record in reader.read(600, skip=cursor.ranges):
                    self.acknowledged.add(record.position)
                    cursor.acknowledge(record.after, record.position)
            bench.clock.now_ns += chance.randrange(2) * SECOND_NS
            journal.maintain()
            journal.commit()
        journal.close()

    def check(self, bench: Bench) -> None:
        """Check after a crash that all committed records are present, and no unknown ones."""
        cursor = bench.journal._lanes[N].cursors["c"]
        everything_there = {r.position for r in read_all(bench.journal.reader(N, (0, 0))) if r.stream == "a"}
        delivered = numbers(bench.backlog(cursor))
        assert delivered == sorted(set(delivered))
        assert cursor.waiting == len(delivered)
        assert set(delivered) <= self.accepted
        assert everything_there <= self.accepted
        missing = self.committed - self.acknowledged - set(delivered)
        assert not missing, missing
        skipped = {p for p in self.committed if cursor.is_acknowledged(p)} - self.acknowledged
        assert not skipped, skipped  # a cursor never covers more than was acknowledged
        assert cursor.low <= bench.journal.end(N)


def count_operations(seed: int, settings: JournalSettings, rounds: int) -> int:
    """Return the number of disk operations in one run of this seed without a crash."""
    disk = FaultyFileSystem(seed)
    Scenario(settings).run(disk, seed, rounds=rounds)
    return len(disk.operations)


ROUNDS = 20
PACKED = msgspec.structs.replace(SMALL, compression=Compression.ZSTD, segment_bytes=600)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("seed", "settings"),
    [
        (1, PACKED),
        *(
            pytest.param(*other, marks=pytest.mark.long)
            for other in [(1, SMALL), (2, SMALL), (3, SMALL), (2, PACKED)]
        ),
    ],
)
def test_a_crash_at_every_operation_loses_nothing_committed(
    seed: int, settings: JournalSettings, salts: Callable[[int], None]
) -> None:
    crash_counts: Counter[str] = Counter()
    rounds = ROUNDS if settings is SMALL else ROUNDS // 2  # small segments need fewer rounds
    salts(seed)
    for crash_at in range(1, count_operations(seed, settings, rounds) + 1):
        story, disk = Scenario(settings), FaultyFileSystem(seed)
        disk.crash_at = crash_at
        salts(seed)
        with pytest.raises(Crash):
            story.run(disk, seed, rounds=rounds)
        crash_counts[disk.operations[-1]] += 1
        disk = disk.after_crash(seed * 1000 + crash_at)
        story.run(disk, seed + 100, rounds=3)
        assert story.epochs == sorted(set(story.epochs))
    kinds = ("write", "sync", "create", "sync directory", "unlink")
    assert min(crash_counts[kind] for kind in kinds) > 0


class ThinningScenario:
    """An outage whose backlog fits on the disk only with thinning."""

    def __init__(self, disk: FaultyFileSystem, settings: JournalSettings) -> None:
        self.disk = disk
        self.settings = settings
        self.accepted: Seen = set()
        self.committed: Seen = set()

    def open(self) -> tuple[Bench, Cursor]:
        bench = Bench(self.disk, settings=self.settings)
        return bench, bench.cursor(full=OverflowPolicy.THIN, max_bytes=8000)

    def run(self, count: int) -> None:
        """Accept `count` records, one per second. May raise `Crash`."""
        bench, _ = self.open()
        for _ in range(count):
            receipt = bench.append()
            position = bench.journal.end(N)
            self.accepted.add(position)
            receipt.on_commit(lambda position=position: self.committed.add(position))
            bench.journal.commit()
            bench.clock.now_ns += SECOND_NS
            bench.journal.maintain()
            bench.journal.commit()
        bench.journal.close()

    def check(self) -> None:
        """Check that every committed value is present or counted as missing."""
        bench, cursor = self.open()
        assert not [lane.missing for lane in bench.recovery.lanes if lane.missing or lane.unknown]
        records = bench.backlog(cursor)
        positions = numbers(records)
        assert positions == sorted(set(positions))
        assert set(positions) <= self.accepted
        for column in (0, 1):
            seen = 0
            for record in records:
                missing = record.batch.missing
                seen += 1 + (missing[column] if isinstance(missing, tuple) else missing)
                promised = {position for position in self.committed if position <= record.position}
                accepted = {position for position in self.accepted if position <= record.position}
                assert len(promised) <= seen <= len(accepted)
        if self.committed:
            assert max(positions) >= max(self.committed)
        assert cursor.dropped == 0


THIN = msgspec.structs.replace(SMALL, segment_bytes=1600, cursor_save_ms=10_000)
THIN_PACKED = msgspec.structs.replace(THIN, compression=Compression.ZSTD)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("settings", "step"),
    [(THIN_PACKED, 5), *(pytest.param(each, 1, marks=pytest.mark.long) for each in (THIN, THIN_PACKED))],
)
def test_a_crash_at_every_operation_of_thinning_loses_nothing_uncounted(
    settings: JournalSettings, step: int, salts: Callable[[int], None]
) -> None:
    """With a `step`, only a sample of the writes and syncs is tried."""
    disk = FaultyFileSystem(5)
    salts(5)
    ThinningScenario(disk, settings).run(140)
    first = max(1, rewritten(disk)[0] - 30)
    crash_counts: Counter[str] = Counter()
    for crash_at in range(first, min(len(disk.operations), first + 160)):
        if crash_at % step and disk.operations[crash_at - 1] in {"write", "sync"}:
            continue
        story = ThinningScenario(FaultyFileSystem(5), settings)
        story.disk.crash_at = crash_at
        salts(5)
        with pytest.raises(Crash):
            story.run(140)
        crash_counts[story.disk.operations[-1]] += 1
        story.disk = story.disk.after_crash(crash_at)
        story.check()
        assert not [path for path in story.disk.entries if path.suffix == ".tmp"]
    assert (
        min(crash_counts[kind] for kind in ("write", "sync", "create", "rename", "sync directory", "unlink"))
        > 0
    )


@seeds(2, of=20)
def test_many_crashes_on_one_disk(seed: int) -> None:
    story, disk, chance = Scenario(), FaultyFileSystem(seed), random.Random(seed)
    for life in range(12):
        disk.crash_at = chance.randrange(1, 90)
        try:
            story.run(disk, seed * 100 + life, rounds=20)
        except Crash:
            disk = disk.after_crash(chance.randrange(1 << 30))
        else:
            disk.operations.clear()
    disk.crash_at = 0
    disk.operations.clear()
    story.run(disk, 7, rounds=1)
    assert len(story.committed) > 30
