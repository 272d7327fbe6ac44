"""Numbers reported batches, appends them to the journal and offers them to subscribers."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final, Protocol

from gateway.core.batch import Batch
from gateway.core.point import Layout, Priority
from gateway.core.ports import Receipt
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.reporting.batch_rows import split_by_read_time
from gateway.pipeline.flow.streams.receipts import COMMITTED, joint_receipt
from gateway.pipeline.flow.streams.stream import ReportStream


class Journal(Protocol):
    """The part of the journal that the hub writes to."""

    def append(self, batches: Sequence[tuple[Batch, str]], *, lane: Priority) -> Receipt:
        """Append numbered batches, each with its stream name. They are committed with the next group."""
        ...

    def is_blocked(self) -> bool:
        """Return whether the journal currently accepts no more batches."""
        ...

    def commit_soon(self) -> None:
        """Commit pending batches without waiting for the commit interval."""
        ...


class PendingReports:
    """Collects the reports of `put_all` and acts as their receipt, uncommitted until the journal commits
    them.
    """

    __slots__ = ("_callbacks", "_receipt", "others", "reported")

    def __init__(self) -> None:
        self.reported: list[tuple[ReportStream, Batch]] = []
        self.others: dict[int, Receipt] = {}  # of the observers of messages, by identity
        self._receipt: Receipt | None = None
        self._callbacks: list[Callable[[], None]] = []

    def is_committed(self) -> bool:
        """Return whether the reports are on disk."""
        return self._receipt is not None and self._receipt.is_committed()

    def on_commit(self, callback: Callable[[], None]) -> None:
        """Call back once the reports are on disk."""
        if self._receipt is None:
            self._callbacks.append(callback)
        else:
            self._receipt.on_commit(callback)

    def set_receipt(self, receipt: Receipt) -> None:
        """Set the journal's receipt for the reports."""
        self._receipt = receipt
        for callback in self._callbacks:
            receipt.on_commit(callback)


class Counters:
    """Throughput counters since startup."""

    __slots__ = ("batches", "records", "values", "values_reported")

    def __init__(self) -> None:
        self.batches = 0  # received from drivers
        self.values = 0
        self.records = 0  # journaled and offered to uplinks
        self.values_reported = 0


class Sequencer:
    """Numbers batches before they fork to the live windows and the journal.

    Numbers follow `start_seq`, and are never reused within an epoch.
    """

    def __init__(self, journal: Journal, epoch: int, counters: Counters, start_seq: int = 0) -> None:
        self._journal = journal
        self._counters = counters
        self.epoch: Final = epoch
        self.seq = start_seq
        self._receipts: dict[Priority, Receipt] = {}  # the latest receipt of each lane
        self.gathered: PendingReports | None = None  # set only during `Hub.put_all`
        self.withheld: Collection[Layout] = ()  # their reports are sent only once they are on disk
        self.withhold_conditions: Final[dict[str, Callable[[], bool]]] = {}  # by owner

    def emit(self, feed: ReportStream, batch: Batch) -> Receipt:
        """Number, journal and deliver a reported batch. During `Hub.put_all`, only number and collect it."""
        if batch.read_ns is not None:
            return joint_receipt([self.emit(feed, part) for part in split_by_read_time(batch)])
        if batch.quality:
            batch.last_values = None if feed.last_values is None else feed.last_values(batch)
        if feed.lane is None:
            for subscriber in feed.outboxes:
                subscriber.offer(batch, feed.name)
            return COMMITTED
        self.seq += 1
        batch.epoch = self.epoch
        batch.seq = self.seq
        if batch.layout in self.withheld:
            self.withhold(feed, self.seq)
        gathered = self.gathered
        if gathered is not None:
            gathered.reported.append((feed, batch))
            return gathered
        self._receipts[feed.lane] = receipt = self._journal.append(((batch, feed.name),), lane=feed.lane)
        self._counters.records += 1
        self._counters.values_reported += len(batch.values)
        for outbox in feed.outboxes:
            outbox.offer(batch, feed.name)
        return receipt

    def append(self, reported: Sequence[tuple[ReportStream, Batch]]) -> Receipt:
        """Append the collected reports to the journal, with one call per lane, and offer them to the
        outboxes.
        """
        lanes: dict[Priority, list[tuple[Batch, str]]] = {}
        for feed, batch in reported:
            assert feed.lane is not None
            lanes.setdefault(feed.lane, []).append((batch, feed.name))
        receipts: list[Receipt] = []
        for lane, batches in lanes.items():
            self._receipts[lane] = receipt = self._journal.append(batches, lane=lane)
            receipts.append(receipt)
        counters = self._counters
        counters.records += len(reported)
        for feed, batch in reported:
            counters.values_reported += len(batch.values)
            for outbox in feed.outboxes:
                outbox.offer(batch, feed.name)
        return joint_receipt(receipts)

    def withhold(self, feed: ReportStream, seq: int) -> None:
        """Let a stream's outboxes send their records up to this number only once they are on disk."""
        for outbox in feed.outboxes:
            if isinstance(outbox, Outbox) and feed.lane is not Priority.SPILLED:
                outbox.withhold((self.epoch, seq), self._may_send_unstored)

    def _may_send_unstored(self) -> bool:
        return self._journal.is_blocked() and not any(holds() for holds in self.withhold_conditions.values())

    def on_commit(self, lane: Priority, callback: Callable[[], None]) -> None:
        """Call back once everything put so far is on disk."""
        gathered = self.gathered
        receipt = gathered if gathered is not None and gathered.reported else None
        (receipt or self._receipts.get(lane, COMMITTED)).on_commit(callback)
