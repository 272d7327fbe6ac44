"""Retains sent records until the primary host is known to have been online to receive them.

A failed host is reported offline only when its keep-alive expires, and it misses the data sent in between.
Records therefore stay unacknowledged in the journal for that long, and are resent to the next host session,
or after a rebirth request, with which a host reports a gap.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.point import Layout
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox, Position
from gateway.uplink.sparkplug.sent_records import SentRecords

# Limit (Sparkplug): Sent records that are kept in case the primary host has failed.
# Beyond: The oldest record counts as delivered.
HELD_MAX: Final = 100_000
HELD: Final = QueueLimit(
    noun="uplink_held",
    unit="records",
    what="records sent to a Sparkplug host that may have failed since",
    beyond="the oldest record counts as delivered",
    lost="released",
    labels=("uplink",),
    holds=("UnconfirmedDeliveries._entries",),
)
_REPEATS_PER_S: Final = 100  # a broker drops what a host does not read in time
_IN_THE_JOURNAL: Final = Batch(layout=Layout(device="", scan="", points=()), values=(), received_ns=0)


class UnconfirmedDeliveries:
    """Sent records, in the order the broker confirmed them. If `hold_ns` is 0, none are retained."""

    def __init__(self, hold_ns: int) -> None:
        self._hold_ns = hold_ns
        self._entries: deque[tuple[int, DeliveryEntry]] = deque()
        self._doubted = 0  # the number of oldest entries that the host may lack
        self._host_since: int | None = None  # STATE timestamp of the host that the records were sent to
        self._released = 0
        self._has_released = False
        self._sent_earlier: frozenset[Position] = frozenset()  # to that host, before the uplink started

    def restore(self, records: SentRecords) -> None:
        """Continue from the `sent_records` of the previous uplink, unless this one has seen a host."""
        if self._host_since is None:
            self._host_since, self._sent_earlier = records.host_since, frozenset(records.positions)

    def was_sent(self, entry: DeliveryEntry) -> bool:
        """Return whether the previous uplink sent all of a record to the host's current session."""
        return entry.position in self._sent_earlier

    def sent_records(self) -> SentRecords:
        """Return the records that were sent whole, and that the journal may deliver again."""
        whole = [
            entry.position
            for _, entry in self._entries
            if isinstance(entry.outbox, Outbox) and entry.aside_reason is None and entry.drop_reason is None
        ]
        # A run that has released a record has outlasted the earlier ones.
        earlier = () if self._has_released else self._sent_earlier
        return SentRecords(self._host_since, sorted({*earlier, *whole})[-HELD_MAX:])

    def __len__(self) -> int:
        return len(self._entries)

    def level(self) -> QueueLevel:
        """Return the queue's depth, limit and overflow count."""
        return HELD.at(len(self._entries), HELD_MAX, self._released)

    def add(self, entry: DeliveryEntry, now_ns: int) -> None:
        """Retain a record that the broker has read."""
        if not self._hold_ns:
            entry.delivered()
            return
        entry.outbox.hold(entry)
        entry.batch = _IN_THE_JOURNAL  # its values need not stay in memory
        self._entries.append((now_ns, entry))
        if len(self._entries) > HELD_MAX:
            self._released, self._doubted = self._released + 1, max(0, self._doubted - 1)
            self._entries.popleft()[1].delivered()

    def release(self, now_ns: int) -> None:
        """Acknowledge records older than the hold time, within which a host failure
        would have been reported.
        """
        while not self._doubted and self._entries and self._entries[0][0] + self._hold_ns <= now_ns:
            self._has_released = True
            self._entries.popleft()[1].delivered()

    def on_rebirth_request(self) -> None:
        """Note that the host may lack any of the records."""
        self._doubted = len(self._entries)

    def take_doubted(self) -> list[DeliveryEntry]:
        """Return the next of those records to resend. Call it every second."""
        count = min(self._doubted, _REPEATS_PER_S)
        self._doubted -= count
        return [self._entries.popleft()[1] for _ in range(count)]

    def set_host(self, since: int | None) -> list[DeliveryEntry]:
        """Set the current host by its STATE timestamp. If it has changed, return the records to resend."""
        if since == self._host_since:
            return []
        self._host_since, self._sent_earlier, self._doubted = since, frozenset(), 0
        to_resend = [entry for _, entry in self._entries]
        self._entries.clear()
        return to_resend
