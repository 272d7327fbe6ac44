"""Bounds how long a connection may have held a message, after the server was silent for too long.

The evidence of a stall is the server's total silence while a PINGRESP was due; `KeepAlive` detects that. The
backlog then arrives over many reads, mixed with the responses to earlier pings. So each message is suspect
until the server has responded to a ping that was sent after the silence.
"""

from __future__ import annotations

import enum
from typing import Final

from gateway.core.clock import NS_PER_S

PING_INTERVAL_NS: Final = 3 * NS_PER_S
STALL_NS: Final = 2 * PING_INTERVAL_NS  # a shorter silence is the ordinary latency of a slow line
# TCP repairs lost packets sooner. After a longer silence, the server itself may have been frozen.
OUTAGE_NS: Final = 15 * NS_PER_S
_WINDOW_MIN: Final = 10  # half of Mosquitto's default limit of unacknowledged messages


class StallDetection(enum.Enum):
    """Whether a session looks for stalls, and sets `Message.held_ns`."""

    OFF = "off"
    PASSIVE = "passive"  # only while a ping that was sent for another reason is unanswered
    ACTIVE = "active"  # also ping after `PING_INTERVAL_NS` without a received byte


class Stall:
    """The time from the end of a long silence until its backlog has arrived. Times are monotonic."""

    __slots__ = ("_has_server_queue", "_messages", "_since_ns", "ping_ns")

    def __init__(self, since_ns: int) -> None:
        self.ping_ns = 0  # the response to a ping from this time on ends the stall
        self._since_ns = since_ns  # no further message is older
        self._messages = 0  # of QoS 1 and 2
        self._has_server_queue = False  # the server may have messages that it has not written yet

    def on_silence_ended(self, now_ns: int, *, silence_ns: int) -> None:
        """Record the end of the first silence, or of another one before the backlog has arrived."""
        self.ping_ns = max(self.ping_ns, now_ns)
        self._has_server_queue |= silence_ns >= OUTAGE_NS

    def on_message(self, now_ns: int, *, qos: int) -> int:
        """Record a received message, and return for how long it may have been held."""
        self._messages += qos > 0
        if qos and self._messages == _WINDOW_MIN:
            # If its window was full, the server sends the rest only after our acknowledgements.
            self._has_server_queue, self.ping_ns = True, now_ns + PING_INTERVAL_NS
        return now_ns - self._since_ns

    def on_line_working(self, at_ns: int) -> None:
        """Record that the line holds nothing from before `at_ns`."""
        if not self._has_server_queue:
            self._since_ns = max(self._since_ns, at_ns)
