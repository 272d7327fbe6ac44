"""One IEC 60870-5-104 connection as controlling or controlled station (§5.1 to §5.5), without I/O."""

from __future__ import annotations

import enum
from itertools import groupby
from operator import itemgetter
from typing import Final

import msgspec

from drivers.iec104.wire import apci
from drivers.iec104.wire.asdu import REPORTS, SQ, Asdu, Codec
from drivers.iec104.wire.describe import describe_for_frame_log
from drivers.iec104.wire.events import (
    AcknowledgementDue,
    Confirmed,
    Event,
    Ignored,
    Lost,
    NoResponse,
    Received,
    Started,
    Stopped,
    Stopping,
)
from drivers.iec104.wire.settings import Acknowledgement, Settings
from drivers.iec104.wire.terms import Function
from drivers.iec104.wire.window import ReceiveWindow, SendWindow
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.core.frames import FrameLog
from gateway.core.session import Address


class Role(enum.Enum):
    """The local role. The controlling station opens the connection and requests STARTDT and STOPDT."""

    CONTROLLING = "controlling station"
    CONTROLLED = "controlled station"


class State(enum.Enum):
    """The data transfer state of the connection (§5.3)."""

    DISCONNECTED = "disconnected"
    STOPPED = "stopped"
    PENDING_STARTED = "pending started"  # controlling: waiting for STARTDT con
    STARTED = "started"
    # controlling: waiting for STOPDT con and N(R)
    PENDING_UNCONFIRMED_STOPPED = "pending unconfirmed stopped"
    PENDING_STOPPED = "pending stopped"  # controlling: waiting for STOPDT con
    # waiting for N(R), after which the controlled station confirms STOPDT
    UNCONFIRMED_STOPPED = "unconfirmed stopped"
    BROKEN = "broken"  # t1 expired or the peer violated the protocol: drop the connection


# Checked for every frame. These are tuples because hashing an enum member costs more than three comparisons.
_STOPPING: Final = (State.PENDING_UNCONFIRMED_STOPPED, State.PENDING_STOPPED, State.UNCONFIRMED_STOPPED)
_INACTIVE: Final = (State.DISCONNECTED, State.BROKEN)


class Counters(msgspec.Struct, kw_only=True):
    """Frame and error counts since the session was created."""

    i_sent: int = 0
    i_received: int = 0
    s_sent: int = 0
    u_received: int = 0
    unasked: int = 0  # unsolicited confirmations of U frames
    no_response: int = 0  # t1 timeouts
    violations: int = 0  # protocol violations by the peer
    not_understood: int = 0  # invalid frames and malformed ASDUs


class Session:
    """The protocol state for successive connections to one peer.

    `on_connect` starts each connection and `lost` ends it.

    ASDUs are sent in the order of `send`, exactly once per connection. Those that the peer did not
    acknowledge are returned in `Lost`, and the owner decides whether to resend them on the next connection.
    """

    def __init__(
        self,
        role: Role,
        settings: Settings | None = None,
        codec: Codec | None = None,
        *,
        frames: FrameLog | None = None,
        name: str = "",
        gathers: bool = False,
    ) -> None:
        """`frames` may be a log shared by several connections, which `name` distinguishes.

        With `gathers`, consecutive reports of one kind that arrive together are merged into one `Received`.
        """
        self.role: Final = role
        self.settings: Final = settings or Settings()
        self.codec: Final = codec or Codec()
        self.counters: Final = Counters()
        self.frames: Final = frames or FrameLog(describe_for_frame_log)
        self._name: Final = name
        self._gathers: Final = gathers
        self._head_of: Final = itemgetter(slice(apci.APCI_SIZE, apci.APCI_SIZE + self.codec.head_size))
        self.state = State.DISCONNECTED
        self._t1_ns: Final = int(self.settings.t1_s * NS_PER_S)
        self._t2_ns: Final = int(self.settings.t2_s * NS_PER_S)
        self._t3_ns: Final = int(self.settings.t3_s * NS_PER_S)
        self._on_receipt: Final = self.settings.acknowledgement is Acknowledgement.ON_RECEIPT
        self._framer = apci.Framer()
        self._outgoing: Final = SendWindow(k=self.settings.k, queue_max=self.settings.queue_max)
        self._incoming: Final = ReceiveWindow()
        self._due: dict[Function, None] = {}  # U frames to send before data: at most 4
        self._stop_due: Function | None = None  # U frame to send after data and S
        self._s_due = False
        self._s_repeated = False  # send an S frame even if there is nothing new to acknowledge
        # awaited confirmations (at most 3) and when each wait started
        self._awaited: dict[Function, int] = {}
        self._last_received_ns = 0  # arrival time of the last frame
        self._due_reported = False  # whether AcknowledgementDue was emitted
        self._withheld: list[Event] = []  # events that preceded invalid data in the same segment

    # --- operations ----------------------------------------------------------------------------------------

    def on_connect(self, now_ns: int) -> None:
        """Start a connection with both sequence numbers at 0.

        Raises LocalProtocolError if `lost` has not ended the previous one.
        """
        if self.state is not State.DISCONNECTED:
            raise LocalProtocolError(
                f"connected: found the session {self.state.value}, expected disconnected"
            )
        self.state = State.STOPPED
        self._last_received_ns = now_ns

    def start(self) -> None:
        """Request data transfer (STARTDT act). `Started` or `NoResponse` follows.

        Raises LocalProtocolError at the controlled station, or if data transfer is not stopped.
        """
        self._require("start", State.STOPPED)
        self.state = State.PENDING_STARTED
        self._due[Function.STARTDT_ACT] = None

    def stop(self) -> None:
        """Send pending acknowledgements, then request STOPDT. No more ASDUs are sent, and `Stopped` follows.

        Raises LocalProtocolError at the controlled station, or if data transfer is not started.
        """
        self._require("stop", State.STARTED)
        busy = bool(self._outgoing.in_flight)
        self.state = State.PENDING_UNCONFIRMED_STOPPED if busy else State.PENDING_STOPPED
        self._s_due = True
        self._stop_due = Function.STOPDT_ACT

    def test(self) -> None:
        """Send a test frame (TESTFR act) without waiting for t3.

        `NoResponse` follows if the peer does not confirm it.
        """
        if self.state not in _INACTIVE and not self._is_testing():
            self._due[Function.TESTFR_ACT] = None

    def capacity(self) -> int:
        """Return how many more ASDUs `send` can accept now."""
        return self._outgoing.queue_max - len(self._outgoing.waiting)

    @property
    def in_flight(self) -> int:
        """The number of sent ASDUs that the peer has not acknowledged."""
        return len(self._outgoing.in_flight)

    def is_window_open(self) -> bool:
        """Return whether a new ASDU would be sent immediately, because fewer than k are queued or
        unacknowledged.
        """
        return len(self._outgoing.waiting) + len(self._outgoing.in_flight) < self.settings.k

    def send(self, asdu: Asdu, *, token: object) -> None:
        """Queue an ASDU. Its token is returned in `Confirmed` or `Lost`.

        The controlled station may queue before STARTDT; the controlling station may not, because a command
        must not be delayed. Raises LocalProtocolError in that case, if the queue is full, or if the ASDU
        cannot be encoded.
        """
        if self.state in _INACTIVE:
            raise LocalProtocolError(f"send: found the session {self.state.value}, expected a connection")
        if self.role is Role.CONTROLLING and self.state is not State.STARTED:
            raise LocalProtocolError(f"send: found data transfer {self.state.value}, expected started")
        if self.capacity() <= 0:
            raise LocalProtocolError(
                f"send: the queue is full ({self._outgoing.queue_max} ASDUs); check capacity() first"
            )
        self._outgoing.waiting.append((token, self.codec.encode(asdu)))

    def withdraw(self) -> list[object]:
        """Remove all unsent ASDUs from the queue and return their tokens, in order."""
        tokens = [token for token, _ in self._outgoing.waiting]
        self._outgoing.waiting.clear()
        return tokens

    def acknowledge(self, number: int, now_ns: int) -> list[Event]:
        """Allow N(R) to acknowledge all frames up to this `Received.number`. `Stopped` may follow.

        Used with `Acknowledgement.BY_OWNER`. Raises LocalProtocolError for a number that was never received.
        """
        incoming = self._incoming
        incoming.acknowledge(number)
        self._due_reported = False
        oldest_ns = incoming.oldest_ns()
        pending = incoming.acknowledged - incoming.acknowledgement_sent
        if pending and self.state not in _INACTIVE:
            late = oldest_ns is not None and now_ns - oldest_ns >= self._t2_ns
            if late or pending >= self.settings.w or self.state in _STOPPING:
                self._s_due = True
        events: list[Event] = []
        self._advance_stop(events)
        return events

    def has_unsent_acknowledgement(self) -> bool:
        """Return whether acknowledgements are pending that have been neither sent nor scheduled."""
        return self._incoming.acknowledged != self._incoming.acknowledgement_sent and not self._s_due

    def flush_acknowledgement(self) -> None:
        """Send pending acknowledgements without waiting for w frames or t2.

        A peer with a smaller k may be blocked.
        """
        self._s_due |= self.state not in _INACTIVE and self.has_unsent_acknowledgement()

    # --- interface common to all sessions ------------------------------------------------------------------

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """Process received octets and return the events.

        Raises RemoteProtocolError if the peer violated the protocol.

        The caller must then drop the connection and call `lost`, which first returns the events that preceded
        the violation.
        """
        if self.state in _INACTIVE:
            return []
        frames: list[bytes] = []
        events: list[Event] = []
        try:
            try:
                self._framer.feed(data, frames)
            finally:
                if self._gathers and len(frames) > 1 and self.state is State.STARTED:
                    for _head, run in groupby(frames, self._head_of):
                        self._handle_run(list(run), now_ns, events)
                else:
                    self._handle_each(frames, now_ns, events)
        except RemoteProtocolError as error:
            self.counters.violations += 1
            if self.frames.until_ns:
                self.frames.add(now_ns, "fault", b"", self.codec, self._with_name(str(error)))
            self.state = State.BROKEN
            self._withheld += events
            raise
        return events

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the frames to send now, oldest first."""
        if self.state in _INACTIVE:
            return []
        out: list[bytes] = []
        out += [self._u_frame(function, now_ns) for function in self._due]
        self._due.clear()
        outgoing, incoming = self._outgoing, self._incoming
        if self.state is State.STARTED:
            while outgoing.is_open():
                number, asdu = outgoing.send_next(now_ns)
                out.append(apci.i_frame(number, incoming.report_acknowledged(), asdu))
                self.counters.i_sent += 1
        if self._s_due or self._s_repeated:
            if incoming.acknowledged != incoming.acknowledgement_sent or self._s_repeated:
                out.append(apci.s_frame(incoming.report_acknowledged()))
                self.counters.s_sent += 1
            self._s_due = self._s_repeated = False
        if self._stop_due is not None:
            out.append(self._u_frame(self._stop_due, now_ns))
            self._stop_due = None
        if self.frames.until_ns:
            for frame in out:
                self.frames.add(now_ns, "sent", frame, self.codec, self._name)
        return out

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """End the connection and reset for `on_connect`.

        Return any events that preceded invalid data, followed by `Lost`.
        """
        events, self._withheld = self._withheld, []
        if self.state is State.DISCONNECTED:
            return events
        unconfirmed, unsent = self._outgoing.lost()
        events.append(Lost(unconfirmed, unsent))
        self._incoming.lost()
        self._framer = apci.Framer()
        self._due.clear()
        self._awaited.clear()
        self._stop_due = None
        self._s_due = self._s_repeated = self._due_reported = False
        self.state = State.DISCONNECTED
        return events

    def deadline_ns(self) -> int | None:
        """Return the earliest time at which t1, t2 or t3 expires."""
        if self.state in _INACTIVE:
            return None
        deadlines = [since + self._t1_ns for since in self._awaited.values()]
        if self._outgoing.in_flight:
            deadlines.append(self._outgoing.in_flight[0][1] + self._t1_ns)
        oldest_ns = self._incoming.oldest_ns()
        if oldest_ns is not None and not self._s_due and not self._due_reported:
            deadlines.append(oldest_ns + self._t2_ns)
        if not self._is_testing():
            deadlines.append(self._last_received_ns + self._t3_ns)
        return min(deadlines, default=None)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Handle expired timers. Call `to_send` afterwards."""
        if self.state in _INACTIVE:
            return []
        overdue = self._overdue(now_ns)
        if overdue is not None:
            self.counters.no_response += 1
            if self.frames.until_ns:
                self.frames.add(
                    now_ns,
                    "fault",
                    b"",
                    self.codec,
                    self._with_name(f"timed out waiting for {overdue.expected}"),
                )
            self.state = State.BROKEN
            return [overdue]
        events: list[Event] = []
        incoming = self._incoming
        oldest_ns = incoming.oldest_ns()
        if oldest_ns is not None and now_ns >= oldest_ns + self._t2_ns:
            if incoming.acknowledged != incoming.acknowledgement_sent:
                self._s_due = True
            elif not self._due_reported:
                self._due_reported = True
                events.append(AcknowledgementDue(incoming.acknowledged + 1, now_ns - oldest_ns))
        if not self._is_testing() and now_ns >= self._last_received_ns + self._t3_ns:
            self._due[Function.TESTFR_ACT] = None
            # A station that has switched its data to another client still confirms test frames. An extra S
            # frame detects that: it is ignored if this connection is started, and causes a disconnect
            # otherwise.
            self._s_repeated = self.role is Role.CONTROLLING and self.state is State.STARTED
        return events

    # --- helpers -------------------------------------------------------------------------------------------

    def _with_name(self, text: str) -> str:
        return f"{text} ({self._name})" if self._name else text

    def _require(self, verb: str, state: State) -> None:
        if self.role is not Role.CONTROLLING:
            raise LocalProtocolError(f"{verb}: only the controlling station can request this")
        if self.state is not state:
            raise LocalProtocolError(
                f"{verb}: found data transfer {self.state.value}, expected {state.value}"
            )

    def _is_testing(self) -> bool:
        return Function.TESTFR_ACT in self._due or Function.TESTFR_CON in self._awaited

    def _u_frame(self, function: Function, now_ns: int) -> bytes:
        expected = _CONFIRMATIONS.get(function)
        if expected is not None:
            self._awaited[expected] = now_ns
        return apci.u_frame(function)

    def _overdue(self, now_ns: int) -> NoResponse | None:
        for function, since_ns in self._awaited.items():
            if now_ns >= since_ns + self._t1_ns:
                return NoResponse(function.name.replace("_", " ").replace("CON", "con"), now_ns - since_ns)
        if self._outgoing.in_flight:
            since_ns = self._outgoing.in_flight[0][1]
            if now_ns >= since_ns + self._t1_ns:
                return NoResponse("acknowledgement of an I frame", now_ns - since_ns)
        return None

    def _handle_each(self, frames: list[bytes], now_ns: int, events: list[Event]) -> None:
        for frame in frames:
            self._handle_frame(frame, now_ns, events)
            if self.state in _STOPPING:
                self._advance_stop(events)

    def _handle_run(self, frames: list[bytes], now_ns: int, events: list[Event]) -> None:
        """Process frames whose ASDUs share a header: together if they are consecutive reports, otherwise
        individually.
        """
        head_size, incoming = self.codec.head_size, self._incoming
        merged = None
        if len(frames) > 1 and self.state is State.STARTED and not self.frames.until_ns:
            merged = apci.decode_run(frames, head_size)
        if merged is None or merged[2][0] not in REPORTS or merged[2][1] & SQ:
            self._handle_each(frames, now_ns, events)
            return
        send, receive, octets = merged
        count = len(frames)
        try:
            asdu = self.codec.decode(octets, heads=count)
            number = incoming.accept(send, now_ns, frames=count)
        except RemoteProtocolError:
            self._handle_each(frames, now_ns, events)  # one frame is invalid; this finds and reports it
            return
        self._last_received_ns = now_ns
        self.counters.i_received += count
        self._confirm(receive, events)
        self._acknowledge_on_receipt(number)
        events.append(Received(asdu, number))

    def _handle_frame(self, octets: bytes, now_ns: int, events: list[Event]) -> None:
        if self.frames.until_ns:
            self.frames.add(now_ns, "received", octets, self.codec, self._name)
        self._last_received_ns = now_ns
        try:
            frame = apci.decode(octets)
        except RemoteProtocolError as error:  # safe to ignore: t1 still covers any outstanding response
            self.counters.not_understood += 1
            events.append(Ignored(str(error), octets))
            return
        if frame.function is not None:
            self.counters.u_received += 1
            self._handle_u_frame(frame.function, events)
            return
        is_data = frame.send >= 0
        if self.state is not State.STARTED:
            self._check_state(is_data=is_data)
        if not is_data:
            self._confirm(frame.receive, events)
            return
        incoming = self._incoming
        number = incoming.accept(frame.send, now_ns)
        self.counters.i_received += 1
        self._confirm(frame.receive, events)
        self._acknowledge_on_receipt(number)
        try:
            events.append(Received(self.codec.decode(frame.asdu), number))
        except RemoteProtocolError as error:
            self.counters.not_understood += 1
            events.append(Received(self.codec.outline(frame.asdu), number, str(error), frame.asdu))

    def _acknowledge_on_receipt(self, number: int) -> None:
        if self._on_receipt:
            incoming = self._incoming
            incoming.acknowledged = number
            if number - incoming.acknowledgement_sent >= self.settings.w or self.state in _STOPPING:
                self._s_due = True

    def _check_state(self, *, is_data: bool) -> None:
        state = self.state
        allowed = state in _STOPPING or state is State.PENDING_STARTED  # data may arrive before STARTDT con
        if is_data and state is State.UNCONFIRMED_STOPPED:
            allowed = False  # no data may follow once STOPDT was confirmed or requested by the peer
        if not allowed:
            kind = "an I frame" if is_data else "an S frame"
            raise RemoteProtocolError(f"found {kind} with data transfer {state.value} (section 5.3)")

    def _confirm(self, receive: int, events: list[Event]) -> None:
        outgoing = self._outgoing
        if receive == outgoing.next and not outgoing.in_flight:
            return  # the usual case for a station that only reports
        tokens = outgoing.confirm(receive)
        if tokens:
            events.append(Confirmed(tokens))

    def _handle_u_frame(self, function: Function, events: list[Event]) -> None:
        if function is Function.TESTFR_ACT:
            self._due[Function.TESTFR_CON] = None
        elif function in _CONFIRMATIONS.values():
            if self._awaited.pop(function, None) is None:
                self.counters.unasked += 1
            elif function is Function.STARTDT_CON:
                self.state = State.STARTED
                events.append(Started())
            elif function is Function.STOPDT_CON:
                self._advance_stop(events)
                unconfirmed = bool(self._outgoing.in_flight)
                self.state = State.UNCONFIRMED_STOPPED if unconfirmed else State.STOPPED
                if not unconfirmed:
                    events.append(Stopped())
        elif self.role is Role.CONTROLLING:
            raise RemoteProtocolError(f"found {function.name} from the controlled station (section 5.3)")
        elif function is Function.STARTDT_ACT:
            self._due[Function.STARTDT_CON] = None
            self._stop_due = None
            if self.state is not State.STARTED:
                self.state = State.STARTED
                events.append(Started())
        elif self.state is State.STARTED:
            self.state = State.UNCONFIRMED_STOPPED
            self._s_due = True
            events.append(Stopping())
        elif self.state is State.STOPPED:
            self._stop_due = Function.STOPDT_CON

    def _advance_stop(self, events: list[Event]) -> None:
        """Leave a stopping state once all frames are acknowledged."""
        if self._outgoing.in_flight:
            return
        if self.state is State.PENDING_UNCONFIRMED_STOPPED:
            self.state = State.PENDING_STOPPED
        elif self.state is State.UNCONFIRMED_STOPPED:
            if self.role is Role.CONTROLLED:
                if self._incoming.acknowledged != self._incoming.received:
                    return
                self._stop_due = Function.STOPDT_CON
            self.state = State.STOPPED
            events.append(Stopped())


_CONFIRMATIONS: Final = {
    Function.STARTDT_ACT: Function.STARTDT_CON,
    Function.STOPDT_ACT: Function.STOPDT_CON,
    Function.TESTFR_ACT: Function.TESTFR_CON,
}
