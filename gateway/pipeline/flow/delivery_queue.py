"""What one taker still has to be told: its outboxes, with their shares."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from gateway.pipeline.flow.byte_shares import ByteShares, Sender, shares_of
from gateway.pipeline.flow.outbox import Entry, Outbox


class DeliveryQueue:
    """Records for one uplink, or for one group of a server's clients, none of which may be missed.

    For a server: `online` once the peer takes data, then `take` until it gives None, and again after each
    call of `on_wake`. An entry is a batch of one layout; `Entry.acknowledge` it once the peer has confirmed
    all of it, or `send_again` what the peer did not confirm before it left. `offline` frees the memory: what
    comes meanwhile is read from the journal later, also after a restart. Entries of one point keep their
    order.
    """

    def __init__(self, on_wake: Callable[[], None] = lambda: None) -> None:
        """`on_wake()`: there is something to take; called often, so it should only note that."""
        self.wake = on_wake
        self.is_online = False
        self._lanes: tuple[tuple[Outbox, ...], ...] = ()
        self._shares: tuple[Sender, ...] = ()  # of each lane
        self._urgent: frozenset[Outbox] = frozenset()

    def connect(self, lanes: Sequence[Sequence[Outbox]]) -> None:
        """The outboxes from now on, the most urgent lane first."""
        self._lanes = tuple(map(tuple, lanes))
        self._shares = tuple(map(shares_of, self._lanes))
        self._urgent = frozenset(self._lanes[0]) if len(self._lanes) > 1 else frozenset()
        if self.is_online:
            for outbox in self.outboxes():
                outbox.online()

    def outboxes(self) -> list[Outbox]:
        """All of them."""
        return [outbox for lane in self._lanes for outbox in lane]

    def online(self) -> None:
        """The far end takes records."""
        self.is_online = True
        for outbox in self.outboxes():
            outbox.online()

    def offline(self) -> None:
        """The far end is gone."""
        self.is_online = False
        for outbox in self.outboxes():
            outbox.offline()

    def take(self) -> Entry | None:
        """From the most urgent lane that has something; outboxes of one lane share by bytes."""
        for shares in self._shares:
            entry = shares.take()
            if entry is not None:
                return entry
        return None

    def take_some(self, values: int) -> list[Entry]:
        """As `take`, several that are sent one behind the other: until they have so many values together.

        Where outboxes share, it is one: only what became of it says whose turn is next.
        """
        for shares in self._shares:
            found: list[Entry] = []
            while values > 0 and (entry := shares.take()) is not None:
                found.append(entry)
                values -= len(entry.batch.values)
                if shares.__class__ is ByteShares:
                    break
            if found:
                return found
        return []

    def take_urgent(self) -> Entry | None:
        """From the most urgent of several lanes."""
        return self._shares[0].take() if len(self._shares) > 1 else None

    def is_urgent(self, entry: Entry) -> bool:
        """Whether it came from there."""
        return entry.outbox in self._urgent

    def send_again(self, entries: Sequence[Entry]) -> None:
        """The far end left before it confirmed these: they come again, in order, before newer ones."""
        for entry in entries:
            entry.outbox.send_again(entry)

    @property
    def is_behind(self) -> bool:
        """Whether something is still to be read from the journal."""
        return any(outbox.is_behind for outbox in self.outboxes())

    @property
    def backlog(self) -> int:
        """Records not acknowledged, about."""
        return sum(outbox.backlog for outbox in self.outboxes())

    @property
    def window(self) -> int:
        """Records that wait in memory."""
        return sum(outbox.window for outbox in self.outboxes())

    @property
    def lost(self) -> int:
        """Records that the journal had no room for any more before they could be told."""
        return sum(outbox.lost for outbox in self.outboxes())
