"""Keep Alive (MQTT 5.0 §3.1.2.10): when a PINGREQ is due, and when the server counts as stalled or dead."""

from __future__ import annotations

from typing import Final, NamedTuple

from gateway.core.clock import NS_PER_S
from gateway.kit.mqtt.wire.stall import OUTAGE_NS, PING_INTERVAL_NS, STALL_NS, Stall, StallDetection

_UNREAD_NS: Final = 2 * NS_PER_S  # younger data is unacknowledged even if a stalled proxy accepts it at once


class _Ping(NamedTuple):
    """An unanswered PINGREQ."""

    sent_ns: int
    due_ns: int  # earlier than `sent_ns` if the process was not running
    token: object
    is_extra: bool  # sent only to detect a stall


class KeepAlive:
    """Keep-alive timing of one connection, in monotonic nanoseconds.

    A PINGREQ is due when nothing was sent, or nothing was received, for `keep_alive_s`. A dead server is thus
    detected even while the client keeps sending. The server counts as dead if, for the response timeout after
    a PINGREQ, it sends nothing and reads none of the buffered data. The extra pings of `StallDetection` do
    not make that sooner.
    """

    __slots__ = (
        "_detection", "_interval_ns", "_moved_ns", "_pinged_ns", "_pings", "_received_ns", "_sent_ns",
        "_silent_ns", "_timed_ns", "_timeout_ns", "stall",
    )  # fmt: skip

    def __init__(self, *, response_timeout_s: float) -> None:
        self.stall: Stall | None = None
        self._timeout_ns: Final = int(response_timeout_s * NS_PER_S)
        self._detection = StallDetection.OFF
        self._interval_ns = 0
        self._sent_ns = 0
        self._received_ns = 0
        self._moved_ns = 0  # when the peer last read from a large write buffer
        self._silent_ns = 0  # the earliest start of the current silence
        self._pinged_ns = 0  # when the last PINGREQ was queued
        self._timed_ns = 0  # the same, without round-trip probes
        # Bounded by a few round-trip probes, plus the pings that fit in the time until the server is dead.
        self._pings: list[_Ping] = []

    def start(self, *, keep_alive_s: int, now_ns: int) -> None:
        """Start timing once the server has accepted the connection. An interval of 0 disables keep-alive."""
        self.stop()
        self._interval_ns = keep_alive_s * NS_PER_S
        self._sent_ns = self._received_ns = self._moved_ns = self._silent_ns = now_ns

    def stop(self) -> None:
        """Stop timing because the connection has ended."""
        self._interval_ns = 0
        self._pings.clear()
        self.stall = None

    def detect_stalls(self, detection: StallDetection, now_ns: int) -> None:
        """Change the detection. The silence so far does not count, because its pings were not sent."""
        if detection is not self._detection:
            self._detection, self._silent_ns = detection, now_ns

    def sent(self, now_ns: int) -> None:
        """Record that data was sent."""
        self._sent_ns = now_ns

    def on_received(self, now_ns: int) -> None:
        """Record that data was received, which may end a long silence."""
        if now_ns - self._silent_ns >= STALL_NS and self._detection is not StallDetection.OFF:
            due_ns = self._pings[0].due_ns if self._pings else self._due_ns(now_ns)
            since_ns = max(self._silent_ns, due_ns - PING_INTERVAL_NS)
            if now_ns - since_ns >= STALL_NS:
                self.stall = self.stall or Stall(since_ns)
                self.stall.on_silence_ended(now_ns, silence_ns=now_ns - since_ns)
        self._received_ns = self._silent_ns = now_ns

    def on_send_progress(self, now_ns: int) -> None:
        """Record that the peer has read buffered data since the last deadline, and has more to read."""
        self._moved_ns = now_ns
        # The line works, and the ping is behind a large message. Progress after an outage does not undo that.
        if now_ns - self._sent_ns >= _UNREAD_NS and now_ns - self._silent_ns < OUTAGE_NS:
            self._silent_ns = max(self._silent_ns, self._timed_ns)
            if self.stall is not None:
                self.stall.on_line_working(self._timed_ns)

    def on_ping_queued(self, now_ns: int, token: object = None) -> None:
        """Record a queued PINGREQ. `on_ping_response` returns `token` when the response arrives."""
        keep_alive_ns = self._keep_alive_ns()
        is_extra = token is None and (keep_alive_ns is None or now_ns < keep_alive_ns)
        self._pings.append(_Ping(now_ns, self._due_ns(now_ns), token, is_extra))
        self._sent_ns = self._pinged_ns = now_ns
        if token is None:
            self._timed_ns = now_ns

    def on_ping_response(self) -> object:
        """Handle PINGRESP and return the token of the oldest unanswered PINGREQ (MQTT 5.0 §3.12.4)."""
        if not self._pings:
            return None
        ping = self._pings.pop(0)
        if self.stall is not None:
            self.stall.on_line_working(ping.sent_ns)  # whatever follows was written after the ping
            if ping.sent_ns >= self.stall.ping_ns:
                self.stall = None
        return ping.token

    @property
    def round_trips(self) -> int:
        """The number of unanswered PINGREQs that have a token."""
        return sum(ping.token is not None for ping in self._pings)

    def ping_ns(self) -> int | None:
        """Return when the next PINGREQ is due, or None if none will be."""
        keep_alive_ns = self._keep_alive_ns()
        if (stall := self.stall) is not None:
            extra_ns = (
                stall.ping_ns if self._pinged_ns < stall.ping_ns else self._pinged_ns + PING_INTERVAL_NS
            )
        elif self._detection is StallDetection.ACTIVE or (
            self._pings and self._detection is StallDetection.PASSIVE
        ):
            # Further pings in a silence let TCP notice a loss before its timeout, and date the backlog.
            extra_ns = max(self._silent_ns, self._pinged_ns) + PING_INTERVAL_NS
        else:
            return keep_alive_ns
        return extra_ns if keep_alive_ns is None else min(extra_ns, keep_alive_ns)

    def dead_ns(self) -> int | None:
        """Return when the server counts as dead, or None if no PINGREQ is outstanding."""
        if not self._pings:
            return None
        asked_ns = self._pings[0].sent_ns
        if self._pings[0].is_extra:  # count from the ping that would have been sent without it
            ordinary = [ping.sent_ns for ping in self._pings if not ping.is_extra]
            asked_ns = max(asked_ns, min([self._received_ns + self._interval_ns, *ordinary]))
        return max(asked_ns, self._received_ns, self._moved_ns) + self._timeout_ns

    def idle_ns(self, now_ns: int) -> int:
        """Return the time since data was last received."""
        return now_ns - self._received_ns

    def _keep_alive_ns(self) -> int | None:
        """Return when Keep Alive requires the next PINGREQ, or None if it is off."""
        if not self._interval_ns:
            return None
        if self._pings:
            return self._sent_ns + self._interval_ns
        return min(self._sent_ns, self._received_ns) + self._interval_ns

    def _due_ns(self, now_ns: int) -> int:
        """Return when an overdue PINGREQ should have been sent, or `now_ns` if none is overdue."""
        ping_ns = self.ping_ns()
        return now_ns if ping_ns is None else min(ping_ns, now_ns)
