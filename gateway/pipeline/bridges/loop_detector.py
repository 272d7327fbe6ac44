"""Detects feedback loops, in which a bridge's source changes only because of what the bridge writes.

Loops within the configuration can be found statically, but not those through a controller's program or
another gateway. Such a loop looks like a source that changes once after each command. After a run of those,
the next command is delayed: an independent source changes anyway, while a looped one stays constant until the
command is written.

A closed-loop controller looks similar, but rarely for long at the scan rate, so only fast changes of numbers
count. Users declare such a controller with `feedback: true`.
"""

from __future__ import annotations

from typing import Final

SUSPECT_AFTER: Final = 64  # consecutive commands that were each followed by one change
SUSPECT_AFTER_MAX: Final = 1 << 20
CONFIRMATIONS: Final = 3  # times the source stayed constant during a delay and changed after the write
ECHO_NS_MAX: Final = 3_000_000_000  # a later change is too slow to be an echo
HOLD_FACTOR: Final = 3  # the delay is this multiple of the longest echo time
HOLD_NS_MIN: Final = 1_000_000_000


class LoopDetector:
    """The loop detector of one bridge target. The caller passes in monotonic times."""

    __slots__ = ("_followed", "_is_held", "_limit", "_longest_ns", "_proofs", "_sent_ns", "_was_held")

    def __init__(self) -> None:
        self._limit = SUSPECT_AFTER
        self._reset()

    def _reset(self) -> None:
        self._followed = 0
        self._proofs = 0
        self._longest_ns = 0
        self._sent_ns: int | None = None  # start of the last command, until a change follows it
        self._is_held = False  # whether the next command is being delayed
        self._was_held = False  # whether the last command was delayed

    def clear_suspicion(self) -> None:
        """Reset after an independent change of the source. If a loop was suspected, double the threshold."""
        if self._followed >= self._limit:
            self._limit = min(2 * self._limit, SUSPECT_AFTER_MAX)
        self._reset()

    def sent(self, now_ns: int) -> None:
        """Record the start of a command."""
        self._was_held, self._is_held = self._is_held, False
        self._sent_ns = now_ns

    def record_change(self, now_ns: int) -> int | None:
        """Record a source change. Return the delay for its command in ns, or None if a loop is confirmed."""
        if self._is_held or self._sent_ns is None:
            self.clear_suspicion()
            return 0
        took_ns, self._sent_ns = now_ns - self._sent_ns, None
        if took_ns > ECHO_NS_MAX or (self._was_held and took_ns > HOLD_FACTOR * self._longest_ns):
            self.clear_suspicion()
            return 0
        self._longest_ns = max(self._longest_ns, took_ns)
        self._followed += 1
        self._proofs += self._was_held
        if self._proofs >= CONFIRMATIONS:
            return None
        if self._followed < self._limit:
            return 0
        self._is_held = True
        return max(HOLD_FACTOR * self._longest_ns, HOLD_NS_MIN)
