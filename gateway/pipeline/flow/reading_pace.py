"""How long scans without a period pause, so that reading settles at what the whole gateway can carry."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol

from gateway.core.clock import Clock

PAUSE_ABOVE: Final = 32  # records in a live window
PAUSE_NS_EACH: Final = 50_000  # about what a record costs on its whole way
PAUSE_NS_MAX: Final = 50_000_000
LOOK_NS: Final = 1_000_000  # many scans end in one turn of the loop: they get one answer
BUSY_WINDOW_NS: Final = 20_000_000
BUSY_SHARE_MAX: Final = 0.75  # of the loop's time that such reading may take where commands are expected
BUSY_SHARE_BEHIND: Final = 0.95  # the same while an uplink is behind
APART: Final = 1.0625  # by how much scans move apart in each window that is too busy …
APART_REPLAYING: Final = 1.25  # … while values come back from the disk, which costs twice …
CLOSER: Final = 0.94  # … and together again in every other one
SPACING_NS_MIN: Final = 10_000  # between two scans; less is none
SPACED_NS_MAX: Final = 250_000_000  # how long one scan waits for its turn


class Window(Protocol):
    """Of an outbox."""

    @property
    def lag(self) -> int:
        """Records waiting in memory for an uplink that is there and keeps up."""
        ...

    @property
    def is_replaying(self) -> bool:
        """Whether an uplink that is there gets records from the disk."""
        ...


class ReadingPace:
    """Of the whole gateway. An uplink that only waits for its broker or its line slows nothing for long:
    what it does not take is on disk. Where the processor is what limits, reading gives way: else values would
    be written, read back and delivered late, at twice the cost.
    """

    def __init__(self, clock: Clock, busy_ns: Callable[[], int]) -> None:
        """`busy_ns()`: how long the loop's thread has worked or waited for a processor so far."""
        self.windows: Sequence[Window] = ()
        self.leaves_room = False  # whether commands are to be expected, which want short turns of the loop
        self._clock: Final = clock
        self._busy_ns: Final = busy_ns
        self._next_look_ns = 0
        self._pause_ns = 0
        self._window_ns = 0  # when the share of the loop's time was looked at last
        self._used_ns = 0
        self._ended = 0  # scans since then
        self._spacing_ns = 0  # between two scans of any device; 0: none
        self._turn_ns = 0  # when the next one has its turn

    def pause_ns(self) -> int:
        """Before the next scan of one that just ended."""
        return self.pauses_ns(1)[0]

    def pauses_ns(self, scans: int) -> Sequence[int]:
        """Before the next scan of each of so many that just ended together.

        They begin together, too, unless commands are expected: these would wait for all of them.
        """
        now_ns = self._clock.monotonic_ns()
        self._ended += scans
        if now_ns >= self._next_look_ns:
            self._next_look_ns = now_ns + LOOK_NS
            waiting = max([window.lag for window in self.windows], default=0)
            if now_ns - self._window_ns >= BUSY_WINDOW_NS:
                self._look_busy(now_ns, is_behind=waiting > PAUSE_ABOVE)
            self._pause_ns = 0 if waiting <= PAUSE_ABOVE else min(PAUSE_NS_MAX, waiting * PAUSE_NS_EACH)
        spacing_ns = self._spacing_ns
        if not spacing_ns:
            return [self._pause_ns] * scans
        turn_ns = min(max(self._turn_ns, now_ns), now_ns + SPACED_NS_MAX)
        self._turn_ns = turn_ns + scans * spacing_ns
        if not self.leaves_room:
            return [max(self._pause_ns, turn_ns - now_ns)] * scans
        turns_ns = range(turn_ns - now_ns, self._turn_ns - now_ns, spacing_ns)
        return [max(self._pause_ns, wait_ns) for wait_ns in turns_ns]

    def _look_busy(self, now_ns: int, *, is_behind: bool) -> None:
        """Scans begin so far apart as they ended in a window that was too busy, and a little more."""
        used_ns, passed_ns = self._busy_ns(), now_ns - self._window_ns
        share = (used_ns - self._used_ns) / passed_ns
        apart_ns = passed_ns // self._ended
        self._window_ns, self._used_ns, self._ended = now_ns, used_ns, 0
        is_replaying = any(window.is_replaying for window in self.windows)
        if self.leaves_room:
            is_too_much = share > BUSY_SHARE_MAX
        else:
            is_too_much = (is_behind or is_replaying) and share > BUSY_SHARE_BEHIND
        if is_too_much:
            wider_ns = max(self._spacing_ns, apart_ns) * (APART_REPLAYING if is_replaying else APART)
            self._spacing_ns = min(SPACED_NS_MAX, int(wider_ns))
        else:
            closer_ns = int(self._spacing_ns * CLOSER ** (passed_ns / BUSY_WINDOW_NS))
            self._spacing_ns = closer_ns if closer_ns >= SPACING_NS_MIN else 0
