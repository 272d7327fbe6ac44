"""What the broker has read and the primary host may not have: it counts as delivered once that is sure.

A host that dies is said to be offline only when its keep alive has run out. What was sent in between reached
nobody, so it is held back from the cursor for as long, and comes again to whoever is the host then.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from gateway.core.batch import Batch
from gateway.core.bounded import Bound, Level
from gateway.core.point import Layout
from gateway.pipeline.flow.outbox import Entry

# Limit (Sparkplug): Sent records that are kept in case the primary host has failed.
# Beyond: The oldest counts as delivered.
HELD_MAX: Final = 100_000
HELD: Final = Bound(
    noun="uplink_held",
    unit="records",
    what="records sent to a Sparkplug host that may have failed meanwhile",
    beyond="the oldest counts as delivered",
    lost="released",
    labels=("uplink",),
    holds=("HeldDeliveries._entries",),
)
_IN_THE_JOURNAL: Final = Batch(layout=Layout(device="", scan="", points=()), values=(), received_ns=0)


class HeldDeliveries:
    """Records in the order they were confirmed. With `hold_ns` 0 they count as delivered at once."""

    def __init__(self, hold_ns: int) -> None:
        self._hold_ns = hold_ns
        self._entries: deque[tuple[int, Entry]] = deque()
        self._host_since: int | None = None  # of the host they were sent to
        self._released = 0

    def __len__(self) -> int:
        return len(self._entries)

    def level(self) -> Level:
        """How many there are."""
        return HELD.at(len(self._entries), HELD_MAX, self._released)

    def add(self, entry: Entry, now_ns: int) -> None:
        """The broker has read it."""
        if not self._hold_ns:
            entry.acknowledge()
            return
        entry.outbox.hold(entry)
        entry.batch = _IN_THE_JOURNAL  # its values need not stay in memory
        self._entries.append((now_ns, entry))
        if len(self._entries) > HELD_MAX:
            self._released += 1
            self._entries.popleft()[1].acknowledge()

    def release(self, now_ns: int) -> None:
        """Those that are old enough: had the host been gone, the broker would have said so."""
        while self._entries and self._entries[0][0] + self._hold_ns <= now_ns:
            self._entries.popleft()[1].acknowledge()

    def host(self, since: int | None) -> list[Entry]:
        """Births go to the host that is there since then; what must come again, where it is another one."""
        if since == self._host_since:
            return []
        self._host_since = since
        again = [entry for _, entry in self._entries]
        self._entries.clear()
        return again
