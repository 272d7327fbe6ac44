"""How much may be under way on one link: what the line carries in about a second, and no more.

What is queued on a slow line delays everything behind it: answers, pings, the next value. So the window
follows the time that round trips take behind what was sent, as TCP Vegas does.
"""

from __future__ import annotations

from collections import deque
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.uplink.bandwidth import BandwidthEstimate

BEGIN_BYTES: Final = 4_096  # 4 s of a line of 8 kbit/s
LEAST_BYTES: Final = 1_024
MOST_BYTES: Final = 4 * 1024 * 1024
QUEUE_NS: Final = 1_000_000_000  # wanted wait behind what is under way, beyond the line's own latency
QUEUE_NS_MIN: Final = 200_000_000  # the same on a fast line, where less would leave it idle at times
QUEUED_BYTES: Final = 32_768  # between the two: a line that suddenly gets slow has this to carry first
# A broker with Nagle's algorithm on (Mosquitto as it comes) holds an answer back until our TCP has
# acknowledged the one before: for one more latency, and a delayed ACK (RFC 1122 §4.2.3.2 and §4.2.3.4).
DELAYED_ACK_NS: Final = 60_000_000  # 40 ms in Linux, and a little
HELD_NS_MAX: Final = 800_000_000
HELD_SLACK_NS: Final = 40_000_000  # from where the window stops growing to where it shrinks
QUICK_NS: Final = QUEUE_NS // 64  # a line that carries a part of the window in this time has room for more
AT_ONCE_BYTES: Final = 16_384  # that the link has not taken yet: should it become slow, alarms wait behind it
AT_ONCE_BYTES_MAX: Final = 65_536  # the same where this is a small part of the window
AT_ONCE_SHARE: Final = 16  # one part in so many
MARKS_MAX: Final = 8
_MARK_BYTES: Final = 256  # for less no round trip is worth its bytes


class _Mark(msgspec.Struct, frozen=True):
    """A round trip behind so many bytes."""

    sent: int
    under_way: int
    at_ns: int


class Line:
    """Counts bytes given to one link, and those that round trips showed to have been read."""

    def __init__(self) -> None:
        self.window_bytes = BEGIN_BYTES
        self.bandwidth: Final = BandwidthEstimate()
        self._sent = 0
        self._read = 0  # of them by the peer, for certain
        self._marks: deque[_Mark] = deque()  # at most `MARKS_MAX`
        self._latency_ns = 0  # of the line when nothing is queued
        self._narrowed_ns = 0
        self._was_full = False

    @property
    def under_way_bytes(self) -> int:
        """Sent, and perhaps not read yet."""
        return self._sent - self._read

    def begin(self, latency_ns: int) -> None:
        """A new link, whose peer took `latency_ns` for its first answer."""
        self.window_bytes = max(BEGIN_BYTES, min(self.window_bytes, 4 * BEGIN_BYTES))
        self._sent = self._read = self._narrowed_ns = 0
        self._marks.clear()
        self._latency_ns = latency_ns
        self._was_full = False
        self.bandwidth.begin(latency_ns)

    def room_bytes(self) -> int:
        """Above 0: a message may follow, however large it is. A part of the window, to have marks in it."""
        left = self.window_bytes - self._sent + self._read
        if left <= 0:
            self._was_full = True
        return min(left, max(_MARK_BYTES, self.window_bytes // 4))

    @property
    def at_once_bytes(self) -> int:
        """How much the link may be given in one turn of the loop, and have not taken yet."""
        return max(AT_ONCE_BYTES, min(AT_ONCE_BYTES_MAX, self.window_bytes // AT_ONCE_SHARE))

    def sent(self, size_bytes: int, now_ns: int, *, messages: int = 0) -> None:
        """Given to the link; `messages` of it will be acknowledged."""
        self._sent += size_bytes
        self.bandwidth.sent(size_bytes, messages, now_ns)

    def all_read(self) -> None:
        """The peer answered everything."""
        if not self._marks:
            self._read = self._sent

    @property
    def wants_mark(self) -> bool:
        """Whether a round trip should be begun behind what was sent: not where little is under way."""
        marked = self._marks[-1].sent if self._marks else self._read
        return (
            len(self._marks) < MARKS_MAX
            and self._sent - marked >= max(_MARK_BYTES, self.window_bytes // 8)
            and self._sent - self._read >= self.window_bytes // 4
        )

    def mark(self, now_ns: int) -> None:
        """A round trip begins now. They come back in order."""
        self._marks.append(_Mark(self._sent, self._sent - self._read, now_ns))

    def returned(self, now_ns: int) -> int:
        """One is back: all that was sent before it has been read. When it began."""
        if not self._marks:
            return 0
        mark = self._marks.popleft()
        read, self._read = mark.sent - self._read, mark.sent
        self.bandwidth.read(mark.sent, now_ns)
        took_ns = max(1, now_ns - mark.at_ns)
        self._learn_latency(mark, took_ns)
        # A broker may hold an answer back so long; on a long line the time to carry a burst adds to it.
        held_ns = min(HELD_NS_MAX, max(self._latency_ns + DELAYED_ACK_NS, self._latency_ns * 5 // 3))
        wanted_ns = QUEUED_BYTES * took_ns // max(1, mark.under_way)
        queue_ns = min(QUEUE_NS, max(QUEUE_NS_MIN, held_ns + HELD_SLACK_NS, wanted_ns))
        has_room = took_ns < self._latency_ns + max(queue_ns // 2, held_ns)
        fits = mark.under_way * (self._latency_ns + queue_ns) // took_ns
        if took_ns > self._latency_ns + queue_ns:
            if mark.at_ns >= self._narrowed_ns:
                self.window_bytes = max(LEAST_BYTES, min(self.window_bytes, fits))
                self._narrowed_ns = now_ns
        elif took_ns < QUICK_NS or (self._was_full and has_room):
            self.window_bytes = min(MOST_BYTES, self.window_bytes + read)
        elif self._was_full and queue_ns == QUEUE_NS:
            # A line that got slow may also have got longer: then no round trip is ever that quick again.
            self.window_bytes = max(self.window_bytes, min(fits, self.window_bytes + read))
        self._was_full = False
        return mark.at_ns

    def _learn_latency(self, mark: _Mark, took_ns: int) -> None:
        """Any round trip can show that it is shorter; only one with nothing queued that it is longer."""
        latency_ns = min(self._latency_ns, took_ns)
        if mark.under_way <= LEAST_BYTES:
            known = self.bandwidth.now()
            if took_ns > latency_ns + QUEUE_NS:
                latency_ns = took_ns
            elif known.is_exact:
                latency_ns = max(latency_ns, took_ns - int(mark.under_way * NS_PER_S / known.bytes_per_s))
        self._latency_ns = self.bandwidth.latency_ns = latency_ns
