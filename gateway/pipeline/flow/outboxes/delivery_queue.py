"""The queue of records for one consumer, drawn from its outboxes by priority and share."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from gateway.pipeline.flow.outboxes.byte_shares import ByteShares, Sender, weighted_sender
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox


class EntryRelay(Protocol):
    """Changes, withholds or adds entries on their way from the outboxes to a server."""

    @property
    def is_behind(self) -> bool:
        """Whether it has entries of its own to deliver."""
        ...

    def take(self, take_stored: Callable[[], DeliveryEntry | None]) -> DeliveryEntry | None:
        """Return the next entry to send. `take_stored()` returns the next one of the outboxes."""
        ...


class DeliveryQueue:
    """Records that must all be delivered to one uplink, or to one group of a server's clients.

    A server calls `online` once the peer accepts data, then `take` until it returns None, and again after
    each `on_wake` callback. An entry is a batch of one layout. Call `DeliveryEntry.delivered` once the peer
    has confirmed all of it, or `send_again` for entries that were unconfirmed when the peer disconnected.
    `offline` frees the memory: records that arrive meanwhile are read from the journal later, even after a
    restart. Entries of one point keep their order.
    """

    def __init__(self, on_wake: Callable[[], None] = lambda: None) -> None:
        """Initialise the queue.

        `on_wake()` signals available records; it is called often and must be cheap.
        """
        self.wake = on_wake
        self.is_online = False
        self.relay: EntryRelay | None = None  # set by the gateway; applies to `take`
        self._lanes: tuple[tuple[Outbox, ...], ...] = ()
        self._shares: tuple[Sender, ...] = ()  # one sender per lane
        self._urgent: frozenset[Outbox] = frozenset()

    def connect(self, lanes: Sequence[Sequence[Outbox]]) -> None:
        """Replace the outboxes. Lanes are ordered by priority, highest first."""
        self._lanes = tuple(map(tuple, lanes))
        self._shares = tuple(map(weighted_sender, self._lanes))
        self._urgent = frozenset(self._lanes[0]) if len(self._lanes) > 1 else frozenset()
        if self.is_online:
            for outbox in self.outboxes():
                outbox.online()

    def outboxes(self) -> list[Outbox]:
        """Return the outboxes of all lanes."""
        return [outbox for lane in self._lanes for outbox in lane]

    def online(self) -> None:
        """Start delivery, because the peer accepts records."""
        self.is_online = True
        for outbox in self.outboxes():
            outbox.online()

    def offline(self) -> None:
        """Stop delivery, because the peer has disconnected."""
        self.is_online = False
        for outbox in self.outboxes():
            outbox.offline()

    def take(self) -> DeliveryEntry | None:
        """Return an entry from the highest-priority lane that has one. Outboxes of a lane share by bytes."""
        return self._take_stored() if self.relay is None else self.relay.take(self._take_stored)

    def _take_stored(self) -> DeliveryEntry | None:
        for shares in self._shares:
            entry = shares.take()
            if entry is not None:
                return entry
        return None

    def take_some(self, values: int) -> list[DeliveryEntry]:
        """Return consecutive entries of one lane until they total at least `values` values.

        If several outboxes share the lane, return only one entry, because its sent size decides which is
        next.
        """
        for shares in self._shares:
            entries: list[DeliveryEntry] = []
            while values > 0 and (entry := shares.take()) is not None:
                entries.append(entry)
                values -= len(entry.batch.values)
                if shares.__class__ is ByteShares:
                    break
            if entries:
                return entries
        return []

    def take_urgent(self) -> DeliveryEntry | None:
        """Return an entry from the highest-priority lane; None if it is empty or is the only lane."""
        return self._shares[0].take() if len(self._shares) > 1 else None

    def can_wait(self, values: int) -> bool:
        """Return whether fewer than `values` values wait, all in memory and none urgent."""
        for lane in self._lanes:
            for outbox in lane:
                if outbox in self._urgent:
                    if not outbox.is_done:
                        return False
                elif outbox.has_backlog:
                    return False
                else:
                    values -= outbox.live_values
        return values > 0 and self.relay is None

    def is_urgent(self, entry: DeliveryEntry) -> bool:
        """Return whether the entry came from the highest-priority lane of several."""
        return entry.outbox in self._urgent

    def send_again(self, entries: Sequence[DeliveryEntry]) -> None:
        """Requeue entries that the peer did not confirm. They are resent in order, before newer ones."""
        for entry in entries:
            entry.outbox.requeue(entry)

    @property
    def is_behind(self) -> bool:
        """Whether records remain to be read from the journal."""
        if self.relay is not None and self.relay.is_behind:
            return True
        return any(outbox.has_backlog for outbox in self.outboxes())

    @property
    def backlog(self) -> int:
        """Number of unacknowledged records."""
        return sum(outbox.backlog for outbox in self.outboxes())

    @property
    def window(self) -> int:
        """Number of records buffered in memory."""
        return sum(outbox.window for outbox in self.outboxes())

    @property
    def lost(self) -> int:
        """Number of records that the full journal dropped before they were delivered."""
        return sum(outbox.lost for outbox in self.outboxes())
