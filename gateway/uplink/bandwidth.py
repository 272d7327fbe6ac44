"""Estimates the bandwidth of a line from acknowledgements alone.

Between two acknowledgements, the link carried the data that the second one covers. If that data was already
queued while the first one was in transit, the link cannot have been idle. The bandwidth is the bytes of such
intervals divided by their duration. A maximum of short-term rates would be too high, because acknowledgements
arrive in bursts.

If the link always drains, only a lower bound is known. If it drains because the receiver limits the messages
in flight, the throughput counts as the bandwidth.
"""

from __future__ import annotations

from collections import deque
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S

WINDOW_NS: Final = 3 * NS_PER_S  # length of the averaging window, as summed time between acknowledgements
WINDOW_NS_MIN: Final = NS_PER_S // 2  # a shorter window gives no estimate
SPAN_NS: Final = 5 * NS_PER_S  # measurement period on a link that is in constant use but not saturated
LOWER_BOUND_VALID_NS: Final = 60 * NS_PER_S  # how long a lower bound stays valid
RESET_FACTOR: Final = 1.25  # a rate this many times the estimate discards the old samples
_SAME_BLOCK_NS: Final = 2_000_000  # data sent within this time counts as one block
_GROUP_NS: Final = 20_000_000  # acknowledgements within this time of the first belong to one burst
_STEP_NS: Final = 20_000_000  # minimum interval between stored samples
_BLOCKS_MAX: Final = 1_024


class Bandwidth(msgspec.Struct, frozen=True):
    """The estimated bandwidth of a line. A rate of 0 means unknown."""

    bytes_per_s: float = 0.0
    is_exact: bool = False  # if false, the rate is a lower bound


class _Block(msgspec.Struct):
    """The unacknowledged part of data that was sent together."""

    at_ns: int
    begin: int  # offset in the bytes sent on the connection
    end: int
    messages: int  # number of acknowledgements expected


class _Span(msgspec.Struct, frozen=True):
    """The start time of a measurement period, and the bytes sent up to then."""

    at_ns: int
    sent: int


class _Window:
    """A sliding window of samples of cumulative elapsed time and acknowledged bytes."""

    def __init__(self) -> None:
        self._sums: Final[deque[tuple[int, int]]] = deque([(0, 0)])  # (ns, bytes)

    def add(self, took_ns: int, size_bytes: int) -> None:
        sums = self._sums
        last_ns, last_bytes = sums[-1]
        now = last_ns + took_ns, last_bytes + size_bytes
        if len(sums) > 2 and now[0] - sums[-2][0] < _STEP_NS:
            sums[-1] = now
        else:
            sums.append(now)
        while now[0] - sums[1][0] >= WINDOW_NS:
            sums.popleft()

    def clear(self) -> None:
        self._sums.clear()
        self._sums.append((0, 0))

    @property
    def has_estimate(self) -> bool:
        return self._sums[-1][0] - self._sums[0][0] >= WINDOW_NS_MIN

    @property
    def bytes_per_s(self) -> float:
        (first_ns, first_bytes), (last_ns, last_bytes) = self._sums[0], self._sums[-1]
        return (last_bytes - first_bytes) * NS_PER_S / max(1, last_ns - first_ns)


class BandwidthEstimate:
    """The bandwidth estimator of one line.

    Bytes are counted from the start of the connection. Times are monotonic.
    """

    def __init__(self) -> None:
        self.latency_ns = 0  # latency of the idle link
        self.saturated_ns = 0  # total time the link was saturated, over all connections
        self._blocks: Final[deque[_Block]] = deque()
        self._messages = 0  # unacknowledged messages in `_blocks`
        self._sent = self._read = 0  # bytes
        self._read_ns = 0
        self._is_busy = False  # whether data has been queued since `_read_ns`
        self._busy_since_ns = 0
        self._busy: Final = _Window()  # samples taken while the link was never idle
        self._blocked: Final = _Window()  # samples taken while the receiver's in-flight limit blocked sending
        self._is_blocked = False
        self._span = self._next_span = _Span(0, 0)
        self._lower_bound = 0.0  # lower bound in bytes per second
        self._lower_bound_ns = 0  # when the lower bound was measured

    def reset(self, latency_ns: int) -> None:
        """Reset the estimate for a new connection, which may use a different line."""
        self.latency_ns = latency_ns
        self._blocks.clear()
        self._messages = self._sent = self._read = 0
        self._is_busy = self._is_blocked = False
        self._busy.clear()
        self._blocked.clear()
        self._lower_bound = 0.0

    def now(self) -> Bandwidth:
        """Return the current bandwidth estimate."""
        for window in (self._blocked, self._busy):
            if window.has_estimate:
                return Bandwidth(window.bytes_per_s, is_exact=True)
        return Bandwidth(self._lower_bound)

    def set_blocked(self, *, is_so: bool) -> None:
        """Record whether the receiver's in-flight limit is blocking sending."""
        if not is_so:
            self._blocked.clear()
        self._is_blocked = is_so

    def sent(self, size_bytes: int, messages: int, now_ns: int) -> None:
        """Record sent bytes. `messages` is the number of acknowledgements expected for them."""
        offset, self._sent = self._sent, self._sent + size_bytes
        self._messages += messages
        if not self._blocks:
            self._span = self._next_span = _Span(now_ns, offset)
        elif now_ns - self._blocks[-1].at_ns < _SAME_BLOCK_NS or len(self._blocks) >= _BLOCKS_MAX:
            last = self._blocks[-1]
            last.end += size_bytes
            last.messages += messages
            return
        self._blocks.append(_Block(now_ns, offset, self._sent, messages))

    def on_acknowledged(self, in_flight: int, now_ns: int) -> None:
        """Record acknowledgements, given the number of messages still in flight.

        Acknowledgements arrive in order (MQTT 5.0 §4.6).
        """
        acked, upto = self._messages - in_flight, self._read
        while acked > 0 and self._blocks:
            block = self._blocks[0]
            if block.messages > acked:
                block.begin += (block.end - block.begin) * acked // block.messages
                block.messages -= acked
                self._messages -= acked
                upto = block.begin
                break
            acked -= block.messages
            upto = self._drop_first()
        self._record_read(upto, now_ns)

    def read(self, upto: int, now_ns: int, *, held_ns: int = 0) -> None:
        """Record that a round trip showed that the peer has read `upto` bytes of this connection.

        The peer may have delayed its response by `held_ns`, so newer data is no evidence of a queue.
        """
        while self._blocks and self._blocks[0].end <= upto:
            self._drop_first()
        if self._blocks:
            self._blocks[0].begin = max(self._blocks[0].begin, upto)
        self._record_read(upto, now_ns, held_ns)

    def _drop_first(self) -> int:
        block = self._blocks.popleft()
        self._messages -= block.messages
        return block.end

    def _record_read(self, upto: int, now_ns: int, held_ns: int = 0) -> None:
        size_bytes = upto - self._read
        if size_bytes <= 0:
            return
        took_ns, was_busy = now_ns - self._read_ns, self._is_busy
        if was_busy and now_ns - self._busy_since_ns >= _GROUP_NS:
            self._busy.add(took_ns, size_bytes)
        if self._is_blocked:
            self._blocked.add(took_ns, size_bytes)
        if was_busy or self._is_blocked:
            self.saturated_ns += took_ns
        self._read, self._read_ns = upto, now_ns
        self._is_busy = bool(self._blocks) and self._blocks[0].at_ns + self.latency_ns + held_ns <= now_ns
        if not was_busy:
            self._busy_since_ns = now_ns
        span = self._span
        if not self._blocks:
            self._update_lower_bound(span, now_ns)
        elif now_ns - span.at_ns >= SPAN_NS:
            self._update_lower_bound(span, now_ns)
            self._span, self._next_span = self._next_span, _Span(now_ns, self._sent)
        elif self._next_span is span and now_ns - span.at_ns >= SPAN_NS // 2:
            self._next_span = _Span(now_ns, self._sent)

    def _update_lower_bound(self, span: _Span, now_ns: int) -> None:
        """Update the lower bound from the bytes that were both sent and read during `span`."""
        rate = max(0, self._read - span.sent) * NS_PER_S / max(1, now_ns - span.at_ns)
        if rate >= self._lower_bound or now_ns - self._lower_bound_ns > LOWER_BOUND_VALID_NS:
            self._lower_bound, self._lower_bound_ns = rate, now_ns
        if rate > RESET_FACTOR * self._busy.bytes_per_s:
            self._busy.clear()
