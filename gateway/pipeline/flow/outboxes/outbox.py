"""The records that one uplink has yet to send: an in-memory window backed by the journal."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, Protocol, TypeAlias

import msgspec

from gateway.core.batch import Batch, BatchKind
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.errors import StorageError
from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.core.quality import as_possible_repeat
from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry as DeliveryEntry  # noqa: PLC0414 - uplinks import it from here
from gateway.pipeline.flow.outboxes.outbox_holes import Hole, Holes
from gateway.pipeline.flow.outboxes.stored_backlog import Reader, StoredBacklog, StoredRecord
from gateway.pipeline.flow.outboxes.stored_count import StoredCount
from gateway.pipeline.flow.outboxes.unwritten import UnwrittenRecords
from gateway.pipeline.flow.reporting.downsampling import Downsampler

Position: TypeAlias = tuple[int, int]
"""(epoch, seq), compared as a tuple."""

# values held in memory while the uplink keeps up; beyond it the journal serves
WINDOW_VALUES_MAX: Final = 50_000
READ_BYTES_MAX: Final = 512 * 1024  # journal read-ahead size
HOLES_MAX: Final = 256  # limit of unsent journal ranges; more are merged, which may duplicate but never loses
_CREDIT_MAX: Final = 64.0


WINDOW: Final = QueueLimit(
    noun="outbox_window",
    unit="values",
    what="values in memory that are sent next",
    beyond="the oldest are read from the journal later",
    lost="spilled",
    lost_unit="records",
    labels=("uplink", "lane", "rule"),
    holds=("Outbox._tail",),
)
HOLES: Final = QueueLimit(
    noun="outbox_holes",
    unit="ranges",
    what="ranges of the journal that are still to be sent",
    beyond="they are merged, which may cause duplicates but never loss",
    lost="joined",
    labels=("uplink", "lane", "rule"),
    holds=("Outbox._holes",),
)


class Replay(msgspec.Struct, frozen=True):
    """Settings for replaying a backlog.

    `share` (0 to 1) is its fraction of the send slots during live traffic.
    """

    live_first: bool = False
    share: float = 0.5


class Cursor(Protocol):
    """The persistent record of which positions have been acknowledged."""

    def acknowledge(self, after: Position, upto: Position) -> object:
        """Mark the record at `upto` as finished. This outbox has no other record in (after, upto]."""
        ...

    def skip(self, after: Position, upto: Position) -> None:
        """Pass the range (after, upto], which has no readable record of this outbox."""
        ...

    def is_acknowledged(self, position: Position) -> bool:
        """Return whether the record at `position` is finished or was evicted."""
        ...


class Background(Protocol):
    """A thread for blocking reads."""

    def submit(
        self, work: Callable[[], Any], *, done: Callable[[Any], None], failed: Callable[[BaseException], None]
    ) -> None:
        """Run `work` in the thread, then call exactly one of the callbacks on the event loop."""
        ...


class Outbox:
    """The ordered records of one lane and some streams, for one uplink.

    By default the backlog in the journal is sent before live values; with `live_first`, live values overtake
    it. The outbox never has the only copy: records that leave the window are read from the journal.
    """

    # For speed: CPython is slower with 30 or more attributes in `__dict__`.
    __slots__ = (
        "__dict__", "__weakref__", "_ahead", "_awaits_commit", "_awaits_peer", "_background", "_busy_reader",
        "_chunk", "_committed", "_credit", "_cursor", "_early_end", "_fail", "_holes", "_is_journal_working",
        "_last", "_on_commit", "_on_filled", "_open_reader", "_replay", "_requeued", "_start", "_tail",
        "_tail_values", "_taken", "_unread", "_unwritten", "_wake", "_withheld", "counts",
        "downsampled_values", "has_alarms", "in_flight", "is_compressing", "is_followed", "is_online",
        "is_paused", "may_preload", "offered", "rename", "replayed", "sent", "sent_bytes", "spilled",
        "stored", "thinning", "traffic",
    )  # fmt: skip

    def __init__(
        self,
        *,
        cursor: Cursor,
        open_reader: Callable[[Position], Reader],
        committed: Callable[[], Position],
        on_commit: Callable[[Callable[[], None]], None],
        background: Background,
        holes: Sequence[tuple[Position, Position]],
        end: Position,
        replay: Replay,
        wake: Callable[[], None],
        fail: Callable[[BaseException], None],
        counts: RecordCounts | None = None,
        stored_records: int = 0,
    ) -> None:
        """Initialise the outbox.

        `holes` are the unacknowledged ranges up to `end`, the journal's last position at startup. They
        contain `stored_records` records, which `counts` already has as accepted.
        `on_commit(callback)` calls back once all records offered so far are on disk.
        """
        self._cursor = cursor
        self._open_reader = open_reader
        self._committed = committed
        self._on_commit = on_commit
        self._background = background
        self._replay = replay
        self._wake = wake
        self._fail = fail
        self.counts: Final = counts or RecordCounts()
        self._unread: Final = StoredCount(self.counts, stored_records)
        self._taken: Final[dict[Position, DeliveryEntry]] = {}  # in flight or held
        self._requeued: Final[set[Position]] = set()  # sent before, and not taken again yet
        self._holes: Final = Holes(holes, limit=HOLES_MAX)
        self._tail: deque[tuple[Position, Position, Batch, str]] = deque()
        self._tail_values = 0
        self._unwritten: Final = UnwrittenRecords(committed)
        self._start: Final = end  # records up to here can be read only from the journal
        self._last = end  # position of the newest record offered
        self._chunk: deque[StoredRecord] = deque()
        self._busy_reader: Reader | None = None
        self._awaits_commit = False
        self._withheld: tuple[Position, Callable[[], bool]] | None = None  # the arguments of `withhold`
        self._credit = 0.0
        self.is_online = False
        self.may_preload = True  # whether a server may take records while its client is disconnected
        self.in_flight = 0
        self.offered = 0
        self.sent = 0
        self.sent_bytes = 0  # size of the sent messages, as counted by the uplink
        self.replayed = 0
        self.spilled = 0  # records that left the window because it was full
        self.traffic = ("", 1.0)  # the rule's traffic class and its bandwidth weight
        self.thinning: Downsampler | None = None  # downsampling of records that are replayed from the journal
        self.downsampled_values = 0
        self.is_compressing = False  # on a slow link: downsample the backlog and keep messages small
        self.is_paused = False  # the rule waits until the line is no longer slow
        self._is_journal_working = True
        self.has_disk_failed: Callable[[], bool] = lambda: False
        self.has_alarms = False  # without a journal, its records wait in the window during every outage
        self._awaits_peer = False  # see `keep_until_online`
        self._early_end: Position | None = None  # the last record that was kept in that way
        self._ahead: tuple[Outbox, ...] = ()
        self._on_filled: Callable[[], None] | None = None  # see `notify_when_filled`
        self.is_followed = False
        self.rename: Callable[[Batch], Batch] | None = None  # set while records of earlier tags may wait
        self.stored: StoredBacklog | None = None  # backlog left by earlier runs, if any

    # Called by the hub

    def offer(self, batch: Batch, stream: str) -> None:
        """Queue a new record, which is already numbered and being written to the journal."""
        after = self._last
        position = (batch.epoch, batch.seq)
        self._last = position
        self.offered += 1
        self.counts.accepted += 1
        if self._on_filled is not None:
            self._notify_filled()
        if not self.is_online:
            if not self._awaits_peer:
                self._add_hole(after, position, batch, stream)
                return
            self._early_end = position
        self._tail.append((after, position, batch, stream))
        self._tail_values += len(batch.values)
        while self._tail_values > WINDOW_VALUES_MAX:
            self.spilled += 1
            self._spill_oldest()
        self._wake()

    def withhold(self, upto: Position, may_send: Callable[[], bool]) -> None:
        """Send the records up to this position only once they are on disk, or `may_send` returns true."""
        if self._is_journal_working:
            self._withheld = upto, may_send

    def set_replay(self, replay: Replay) -> None:
        """Change the settings for replaying a backlog."""
        self._replay = replay

    def follow(self, others: Sequence[Outbox]) -> None:
        """Send nothing until `others` have delivered everything, since they have older values of the same
        points.
        """
        self._ahead = tuple(others)
        for other in others:
            other.is_followed = True

    @property
    def is_done(self) -> bool:
        """Whether every record offered so far has been delivered."""
        return not (self._holes or self._tail or self.in_flight)

    # Called by the uplink

    def online(self) -> None:
        """Resume sending, because the peer accepts records again."""
        self.is_online = True
        self._awaits_peer = False
        self._wake()

    def offline(self) -> None:
        """Free the window after the peer has disconnected. See also `keep_until_online`."""
        self.is_online = False
        self._keep_alarms()
        while self._tail and not self._awaits_peer:
            self._spill_oldest()

    def _keep_alarms(self) -> None:
        if self.has_alarms and not (self.is_online or self._is_journal_working):
            self.keep_until_online()
            self._early_end = self._last

    def take(self) -> DeliveryEntry | None:
        """Return the next record to send, or None; `wake` is called when one becomes available."""
        if self.is_paused:
            return None
        if self._ahead:
            if not all(other.is_done for other in self._ahead):
                return None
            self._ahead = ()
        if self._holes and not (self._replay.live_first and self._tail and self._credit < 1):
            entry = self._take_stored()
            if entry is not None:
                self._credit = max(0.0, self._credit - 1)
                return entry
        if self._tail and (self._replay.live_first or not self._holes):
            return None if self._withheld and self._must_wait(*self._tail[0][1:3]) else self._take_live()
        return None

    def _must_wait(self, position: Position, batch: Batch) -> bool:
        """Return whether a record is withheld. If so, `wake` is called after the next commit."""
        assert self._withheld is not None
        (upto, may_send), committed = self._withheld, self._committed()
        if committed >= upto:
            self._withheld = None
        if not committed < position <= upto:
            return False
        if not self._is_journal_working or self.has_disk_failed():
            if batch.kind is BatchKind.EVENT:
                # Its source repeats it after the restart, and the next run has no trace of this copy.
                batch.quality = tuple(q if at else as_possible_repeat(q) for _, _, q, at in batch.rows())
            return False
        if may_send():
            return False
        self._on_commit(self._wake)
        return True

    def notify_when_filled(self, callback: Callable[[], None]) -> bool:
        """Return whether the outbox is empty, and if so, call back once before it next has a record.

        The caller need not call `take` until then. A pending earlier callback is called now.
        """
        if self._tail or self._holes:
            return False
        self._notify_filled()
        self._on_filled = callback
        return True

    def _notify_filled(self) -> None:
        callback, self._on_filled = self._on_filled, None
        if callback is not None:
            callback()

    def hold(self, entry: DeliveryEntry) -> None:
        """Mark `entry` as delivered but possibly needing a resend: neither in flight nor acknowledged."""
        if entry.counts is None:  # it is finished already, or was requeued
            return
        self.in_flight -= 1
        entry.is_held = True
        self._keep_unwritten(entry)  # the uplink may now replace `entry.batch` to free its memory

    def _keep_unwritten(self, entry: DeliveryEntry) -> None:
        if self._is_journal_working or (self.has_alarms and len(self._unwritten) < WINDOW_VALUES_MAX):
            self._unwritten.add(entry.position, entry.stream, entry.batch)

    def acknowledge(self, entry: DeliveryEntry) -> None:
        """Count the outcome of `entry` and advance the cursor. Uplinks call the entry's methods instead."""
        counts = entry.counts
        if counts is None:  # it is finished already, or was requeued
            return
        entry.counts = None
        del self._taken[entry.position]
        self.in_flight -= not entry.is_held
        if entry.is_held:
            self._unwritten.discard(entry.position)
        if self._unread.evicted:
            self._unread.evicted.pop(entry.position, None)
        if entry.drop_reason is not None:
            counts.accepted += entry.aside_reason is not None  # that part is a record of its own now
            counts.drop(entry.drop_reason)
        elif entry.aside_reason is None:
            counts.delivered += 1
        self._cursor.acknowledge(entry.after, entry.position)
        if self.is_followed and self.is_done:
            self._wake()

    def requeue(self, entry: DeliveryEntry) -> None:
        """Requeue an entry that was not delivered, so that it is read from the journal again."""
        if entry.counts is None:
            return
        self._take_back(entry)
        self._requeued.add(entry.position)
        self._leave_first_hole()
        if not entry.is_held:
            self._keep_unwritten(entry)
        for absorbed in self._holes.put_back(entry.after, entry.position):
            self._release_reader(absorbed)
        self._notify_filled()
        self._wake()

    def unconfirmed(self) -> list[DeliveryEntry]:
        """Return the entries that the consumer has taken and not finished."""
        return list(self._taken.values())

    def _take_back(self, entry: DeliveryEntry) -> None:
        entry.counts = None
        del self._taken[entry.position]
        self.in_flight -= not entry.is_held
        self.counts.accepted += entry.aside_reason is not None  # it is both set aside and waiting now
        self._unread.put(entry.position)

    def pause(self, *, is_paused: bool) -> None:
        """Pause or resume sending. Records that arrive during a pause are kept for later."""
        if self.is_paused is not is_paused:
            self.is_paused = is_paused
            self._wake()

    @property
    def has_backlog(self) -> bool:
        """Whether records remain to be read from the journal."""
        return bool(self._holes)

    @property
    def live_values(self) -> int:
        """Number of values that wait in memory and have not been taken."""
        return self._tail_values

    def live_batches(self) -> list[Batch]:
        """Return the records that wait in memory and have not been taken."""
        return [batch for _, _, batch, _ in self._tail]

    @property
    def joined(self) -> int:
        """Number of holes that were merged because there were too many."""
        return self._holes.joined

    @property
    def lost(self) -> int:
        """Number of records that the journal has lost since this outbox was created."""
        return self._unread.lost

    def has_new_gap(self) -> bool:
        """Return whether records have been lost since the previous call."""
        has_gap, self._unread.has_gap = self._unread.has_gap, False
        return has_gap

    @property
    def backlog(self) -> int:
        """Number of records that are unsent or in flight."""
        return self.in_flight + len(self._tail) + self._unread.records

    @property
    def waiting(self) -> int:
        """Number of records without an outcome. Unlike `backlog`, it includes the held ones."""
        taken = sum(entry.aside_reason is None for entry in self._taken.values())
        return taken + len(self._tail) + self._unread.records

    @property
    def has_earlier_run_backlog(self) -> bool:
        """Whether some of the backlog from earlier runs remains to be read."""
        return self.stored is not None and bool(self._holes) and self._holes[0].after < self.stored.end

    @property
    def lag(self) -> int:
        """Number of records queued in memory for a connected uplink; 0 while paused or reading from the
        journal.
        """
        return 0 if self._holes or self.is_paused or not self.is_online else len(self._tail)

    @property
    def is_replaying(self) -> bool:
        """Whether the peer is connected and receives records from the journal."""
        return self.is_online and bool(self._holes)

    @property
    def window(self) -> int:
        """Number of records queued in memory."""
        return len(self._tail)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the usage and limits of the window and of the list of holes."""
        return (
            WINDOW.at(self._tail_values, WINDOW_VALUES_MAX, self.spilled),
            HOLES.at(len(self._holes), HOLES_MAX, self.joined),
        )

    # Called by the ledger

    def on_evicted(self, reason: DropReason, records: int, upto: Position) -> None:
        """Account for the records up to `upto`, which exceeded a limit of the buffer."""
        in_memory = (*self._taken, *(position for _, position, _, _ in self._tail))
        self._unread.evict(reason, records, [position for position in in_memory if position <= upto])

    def watch_evicted(self, on_dropped: Callable[[], None]) -> Iterable[DropReason]:
        """Return a live view of the evicted records in memory, and call back when one of them is dropped."""
        self._unread.on_evicted_dropped = on_dropped
        return self._unread.evicted.values()

    def in_doubt(self) -> set[Position]:
        """Return the positions of the records that were sent, but have no outcome."""
        return self._requeued.union(self._taken)

    def on_thinned(self, records: int) -> None:
        """Account for records that thinning removed from the journal."""
        is_reading = bool(self._holes) and self._holes[0].reader is not None  # possibly the replaced file
        self._unread.thin(records, read_max=self.waiting if is_reading else len(self._taken) + self.window)

    def close(self, stored_records: int) -> None:
        """Return all records to the journal, which has `stored_records` of them. Ignore later outcomes."""
        self._awaits_peer = self.has_alarms = False
        self.offline()
        for entry in list(self._taken.values()):
            self._take_back(entry)
        self._leave_first_hole()
        self._holes.clear()
        self._unread.finish(self._missing_reason, remaining=stored_records)
        # The journal repeats records whose acknowledgement it has discarded, or that it could not write.
        self.counts.accepted += stored_records - self._unread.records
        self._unread.records = 0

    def swap_cursor(self, cursor: Cursor) -> Cursor:
        """Record later outcomes in another cursor, and return the one that was in use."""
        previous, self._cursor = self._cursor, cursor
        return previous

    def rewind(self, holes: Iterable[tuple[Position, Position]], stored_records: int) -> None:
        """Start again with the journal's `stored_records` in `holes`. Ignore outcomes of taken entries."""
        flags = self.is_online, self.has_alarms
        self.close(stored_records)
        self.is_online, self.has_alarms = flags
        self._unread.records = stored_records
        for after, upto in holes:
            self._holes.add_newest(after, upto)
        self._notify_filled()
        self._wake()

    def may_have_unsent(self, upto: Position) -> bool:
        """Return False if every record up to a position has been taken."""
        if self._holes:
            return self._holes[0].after < upto
        return bool(self._tail) and self._tail[0][1] <= upto

    @property
    def _missing_reason(self) -> DropReason:
        return DropReason.DAMAGED if self._is_journal_working else DropReason.UNSTORED

    # Live records

    def _take_live(self) -> DeliveryEntry:
        after, position, batch, stream = self._tail.popleft()
        self._tail_values -= len(batch.values)
        if self._holes:
            share = self._replay.share
            self._credit = min(_CREDIT_MAX, self._credit + share / max(1e-3, 1 - share))
        self.in_flight += 1
        self.sent += 1
        if self.rename is not None:
            batch = self.rename(batch)
        is_historical = self._early_end is not None and position <= self._early_end
        entry = self._taken[position] = DeliveryEntry(
            self, after, position, batch, stream, is_historical, False, 0, self.counts
        )
        return entry

    def _spill_oldest(self) -> None:
        after, position, batch, stream = self._tail.popleft()
        self._tail_values -= len(batch.values)
        self._add_hole(after, position, batch, stream)

    def _add_hole(self, after: Position, upto: Position, batch: Batch, stream: str) -> None:
        records = self._unread.records
        self._unread.put(upto)
        if not self._is_journal_working:
            self._unread.drop(DropReason.UNSTORED, self._unread.records - records)
            return
        self._unwritten.add(upto, stream, batch)
        self._holes.add_newest(after, upto)

    # Records from the journal

    def _take_stored(self) -> DeliveryEntry | None:
        """Return the next journal record to send, skipping those that `thinning` drops."""
        while self._holes:
            entry = self._next_stored()
            if entry is None or self.thinning is None or self.thinning.keeps(entry.batch):
                return entry
            self._unread.has_gap = True
            self.downsampled_values += len(entry.batch.values)
            self.sent -= 1
            self.replayed -= 1
            entry.drop(DropReason.THINNED)
        return None

    def _next_stored(self) -> DeliveryEntry | None:
        hole = self._holes[0]
        self._skip_finished(hole)
        if not self._chunk:
            self._read(hole)
            return None
        record = self._chunk[0]
        if record.position > hole.upto:
            self._close(hole)
            return self._next_stored() if self._holes else None
        if self._withheld and self._must_wait(record.position, record.batch):
            return None
        self._chunk.popleft()
        self._requeued.discard(record.position)
        if self.stored is not None and record.position <= self.stored.end:
            self.stored.oldest_ns = record.batch.time_ns()
        after, hole.after = hole.after, record.position
        if self._unread.records:
            self._unread.records -= 1
        elif self.joined:  # a duplicate from a merged hole
            self.counts.accepted += 1
        self.in_flight += 1
        self.sent += 1
        self.replayed += 1
        batch = record.batch if self.rename is None else self.rename(record.batch)
        entry = self._taken[record.position] = DeliveryEntry(
            self, after, record.position, batch, record.stream, is_historical=True, counts=self.counts
        )
        if record.position == hole.upto:
            self._close(hole)
        return entry

    def _skip_finished(self, hole: Hole) -> None:
        """Discard read-ahead records that were evicted meanwhile, or that a merged hole repeats."""
        while self._chunk and (position := self._chunk[0].position) <= hole.upto:
            if position not in self._taken and not self._cursor.is_acknowledged(position):
                return
            if position not in self._taken:
                self._cursor.skip(hole.after, position)
            hole.after = self._chunk.popleft().position

    def disk_failed(self) -> None:
        """Stop waiting for commits, because the journal has failed and the gateway continues without it."""
        self._is_journal_working = False
        self._keep_alarms()
        self._awaits_commit = False
        self._wake()

    def keep_until_online(self) -> None:
        """Keep records in the window until the peer next connects, because the disk has failed."""
        self._awaits_peer = True

    def _committed_more(self) -> None:
        self._awaits_commit = False
        self._wake()

    def _leave_first_hole(self) -> None:
        """Discard the read-ahead of the first hole. It is read again when that hole is next."""
        self._chunk.clear()
        if self._holes:
            self._release_reader(self._holes[0])

    def _release_reader(self, hole: Hole) -> None:
        reader, hole.reader = hole.reader, None
        # a busy reader is closed when its read completes
        if reader is not None and reader is not self._busy_reader:
            reader.close()

    def _close(self, hole: Hole) -> None:
        """Remove a finished hole, and skip the part of it that the journal no longer has."""
        if hole.after < hole.upto:
            self._cursor.skip(hole.after, hole.upto)
        if hole.reader is not None:
            hole.reader.close()
        self._holes.popleft()
        self._chunk.clear()
        if not self._holes:
            self._requeued.clear()
            self._unwritten.retain(self._taken)
            self._unread.finish(self._missing_reason)
            if not self._taken:
                self._unread.forget_thinning()

    def _read_unwritten(self, hole: Hole, committed: Position) -> bool:
        """Continue from memory after the last committed record. Return whether that is possible."""
        if self._start[1] and max(committed, hole.after) < self._start:  # number 0 is no record
            return False
        if hole.upto <= self._start:  # it ends at the start of this run, which is not committed yet
            self._close(hole)
            return True
        self._chunk.extend(self._unwritten.between(max(committed, hole.after), hole.upto))
        if self._chunk:
            self._release_reader(hole)  # it would repeat these records
        return bool(self._chunk)

    def _finish_without_journal(self, hole: Hole) -> None:
        """Continue with the alarms that are only in memory. The rest of the hole is lost."""
        if self.has_alarms and (records := self._unwritten.between(hole.after, hole.upto)):
            self._chunk.extend(records)
        else:
            self._close(hole)

    def _read(self, hole: Hole) -> None:
        if self._busy_reader is not None or self._awaits_commit:
            return
        reader = hole.reader or self._open_reader(hole.after)
        hole.reader = self._busy_reader = reader
        committed = self._committed()

        def done(records: Sequence[StoredRecord]) -> None:
            self._busy_reader = None
            if not self._holes or self._holes[0] is not hole or hole.reader is not reader:
                reader.close()
                self._wake()  # another hole moved to the front during the read
                return
            self._chunk.extend(records)
            if not records and (
                reader.position >= hole.upto or (reader.is_at_end and committed >= hole.upto)
            ):
                self._close(hole)
            elif not records and reader.is_at_end and self._is_journal_working:
                if committed == self._committed() and not self._read_unwritten(hole, committed):
                    self._awaits_commit = True
                    self._on_commit(self._committed_more)
                    return
            elif not records and reader.is_at_end:
                self._finish_without_journal(hole)
            self._wake()

        def failed(error: BaseException) -> None:
            self._busy_reader = None
            if self._is_journal_working or not isinstance(error, StorageError):
                self._fail(error)
                return
            # the disk has already failed, and the gateway continues without it
            if self._holes and self._holes[0] is hole:
                self._finish_without_journal(hole)
            self._wake()

        self._background.submit(lambda: reader.read(READ_BYTES_MAX), done=done, failed=failed)
