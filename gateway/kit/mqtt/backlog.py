"""Decides whether incoming messages may have waited in the broker's queue. No I/O; times are monotonic.

MQTT does not mark queued messages, and a broker drains its queue through a window of unknown size. So a
response to a request proves nothing by itself: it overtakes whatever did not fit into the window. A probe is
therefore a PINGREQ after which acknowledgements are withheld. The queue was empty when the broker read it if

- no message is unacknowledged when the response arrives, or
- another QoS 1 message follows the response: the window had room, so nothing was waiting for it.
"""

from __future__ import annotations

from typing import Final

LAG_MAX_NS: Final = 3_000_000_000  # messages count as queued if the queue was last seen empty before this
SETTLE_NS: Final = 1_000_000_000  # time for a broker that loads a resumed session's queue in the background
_PROBE_AFTER_NS: Final = 500_000_000
_IDLE_NS: Final = 250_000_000
_WAIT_NS: Final = 20_000_000  # for a message after the probe's response


class Backlog:
    """The inferred state of the broker's queue on one connection."""

    def __init__(self, now_ns: int, *, is_resumed: bool, settle_ns: int = 0) -> None:
        self._empty_ns = None if is_resumed else now_ns  # when the queue was last empty; None while behind
        self._first_probe_ns: Final = now_ns + settle_ns
        self._active_ns = now_ns  # the last message or acknowledgement
        self._next_probe_ns = now_ns
        self._probe_ns: int | None = None
        self._response_ns: int | None = None
        self._round_trip_ns = 0
        self.unacknowledged = 0

    @property
    def is_behind(self) -> bool:
        """Whether the next message may have waited."""
        return self._empty_ns is None

    @property
    def lacks_proof(self) -> bool:
        """Whether messages count as queued, or soon will. Call `poll` regularly while this is true.

        A probe that a message triggers proves nothing if the next message is slow to follow. One in the pause
        after the acknowledgement does.
        """
        return self._empty_ns is None or self._active_ns - self._empty_ns > LAG_MAX_NS // 2

    @property
    def is_probing(self) -> bool:
        """Whether acknowledgements must be withheld. Call `poll` regularly while this is true."""
        return self._probe_ns is not None

    def on_messages(self, now_ns: int, *, qos_1: int, delay_ns: int) -> bool:
        """Record the messages of one read, and return `is_behind`.

        `qos_1` of them need an acknowledgement, and the first took `delay_ns` to arrive.
        """
        if self._response_ns is not None and qos_1:
            self._empty_ns = self._probe_ns
            self._end_probe(now_ns)
        elif self._empty_ns is not None and self._is_quiet(now_ns, _IDLE_NS):
            self._empty_ns = now_ns
        if self._empty_ns is not None and max(now_ns - self._empty_ns, delay_ns) > LAG_MAX_NS:
            self._empty_ns = None
        self.unacknowledged += qos_1
        self._active_ns = now_ns
        return self._empty_ns is None

    def on_acknowledged(self, now_ns: int, count: int) -> None:
        """Record that acknowledgements were sent."""
        self.unacknowledged -= count
        self._active_ns = now_ns

    def on_reading_resumed(self, now_ns: int) -> None:
        """Record the end of a pause, whose silence says nothing about the queue."""
        self._active_ns = now_ns

    def on_response(self, now_ns: int) -> None:
        """Handle the response to the probe."""
        assert self._probe_ns is not None
        elapsed_ns = now_ns - self._probe_ns
        # the minimum, because a response also waits behind messages and during pauses
        self._round_trip_ns = min(self._round_trip_ns or LAG_MAX_NS // 8, elapsed_ns) or 1
        if self.unacknowledged:
            self._response_ns = now_ns
        else:
            self._empty_ns = self._probe_ns
            self._end_probe(now_ns)

    def poll(self, now_ns: int) -> bool:
        """End a probe that proved nothing, and return whether to send the PINGREQ of a new one now."""
        if self._probe_ns is not None:
            if self._response_ns is not None and now_ns - self._response_ns >= _WAIT_NS:
                self._end_probe(now_ns)
            return False
        if self._empty_ns is None or self.lacks_proof:
            is_due = now_ns >= self._next_probe_ns or self._is_quiet(now_ns, _WAIT_NS)
        else:
            is_due = now_ns >= self._next_probe_ns and self._active_ns - self._empty_ns > _PROBE_AFTER_NS
        if not is_due or now_ns < self._first_probe_ns:
            return False
        self._probe_ns = now_ns
        return True

    def _is_quiet(self, now_ns: int, at_least_ns: int) -> bool:
        silence_ns = max(at_least_ns, 2 * self._round_trip_ns)
        return not self.unacknowledged and self._probe_ns is None and now_ns - self._active_ns >= silence_ns

    def _end_probe(self, now_ns: int) -> None:
        self._probe_ns = self._response_ns = None
        self._next_probe_ns = now_ns + max(_PROBE_AFTER_NS, 2 * self._round_trip_ns)
