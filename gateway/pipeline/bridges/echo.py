"""Whether a source only changes because of what a bridge writes: a value that comes back to where it started.

The configuration shows its own circles, but not those through a controller's program or another gateway. From
outside such a circle looks like a source that changes once after each command. So after some of those the
next command is held back: a source of its own changes all the same, one in a circle stays still until it is
written to.

A controller that regulates what it measures looks alike, but hardly so for long at the pace of a scan: only
what follows that fast counts, and only numbers. Who has such a controller says so (`feedback: true`).
"""

from __future__ import annotations

from typing import Final

SUSPECT_AFTER: Final = 64  # commands in a row, each followed by one change
SUSPECT_AFTER_MAX: Final = 1 << 20
PROOFS: Final = 3  # times that it stayed still while held back, and changed again once written to
FOLLOWS_NS_MAX: Final = 3_000_000_000  # a change later than that is no copy, as fast as values are read
HOLD_SHARE: Final = 3  # held back for so many times what a change took to follow
HOLD_NS_MIN: Final = 1_000_000_000


class Echo:
    """Of one target. Monotonic times come in as arguments."""

    __slots__ = ("_followed", "_is_held", "_limit", "_longest_ns", "_proofs", "_sent_ns", "_was_held")

    def __init__(self) -> None:
        self._limit = SUSPECT_AFTER
        self._forget()

    def _forget(self) -> None:
        self._followed = 0
        self._proofs = 0
        self._longest_ns = 0
        self._sent_ns: int | None = None  # when the last command began, while no change followed yet
        self._is_held = False  # whether the next one is held back
        self._was_held = False  # whether the last one had been

    def acquit(self) -> None:
        """It moves by itself; who was suspected once is asked less often."""
        if self._followed >= self._limit:
            self._limit = min(2 * self._limit, SUSPECT_AFTER_MAX)
        self._forget()

    def sent(self, now_ns: int) -> None:
        """A command begins."""
        self._was_held, self._is_held = self._is_held, False
        self._sent_ns = now_ns

    def changed(self, now_ns: int) -> int | None:
        """The source has another value: for how long to hold its command back; None where it is proven."""
        if self._is_held or self._sent_ns is None:
            self.acquit()
            return 0
        took_ns, self._sent_ns = now_ns - self._sent_ns, None
        if took_ns > FOLLOWS_NS_MAX or (self._was_held and took_ns > HOLD_SHARE * self._longest_ns):
            self.acquit()
            return 0
        self._longest_ns = max(self._longest_ns, took_ns)
        self._followed += 1
        self._proofs += self._was_held
        if self._proofs >= PROOFS:
            return None
        if self._followed < self._limit:
            return 0
        self._is_held = True
        return max(HOLD_SHARE * self._longest_ns, HOLD_NS_MIN)
