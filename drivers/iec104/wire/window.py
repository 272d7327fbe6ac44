"""The send and receive sliding windows of a connection (IEC 60870-5-104 §5.1 and §5.5)."""

from __future__ import annotations

from collections import deque
from typing import Final

from drivers.iec104.wire.terms import SEQUENCE_MODULUS
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

# with more unacknowledged received frames, N(S) would be ambiguous
UNACKNOWLEDGED_MAX: Final = SEQUENCE_MODULUS - 1


class SendWindow:
    """Outgoing ASDUs in the order of `send`: first queued, then in flight until the peer's N(R) acknowledges
    them.
    """

    def __init__(self, *, k: int, queue_max: int) -> None:
        self._k: Final = k
        self.queue_max: Final = queue_max
        self.waiting: deque[tuple[object, bytes]] = deque()  # at most queue_max
        self.in_flight: deque[tuple[object, int]] = deque()  # (token, send time); at most k entries
        self.next = 0  # V(S)

    def is_open(self) -> bool:
        """Return whether a queued ASDU can be sent now."""
        return bool(self.waiting) and len(self.in_flight) < self._k

    def send_next(self, now_ns: int) -> tuple[int, bytes]:
        """Move the next queued ASDU into flight and return its N(S) and octets."""
        token, asdu = self.waiting.popleft()
        self.in_flight.append((token, now_ns))
        number = self.next
        self.next = (number + 1) % SEQUENCE_MODULUS
        return number, asdu

    def confirm(self, receive: int) -> list[object]:
        """Return the tokens that the peer's N(R) acknowledges.

        Raises RemoteProtocolError if it acknowledges unsent frames.
        """
        in_flight = self.in_flight
        left = (self.next - receive) % SEQUENCE_MODULUS
        count = len(in_flight) - left
        if count < 0:
            first = (self.next - len(in_flight)) % SEQUENCE_MODULUS
            raise RemoteProtocolError(f"N(R): found {receive}, expected {first} to {self.next} (section 5.1)")
        return [in_flight.popleft()[0] for _ in range(count)]

    def lost(self) -> tuple[list[object], list[object]]:
        """Reset the window and return the tokens of the unconfirmed ASDUs and those of the unsent ASDUs."""
        tokens = [token for token, _ in self.in_flight], [token for token, _ in self.waiting]
        self.in_flight.clear()
        self.waiting.clear()
        self.next = 0
        return tokens


class ReceiveWindow:
    """Counts of the I frames that were received, that may be acknowledged, and whose acknowledgement was
    sent.

    All three start at 0 on each connection; V(R) and N(R) are derived from them by the sequence modulus.
    """

    def __init__(self) -> None:
        self.received = 0
        self.acknowledged = 0
        self.acknowledgement_sent = 0
        # (count, arrival time) of frames not yet acknowledged to the peer
        self._arrivals: deque[tuple[int, int]] = deque()

    def accept(self, send: int, now_ns: int, *, frames: int = 1) -> int:
        """Check the peer's N(S) and return the frame's count.

        Raises RemoteProtocolError for a gap or a duplicate.

        For a run of `frames` frames numbered from `send`, the count of the last one is returned.
        """
        expected = self.received % SEQUENCE_MODULUS
        if send != expected:
            raise RemoteProtocolError(f"N(S): found {send}, expected {expected} (section 5.1)")
        if self.received - self.acknowledgement_sent + frames > UNACKNOWLEDGED_MAX:
            raise RemoteProtocolError(
                f"I frame: {UNACKNOWLEDGED_MAX} frames are already unacknowledged, expected no more"
            )
        self.received += frames
        if self._arrivals and self._arrivals[-1][1] == now_ns:
            self._arrivals[-1] = (self.received, now_ns)
        else:
            self._arrivals.append((self.received, now_ns))
        return self.received

    def acknowledge(self, number: int) -> None:
        """Allow frames up to this count to be acknowledged.

        Raises LocalProtocolError for a frame that was never received.
        """
        if number > self.received:
            raise LocalProtocolError(f"acknowledge: found {number}, expected at most {self.received}")
        self.acknowledged = max(self.acknowledged, number)

    def report_acknowledged(self) -> int:
        """Return N(R) for an outgoing frame, and record the acknowledgement as sent."""
        if self.acknowledgement_sent != self.acknowledged:
            self.acknowledgement_sent = self.acknowledged
            while self._arrivals and self._arrivals[0][0] <= self.acknowledgement_sent:
                self._arrivals.popleft()
        return self.acknowledgement_sent % SEQUENCE_MODULUS

    def oldest_ns(self) -> int | None:
        """Return the arrival time of the oldest frame that has not been acknowledged to the peer."""
        return self._arrivals[0][1] if self._arrivals else None

    def lost(self) -> None:
        """Reset the window after the connection is lost."""
        self.received = self.acknowledged = self.acknowledgement_sent = 0
        self._arrivals.clear()
