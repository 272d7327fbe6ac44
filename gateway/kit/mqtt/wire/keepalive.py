"""Keep Alive (MQTT 5.0 §3.1.2.10): when a PINGREQ is due and when the server counts as dead."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S


class KeepAlive:
    """Keep-alive timing of one connection, in monotonic nanoseconds.

    A PINGREQ is due when nothing was sent, or nothing was received, for `keep_alive_s`. A dead server is thus
    detected even while the client keeps sending. The server counts as dead if, for the response timeout after
    a PINGREQ, it sends nothing and reads none of the buffered data.
    """

    __slots__ = ("_interval_ns", "_moved_ns", "_pings", "_received_ns", "_sent_ns", "_timeout_ns")

    def __init__(self, *, response_timeout_s: float) -> None:
        self._timeout_ns: Final = int(response_timeout_s * NS_PER_S)
        self._interval_ns = 0
        self._sent_ns = 0
        self._received_ns = 0
        self._moved_ns = 0  # when the peer last read from a large write buffer
        # (time, token) of each unanswered PINGREQ. Bounded by a few round-trip probes plus the keep-alive
        # pings that fit in the response timeout.
        self._pings: list[tuple[int, object]] = []

    def start(self, *, keep_alive_s: int, now_ns: int) -> None:
        """Start timing once the server has accepted the connection. An interval of 0 disables keep-alive."""
        self._interval_ns = keep_alive_s * NS_PER_S
        self._sent_ns = self._received_ns = self._moved_ns = now_ns
        self._pings.clear()

    def stop(self) -> None:
        """Stop timing because the connection has ended."""
        self._interval_ns = 0
        self._pings.clear()

    def sent(self, now_ns: int) -> None:
        """Record that data was sent."""
        self._sent_ns = now_ns

    def on_received(self, now_ns: int) -> None:
        """Record that data was received."""
        self._received_ns = now_ns

    def on_send_progress(self, now_ns: int) -> None:
        """Record that the peer is still reading buffered data."""
        self._moved_ns = now_ns

    def on_ping_queued(self, now_ns: int, token: object = None) -> None:
        """Record a queued PINGREQ. `on_ping_response` returns `token` when the response arrives."""
        self._sent_ns = now_ns
        self._pings.append((now_ns, token))

    def on_ping_response(self) -> object:
        """Handle PINGRESP and return the token of the oldest unanswered PINGREQ (MQTT 5.0 §3.12.4)."""
        return self._pings.pop(0)[1] if self._pings else None

    @property
    def round_trips(self) -> int:
        """The number of unanswered PINGREQs that have a token."""
        return sum(token is not None for _at, token in self._pings)

    def ping_ns(self) -> int | None:
        """Return when the next PINGREQ is due, or None if keep-alive is off."""
        if not self._interval_ns:
            return None
        if self._pings:
            return self._sent_ns + self._interval_ns
        return min(self._sent_ns, self._received_ns) + self._interval_ns

    def dead_ns(self) -> int | None:
        """Return when the server counts as dead, or None if no PINGREQ is outstanding."""
        if not self._pings:
            return None
        return max(self._pings[0][0], self._received_ns, self._moved_ns) + self._timeout_ns

    def idle_ns(self, now_ns: int) -> int:
        """Return the time since data was last received."""
        return now_ns - self._received_ns
