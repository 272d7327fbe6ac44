"""Bounds how long a connection may have held a message, after the server was silent for too long.

The evidence of a stall is the server's total silence while a PINGRESP was due; `KeepAlive` detects that. The
backlog then arrives over many reads, mixed with the responses to earlier pings. So each message is suspect
until the server has responded to a ping that was sent after the silence.

After an outage, a response can overtake the backlog: a thawed server reads its clients in any order, and a
full window holds messages back. So the deciding ping must also find the server with nothing left to deliver.
"""

from __future__ import annotations

import enum
from typing import Final

from gateway.core.clock import NS_PER_S

PING_INTERVAL_NS: Final = 3 * NS_PER_S
STALL_NS: Final = 2 * PING_INTERVAL_NS  # a shorter silence is the ordinary latency of a slow line
OUTAGE_NS: Final = 10 * NS_PER_S  # the default age limit of commands: a longer silence alone makes them late
_PAUSE_NS: Final = NS_PER_S // 2  # longer than the gaps within a backlog


class StallDetection(enum.Enum):
    """Whether a session looks for stalls, and sets `Message.held_ns`."""

    OFF = "off"
    PASSIVE = "passive"  # only while a ping that was sent for another reason is unanswered
    ACTIVE = "active"  # also ping after `PING_INTERVAL_NS` without a received byte


class Stall:
    """The time from the end of a long silence until its backlog has arrived. Times are monotonic."""

    __slots__ = ("_backlog_until_ns", "_is_unacknowledged", "_since_ns", "ping_ns")

    def __init__(self, since_ns: int) -> None:
        self.ping_ns = 0  # the response to a ping from this time on ends the stall
        self._since_ns = since_ns  # no further message is older
        self._backlog_until_ns = 0  # after an outage: messages that keep coming beyond this are a stream
        self._is_unacknowledged = False

    def on_silence_ended(self, now_ns: int, *, silence_ns: int) -> None:
        """Record the end of the first silence, or of another one before the backlog has arrived."""
        if silence_ns > OUTAGE_NS or self._backlog_until_ns:
            self._backlog_until_ns = max(self._backlog_until_ns, now_ns + silence_ns)
        self.ping_ns = max(self.ping_ns, now_ns)
        self._await_pause(now_ns)

    def on_message(self, now_ns: int, *, qos: int) -> int:
        """Record a received message, and return for how long it may have been held."""
        self._is_unacknowledged |= qos > 0
        self._await_pause(now_ns)
        return now_ns - self._since_ns

    def on_send(self, now_ns: int, *, is_unacknowledged: bool) -> None:
        """Record whether received messages await acknowledgement. A pause begins only after the last one."""
        if self._is_unacknowledged:
            self._await_pause(now_ns)
        self._is_unacknowledged = is_unacknowledged

    def on_line_working(self, at_ns: int) -> None:
        """Record that the line holds nothing from before `at_ns`."""
        if not self._backlog_until_ns:
            self._since_ns = max(self._since_ns, at_ns)

    def _await_pause(self, now_ns: int) -> None:
        self.ping_ns = max(self.ping_ns, min(now_ns + _PAUSE_NS, self._backlog_until_ns))
