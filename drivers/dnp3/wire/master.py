"""DNP3 application layer of a master for one outstation.

It consumes and produces fragments and does no I/O.
"""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.authentication import describe_auth_failure, only_object
from drivers.dnp3.wire.controls import are_all_accepted
from drivers.dnp3.wire.events import (
    AcknowledgementDue,
    Event,
    Failed,
    IndicationsChanged,
    Received,
    ResponseComplete,
    Sent,
    Unreadable,
)
from drivers.dnp3.wire.fragment import FRAGMENT_SIZE_MAX, SEQUENCE_MODULUS, Fragment
from drivers.dnp3.wire.layouts import SIZED
from drivers.dnp3.wire.objects import Objects, ObjectsError
from drivers.dnp3.wire.terms import NO_RESPONSE_FUNCTIONS, REQUEST_ERRORS, Broadcast, Function, Indications
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

# Limit (DNP3): Time to receive all fragments of a response, excluding waits for the gateway's own disk.
# Beyond: The request fails. Values that have arrived are kept.
# Key: `timeout` of the link
# Value: {} times `timeout`
RESPONSE_TIMEOUTS_MAX: Final = 120
# Limit (DNP3): Fragments in one response.
# Beyond: The request fails. Values that have arrived are kept.
FRAGMENTS_MAX: Final = 10_000
# these bits describe a request, not the outstation's state
_REQUEST_INDICATIONS: Final = REQUEST_ERRORS | Indications.BROADCAST
_ANSWERED_BY_OBJECTS: Final = frozenset(
    {
        Function.READ, Function.SELECT, Function.OPERATE, Function.DIRECT_OPERATE, Function.DELAY_MEASURE,
        Function.OPEN_FILE, Function.CLOSE_FILE, Function.DELETE_FILE, Function.GET_FILE_INFO,
        Function.AUTHENTICATE_FILE, Function.ABORT_FILE,
    }
)  # fmt: skip
"""Functions whose result is in the response objects.

Any response completes other requests, whatever objects follow the internal indications.
"""


class Acknowledgement(enum.Enum):
    """When to send the CONFIRM for a response that contains events."""

    ON_RECEIPT = "on receipt"
    BY_OWNER = "by owner"  # only after `acknowledge` is called


class MasterSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Timeouts and limits of a master. Raises LocalProtocolError for out-of-range values."""

    response_s: float = 5.0  # timeout for a response, and for each further fragment of it
    # delay before `AcknowledgementDue`; keep it below the outstation's CONFIRM timeout
    acknowledge_s: float = 4.0
    # how long a SELECT may block other requests; keep it below the outstation's select timeout
    select_s: float = 5.0
    requests_max: int = 64  # maximum queued requests
    acknowledgement: Acknowledgement = Acknowledgement.ON_RECEIPT

    def __post_init__(self) -> None:
        for name, value, low, high in (
            ("response_s", self.response_s, 0.05, 3600), ("acknowledge_s", self.acknowledge_s, 0.05, 3600),
            ("select_s", self.select_s, 0.05, 3600), ("requests_max", self.requests_max, 1, 10_000),
        ):  # fmt: skip
            if not low <= value <= high:
                raise LocalProtocolError(f"master {name}: found {value}, expected {low} to {high}")


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """A request to an outstation. The `requests` module has a factory function for each kind.

    `late`: callback that builds the objects at send time from the monotonic time; used to set the clock.
    `repeats`: how often the identical request is resent if no response arrives; an outstation responds to a
    repeated request without executing it twice. `selection`: token of the SELECT that this OPERATE follows.
    `is_withdrawn`: called when its turn comes; if it returns True, the request fails without being sent.
    `on_send`: called just before it is sent for the first time.
    """

    function: Function
    objects: tuple[Objects, ...] = ()
    late: Callable[[int], tuple[Objects, ...]] | None = None
    repeats: int = 0
    selection: object = None
    is_withdrawn: Callable[[], bool] | None = None
    on_send: Callable[[], None] | None = None


class Counters(msgspec.Struct, kw_only=True):
    """Counts since the session was created."""

    requests: int = 0
    responses: int = 0  # counted in fragments
    unsolicited: int = 0
    repeated: int = 0  # duplicate unsolicited responses
    # fragments that match no request, or arrived before the owner acknowledged the previous one
    unexpected: int = 0
    malformed: int = 0
    timeouts: int = 0


class QueuedRequest(NamedTuple):
    request: Request
    token: object
    urgent: bool = False


class _InFlightRequest:
    """The request in flight, awaiting its response."""

    def __init__(self, waiting: QueuedRequest, octets: bytes, sequence: int, now_ns: int) -> None:
        self.request: Final = waiting.request
        self.token: Final = waiting.token
        self.octets = octets  # the octets as sent, kept for retransmission
        self.expected = sequence  # sequence number of the next fragment
        self.has_first_fragment = False  # the first fragment has arrived
        self.sent_ns = now_ns
        self.due_ns = 0  # deadline for the next fragment
        self.limit_ns = 0  # deadline for the whole response
        self.fragments = 0
        self.repeats = waiting.request.repeats
        # Files also use READ, but their contents are not values: they are delivered in `ResponseComplete`
        sized = any(header.group in SIZED for header in waiting.request.objects)
        self.has_values: Final = waiting.request.function == Function.READ and not sized


class _Pending(NamedTuple):
    """A response that the owner has not yet acknowledged."""

    number: int
    sequence: int
    unsolicited: bool
    since_ns: int
    is_reported: bool = False
    void: bool = False  # the outstation has abandoned this response and sent a different one


class MasterSession:
    """Master session that sends requests one at a time, in the order in which `submit` queued them.

    Each request ends with an `ResponseComplete`, `Failed` or `Sent` event. The session outlives its
    connections:
    `on_connect` starts one and `lost` ends it. A `Channel` runs the session over a byte stream.
    """

    def __init__(self, settings: MasterSettings | None = None) -> None:
        self.settings: Final = settings or MasterSettings()
        self.counters: Final = Counters()
        self.indications = Indications(0)  # the outstation's latest internal indications
        self.cleared = ~Indications(0)  # indications that were clear at least once since `mark_handled`
        self.is_connected = False
        self.has_frames_to_confirm = False  # the link layer may still repeat them; set by the `Channel`
        self.must_drop_frames = False  # they belong to a request that was given up; reset by the `Channel`
        self._last_token: object = None  # of the last request that was sent
        self._response_ns: Final = int(self.settings.response_s * NS_PER_S)
        self._acknowledge_ns: Final = int(self.settings.acknowledge_s * NS_PER_S)
        self._on_receipt: Final = self.settings.acknowledgement is Acknowledgement.ON_RECEIPT
        self._queue: deque[QueuedRequest] = deque()  # at most requests_max
        self._out: list[bytes] = []  # CONFIRMs: at most one for each response that came in
        self._events: list[Event] = []  # returned by the next call; bounded by the number of requests
        self._in_flight: _InFlightRequest | None = None
        self._repeat = False
        self._sequence = 0
        self._selected: tuple[object, int] | None = None  # token and expiry time of the active SELECT
        self._last_number = 0
        self._pending: dict[bool, _Pending] = {}  # keyed by whether the response is unsolicited
        self._unsolicited = b""  # last unsolicited response, kept to detect duplicates

    # --- public methods -------------------------------------------------------------------------------------

    def submit(self, request: Request, *, token: object, urgent: bool = False) -> None:
        """Queue a request, ahead of the others if `urgent`. Raises LocalProtocolError if `capacity` is 0."""
        if not self.is_connected:
            raise LocalProtocolError("ask: not connected; requests cannot be queued without a connection")
        if self.capacity() <= 0:
            raise LocalProtocolError(
                f"ask: {self.settings.requests_max} requests are already queued; check capacity() first"
            )
        position = sum(queued.urgent for queued in self._queue) if urgent else len(self._queue)
        self._queue.insert(position, QueuedRequest(request, token, urgent))

    def capacity(self) -> int:
        """Return how many more requests `submit` can queue now."""
        return self.settings.requests_max - len(self._queue)

    def withdraw(self, token: object) -> bool:
        """Remove a request from the queue. Return False if it was already sent or has finished."""
        before = len(self._queue)
        self._queue = deque(queued for queued in self._queue if queued.token != token)
        return len(self._queue) != before

    @property
    def is_sending(self) -> bool:
        """Whether the last request may need further frames, although it expects no response."""
        return self.has_frames_to_confirm

    def give_up(self, token: object) -> None:
        """Send nothing more for a request. Its response is still awaited, so that the next one follows it."""
        if token is self._last_token:
            self._stop_repeating()

    def _stop_repeating(self) -> None:
        self._repeat, self.must_drop_frames = False, self.has_frames_to_confirm
        if self._in_flight is not None:
            self._in_flight.repeats = 0

    def release(self, selection: object) -> None:
        """Cancel a SELECT that no OPERATE will follow, so that other requests can proceed."""
        if self._selected is not None and self._selected[0] == selection:
            self._selected = None

    def acknowledge(self, number: int, now_ns: int) -> None:
        """Acknowledge that the data of `Received.number` is stored safely, so that its CONFIRM can be sent.

        No CONFIRM is sent if later traffic has invalidated it; the outstation then reports the same events
        again. Raises LocalProtocolError for a number that was never issued.
        """
        if not 0 < number <= self._last_number:
            raise LocalProtocolError(f"acknowledge: found {number}, expected 1 to {self._last_number}")
        for unsolicited, pending in self._pending.items():
            if pending.number == number:
                del self._pending[unsolicited]
                if not pending.void:
                    self._confirm(pending.sequence, unsolicited=unsolicited)
                if self._in_flight is not None and not unsolicited:
                    # the outstation sends the next fragment only after the CONFIRM
                    self._in_flight.due_ns = now_ns + self._response_ns
                    self._in_flight.limit_ns += now_ns - pending.since_ns
                return

    def discard_unsolicited(self) -> None:
        """Forget the unacknowledged unsolicited response, because the owner has discarded its data.

        No CONFIRM is sent. The next unsolicited response counts as new, even if it is a retransmission.
        """
        self._pending.pop(True, None)
        self._unsolicited = b""

    def mark_handled(self, handled: Indications) -> None:
        """Mark indications as handled, so that they are reported again if the outstation still sets them."""
        self.indications &= ~handled
        self.cleared &= ~handled

    # --- interface used by a channel ------------------------------------------------------------------------

    @property
    def is_busy(self) -> bool:
        """Whether a response is outstanding, in which case no other master may use a shared line."""
        pending = self._pending.get(False)
        return self._in_flight is not None or (pending is not None and not pending.is_reported)

    def on_connect(self, now_ns: int) -> None:  # noqa: ARG002 - same signature in all sessions
        """Mark the session as connected. Raises LocalProtocolError if it is already connected."""
        if self.is_connected:
            raise LocalProtocolError("connected: the session is already connected")
        self.is_connected = True

    def receive(self, octets: bytes, now_ns: int, broadcast: Broadcast | None = None) -> list[Event]:  # noqa: ARG002
        """Process a fragment from the outstation and return the resulting events.

        Invalid input never raises.
        """
        events = self._drain_events()
        try:
            fragment = fragments.decode(octets)
        except RemoteProtocolError as error:
            self.counters.malformed += 1
            header = fragments.partial_header(octets)
            is_unsolicited = header is not None and header.function == Function.UNSOLICITED_RESPONSE
            events.append(Unreadable(str(error), octets, has_values=is_unsolicited))
            if header is not None and is_unsolicited and header.confirm:
                # otherwise the outstation keeps resending it
                self._confirm(header.sequence, unsolicited=True)
            return events
        if fragment.function == Function.UNSOLICITED_RESPONSE:
            self._handle_unsolicited(fragment, octets, now_ns, events)
        elif fragment.function == Function.RESPONSE:
            self._handle_response(fragment, now_ns, events)
        elif fragment.function == Function.AUTHENTICATION_RESPONSE:
            self._handle_authentication_response(fragment, events)
        else:
            self.counters.unexpected += 1
        return events

    def to_send(self, now_ns: int, *, may_ask: bool = True) -> list[bytes]:
        """Return the fragments to send now. A new request is included only if `may_ask` is true."""
        out, self._out = self._out, []
        if self._repeat and self._in_flight is not None:
            self._repeat = False
            self._in_flight.sent_ns = now_ns
            self._in_flight.due_ns = now_ns + self._response_ns
            out.append(self._in_flight.octets)
        while may_ask and self._in_flight is None and self._can_send_request(now_ns):
            waiting = self._next()
            if waiting is None:
                break
            octets = self._encode(waiting, now_ns)
            if octets is not None:
                out.append(octets)
        return out

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002 - same signature in all sessions
        """Handle the loss of the connection: fail all requests and discard pending CONFIRMs."""
        events = self._drain_events()
        if self._in_flight is not None:
            events.append(Failed(self._in_flight.token, sent=True, reason="connection lost"))
        events += [Failed(queued.token, sent=False, reason="connection lost") for queued in self._queue]
        self._queue.clear()
        self._out.clear()
        self._pending.clear()
        self._in_flight = self._selected = None
        self._repeat = self.is_connected = False
        self._unsolicited = b""
        return events

    def deadline_ns(self) -> int | None:
        """Return the earliest deadline for a response, an acknowledgement or an OPERATE."""
        if self._events:
            return 0
        deadlines = [
            pending.since_ns + self._acknowledge_ns
            for pending in self._pending.values()
            if not pending.is_reported
        ]
        if self._in_flight is not None and False not in self._pending:
            deadlines.append(min(self._in_flight.due_ns, self._in_flight.limit_ns))
        if self._selected is not None:
            deadlines.append(self._selected[1])
        return min(deadlines, default=None)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Handle expired deadlines and return the resulting events. Call `to_send` afterwards."""
        events = self._drain_events()
        for unsolicited, pending in list(self._pending.items()):
            waited_ns = now_ns - pending.since_ns
            if not pending.is_reported and waited_ns >= self._acknowledge_ns:
                self._pending[unsolicited] = pending._replace(is_reported=True)
                events.append(AcknowledgementDue(pending.number, waited_ns))
                if not unsolicited and self._in_flight is not None:  # no further fragment will arrive
                    self._fail(
                        self._in_flight, "the gateway did not acknowledge the received data in time", events
                    )
        in_flight = self._in_flight
        if (
            in_flight is not None
            and False not in self._pending
            and now_ns >= min(in_flight.due_ns, in_flight.limit_ns)
        ):
            self._time_out(in_flight, now_ns, events)
        if self._selected is not None and now_ns >= self._selected[1]:
            self._selected = None
        return events

    # --- requests -------------------------------------------------------------------------------------------

    def _drain_events(self) -> list[Event]:
        events, self._events = self._events, []
        return events

    def _can_send_request(self, now_ns: int) -> bool:
        """Return whether a new request may be sent.

        The last response must be confirmed or its acknowledgement overdue, because a new request invalidates
        its CONFIRM.
        """
        pending = self._pending.get(False)
        return pending is None or now_ns - pending.since_ns >= self._acknowledge_ns

    def _next(self) -> QueuedRequest | None:
        """Dequeue the next request. While a SELECT is active, only its OPERATE is eligible."""
        if self._selected is None:
            return self._queue.popleft() if self._queue else None
        for waiting in self._queue:
            if waiting.request.selection == self._selected[0]:
                self._queue.remove(waiting)
                return waiting
        return None

    def _encode(self, waiting: QueuedRequest, now_ns: int) -> bytes | None:
        request = waiting.request
        if request.is_withdrawn is not None and request.is_withdrawn():
            self.release(request.selection)
            self._events.append(Failed(waiting.token, sent=False, reason="withdrawn before it was sent"))
            return None
        if request.function == Function.OPERATE and self._selected is None:
            self._events.append(Failed(waiting.token, sent=False, reason="the selection is no longer active"))
            return None
        objects = request.objects if request.late is None else request.late(now_ns)
        octets = fragments.encode(Fragment(request.function, self._sequence, codec.encode(objects)))
        if len(octets) > FRAGMENT_SIZE_MAX:
            reason = f"found {len(octets)} octets, expected {FRAGMENT_SIZE_MAX} at most"
            self._events.append(Failed(waiting.token, sent=False, reason=reason))
            return None
        octets = self._add_authentication(octets)
        self._pending.pop(False, None)  # a new request invalidates the CONFIRM of the last response
        self._selected = None
        self.counters.requests += 1
        self._last_token = waiting.token
        if request.on_send is not None:
            request.on_send()
        if request.function in NO_RESPONSE_FUNCTIONS:
            self._advance_sequence(self._sequence)
            self._events.append(Sent(waiting.token))
            return octets
        self._in_flight = _InFlightRequest(waiting, octets, self._sequence, now_ns)
        self._in_flight.limit_ns = now_ns + RESPONSE_TIMEOUTS_MAX * self._response_ns
        self._in_flight.due_ns = now_ns + self._response_ns
        return octets

    def _add_authentication(self, octets: bytes) -> bytes:
        """Return the octets to send for this request. A subclass may add authentication data."""
        return octets

    def _advance_sequence(self, sequence: int) -> None:
        self._sequence = (sequence + 1) % SEQUENCE_MODULUS

    def _time_out(self, in_flight: _InFlightRequest, now_ns: int, events: list[Event]) -> None:
        self.counters.timeouts += 1
        if in_flight.limit_ns < in_flight.due_ns:
            limit_s = RESPONSE_TIMEOUTS_MAX * self.settings.response_s
            self._fail(in_flight, f"the response is still incomplete after {limit_s:g} s", events)
            return
        if in_flight.repeats and not in_flight.has_first_fragment:
            in_flight.repeats -= 1
            self._repeat = True
            in_flight.due_ns = now_ns + self._response_ns
            return
        missing = "next response fragment" if in_flight.has_first_fragment else "response"
        self._fail(in_flight, f"no {missing} within {self.settings.response_s:g} s", events)

    def _fail(
        self, in_flight: _InFlightRequest, reason: str, events: list[Event], *, sent: bool = True
    ) -> None:
        self._in_flight = None
        self._advance_sequence(in_flight.expected)
        events.append(Failed(in_flight.token, sent=sent, reason=reason))

    # --- responses ------------------------------------------------------------------------------------------

    def _handle_response(self, fragment: Fragment, now_ns: int, events: list[Event]) -> None:
        in_flight = self._in_flight
        if (
            in_flight is None
            or fragment.sequence != in_flight.expected
            or fragment.first == in_flight.has_first_fragment
            or fragment.unsolicited
            or False in self._pending
        ):
            self.counters.unexpected += 1
            return
        self.counters.responses += 1
        self._update_indications(fragment.indications, events)
        objects, unreadable = self._decode(fragment)
        decode_error = unreadable[0].reason if unreadable else ""
        in_flight.has_first_fragment = True
        in_flight.expected = (fragment.sequence + 1) % SEQUENCE_MODULUS
        in_flight.due_ns = now_ns + self._response_ns
        if in_flight.has_values and (objects or decode_error):
            number = self._confirm_or_defer(fragment, now_ns, decode_error, unsolicited=False)
            events.append(
                Received(
                    objects, number, in_flight.token, fault=decode_error, indications=fragment.indications
                )
            )
            objects = []
        elif fragment.confirm:
            self._confirm(fragment.sequence, unsolicited=False)
        events += unreadable
        if not fragment.final:
            in_flight.fragments += 1
            if in_flight.fragments >= FRAGMENTS_MAX:
                self._fail(in_flight, f"the response has more than {FRAGMENTS_MAX} fragments", events)
            return
        self._in_flight = None
        self._advance_sequence(fragment.sequence)
        has_result = bool(objects) or in_flight.request.function not in _ANSWERED_BY_OBJECTS
        if decode_error and not has_result and not in_flight.has_values:
            events.append(Failed(in_flight.token, sent=True, reason=f"malformed response: {decode_error}"))
            return
        if in_flight.request.function == Function.SELECT and are_all_accepted(
            in_flight.request.objects, objects
        ):
            self._selected = (in_flight.token, now_ns + int(self.settings.select_s * NS_PER_S))
        events.append(
            ResponseComplete(in_flight.token, fragment.indications, objects, in_flight.sent_ns, now_ns)
        )

    def _handle_authentication_response(self, fragment: Fragment, events: list[Event]) -> None:
        """Fail the request in flight after the outstation sent an authentication challenge or error."""
        in_flight = self._in_flight
        if in_flight is None or fragment.sequence != in_flight.expected or in_flight.has_first_fragment:
            self.counters.unexpected += 1
            return
        # if so, the first attempt may have been executed
        was_repeated = in_flight.repeats < in_flight.request.repeats
        self._fail(in_flight, describe_auth_failure(only_object(fragment)), events, sent=was_repeated)

    def _handle_unsolicited(
        self, fragment: Fragment, octets: bytes, now_ns: int, events: list[Event]
    ) -> None:
        if self._is_repeated(fragment, octets):
            self.counters.repeated += 1
            if fragment.confirm and True not in self._pending:
                self._confirm(fragment.sequence, unsolicited=True)  # the previous CONFIRM was lost
            return
        self._update_indications(fragment.indications, events)
        pending = self._pending.get(True)
        if pending is not None:  # the outstation retains its events until the owner has caught up
            self.counters.unexpected += 1
            self._pending[True] = pending._replace(void=True)
            return
        self.counters.unsolicited += 1
        self._unsolicited = octets
        objects, unreadable = self._decode(fragment)
        decode_error = unreadable[0].reason if unreadable else ""
        if not objects and not decode_error:
            if fragment.confirm:
                self._confirm(fragment.sequence, unsolicited=True)
            return
        number = self._confirm_or_defer(fragment, now_ns, decode_error, unsolicited=True)
        indications = fragment.indications
        events.append(
            Received(objects, number, unsolicited=True, fault=decode_error, indications=indications)
        )
        events += unreadable

    def _is_repeated(self, fragment: Fragment, octets: bytes) -> bool:
        """Return whether this is a retransmission of the last unsolicited response, whose CONFIRM was lost.

        A restarted outstation resets its sequence numbers and may send the same octets as after its previous
        restart.
        """
        has_restarted = fragment.indications & ~self.indications & Indications.DEVICE_RESTART
        return octets == self._unsolicited and not has_restarted

    def _decode(self, fragment: Fragment) -> tuple[list[Objects], list[Unreadable]]:
        """Return the fragment's objects and the first unreadable one, if any. Decoding stops there."""
        try:
            return codec.decode(fragment.objects, fragment.function), []
        except ObjectsError as error:
            self.counters.malformed += 1
            group, indexes = codec.parse_unreadable_header(error.rest)
            in_flight = None if fragment.function == Function.UNSOLICITED_RESPONSE else self._in_flight
            unreadable = Unreadable(
                str(error),
                error.rest,
                has_values=in_flight is None or in_flight.has_values,
                token=None if in_flight is None else in_flight.token,
                group=group,
                indexes=indexes,
            )
            return error.read, [unreadable]

    def _confirm_or_defer(
        self, fragment: Fragment, now_ns: int, decode_error: str, *, unsolicited: bool
    ) -> int:
        """Return the number that the owner must acknowledge, or 0 if no acknowledgement is needed."""
        if not fragment.confirm:
            return 0
        if self._on_receipt and not decode_error:
            self._confirm(fragment.sequence, unsolicited=unsolicited)
            return 0
        self._last_number += 1
        self._pending[unsolicited] = _Pending(self._last_number, fragment.sequence, unsolicited, now_ns)
        return self._last_number

    def _confirm(self, sequence: int, *, unsolicited: bool) -> None:
        self._out.append(fragments.confirmation(sequence, unsolicited=unsolicited))

    def _update_indications(self, indications: Indications, events: list[Event]) -> None:
        state = indications & ~_REQUEST_INDICATIONS
        self.cleared |= ~state
        if state != self.indications:
            events.append(IndicationsChanged(state, self.indications))
            self.indications = state
