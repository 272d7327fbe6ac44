"""The connection history of a link, used to decide when to reconnect and when to replace a connection.

Devices may close a connection when it is idle, after each response, or after some time. That is not an error
as long as the next connection works. A connection may also stay unresponsive forever although a new one would
work immediately.
"""

from __future__ import annotations

import enum
from typing import Final

from drivers.modbus.wire.client import Counters
from gateway.aio.endpoint import Reopen
from gateway.aio.pump import Traffic

SILENCES: Final = 2  # consecutive timeouts after which a connection is suspect
PATIENT_NS: Final = 2_000_000_000  # delay after connecting if the previous connection never received any data


class Silence(enum.Enum):
    """The likely cause of a timeout."""

    OF_DEVICE = "of device"  # the device is unresponsive, or the cause is not known yet
    DOUBTFUL = "doubtful"  # either the device or the connection: query another device to find out
    OF_CONNECTION = "of connection"


class ConnectionHistory:
    """The history of one link's connections.

    `traffic` belongs to the endpoint and `counters` to the session. Both accumulate over all connections.
    """

    def __init__(self, traffic: Traffic, counters: Counters) -> None:
        self.is_mute = False  # the gateway closed the last connection because it was unresponsive
        self.is_renewed = False  # the gateway closed the last connection for another reason
        self._traffic: Final = traffic
        self._counters: Final = counters
        self._first_request = 0  # request count when this connection was opened
        self._answers = (0, -1)  # response counts of the last two connections that the peer closed
        self._at_open = (0, 0, 0)  # bytes received, bytes sent and protocol errors at connect time
        self._heard_bytes = 0  # bytes received when the last timeout was counted
        self._silences = 0
        self._silent_ns = -1  # time of the last counted timeout
        self._was_heard = False
        self._unanswered = 0  # consecutive connections that the peer closed without responding
        self._is_closed_idle = False  # whether the peer closes idle connections
        self.is_patient = False  # whether this connection started with the `PATIENT_NS` delay
        self.follows_mute = False  # the previous connection was dropped as unresponsive

    @property
    def is_ours(self) -> bool:
        """Whether the gateway, not the peer, closed the last connection."""
        return self.is_mute or self.is_renewed

    @property
    def has_heard(self) -> bool:
        """Whether any data was received on this connection."""
        return self._traffic.bytes_received != self._at_open[0]

    @property
    def is_unanswered(self) -> bool:
        """Whether the peer has been closing connections without responding."""
        return self._unanswered > 0

    def has_begun_to_answer(self) -> bool:
        """Return whether this connection received its first data since the previous call."""
        had_received, self._was_heard = self._was_heard, self.has_heard
        return self._was_heard and not had_received

    def opened(self) -> int:
        """Record a new connection and return the minimum delay before its first request, in ns.

        Some devices never respond on a connection if its first request arrives too early.
        """
        traffic = self._traffic
        self.is_patient = self.is_mute and not self.has_heard
        self.follows_mute = self.is_mute
        self.is_mute = self.is_renewed = False
        self._at_open = (traffic.bytes_received, traffic.bytes_sent, traffic.protocol_errors)
        self._first_request = self._counters.requests
        self._silences = 0
        self._was_heard = False
        return PATIENT_NS if self.is_patient else 0

    @property
    def is_near_end(self) -> bool:
        """Whether this connection has reached the request count after which the peer closed the last two."""
        last, before = self._answers
        return 0 < last == before and self._counters.requests - self._first_request >= last

    def closed(self, *, in_flight: int, is_busy: bool) -> Reopen | None:
        """Record a closed connection. Return when to reconnect, or None if the close counts as an error.

        `in_flight` is the number of unanswered requests. `is_busy` is true if requests are in flight or
        queued.
        """
        received, sent, errors = self._at_open
        if self._traffic.protocol_errors != errors:
            return None
        if self.is_ours:
            return Reopen.AT_ONCE if is_busy else Reopen.ON_DEMAND
        if self._traffic.bytes_received != received:
            self._unanswered = 0
            self._answers = (self._counters.requests - self._first_request - in_flight, self._answers[0])
            return Reopen.ON_DEMAND if self._is_closed_idle and not is_busy else Reopen.AT_ONCE
        if self._traffic.bytes_sent == sent and not is_busy:
            self._is_closed_idle = True
            return Reopen.ON_DEMAND
        self._unanswered += 1  # once may be a coincidence: an idle close that crossed with a request
        return Reopen.AT_ONCE if self._unanswered == 1 else None

    def silent(
        self, *, sent_ns: int, now_ns: int, is_witness: bool, has_witness: bool, devices: int
    ) -> Silence:
        """Record a timeout of the request sent at `sent_ns` and return its likely cause.

        `is_witness` is true if the request only probed the connection. `has_witness` is true if another
        device is available for such a probe. `devices` is the number of devices that may respond.
        """
        received = self._traffic.bytes_received
        if received != self._heard_bytes:
            self._heard_bytes = received
            self._silences = 0
        if sent_ns < self._silent_ns and not is_witness:
            return Silence.OF_DEVICE  # requests that were in flight together count as one timeout
        self._silent_ns = now_ns
        self._silences += 1
        # If nothing has been received on this connection, try every device first.
        if self._silences < (SILENCES if self.has_heard else max(SILENCES, devices)):
            return Silence.OF_DEVICE
        return Silence.DOUBTFUL if has_witness and not is_witness else Silence.OF_CONNECTION
