"""What a line carries, learned from acknowledgements alone.

Between two acknowledgements the line carried what the second one is about. If that was waiting already when
the first one was on its way, the line cannot have run empty: the bytes of such times, over the times, are the
bandwidth. A maximum of short rates would be too high, because acknowledgements come in groups.

Where the line always runs empty, only what it carried at least is known. Where it runs empty because the
receiver takes no more messages at once, what gets through is the bandwidth.
"""

from __future__ import annotations

from collections import deque
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S

LOOK_BACK_NS: Final = 3 * NS_PER_S  # of the time between acknowledgements
LOOK_BACK_NS_MIN: Final = NS_PER_S // 2  # less says nothing
SPAN_NS: Final = 5 * NS_PER_S  # of a line that is always in use and runs empty
AT_LEAST_NS: Final = 60 * NS_PER_S  # how long such a figure holds
FASTER: Final = 1.25  # than thought: what was learned before is of another time
_TOGETHER_NS: Final = 2_000_000  # what is sent within it counts as one block
_GROUP_NS: Final = 20_000_000  # acknowledgements so soon after the first one belong to it
_STEP_NS: Final = 20_000_000  # between two moments that are remembered
_BLOCKS_MAX: Final = 1_024


class Bandwidth(msgspec.Struct, frozen=True):
    """Of one line. 0 bytes: nothing is known yet."""

    bytes_per_s: float = 0.0
    is_exact: bool = False  # else it is at least so much


class _Block(msgspec.Struct):
    """Sent together, as far as it is not acknowledged."""

    at_ns: int
    begin: int  # bytes sent before it
    end: int
    messages: int  # that will be acknowledged


class _Span(msgspec.Struct, frozen=True):
    """Since when, and how much had been sent by then."""

    at_ns: int
    sent: int


class _Window:
    """What was acknowledged last, and how long that took: sums since the beginning, at some moments."""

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
        while now[0] - sums[1][0] >= LOOK_BACK_NS:
            sums.popleft()

    def clear(self) -> None:
        self._sums.clear()
        self._sums.append((0, 0))

    @property
    def says_something(self) -> bool:
        return self._sums[-1][0] - self._sums[0][0] >= LOOK_BACK_NS_MIN

    @property
    def bytes_per_s(self) -> float:
        (first_ns, first_bytes), (last_ns, last_bytes) = self._sums[0], self._sums[-1]
        return (last_bytes - first_bytes) * NS_PER_S / max(1, last_ns - first_ns)


class BandwidthEstimate:
    """Of one line. Bytes are counted from the beginning of its connection; times are monotonic."""

    def __init__(self) -> None:
        self.latency_ns = 0  # of the line when nothing is queued
        self.full_ns = 0  # how long it was full, over all connections
        self._blocks: Final[deque[_Block]] = deque()
        self._messages = 0  # in them
        self._sent = self._read = 0  # bytes
        self._read_ns = 0
        self._is_busy = False  # since `_read_ns`
        self._busy_since_ns = 0
        self._busy: Final = _Window()  # while the line cannot have run empty
        self._held_up: Final = _Window()  # while more was to be sent than the receiver takes at once
        self._is_held_up = False
        self._span = self._next_span = _Span(0, 0)
        self._least = 0.0  # bytes a second
        self._least_ns = 0  # when that was seen

    def begin(self, latency_ns: int) -> None:
        """A new connection; the line may be another one."""
        self.latency_ns = latency_ns
        self._blocks.clear()
        self._messages = self._sent = self._read = 0
        self._is_busy = self._is_held_up = False
        self._busy.clear()
        self._held_up.clear()
        self._least = 0.0

    def now(self) -> Bandwidth:
        """As far as it is known."""
        for window in (self._held_up, self._busy):
            if window.says_something:
                return Bandwidth(window.bytes_per_s, is_exact=True)
        return Bandwidth(self._least)

    def held_up(self, *, is_so: bool) -> None:
        """Whether more is to be sent than the receiver takes at once."""
        if not is_so:
            self._held_up.clear()
        self._is_held_up = is_so

    def sent(self, size_bytes: int, messages: int, now_ns: int) -> None:
        """Given to the line; `messages` of it will be acknowledged."""
        begin, self._sent = self._sent, self._sent + size_bytes
        self._messages += messages
        if not self._blocks:
            self._span = self._next_span = _Span(now_ns, begin)
        elif now_ns - self._blocks[-1].at_ns < _TOGETHER_NS or len(self._blocks) >= _BLOCKS_MAX:
            last = self._blocks[-1]
            last.end += size_bytes
            last.messages += messages
            return
        self._blocks.append(_Block(now_ns, begin, self._sent, messages))

    def acknowledged(self, in_flight: int, now_ns: int) -> None:
        """So many messages of this connection still wait for it. They come in order (MQTT 5.0 §4.6)."""
        gone, upto = self._messages - in_flight, self._read
        while gone > 0 and self._blocks:
            block = self._blocks[0]
            if block.messages > gone:
                block.begin += (block.end - block.begin) * gone // block.messages
                block.messages -= gone
                self._messages -= gone
                upto = block.begin
                break
            gone -= block.messages
            upto = self._drop_first()
        self._has_read(upto, now_ns)

    def read(self, upto: int, now_ns: int) -> None:
        """The far end has read so many bytes of this connection, as a round trip showed."""
        while self._blocks and self._blocks[0].end <= upto:
            self._drop_first()
        if self._blocks:
            self._blocks[0].begin = max(self._blocks[0].begin, upto)
        self._has_read(upto, now_ns)

    def _drop_first(self) -> int:
        block = self._blocks.popleft()
        self._messages -= block.messages
        return block.end

    def _has_read(self, upto: int, now_ns: int) -> None:
        size_bytes = upto - self._read
        if size_bytes <= 0:
            return
        took_ns, was_busy = now_ns - self._read_ns, self._is_busy
        if was_busy and now_ns - self._busy_since_ns >= _GROUP_NS:
            self._busy.add(took_ns, size_bytes)
        if self._is_held_up:
            self._held_up.add(took_ns, size_bytes)
        if was_busy or self._is_held_up:
            self.full_ns += took_ns
        self._read, self._read_ns = upto, now_ns
        self._is_busy = bool(self._blocks) and self._blocks[0].at_ns + self.latency_ns <= now_ns
        if not was_busy:
            self._busy_since_ns = now_ns
        span = self._span
        if not self._blocks:
            self._carried(span, now_ns)
        elif now_ns - span.at_ns >= SPAN_NS:
            self._carried(span, now_ns)
            self._span, self._next_span = self._next_span, _Span(now_ns, self._sent)
        elif self._next_span is span and now_ns - span.at_ns >= SPAN_NS // 2:
            self._next_span = _Span(now_ns, self._sent)

    def _carried(self, span: _Span, now_ns: int) -> None:
        """All that was sent since then and has been read went over the line since then: no less fits."""
        rate = max(0, self._read - span.sent) * NS_PER_S / max(1, now_ns - span.at_ns)
        if rate >= self._least or now_ns - self._least_ns > AT_LEAST_NS:
            self._least, self._least_ns = rate, now_ns
        if rate > FASTER * self._busy.bytes_per_s:
            self._busy.clear()
