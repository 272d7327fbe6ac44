"""Decides how long a busy connection pauses between reads. No I/O; times are monotonic.

Each read costs several wake-ups and a disk commit, however few messages it has. A pause lets more of them
share that cost, but must end before the broker's in-flight window is full, or it would limit the throughput.
Brokers do not announce that window, so it is estimated as the most messages that were ever unacknowledged.
"""

from __future__ import annotations

from typing import Final

PAUSE_NS: Final = 20_000_000  # the longest pause of a busy link
LONG_PAUSE_NS: Final = 50_000_000  # of a very busy one
_SHORTEST_PAUSE_NS: Final = 1_000_000  # the resolution of the event loop's timers
_INTERVAL_NS: Final = 100_000_000  # over which the rate is measured
_BUSY_NS: Final = 2_500_000  # a link is busy if its messages are at most this far apart on average
_VERY_BUSY_NS: Final = 800_000
_ENOUGH_MESSAGES: Final = 100  # larger reads save little more
_ENOUGH_BYTES: Final = 32_768  # well below a socket's receive buffer
_WINDOW_SHARE: Final = 0.75
# Lower, because a backlog probe withholds acknowledgements for a whole pause. Above a half, so that the two
# reads of a probe can still show that the window is larger.
_LONG_WINDOW_SHARE: Final = 0.6


class ReadPacer:
    """The pauses of one connection."""

    def __init__(self, now_ns: int) -> None:
        self._start_ns = now_ns
        self._count = self._size_bytes = 0  # since `_start_ns`
        self._window = 0
        self._pause_ns = 0
        self._longest_ns = PAUSE_NS

    def pause_ns(self, now_ns: int, *, count: int, size_bytes: int, unacknowledged: int) -> int:
        """Record a read of `count` messages, which `unacknowledged` includes. Return the pause, or 0."""
        self._count += count
        self._size_bytes += size_bytes
        self._window = max(self._window, unacknowledged)
        pause_ns = self._pause_ns
        if (elapsed_ns := now_ns - self._start_ns) >= _INTERVAL_NS:
            spacing_ns = elapsed_ns / self._count
            self._pause_ns = self._choose_pause_ns(spacing_ns)
            self._longest_ns = self._choose_longest_ns(spacing_ns)
            self._start_ns, self._count, self._size_bytes = now_ns, 0, 0
            pause_ns = 2 * self._pause_ns  # one longer pause shows whether the window is larger
        return min(pause_ns, self._longest_ns) if pause_ns >= _SHORTEST_PAUSE_NS else 0

    def _choose_longest_ns(self, spacing_ns: float) -> int:
        if spacing_ns > _VERY_BUSY_NS:
            return PAUSE_NS
        fitting_ns = int(_LONG_WINDOW_SHARE * self._window * spacing_ns) if self._window else LONG_PAUSE_NS
        return max(PAUSE_NS, min(fitting_ns, LONG_PAUSE_NS))

    def _choose_pause_ns(self, spacing_ns: float) -> int:
        if spacing_ns > _BUSY_NS:
            return 0
        messages = min(_ENOUGH_MESSAGES, _ENOUGH_BYTES * self._count / (self._size_bytes or 1))
        if self._window:  # QoS 0 has none
            messages = min(messages, _WINDOW_SHARE * self._window)
        return int(messages * spacing_ns)
