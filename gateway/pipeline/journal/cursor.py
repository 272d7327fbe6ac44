"""A reader's position in a lane, and the policy for when its backlog grows too large."""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Final

from gateway.core.health.accounting import DropReason
from gateway.disk.record import Position
from gateway.pipeline.journal.acknowledged import Acknowledged, Range
from gateway.pipeline.journal.backlog import Backlog
from gateway.pipeline.journal.codec import SavedCursor
from gateway.pipeline.journal.losses import LossCause

NEW_ADDRESS: Final = ""  # in `Cursor.confirmed_by`: any address that has not connected yet


class OverflowPolicy(enum.Enum):
    """The action to take when a cursor's backlog reaches its limit."""

    DROP_OLDEST = "drop_oldest"  # the cursor skips the oldest records, and counts them as lost
    THIN = "thin"  # the oldest values are progressively downsampled; removed ones are counted and marked
    BLOCK = "block"  # the journal applies backpressure until the backlog is below the limit


class Cursor:
    """The delivery position of one (uplink, buffer policy) in one lane.

    Use it only on the owner's thread, except for `low`. `keep_ns` limits the backlog's age in journal running
    time, and `max_bytes` the size of its own records on disk.
    """

    def __init__(
        self,
        name: str,
        *,
        streams: frozenset[str],
        low: Position,
        ranges: tuple[Range, ...],
        keep_ns: int,
        max_bytes: int,
        full: OverflowPolicy,
        ranges_max: int,
        changed: Callable[[], None],
        on_loss: Callable[[str, LossCause, int, Position], None],
    ) -> None:
        """`on_loss(name, cause, records, upto)` is called after waiting records were lost."""
        self.name = name
        self.streams = streams
        self.keep_ns = keep_ns
        self.max_bytes = max_bytes
        self.full = full
        self.is_configured = True
        self.leader: Cursor | None = None  # the cursor of the same records that this one trails
        self.is_spare = False  # its receiver probably has the waiting records, so dropping them is no loss
        self.is_unclaimed = False  # it is spare because its receiver may not exist; see `claim`
        self.dropped = 0  # records dropped, over all runs
        self.dropped_upto: Position = (0, 0)  # position up to which records were dropped
        self.thinned = 0  # values removed by thinning, over all runs
        self.thinned_after: Position = (0, 0)  # the history may rely on the records from before `full: thin`
        # The records that were sent without an outcome. They may have arrived, so thinning spares them.
        self.in_doubt: Callable[[], Iterable[Position]] = tuple
        # An outbox may still deliver evicted records from memory. If it fails to, the next run counts them.
        self.in_memory: Iterable[DropReason] = ()
        self.lost_in_memory: tuple[tuple[str, int], ...] = ()  # of the previous run, until counted
        # If several network addresses share the cursor: how far each has got, which may be beyond `low`.
        self.confirmed_by: dict[str, Position] = {}
        self._acknowledged = Acknowledged(low, ranges, ranges_max=ranges_max)
        self._changed = changed
        self._on_loss = on_loss
        self.backlog: Final = Backlog()
        self.accepted = 0  # records that were waiting or missing at startup, or were appended since
        self.limit_bytes = max_bytes  # less than `max_bytes` if other backlogs leave less of the lane
        self.check_bytes = 0.0  # size of the backlog above which its limits must be checked

    @property
    def waiting(self) -> int:
        """The number of records in the journal that are neither acknowledged nor lost."""
        return self.backlog.records

    @property
    def lag_bytes(self) -> int:
        """The size of the waiting records on disk."""
        return round(self.backlog.size_bytes)

    @property
    def low(self) -> Position:
        """The position up to which all of this cursor's records are acknowledged or dropped."""
        return self._acknowledged.low

    @property
    def ranges(self) -> tuple[Range, ...]:
        """Acknowledged ranges above `low`. Pass them to `Reader.read` to skip them."""
        return self._acknowledged.ranges

    @property
    def discarded_ranges(self) -> int:
        """Number of acknowledged ranges discarded at the limit. Their records are delivered again."""
        return self._acknowledged.discarded_ranges

    def acknowledge(self, after: Position, upto: Position) -> bool:
        """Acknowledge the record at `upto`, and return whether it was waiting.

        `after` is the position of the cursor's previous record: (epoch, 0) for the first record of a run, and
        `record.after` for a record from a `Reader`. Records between the two are skipped.
        """
        acknowledged, backlog = self._acknowledged, self.backlog
        was_waiting = upto not in acknowledged and backlog.remove(upto)
        acknowledged.add(after, upto)
        if lost := backlog.remove_upto(acknowledged.low):
            self._on_loss(self.name, LossCause.UNREADABLE, lost, acknowledged.low)
        self._changed()
        return was_waiting

    def acknowledge_all(self, upto: Position, waiting: int) -> None:
        """Acknowledge all records up to a position. `waiting` is the number of later ones."""
        self._acknowledged.advance_to(upto)
        self.backlog.remove_upto(upto)
        while self.waiting > waiting and self.backlog.remove(upto):  # those in the slice that `upto` divides
            pass
        self._changed()

    def acknowledge_slices(self, after: Position, upto: Position) -> None:
        """Acknowledge the slices that lie within (after, upto], without reading their records."""
        if (passed := self.backlog.remove_slices(after, upto)) is not None:
            self._acknowledged.add(*passed)
            self._changed()

    def skip(self, after: Position, upto: Position) -> None:
        """Pass a range in which a reader found no record. Records that were waiting in it are lost."""
        self._acknowledged.add(after, upto)
        self.skip_to(self.low)
        self._changed()

    def is_acknowledged(self, position: Position) -> bool:
        """Return whether the record at `position` has been acknowledged and need not be sent."""
        return position in self._acknowledged

    def has_waiting_after(self, position: Position) -> bool:
        """Return False if no record after `position` is waiting."""
        return bool(self.waiting) and self.backlog.slices[-1].upto > position

    def skip_to(self, position: Position) -> None:
        """Advance the low mark to `position`, because no record before it belongs to this cursor."""
        self._acknowledged.advance_to(position)
        if lost := self.backlog.remove_upto(self.low):
            self._on_loss(self.name, LossCause.UNREADABLE, lost, self.low)

    def drop(self, position: Position, cause: LossCause) -> None:
        """Drop the waiting records up to `position`, which is the end of a slice."""
        lost = self.backlog.remove_upto(position)
        self.skip_to(position)
        self._count_dropped(cause, 0 if self.is_spare else lost, position)
        if self.is_unclaimed:
            self.dropped += lost

    def claim(self) -> None:
        """Report what was dropped while the cursor was unclaimed, because its receiver has appeared."""
        self.is_unclaimed = False
        if self.dropped:
            self._on_loss(self.name, LossCause.EXPIRED, self.dropped, self.low)

    def discard(self, count: int) -> None:
        """Count some waiting records as discarded, before the cursor is removed. The others are no loss."""
        self.is_spare = True
        self._count_dropped(LossCause.DISCARDED, count, self.low)

    def record_missing(self, count: int, upto: Position) -> None:
        """Count undelivered records that are missing from the disk as dropped."""
        self.accepted += count
        self._count_dropped(LossCause.MISSING, count, upto)

    def _count_dropped(self, cause: LossCause, count: int, upto: Position) -> None:
        if count:
            self.dropped += count
            self.dropped_upto = max(self.dropped_upto, upto)
            self._on_loss(self.name, cause, count, upto)

    def request_save(self) -> None:
        """Have the cursor saved, because `in_memory`, `lost_in_memory` or `confirmed_by` has changed."""
        self._changed()

    def saved_state(self) -> SavedCursor:
        """Return the cursor's state for saving."""
        return SavedCursor(
            self.name,
            tuple(sorted(self.streams)),
            self.low,
            self.ranges,
            self.keep_ns,
            self.max_bytes,
            self.full.value,
            self.dropped,
            self.dropped_upto,
            self.thinned,
            self.thinned_after,
            (*self.lost_in_memory, *Counter(reason.value for reason in self.in_memory).items()),
            dict(self.confirmed_by),
        )
