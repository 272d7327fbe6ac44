"""A record that an uplink has taken from its outbox, and its possible outcomes."""

from __future__ import annotations

from typing import Protocol

import msgspec

from gateway.core.batch import Batch
from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.disk.record import Position


class EntrySource(Protocol):
    """The queue that an entry was taken from, usually an `Outbox`."""

    sent_bytes: int
    is_compressing: bool

    @property
    def has_backlog(self) -> bool:
        """Whether records remain to be read from the journal."""
        ...

    def hold(self, entry: DeliveryEntry) -> None:
        """Keep an entry that is no longer in flight, but has no outcome yet."""
        ...

    def acknowledge(self, entry: DeliveryEntry) -> None:
        """Remove an entry that has an outcome."""
        ...

    def requeue(self, entry: DeliveryEntry) -> None:
        """Take back an entry, to be sent again."""
        ...


class DeliveryEntry(msgspec.Struct, eq=False):
    """A record in flight. It leaves its queue through `delivered`, `set_aside` or `drop`.

    The uplink decrements `waiting` as the record's messages are acknowledged. If parts of a record end
    differently, the worst outcome counts.
    """

    outbox: EntrySource
    after: Position
    position: Position
    batch: Batch
    stream: str
    is_historical: bool
    is_held: bool = False
    waiting: int = 0
    counts: RecordCounts | None = None  # the receiver's counts, while an `Outbox` has the record in flight
    aside_reason: str | None = None
    drop_reason: DropReason | None = None

    def delivered(self) -> None:
        """Finish the record: the receiver has every part that was neither set aside nor dropped."""
        self.outbox.acknowledge(self)

    def set_aside(self, reason: str) -> None:
        """Finish the record, which is on disk outside the journal and can be delivered later."""
        self.set_part_aside(reason)
        self.outbox.acknowledge(self)

    def drop(self, reason: DropReason) -> None:
        """Finish the record, which will never reach its receiver."""
        self.drop_part(reason)
        self.outbox.acknowledge(self)

    def set_part_aside(self, reason: str) -> None:
        """Count the record as set aside from now on, while its other parts stay in flight."""
        if self.aside_reason is None and self.counts is not None:
            self.counts.set_aside += 1
        self.aside_reason = reason

    def drop_part(self, reason: DropReason) -> None:
        """Make the record count as dropped once it is finished. Its other parts are still sent."""
        if self.drop_reason is None or self.drop_reason.is_configured:
            self.drop_reason = reason

    def acknowledge(self) -> None:
        """Do the same as `delivered`. Installed uplinks use either name."""
        self.delivered()
