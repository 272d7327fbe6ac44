"""The accounts of all receivers: publish rules, the event queues of servers, and the history."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.core.health.accounting import Account, DropReason, ReceiverKind, RecordCounts
from gateway.core.point import Priority
from gateway.pipeline.delivery.losses import LossRegister
from gateway.pipeline.delivery.stored_consumers import StoredConsumers
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.outboxes.spool import Spool
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.losses import Loss, LossCause
from gateway.pipeline.plan.subscriptions import LANES, SERVER_PREFIX

FINISHED_MAX: Final = 32  # removed rules without records whose accounts are still shown
_Key: TypeAlias = tuple[str, Priority]  # stream name and lane
_HISTORY: Final = ReceiverKind.HISTORY, "history"
_REASONS: Final = {
    LossCause.OVERFLOW: DropReason.BUFFER_FULL,
    LossCause.EXPIRED: DropReason.TOO_OLD,
    LossCause.THINNED: DropReason.THINNED,
    LossCause.MISSING: DropReason.DAMAGED,
    LossCause.UNREADABLE: DropReason.DAMAGED,
    LossCause.DISCARDED: DropReason.DISCARDED,
    LossCause.DISK_FULL: DropReason.DISK_FULL,
    LossCause.UNWRITTEN: DropReason.UNSTORED,
}


class _Queue(msgspec.Struct):
    """The records of one receiver in one lane."""

    cursor: Cursor
    outbox: Outbox | None = None  # None while nothing delivers them


class Ledger:
    """Keeps each receiver's counts, while reloads replace its outboxes."""

    def __init__(
        self, journal: Journal, spool: Spool | None, losses: LossRegister, consumers: StoredConsumers
    ) -> None:
        """Count the backlogs in `journal`, which is open and has no configured cursor yet."""
        self.losses: Final = losses
        self._journal: Final = journal
        self._spool: Final = spool
        self._counts: Final[dict[str, RecordCounts]] = {}  # by stream name
        self._queues: Final[dict[_Key, _Queue]] = {}
        self._expiring: Final[set[_Key]] = set()  # queues whose age limit the user wrote
        self._history: Final = RecordCounts(partial(losses.add, *_HISTORY))
        self._unstored = 0
        self._consumers: Final = consumers
        self._label: Final = consumers.label
        self._held_losses: Final[dict[str, Counter[DropReason]]] = {}  # they count only after a rollback
        for lane, name in journal.orphans():
            cursor = journal.saved_cursor(name, lane=lane)
            if cursor is not None and not consumers.assignment.is_held(name):
                self._queue(lane, cursor)
        journal.report_losses(self._on_loss)

    def counts(self, stream: str) -> RecordCounts:
        """Return the counts of a stream's receiver."""
        if stream not in self._counts:
            self._counts[stream] = RecordCounts(partial(self._on_drop, stream))
        return self._counts[stream]

    def open_released(self, stream: str) -> None:
        """Open the account of a stream that was held during a probation, with its losses so far."""
        for lane in LANES:
            if (cursor := self._journal.saved_cursor(stream, lane=lane)) is not None:
                self._queue(lane, cursor)
        for reason, records in self._held_losses.pop(stream, Counter()).items():
            self.counts(stream).drop(reason, records)

    def _on_drop(self, stream: str, reason: DropReason, records: int) -> None:
        self.losses.add(*_receiver(self._label(stream)), reason, records)

    @property
    def has_set_aside(self) -> bool:
        """Whether any receiver has records outside the journal."""
        return any(counts.set_aside or counts.has_copies for counts in self._counts.values())

    def set_expiry(self, stream: str, lane: Priority, *, is_configured: bool) -> None:
        """Set whether the user wrote a queue's age limit. Call it before the limit is applied."""
        if is_configured:
            self._expiring.add((stream, lane))
        else:
            self._expiring.discard((stream, lane))

    def attach(self, lane: Priority, cursor: Cursor, outbox: Outbox) -> None:
        """Register the outbox that delivers a cursor's records. Call `detach` before creating it."""
        self._queue(lane, cursor).outbox = outbox
        cursor.in_doubt = outbox.in_doubt
        cursor.in_memory = outbox.watch_evicted(cursor.request_save)

    def detach(self, lane: Priority, cursor: Cursor) -> None:
        """Close the cursor's outbox, if it has one, so that all its waiting records are in the journal."""
        queue = self._queue(lane, cursor)
        if queue.outbox is None:
            return
        if lane is Priority.SPILLED and self._spool is not None and queue.outbox.waiting:
            self._spool.spill()
        queue.outbox.close(cursor.waiting)
        queue.outbox = None

    def detach_others(self, in_use: Container[_Key]) -> None:
        """Close the outboxes that a new configuration does not use."""
        for key, queue in list(self._queues.items()):
            if key not in in_use:
                self.detach(key[1], queue.cursor)

    def forget_finished(self, is_needed: Callable[[str], bool]) -> list[str]:
        """Remove the accounts and cursors of removed rules that have nothing left, and return their streams.

        The newest `FINISHED_MAX` stay, and so do those for which `is_needed(stream)` is true.
        """
        in_use = {
            stream
            for (stream, _lane), queue in self._queues.items()
            if queue.outbox is not None or queue.cursor.is_configured or queue.cursor.waiting
        }
        finished = [
            stream
            for stream, counts in self._counts.items()
            if not (stream in in_use or counts.set_aside or counts.has_copies or is_needed(stream))
        ][:-FINISHED_MAX]
        for stream in finished:
            del self._counts[stream]
            for lane in (*LANES, Priority.SPILLED):
                self._expiring.discard((stream, lane))
                queue = self._queues.pop((stream, lane), None)
                if queue is not None and self._journal.saved_cursor(stream, lane=lane) is queue.cursor:
                    self._journal.remove_cursor(stream, lane=lane)
        return finished

    def count_unstored(self, total: int) -> None:
        """Count the records that a failed disk has kept from the history. `total` is their number so far."""
        records, self._unstored = total - self._unstored, total
        if records and self._journal.retention is not None:
            self._history.drop(DropReason.UNSTORED, records)

    def accounts(self) -> tuple[Account, ...]:
        """Return the accounts of the configured receivers, and of removed ones that had records."""
        waiting: Counter[str] = Counter()
        configured: set[str] = set()
        for (stream, lane), queue in self._queues.items():
            if queue.outbox is not None:
                waiting[stream] += queue.outbox.waiting
            elif self._journal.saved_cursor(stream, lane=lane) is queue.cursor:
                waiting[stream] += queue.cursor.waiting
            if queue.cursor.is_configured:
                configured.add(stream)
        accounts = [
            counts.account(*_receiver(self._label(stream)), waiting=waiting[stream])
            for stream, counts in self._counts.items()
            if stream in configured or counts.accepted or waiting[stream]
        ]
        if (history := self._journal.history_counts()) is not None:
            self._history.accepted = history.accepted + self._unstored
            self._history.delivered = history.delivered
            accounts.append(self._history.account(*_HISTORY, waiting=history.waiting))
        return tuple(accounts)

    def _queue(self, lane: Priority, cursor: Cursor) -> _Queue:
        queue = self._queues.get((cursor.name, lane))
        if queue is None or queue.cursor is not cursor:
            queue = self._queues[cursor.name, lane] = _Queue(cursor)
            counts = self.counts(cursor.name)
            counts.accepted += cursor.accepted
            lost, cursor.lost_in_memory = cursor.lost_in_memory, ()
            for reason, records in lost:
                counts.accepted += records
                counts.drop(DropReason(reason), records)
                cursor.request_save()
        return queue

    def _on_loss(self, loss: Loss) -> None:
        reason = _REASONS[loss.cause]
        if not loss.records:
            return
        if loss.cursor is None:
            self._history.drop(reason, loss.records)
            return
        if self._consumers.assignment.is_held(loss.cursor):
            self._held_losses.setdefault(loss.cursor, Counter())[reason] += loss.records
            return
        key = loss.cursor, loss.lane
        cursor = self._journal.saved_cursor(loss.cursor, lane=loss.lane)
        rule = loss.cursor if cursor is None or cursor.leader is None else cursor.leader.name
        if loss.cause is LossCause.EXPIRED and (rule, loss.lane) in self._expiring:
            reason = DropReason.EXPIRED
        outbox = self._queues[key].outbox if key in self._queues else None
        if outbox is None or loss.cause is LossCause.UNWRITTEN:
            self.counts(loss.cursor).drop(reason, loss.records)
        elif loss.cause is LossCause.THINNED:
            outbox.on_thinned(loss.records)
        elif loss.cause is not LossCause.UNREADABLE:  # the outbox counts the records that it does not find
            outbox.on_evicted(reason, loss.records, loss.upto)


def _receiver(stream: str) -> tuple[ReceiverKind, str]:
    if stream.startswith(SERVER_PREFIX):
        return ReceiverKind.SERVER, stream.removeprefix(SERVER_PREFIX).strip()
    return ReceiverKind.RULE, stream
