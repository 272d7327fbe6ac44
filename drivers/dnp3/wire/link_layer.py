"""DNP3 link layer procedures between two stations: confirmed data, link reset, link status and keep-alive."""

from __future__ import annotations

from collections import deque
from itertools import groupby
from operator import itemgetter
from typing import Final

import msgspec

from drivers.dnp3.wire import link
from drivers.dnp3.wire.link import DIR, FCB, FCV, PRM, Frame
from drivers.dnp3.wire.terms import Primary, Secondary
from drivers.dnp3.wire.transport import segments
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError

SEGMENTS_MAX: Final = 256  # maximum queued segments; more than any application layer exchange needs


class LinkSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Link layer settings. Raises LocalProtocolError for out-of-range values.

    `confirmed`: wait for an ACK after each frame sent. This is pointless over TCP, and on lines without
    unsolicited responses the application layer handles retries better.
    """

    confirmed: bool = False
    timeout_s: float = 1.0  # timeout for an ACK or a link status response
    retries: int = 2  # retransmissions of an unacknowledged frame
    keep_alive_s: float = 60.0  # idle time before the link status is requested; 0 disables the keep-alive

    def __post_init__(self) -> None:
        for name, value, low, high in (
            ("timeout_s", self.timeout_s, 0.01, 600), ("retries", self.retries, 0, 255),
            ("keep_alive_s", self.keep_alive_s, 0, 86_400),
        ):  # fmt: skip
            if not low <= value <= high:
                raise LocalProtocolError(f"link {name}: found {value}, expected {low} to {high}")


class LinkLayer:
    """One end of the link between a master and an outstation. The caller passes in the current time.

    `send` accepts fragments and `receive` returns segments. If the peer does not respond, `receive` and
    `on_deadline` do not raise: they set `failure` to the reason and drop the queued segments.
    """

    def __init__(self, settings: LinkSettings, *, from_master: bool, local: int, remote: int) -> None:
        self.settings: Final = settings
        self.local: Final = local
        self.remote: Final = remote
        self.failure = ""  # why the peer is considered unreachable; the owner clears it
        self.dropped = 0  # total segments that were never acknowledged or did not fit in the queue
        self.unexpected = 0  # total frames that matched no exchange
        self._direction: Final = DIR if from_master else 0
        self._responses: deque[bytes] = deque(maxlen=SEGMENTS_MAX)
        self._waiting: deque[bytes] = deque()  # segments to send as confirmed data; at most SEGMENTS_MAX
        # (destination, segment) pairs; at most SEGMENTS_MAX
        self._unconfirmed: deque[tuple[int, bytes]] = deque()
        self._sequence = 0  # transport function sequence number
        self._awaited: Primary | None = None  # function of the sent frame that awaits a response
        self._due_ns = 0  # deadline for that response
        self._tries = 0
        self._nacks = 0  # NACKs received for the current segment
        self._repeat = False
        self._is_reset = False  # the peer knows our frame count bit
        self._count = FCB
        self._expected: int | None = None  # the peer's next frame count bit; None until it has sent a reset
        self._status_due = False
        self._last_received_ns = 0

    def on_connect(self, now_ns: int) -> None:
        """Reset the link state after the connection has been established."""
        self.failure = ""
        self._responses.clear()
        self._waiting.clear()
        self._unconfirmed.clear()
        self._awaited = self._expected = None
        self._is_reset = self._status_due = self._repeat = False
        self._last_received_ns = now_ns

    def send(self, fragment: bytes, destination: int | None = None) -> None:
        """Queue a fragment. Pass `destination` only for a broadcast, which is never confirmed."""
        new_segments = segments(fragment, self._sequence)
        self._sequence += len(new_segments)
        if len(self._waiting) + len(self._unconfirmed) + len(new_segments) > SEGMENTS_MAX:
            self.dropped += len(new_segments)
        elif self.settings.confirmed and destination is None:
            self._waiting += new_segments
        else:
            self._unconfirmed += [
                (self.remote if destination is None else destination, segment) for segment in new_segments
            ]

    @property
    def has_unconfirmed_data(self) -> bool:
        """Whether confirmed data still waits for its turn or its ACK."""
        return bool(self._waiting)

    def drop_data(self) -> None:
        """Stop sending the confirmed data. If the peer may have a frame, the link is then reset."""
        self._waiting.clear()
        if self._awaited in {Primary.CONFIRMED_DATA, Primary.RESET_LINK}:
            self._awaited, self._nacks = None, 0
            self._is_reset = self._repeat = False

    def receive(self, frame: Frame, now_ns: int) -> bytes | None:
        """Process a frame from the peer and return its segment, or None if it carries no new data."""
        self._last_received_ns = now_ns
        function = frame.function
        if not frame.control & PRM:
            self._handle_response(function)
            return None
        if function == Primary.UNCONFIRMED_DATA:
            return frame.data
        if function == Primary.RESET_LINK:
            self._expected = FCB
            self._respond(Secondary.ACK)
        elif function == Primary.REQUEST_STATUS:
            self._respond(Secondary.STATUS)
        elif function in (Primary.CONFIRMED_DATA, Primary.TEST_LINK):
            if self._expected is None or not frame.control & FCV:
                self.unexpected += 1  # the peer resets the link once it runs out of retries
                return None
            self._respond(Secondary.ACK)
            if frame.control & FCB == self._expected:
                self._expected ^= FCB
                return frame.data or None
        else:
            self.unexpected += 1
            self._respond(Secondary.NOT_SUPPORTED)
        return None

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the frames to send now, responses first."""
        out = list(self._responses)
        self._responses.clear()
        control = PRM | Primary.UNCONFIRMED_DATA | self._direction
        for destination, waiting in groupby(self._unconfirmed, key=itemgetter(0)):
            out += link.encode_all(control, destination, self.local, [segment for _, segment in waiting])
        self._unconfirmed.clear()
        if self._repeat or (self._awaited is None and (self._waiting or self._status_due)):
            out.append(self._next(now_ns))
        return out

    def deadline_ns(self) -> int | None:
        """Return the time at which a response times out or the next keep-alive is due."""
        if self._awaited is not None:
            return self._due_ns
        if self.settings.keep_alive_s and not self._status_due:
            return self._last_received_ns + int(self.settings.keep_alive_s * NS_PER_S)
        return None

    def on_deadline(self, now_ns: int) -> None:
        """Retry or fail after a timeout, or request the link status after an idle period."""
        deadline_ns = self.deadline_ns()
        if deadline_ns is None or now_ns < deadline_ns:
            return
        if self._awaited is None:
            self._status_due = True
        elif self._tries <= self.settings.retries:
            self._repeat = True
            self._due_ns = now_ns + int(self.settings.timeout_s * NS_PER_S)
        else:
            self._fail(
                f"no response to {self._awaited.name.lower().replace('_', ' ')}, sent {self._tries} times"
            )

    # --- helpers --------------------------------------------------------------------------------------------

    def _frame(self, control: int, data: bytes = b"") -> bytes:
        return link.encode(Frame(control | self._direction, self.remote, self.local, data))

    def _respond(self, function: Secondary) -> None:
        self._responses.append(self._frame(function))

    def _next(self, now_ns: int) -> bytes:
        """Return the next primary frame, either a new one or a retransmission."""
        if not self._repeat:
            self._tries = 0
            if not self._waiting:
                self._awaited = Primary.REQUEST_STATUS
            else:
                self._awaited = Primary.CONFIRMED_DATA if self._is_reset else Primary.RESET_LINK
        self._repeat = False
        self._tries += 1
        self._due_ns = now_ns + int(self.settings.timeout_s * NS_PER_S)
        if self._awaited is Primary.CONFIRMED_DATA:
            return self._frame(PRM | self._awaited | FCV | self._count, self._waiting[0])
        return self._frame(PRM | (self._awaited or 0))  # RESET_LINK is 0

    def _handle_response(self, function: int) -> None:
        awaited = self._awaited
        if awaited is Primary.REQUEST_STATUS:
            self._status_due = False  # any response shows that the peer is alive
        elif awaited is Primary.RESET_LINK and function == Secondary.ACK:
            self._is_reset, self._count = True, FCB
        elif awaited is Primary.CONFIRMED_DATA and function == Secondary.ACK:
            self._waiting.popleft()
            self._count ^= FCB
            self._nacks = 0
        elif awaited is Primary.CONFIRMED_DATA and function == Secondary.NACK:
            self._is_reset = False  # the peer restarted: reset the link, then resend this frame
            self._nacks += 1
            if self._nacks > self.settings.retries:
                self._fail(f"data rejected {self._nacks} times")
                return
        elif awaited is not None and function == Secondary.NOT_SUPPORTED:
            self._fail("link service not supported")
            return
        else:
            self.unexpected += 1
            return
        self._awaited = None
        self._repeat = False

    def _fail(self, reason: str) -> None:
        self.failure = reason
        self.dropped += len(self._waiting)
        self._waiting.clear()
        self._awaited = None
        self._nacks = 0
        self._is_reset = self._status_due = self._repeat = False
        # wait a full idle period before the next keep-alive
        self._last_received_ns = max(self._last_received_ns, self._due_ns)
