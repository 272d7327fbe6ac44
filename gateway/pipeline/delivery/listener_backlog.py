"""The records of one rule that a listener may have missed.

A listener receives what an uplink sends to a broker, and announces its sessions there, but confirms nothing.
One rule decides what it has: **a record that was sent, and was followed by a silence in which the listener's
session did not end.** Until then a second cursor keeps the record in the journal, which costs no writes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

import msgspec

from gateway.core.batch import BatchCause
from gateway.core.point import Priority
from gateway.pipeline.delivery.earlier_runs import unacknowledged_ranges
from gateway.pipeline.flow.outboxes.outbox import Cursor as OutboxCursor
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox, Position
from gateway.pipeline.journal.acknowledged import Acknowledged, Range
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.journal import Journal

_START: Final[Position] = (0, 0)


class ListenerState(msgspec.Struct, frozen=True, array_like=True):
    """What a listener's cursor does not store itself. This is a stored format."""

    session: int | None = None  # None while the listener is offline
    missed_upto: Position = _START  # the waiting records up to here must be sent again
    is_unseen: bool = False  # it was never online here, so it may be retired and is owed nothing


class _Sample(NamedTuple):
    """How far the records had been sent at one moment."""

    due_ns: int  # when the listener is known to have them
    repeated: Position  # the missed ones
    sent: Position  # those of the rule


class _Progress(Acknowledged):
    """The cursor of a repetition. It is not stored, because the listener confirms nothing."""

    def __init__(self, cursor: Cursor, records: int) -> None:
        super().__init__(cursor.low, cursor.ranges)
        self.records: Final = records  # to be sent
        self.sent = 0
        self._cursor: Final = cursor

    def acknowledge(self, after: Position, upto: Position) -> None:
        self.sent += 1
        self.add(after, upto)

    def skip(self, after: Position, upto: Position) -> None:
        self.add(after, upto)

    def is_acknowledged(self, position: Position) -> bool:
        return position in self or self._cursor.is_acknowledged(position)


class _Repeated:
    """The source of a repeated entry. The rule's account has counted its record already."""

    is_compressing = has_backlog = False

    def __init__(self, original: DeliveryEntry) -> None:
        self.sent_bytes = 0
        self._original: Final = original

    def acknowledge(self, entry: DeliveryEntry) -> None:  # noqa: ARG002 - as `EntrySource`
        self._original.delivered()

    hold = acknowledge

    def requeue(self, entry: DeliveryEntry) -> None:  # noqa: ARG002 - as `EntrySource`
        self._original.outbox.requeue(self._original)


OpenOutbox = Callable[["ListenerBacklog", OutboxCursor, Sequence[Range]], Outbox]


class ListenerBacklog:
    """The backlog of one listener, for one rule and lane."""

    def __init__(
        self, journal: Journal, lane: Priority, cursor: Cursor, listener: str, state: ListenerState
    ) -> None:
        """`cursor` is the listener's own. Its only stream has the name of the rule's cursor."""
        (self.stream,) = cursor.streams
        self.lane: Final = lane
        self.cursor: Final = cursor
        self.listener: Final = listener
        self.session, self.missed_upto, self.is_unseen = state.session, state.missed_upto, state.is_unseen
        self.rule_outbox: Outbox | None = None  # None if the rule was removed
        self._journal: Final = journal
        self._samples: Final[deque[_Sample]] = deque()
        self._repetition: tuple[Outbox, _Progress] | None = None
        cursor.is_spare, cursor.is_unclaimed = self.is_unseen or not self.has_missed, self.is_unseen

    @property
    def state(self) -> ListenerState:
        """The state to store."""
        return ListenerState(self.session, self.missed_upto, self.is_unseen)

    @property
    def has_missed(self) -> bool:
        """Whether records wait that must be sent again."""
        return bool(self.cursor.waiting) and self.cursor.low < self.missed_upto

    @property
    def resent(self) -> int:
        """The number of records that the current repetition has sent."""
        return 0 if self._repetition is None else self._repetition[1].sent

    @property
    def unsent(self) -> int:
        """The number of missed records that are still to be sent. It can include a few seconds of others."""
        if not self.has_missed:
            return 0
        if self._repetition is None:
            return sum(part.records for part in self.cursor.backlog.slices if part.after < self.missed_upto)
        outbox, progress = self._repetition
        return 0 if outbox.is_done else min(max(1, progress.records - progress.sent), self.cursor.waiting)

    def set_session(self, session: int | None) -> bool:
        """Record the listener's session, or None if it is offline. Return whether that is a change."""
        if session == self.session:
            return False
        if self.is_unseen:
            self.cursor.claim()
        self.session, self.is_unseen = session, False
        self.mark_missed()
        return True

    def mark_missed(self) -> None:
        """Treat every waiting record that has been sent as missed."""
        sent = [self._sent_upto()]
        if (leader := self.cursor.leader) is not None:
            sent += [*(upto for _, upto in leader.ranges), *leader.in_doubt()]
        self.missed_upto = max(self.missed_upto, *sent)
        self.cursor.is_spare = self.is_unseen
        self._samples.clear()
        self.close()

    def _sent_upto(self) -> Position:
        leader = self.cursor.leader
        return self._journal.end(self.lane) if leader is None else leader.low

    def confirm(self, now_ns: int, silence_ns: int) -> None:
        """Release the records whose silence is over, and start it for the others."""
        sent, cursor = self._sent_upto(), self.cursor
        repeated = cursor.low if self._repetition is None else self._repetition[1].low
        if repeated >= self.missed_upto or not self.has_missed:
            repeated = sent if self._repetition is None else max(sent, repeated)
        self._samples.append(_Sample(now_ns + silence_ns, repeated, sent))
        self._journal.close_slice(cursor, self.lane, reached=sent)
        while self._samples and self._samples[0].due_ns <= now_ns:
            sample = self._samples.popleft()
            cursor.acknowledge_slices(_START, sample.repeated)
            cursor.acknowledge_slices(self.missed_upto, sample.sent)
        cursor.is_spare = self.is_unseen or not self.has_missed
        if cursor.is_spare:
            self.close()

    def take(self, open_outbox: OpenOutbox) -> DeliveryEntry | None:
        """Return the next missed record as history, or None."""
        if self.rule_outbox is not None and self.rule_outbox.is_paused:
            return None
        if self._repetition is None:
            if not self.has_missed or self._journal.failure is not None:
                return None
            holes = [
                (after, min(upto, self.missed_upto))
                for after, upto in unacknowledged_ranges(self.cursor, self.missed_upto)
                if after < self.missed_upto
            ]
            progress = _Progress(self.cursor, self.unsent)
            self._repetition = open_outbox(self, progress, holes), progress
        if (entry := self._repetition[0].take()) is None:
            return None
        batch = msgspec.structs.replace(entry.batch, cause=BatchCause.HISTORY)
        return DeliveryEntry(_Repeated(entry), entry.after, entry.position, batch, self.stream, True)

    def requeue_unconfirmed(self) -> None:
        """Take back the entries of a connection that has ended."""
        if self._repetition is not None:
            outbox = self._repetition[0]
            for entry in outbox.unconfirmed():
                outbox.requeue(entry)

    def close(self) -> None:
        """End the repetition. The next one starts at the cursor again."""
        if self._repetition is not None:
            outbox, self._repetition = self._repetition[0], None
            outbox.close(0)

    def disk_failed(self) -> None:
        """As `Outbox.disk_failed`."""
        if self._repetition is not None:
            self._repetition[0].disk_failed()
