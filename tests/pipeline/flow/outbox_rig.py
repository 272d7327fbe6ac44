"""An outbox in front of a real journal."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from gateway.core.batch import Batch
from gateway.core.health.accounting import RecordCounts
from gateway.core.point import Priority
from gateway.pipeline.delivery.spool_cursor import SpoolCursor, safe_position
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox, Position, Replay
from gateway.pipeline.flow.outboxes.spool import Spool
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.reader import Reader
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.journal.support import LAYOUT, Bench, ManualClock, N


class ManualThread:
    """A fake reader thread that runs a submitted job only when the test calls `step`."""

    def __init__(self) -> None:
        self.jobs: deque[Callable[[], None]] = deque()

    def submit(
        self, work: Callable[[], Any], *, done: Callable[[Any], None], failed: Callable[[BaseException], None]
    ) -> None:
        assert not self.jobs, "one read at a time"
        self.jobs.append(lambda: done(work()))

    def step(self) -> None:
        if self.jobs:
            self.jobs.popleft()()


class Setup:
    """An outbox over the real journal on an in-memory disk. Records stay uncommitted until `commit`."""

    def __init__(self, replay: Replay) -> None:
        self.replay = replay
        self.disk = FaultyFileSystem()
        self.bench = self._bench()
        self.readers: list[Reader] = []
        self.open_files = 0
        self.failures: list[BaseException] = []
        self._start()

    def _start(self) -> None:
        journal = self.bench.journal
        self.cursor: Cursor = self.bench.cursor()
        self.thread = ManualThread()
        self.wakes = 0
        self.receipt: Any = None
        end = journal.end(N)
        self.outbox = Outbox(
            cursor=self.cursor,
            open_reader=self._open,
            committed=lambda: journal.committed(N),
            on_commit=self._on_commit,
            background=self.thread,
            holes=missing(self.cursor, end),
            end=end,
            replay=self.replay,
            wake=self._wake,
            fail=self.failures.append,
            counts=self._counts(),
            stored_records=self.cursor.waiting,
        )

    def _bench(self, clock: ManualClock | None = None) -> Bench:
        return Bench(self.disk, clock=clock)

    def _counts(self) -> RecordCounts:
        counts = RecordCounts()
        counts.accepted = self.cursor.waiting
        return counts

    def _open(self, after: Position) -> Reader:
        reader = self.bench.journal.reader(self.cursor, after)
        self.readers.append(reader)
        return reader

    def _on_commit(self, callback: Callable[[], None]) -> None:
        if self.receipt is None:
            callback()
        else:
            self.receipt.on_commit(callback)

    def _wake(self) -> None:
        self.wakes += 1

    def offer(self, *, stream: str = "a") -> Position:
        """Append one record. A record of another stream only uses up a sequence number."""
        self.bench.seq += 1
        journal = self.bench.journal
        batch = Batch(
            layout=LAYOUT,
            values=(self.bench.seq, journal.epoch),
            received_ns=0,
            epoch=journal.epoch,
            seq=self.bench.seq,
        )
        self.receipt = self._store(batch, stream)
        if stream == "a":
            self.outbox.offer(batch, stream)
        return (batch.epoch, batch.seq)

    def _store(self, batch: Batch, stream: str) -> Any:
        return self.bench.journal.append(batch, lane=N, stream=stream)

    def restart(self) -> None:
        """Restart cleanly: all offered records and the cursor are persisted."""
        self.bench.journal.close()
        self.bench = self._bench(self.bench.clock)
        self._start()

    def drain(self) -> list[DeliveryEntry]:
        """Take and acknowledge all available entries, and return them."""
        entries: list[DeliveryEntry] = []
        self.outbox.online()
        for _ in range(200):
            self.bench.journal.commit()
            self.thread.step()
            while (entry := self.outbox.take()) is not None:
                entries.append(entry)
                entry.delivered()
        return entries


def missing(cursor: Cursor, end: Position) -> Sequence[tuple[Position, Position]]:
    """Return the unacknowledged ranges, as the gateway computes them at start-up."""
    holes = []
    after = cursor.low
    for start, upto in cursor.ranges:
        if start > after:
            holes.append((after, start))
        after = upto
    if after < end:
        holes.append((after, end))
    return holes


class SpillSetup(Setup):
    """A setup in which records that are not acknowledged in time spill to a separate lane."""

    def _bench(self, clock: ManualClock | None = None) -> Bench:
        return Bench(self.disk, clock=clock, lanes=(N, Priority.SPILLED))

    def _start(self) -> None:
        super()._start()
        clock = self.bench.clock
        self.cursor = self.bench.cursor("s", lane=Priority.SPILLED)
        self.spool = Spool(append=self._spill, monotonic_ns=clock.monotonic_ns, max_bytes=20_000)
        self.replace_outbox()

    def replace_outbox(self) -> None:
        """Create a new outbox and keep the spool, as a reload does."""
        journal = self.bench.journal
        end = max(journal.end(Priority.SPILLED), self.spool.last)
        self.outbox = Outbox(
            cursor=SpoolCursor(self.cursor, self.spool),
            open_reader=self._open,
            committed=lambda: safe_position(journal, self.spool),
            on_commit=self.spool.flush,
            background=self.thread,
            holes=missing(self.cursor, end),
            end=end,
            replay=self.replay,
            wake=self._wake,
            fail=self.failures.append,
            counts=self._counts(),
            stored_records=self.cursor.waiting,
        )

    def _spill(self, batch: Batch, stream: str) -> Any:
        return self.bench.journal.append(batch, lane=Priority.SPILLED, stream=stream)

    def _store(self, batch: Batch, stream: str) -> Any:
        return self.spool.hold(batch, stream)

    def restart(self) -> None:
        self.spool.spill()
        super().restart()


def positions(entries: Sequence[DeliveryEntry]) -> list[int]:
    return [entry.position[1] for entry in entries]
