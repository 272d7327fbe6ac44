"""DNP3 application layer of an outstation for one master.

It consumes and produces fragments and does no I/O.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.controls import are_all_accepted, are_controls, with_statuses
from drivers.dnp3.wire.event_buffer import CLASSES, Choice, EventBuffer
from drivers.dnp3.wire.events import Confirmed, Declined, Deselected, Event, RequestReceived, Unconfirmed
from drivers.dnp3.wire.fragment import RESPONSE_HEADER_SIZE, SEQUENCE_MODULUS, Fragment
from drivers.dnp3.wire.layouts import CLASSES as CLASS_GROUP
from drivers.dnp3.wire.layouts import SIZED
from drivers.dnp3.wire.objects import Objects, ObjectsError
from drivers.dnp3.wire.outstation_settings import OutstationCounters, OutstationSettings
from drivers.dnp3.wire.reading import Database, ReadResponseBuilder
from drivers.dnp3.wire.selection import Selection
from drivers.dnp3.wire.terms import (
    CONTROL_FUNCTIONS,
    NO_RESPONSE_FUNCTIONS,
    Broadcast,
    Function,
    Indications,
    Status,
)
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

_NO_INDICATIONS: Final = Indications(0)
_OWNER_INDICATIONS: Final = (
    Indications.NEED_TIME
    | Indications.LOCAL_CONTROL
    | Indications.DEVICE_TROUBLE
    | Indications.CONFIGURATION_CORRUPT
)
_RESTART_BIT: Final = 7  # index in g80v1
# responses queued for a master that does not read them; the oldest is obsolete and is dropped
QUEUED_RESPONSES_MAX: Final = 32


class _UnconfirmedResponse(NamedTuple):
    """A sent response that awaits its CONFIRM."""

    sequence: int
    octets: bytes
    due_ns: int
    has_events: bool
    tries: int = 1


class _PendingRequest(NamedTuple):
    """A request that the owner has not yet responded to."""

    number: int
    request: Fragment
    objects: list[Objects]


class OutstationSession:
    """Outstation session that serves one master.

    The owner adds events to `buffer`, responds to `RequestReceived` events and sets `state`. The session
    outlives its
    connections: `on_connect` starts one and `lost` ends it. A `Channel` runs the session over a byte stream.
    The sessions of several masters may share one `Database`; each has its own events.
    """

    def __init__(
        self,
        database: Database,
        settings: OutstationSettings | None = None,
        buffer: EventBuffer | None = None,
    ) -> None:
        self.settings: Final = settings or OutstationSettings()
        self.buffer: Final = buffer or EventBuffer()
        self.counters: Final = OutstationCounters()
        self.is_connected = False
        self.enabled: set[int] = set()  # event classes for which the master enabled unsolicited responses
        self._database: Final = database
        self._confirm_ns: Final = int(self.settings.confirm_s * NS_PER_S)
        # octets available for objects
        self._objects_size_max: Final = self.settings.fragment_size - RESPONSE_HEADER_SIZE
        self._state = _NO_INDICATIONS
        self._restarted = True
        self._broadcast: Broadcast | None = None  # broadcast to indicate in the next response
        self._out: deque[bytes] = deque(maxlen=QUEUED_RESPONSES_MAX)
        self._last: tuple[bytes, bytes] = (b"", b"")  # the last request, and its response once sent
        self._read: tuple[int, list[Objects]] | None = None  # sequence number and objects of a pending READ
        self._reading: ReadResponseBuilder | None = None
        self._solicited: _UnconfirmedResponse | None = None
        self._unsolicited: _UnconfirmedResponse | None = None
        self._sequence = 0  # sequence number of unsolicited responses
        # the initial null unsolicited response was confirmed
        self._null_response_confirmed = not self.settings.unsolicited
        self._quiet_until_ns = 0  # no unsolicited responses before this time
        # a READ deferred until an unsolicited response completes
        self._deferred: tuple[Fragment, bytes] | None = None
        self._last_number = 0
        self._pending_request: _PendingRequest | None = None
        self._selection: Final = Selection()
        self._recorded_ns = 0

    # --- public methods -------------------------------------------------------------------------------------

    @property
    def state(self) -> Indications:
        """Device indications set by the owner: NEED_TIME, LOCAL_CONTROL, DEVICE_TROUBLE and so on.

        Setting an indication that the session manages itself raises LocalProtocolError.
        """
        return self._state

    @state.setter
    def state(self, state: Indications) -> None:
        if state & ~_OWNER_INDICATIONS:
            raise LocalProtocolError(f"state: found {state!r}, expected {_OWNER_INDICATIONS!r} at most")
        self._state = state

    def restart(self) -> None:
        """Act as after power-up: indicate a restart and disable unsolicited responses.

        Buffered events are kept.
        """
        self._restarted = True
        self._null_response_confirmed = not self.settings.unsolicited
        self.enabled.clear()

    def respond(
        self,
        number: int,
        now_ns: int,
        objects: Sequence[Objects] = (),
        error_bits: Indications = _NO_INDICATIONS,
    ) -> bool:
        """Respond to the request `RequestReceived.number`. For controls, pass their echo from
        `controls.with_statuses`.

        If the request changed `state`, set it first, because the response carries it. Return False if the
        master is no longer waiting because it sent another request or disconnected; the caller must then
        release anything that it selected elsewhere for a SELECT. Raises LocalProtocolError if the objects do
        not fit in a fragment.
        """
        pending = self._pending_request
        if pending is None or pending.number != number:
            return False
        octets = codec.encode(objects)
        if len(octets) > self._objects_size_max:
            raise LocalProtocolError(
                f"answer: found {len(octets)} octets, expected {self._objects_size_max} at most"
            )
        self._pending_request = None
        request = pending.request
        if request.function == Function.SELECT and are_all_accepted(pending.objects, objects):
            until_ns = now_ns + int(self.settings.select_s * NS_PER_S)
            self._selection.select(
                number, sequence=request.sequence, octets=request.objects, until_ns=until_ns
            )
        self._respond(request.sequence, now_ns, octets, error_bits)
        return True

    # --- interface used by a channel ------------------------------------------------------------------------

    def on_connect(self, now_ns: int) -> None:  # noqa: ARG002 - same signature in all sessions
        """Mark the session as connected.

        Raises LocalProtocolError if it already is: a master has one connection.
        """
        if self.is_connected:
            raise LocalProtocolError("connected: the session is already connected")
        self.is_connected = True
        self._quiet_until_ns = 0

    def receive(self, octets: bytes, now_ns: int, broadcast: Broadcast | None = None) -> list[Event]:
        """Process a fragment from the master and return the resulting events. Invalid input never raises."""
        events: list[Event] = []
        try:
            request = fragments.decode(octets)
        except RemoteProtocolError:
            self.counters.malformed += 1
            return events
        if request.function == Function.CONFIRM:
            self._handle_confirm(request, now_ns, events)
        elif request.is_response or request.unsolicited or request.confirm:
            self.counters.unexpected += 1
        elif not (request.first and request.final):
            self.counters.unexpected += 1  # a request must be a single fragment
        elif broadcast is not None:
            self.counters.broadcasts += 1
            self._broadcast = broadcast
            self._process_request(request, now_ns, events, is_heard=True)
        elif octets == self._last[0]:
            self._handle_duplicate(request, octets, now_ns, events)
        else:
            self._handle_new_request(request, octets, now_ns, events)
        return events

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the fragments to send now.

        The response to a READ is built here, after the owner has executed any earlier no-response requests.
        """
        if self._read is not None:
            (sequence, objects), self._read = self._read, None
            self.buffer.refill()
            self._reading = ReadResponseBuilder(objects, self._database)
            self._respond_to_read(sequence, now_ns, self._reading.error_bits, first=True)
        if self._reading is None:
            self.buffer.refill()
        if self._unsolicited is None and self._solicited is None:
            self._report(now_ns)
        out = list(self._out)
        self._out.clear()
        return out

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002 - same signature in all sessions
        """Handle the loss of the connection. Unconfirmed events stay in the buffer."""
        events: list[Event] = []
        self._drop_solicited(events)
        self._drop_unsolicited(events)
        self._deselect(events)
        self._pending_request = self._deferred = None
        self._out.clear()
        self._last = (b"", b"")
        self.is_connected = False
        return events

    def deadline_ns(self) -> int | None:
        """Return the earliest deadline for a CONFIRM, an OPERATE or the next unsolicited response."""
        waiting = [
            response.due_ns for response in (self._solicited, self._unsolicited) if response is not None
        ]
        others = [self._selection.deadline_ns(), None if waiting else self._report_ns()]
        return min([*waiting, *(due_ns for due_ns in others if due_ns is not None)], default=None)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Resend or abandon unconfirmed responses. Call `to_send` afterwards."""
        events: list[Event] = []
        number = self._selection.expire(now_ns)
        if number:
            events.append(Deselected(number))
        if self._solicited is not None and now_ns >= self._solicited.due_ns:
            self.counters.timeouts += 1
            self._drop_solicited(events)
        waiting = self._unsolicited
        if waiting is not None and now_ns >= waiting.due_ns:
            self.counters.timeouts += 1
            if waiting.tries <= self.settings.retries and self._deferred is None:
                self._unsolicited = waiting._replace(
                    due_ns=now_ns + self._confirm_ns, tries=waiting.tries + 1
                )
                self._out.append(waiting.octets)
            else:
                self._drop_unsolicited(events)
                self._quiet_until_ns = now_ns + int(self.settings.retry_s * NS_PER_S)
                self._resume(now_ns, events)
        return events

    # --- requests -------------------------------------------------------------------------------------------

    def _handle_duplicate(self, request: Fragment, octets: bytes, now_ns: int, events: list[Event]) -> None:
        """Handle a duplicate request: the master either missed the response or is repeating a READ."""
        response = self._last[1]
        if request.function != Function.READ:
            self.counters.repeated += 1
            if response:
                self._out.append(response)  # if there is no response yet, the owner will still provide it
        elif self._solicited is not None and self._solicited.octets == response:
            self.counters.repeated += 1
            self._solicited = self._solicited._replace(due_ns=now_ns + self._confirm_ns)
            self._out.append(response)
        else:
            self._handle_new_request(request, octets, now_ns, events)

    def _handle_new_request(self, request: Fragment, octets: bytes, now_ns: int, events: list[Event]) -> None:
        self.counters.requests += 1
        self._pending_request = self._deferred = None
        self._drop_solicited(events)
        if request.function == Function.READ and self._unsolicited is not None:
            if self._unsolicited.has_events:  # the READ response must not duplicate those events
                self._deferred = (request, octets)
                return
            self._drop_unsolicited(events)
            self._null_response_confirmed = True  # the master evidently knows that the outstation is up
        self._last = (octets, b"")
        if request.function != Function.OPERATE:
            self._deselect(events)
        self._process_request(request, now_ns, events, is_heard=request.function in NO_RESPONSE_FUNCTIONS)

    def _process_request(
        self, request: Fragment, now_ns: int, events: list[Event], *, is_heard: bool
    ) -> None:
        """Decode and execute a request. If `is_heard` is true, no response is sent."""
        error_bits: Indications | None
        try:
            objects = codec.decode(request.objects, request.function)
        except ObjectsError as error:
            self.counters.malformed += 1
            error_bits = error.indication
        else:
            error_bits = self._execute(request, objects, now_ns, events, is_heard=is_heard)
        if error_bits is not None and not is_heard:
            self._respond(request.sequence, now_ns, b"", error_bits)

    def _execute(
        self, request: Fragment, objects: list[Objects], now_ns: int, events: list[Event], *, is_heard: bool
    ) -> Indications | None:
        """Execute a request and return its error indications, which may be empty.

        Return None if the response is already queued or will be sent later.
        """
        function = request.function
        if function == Function.READ and not any(header.group in SIZED for header in objects):
            if not is_heard:
                self._read = (request.sequence, objects)
            return None
        if function in (Function.ENABLE_UNSOLICITED, Function.DISABLE_UNSOLICITED):
            return self._enable(objects, events, enable=function == Function.ENABLE_UNSOLICITED)
        if function == Function.DELAY_MEASURE and not objects:
            if not is_heard:
                self._respond(request.sequence, now_ns, codec.encode_one(codec.single(52, 2, 0)))
            return None
        if function == Function.RECORD_CURRENT_TIME and not objects:
            self._recorded_ns = now_ns
            return _NO_INDICATIONS
        if function == Function.WRITE:
            error_bits, objects = self._write_indications(objects)
            if not objects or error_bits:
                return error_bits
        return self._delegate_to_owner(request, objects, now_ns, events, is_heard=is_heard)

    def _delegate_to_owner(
        self, request: Fragment, objects: list[Objects], now_ns: int, events: list[Event], *, is_heard: bool
    ) -> Indications | None:
        function = request.function
        if function not in self.settings.functions:
            return Indications.NO_FUNCTION
        if function in CONTROL_FUNCTIONS and not are_controls(objects):
            return Indications.PARAMETER_ERROR
        if function in CONTROL_FUNCTIONS and not is_heard and len(request.objects) > self._objects_size_max:
            # do not execute a control whose echo does not fit in a response
            return Indications.PARAMETER_ERROR
        selection = 0
        if function == Function.OPERATE:
            status, selection = self._selection.operate(request.sequence, request.objects, now_ns)
            if status is not Status.SUCCESS:
                if selection:
                    events.append(Deselected(selection))
                events.append(Declined(objects, status))
                self._respond(request.sequence, now_ns, codec.encode(with_statuses(objects, [status])))
                return None
        self._last_number += 1
        if not is_heard:
            self._pending_request = _PendingRequest(self._last_number, request, objects)
        recorded_ns = (
            self._recorded_ns if any((header.group, header.variation) == (50, 3) for header in objects) else 0
        )
        events.append(
            RequestReceived(
                self._last_number, function, objects, now_ns, not is_heard, selection, recorded_ns
            )
        )
        return None

    def _deselect(self, events: list[Event]) -> None:
        number = self._selection.drop()
        if number:
            events.append(Deselected(number))

    def _write_indications(self, objects: list[Objects]) -> tuple[Indications, list[Objects]]:
        """Handle a write that clears the restart bit.

        Return error indications and the objects left for the owner.
        """
        error_bits, rest = _NO_INDICATIONS, []
        for header in objects:
            if (header.group, header.variation) != (80, 1):
                rest.append(header)
            elif header.columns and list(zip(header.indexes, header.columns[0], strict=True)) == [
                (_RESTART_BIT, 0)
            ]:
                self._restarted = False
            else:
                error_bits |= Indications.PARAMETER_ERROR
        return error_bits, rest

    def _enable(self, objects: list[Objects], events: list[Event], *, enable: bool) -> Indications:
        if not self.settings.unsolicited:
            return Indications.NO_FUNCTION
        named = {header.variation - 1 for header in objects if header.group == CLASS_GROUP}
        if len(named) != len(objects) or not named <= set(CLASSES):
            return Indications.PARAMETER_ERROR
        if enable:
            self.enabled |= named
            self._quiet_until_ns = 0
        else:
            self.enabled -= named
            if self._unsolicited is not None and self._unsolicited.has_events:
                self._drop_unsolicited(events)
        return _NO_INDICATIONS

    # --- responses ------------------------------------------------------------------------------------------

    def _indications(self) -> Indications:
        indications = self._state | self.buffer.indications()
        self.buffer.on_indicated()
        if self._restarted:
            indications |= Indications.DEVICE_RESTART
        return indications | Indications.BROADCAST if self._broadcast is not None else indications

    def _respond(
        self, sequence: int, now_ns: int, octets: bytes, error_bits: Indications = _NO_INDICATIONS,
        *, first: bool = True, final: bool = True, has_events: bool = False,
    ) -> None:  # fmt: skip
        confirm = has_events or not final or self._broadcast is Broadcast.CONFIRM
        indications = self._indications() | error_bits
        if self._broadcast is not Broadcast.CONFIRM:
            self._broadcast = None
        response = fragments.encode(
            Fragment(Function.RESPONSE, sequence, octets, indications, first, final, confirm)
        )
        if confirm:
            self._solicited = _UnconfirmedResponse(sequence, response, now_ns + self._confirm_ns, has_events)
        self._last = (self._last[0], response)
        self._out.append(response)

    def _respond_to_read(
        self, sequence: int, now_ns: int, error_bits: Indications = _NO_INDICATIONS, *, first: bool
    ) -> None:
        if self._reading is None:
            return
        filled = self._reading.fill(self.buffer, self._objects_size_max)
        if filled.is_final:
            self._reading = None
        self._respond(
            sequence, now_ns, filled.octets, error_bits,
            first=first, final=filled.is_final, has_events=filled.has_events,
        )  # fmt: skip

    def _handle_confirm(self, confirm: Fragment, now_ns: int, events: list[Event]) -> None:
        waiting = self._unsolicited if confirm.unsolicited else self._solicited
        if waiting is None or waiting.sequence != confirm.sequence:
            self.counters.unexpected += 1
            return
        if waiting.has_events:
            events.append(Confirmed(self.buffer.confirm()))
        self._broadcast = None
        if confirm.unsolicited:
            self._unsolicited = None
            self._null_response_confirmed = True
            self._resume(now_ns, events)
        else:
            self._solicited = None
            self._respond_to_read((confirm.sequence + 1) % SEQUENCE_MODULUS, now_ns, first=False)

    def _drop_solicited(self, events: list[Event]) -> None:
        """Abandon the unconfirmed response and its remaining fragments.

        Its events stay for the next response.
        """
        if self._solicited is not None and self._solicited.has_events:
            events.append(Unconfirmed(unsolicited=False, tokens=self.buffer.requeue_unconfirmed()))
        self._solicited = self._reading = self._read = None

    def _drop_unsolicited(self, events: list[Event]) -> None:
        if self._unsolicited is not None and self._unsolicited.has_events:
            events.append(Unconfirmed(unsolicited=True, tokens=self.buffer.requeue_unconfirmed()))
        self._unsolicited = None

    def _resume(self, now_ns: int, events: list[Event]) -> None:
        """Execute the deferred READ now that no unsolicited response is in flight."""
        if self._deferred is not None:
            request, octets = self._deferred
            self._deferred = None
            self._last = (octets, b"")
            self._deselect(events)
            self._process_request(request, now_ns, events, is_heard=False)

    # --- unsolicited responses ------------------------------------------------------------------------------

    def _report_ns(self) -> int | None:
        """Return when the next unsolicited response is due, or None if there is nothing to report."""
        if not self.is_connected or not self.settings.unsolicited:
            return None
        if not self._null_response_confirmed:
            return self._quiet_until_ns
        count = self.buffer.waiting(self.enabled) if self.enabled else 0
        if not count:
            return None
        if count >= self.settings.hold_count:
            return self._quiet_until_ns
        oldest_ns = self.buffer.oldest_ns(self.enabled) or 0
        return max(self._quiet_until_ns, oldest_ns + int(self.settings.hold_s * NS_PER_S))

    def _report(self, now_ns: int) -> None:
        due_ns = self._report_ns()
        if due_ns is None or now_ns < due_ns:
            return
        octets = b""
        if self._null_response_confirmed:
            octets = b"".join(
                self.buffer.report([Choice(frozenset(self.enabled))], self._objects_size_max)[0]
            )
        response = fragments.encode(
            Fragment(
                Function.UNSOLICITED_RESPONSE, self._sequence, octets, self._indications(),
                confirm=True, unsolicited=True,
            )
        )  # fmt: skip
        self._unsolicited = _UnconfirmedResponse(
            self._sequence, response, now_ns + self._confirm_ns, bool(octets)
        )
        self._sequence = (self._sequence + 1) % SEQUENCE_MODULUS
        self.counters.unsolicited += 1
        self._out.append(response)
