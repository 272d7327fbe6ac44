"""The application layer of a master towards one outstation, without I/O: fragments in, fragments out."""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.authentication import only_object, refusal_words
from drivers.dnp3.wire.controls import are_all_accepted
from drivers.dnp3.wire.events import (
    AcknowledgementDue,
    Answered,
    Event,
    Failed,
    Indicated,
    Received,
    Sent,
    Unreadable,
)
from drivers.dnp3.wire.fragment import FRAGMENT_SIZE_MAX, SEQUENCE_MODULUS, Fragment
from drivers.dnp3.wire.layouts import SIZED
from drivers.dnp3.wire.objects import Objects, ObjectsError
from drivers.dnp3.wire.terms import NO_ANSWER, REFUSED, Broadcast, Function, Indications
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

# Limit (DNP3): Time for all fragments of a response, without waits for the gateway's own disk.
# Beyond: The request fails. Values that have arrived are kept.
# Key: `timeout` of the link
# Value: {} times `timeout`
RESPONSE_TIMEOUTS_MAX: Final = 120
# Limit (DNP3): Fragments in one response.
# Beyond: The request fails. Values that have arrived are kept.
FRAGMENTS_MAX: Final = 10_000
_OF_A_REQUEST: Final = REFUSED | Indications.BROADCAST  # say nothing of the outstation's state
_ANSWERED_BY_OBJECTS: Final = frozenset(
    {
        Function.READ, Function.SELECT, Function.OPERATE, Function.DIRECT_OPERATE, Function.DELAY_MEASURE,
        Function.OPEN_FILE, Function.CLOSE_FILE, Function.DELETE_FILE, Function.GET_FILE_INFO,
        Function.AUTHENTICATE_FILE, Function.ABORT_FILE,
    }
)  # fmt: skip
"""Other requests are done once they are answered, whatever objects stand behind the indications."""


class Acknowledgement(enum.Enum):
    """When the CONFIRM of a response with events goes out."""

    ON_RECEIPT = "on receipt"
    BY_OWNER = "by owner"  # with `acknowledge` only


class MasterSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Times and limits. Raises LocalProtocolError for what makes no sense."""

    response_s: float = 5.0  # for a response, and for each further fragment of it
    acknowledge_s: float = 4.0  # `AcknowledgementDue` after it; below the outstation's timeout for a CONFIRM
    select_s: float = 5.0  # how long a selection may keep other requests waiting; below the outstation's
    requests_max: int = 64  # that wait
    acknowledgement: Acknowledgement = Acknowledgement.ON_RECEIPT

    def __post_init__(self) -> None:
        for name, value, low, high in (
            ("response_s", self.response_s, 0.05, 3600), ("acknowledge_s", self.acknowledge_s, 0.05, 3600),
            ("select_s", self.select_s, 0.05, 3600), ("requests_max", self.requests_max, 1, 10_000),
        ):  # fmt: skip
            if not low <= value <= high:
                raise LocalProtocolError(f"master {name}: found {value}, expected {low} to {high}")


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """What to ask for; `requests` has a function for each kind.

    `late`: objects made when the request goes out, from the monotonic time of that moment: a clock to be set.
    `repeats`: how often it is sent again, octet for octet, where no answer comes; an outstation answers a
    repeated request and does not do it twice. `selection`: token of the SELECT that this OPERATE follows.
    """

    function: Function
    objects: tuple[Objects, ...] = ()
    late: Callable[[int], tuple[Objects, ...]] | None = None
    repeats: int = 0
    selection: object = None


class Counters(msgspec.Struct, kw_only=True):
    """What happened since the session was made."""

    requests: int = 0
    responses: int = 0  # fragments
    unsolicited: int = 0
    repeated: int = 0  # unsolicited responses that came again
    unexpected: int = (
        0  # fragments that fit no request, or came while the owner has not acknowledged the last
    )
    malformed: int = 0
    timeouts: int = 0


class Waiting(NamedTuple):
    request: Request
    token: object
    urgent: bool = False


class _Asked:
    """The request that waits for its response."""

    def __init__(self, waiting: Waiting, octets: bytes, sequence: int, now_ns: int) -> None:
        self.request: Final = waiting.request
        self.token: Final = waiting.token
        self.octets = octets  # as it went out, for a repetition
        self.expected = sequence  # of the next fragment
        self.is_begun = False  # the first fragment came
        self.sent_ns = now_ns
        self.due_ns = 0  # for the next fragment
        self.limit_ns = 0  # for the whole response
        self.fragments = 0
        self.repeats = waiting.request.repeats
        # Files are read with READ, too, but are no values: they come with `Answered`
        sized = any(one.group in SIZED for one in waiting.request.objects)
        self.has_values: Final = waiting.request.function == Function.READ and not sized


class _Pending(NamedTuple):
    """A response that the owner has to acknowledge."""

    number: int
    sequence: int
    unsolicited: bool
    since_ns: int
    told: bool = False
    void: bool = False  # the outstation has given it up and reports something else


class MasterSession:
    """Requests go out one at a time, in the order of `ask`; each ends in `Answered`, `Failed` or `Sent`.

    It outlives its links: `connected` begins one, `lost` ends it. A `Channel` carries it over a byte stream.
    """

    def __init__(self, settings: MasterSettings | None = None) -> None:
        self.settings: Final = settings or MasterSettings()
        self.counters: Final = Counters()
        self.indications = Indications(0)  # what the outstation said last of itself
        self.cleared = ~Indications(0)  # what it did not say at least once since `settle`
        self.is_connected = False
        self._response_ns: Final = int(self.settings.response_s * NS_PER_S)
        self._acknowledge_ns: Final = int(self.settings.acknowledge_s * NS_PER_S)
        self._on_receipt: Final = self.settings.acknowledgement is Acknowledgement.ON_RECEIPT
        self._queue: deque[Waiting] = deque()  # at most requests_max
        self._out: list[bytes] = []  # CONFIRMs: at most one for each response that came in
        self._events: list[Event] = []  # told with the next call; as many as requests
        self._asked: _Asked | None = None
        self._repeat = False
        self._sequence = 0
        self._selected: tuple[object, int] | None = None  # token of the SELECT, until when
        self._numbers = 0
        self._pending: dict[bool, _Pending] = {}  # by unsolicited: at most one each
        self._unsolicited = b""  # the last one, to know it again

    # --- verbs ----------------------------------------------------------------------------------------------

    def ask(self, request: Request, *, token: object, urgent: bool = False) -> None:
        """Queue a request, an `urgent` one before others. Raises LocalProtocolError without `capacity`."""
        if not self.is_connected:
            raise LocalProtocolError("ask: found no connection; a request must not wait for one")
        if self.capacity() <= 0:
            raise LocalProtocolError(
                f"ask: {self.settings.requests_max} requests wait already; ask capacity()"
            )
        place = sum(one.urgent for one in self._queue) if urgent else len(self._queue)
        self._queue.insert(place, Waiting(request, token, urgent))

    def capacity(self) -> int:
        """How many more requests `ask` takes now."""
        return self.settings.requests_max - len(self._queue)

    def withdraw(self, token: object) -> bool:
        """Take back a request that has not gone out yet. False where it has, or is done."""
        before = len(self._queue)
        self._queue = deque(one for one in self._queue if one.token != token)
        return len(self._queue) != before

    def release(self, selection: object) -> None:
        """The OPERATE for this SELECT will not come: other requests need not wait for it."""
        if self._selected is not None and self._selected[0] == selection:
            self._selected = None

    def acknowledge(self, number: int, now_ns: int) -> None:
        """What came with this `Received.number` is safe: its CONFIRM may go out.

        It does, unless something else came or went since then that makes it void; then the outstation reports
        the same events again. Raises LocalProtocolError for a number that never was.
        """
        if not 0 < number <= self._numbers:
            raise LocalProtocolError(f"acknowledge: found {number}, expected 1 to {self._numbers}")
        for unsolicited, pending in self._pending.items():
            if pending.number == number:
                del self._pending[unsolicited]
                if not pending.void:
                    self._confirm(pending.sequence, unsolicited=unsolicited)
                if self._asked is not None and not unsolicited:
                    self._asked.due_ns = now_ns + self._response_ns  # the next fragment comes only now
                    self._asked.limit_ns += now_ns - pending.since_ns
                return

    def settle(self, dealt_with: Indications) -> None:
        """What the outstation said of itself is dealt with: where it says so again that is news."""
        self.indications &= ~dealt_with
        self.cleared &= ~dealt_with

    # --- what a channel does with it ------------------------------------------------------------------------

    @property
    def is_busy(self) -> bool:
        """Whether a response is due: nobody else may ask on a shared line."""
        pending = self._pending.get(False)
        return self._asked is not None or (pending is not None and not pending.told)

    def connected(self, now_ns: int) -> None:  # noqa: ARG002 - as every session
        """The link is up. Raises LocalProtocolError before `lost`."""
        if self.is_connected:
            raise LocalProtocolError("connected: found the session connected already")
        self.is_connected = True

    def receive(self, octets: bytes, now_ns: int, broadcast: Broadcast | None = None) -> list[Event]:  # noqa: ARG002
        """A fragment of the outstation. Never raises for what it says."""
        events = self._take_events()
        try:
            fragment = fragments.decode(octets)
        except RemoteProtocolError as error:
            self.counters.malformed += 1
            cut = fragments.cut_header(octets)
            is_unsolicited = cut is not None and cut.function == Function.UNSOLICITED_RESPONSE
            events.append(Unreadable(str(error), octets, has_values=is_unsolicited))
            if cut is not None and is_unsolicited and cut.confirm:
                self._confirm(cut.sequence, unsolicited=True)  # else it comes again and again
            return events
        if fragment.function == Function.UNSOLICITED_RESPONSE:
            self._take_unsolicited(fragment, octets, now_ns, events)
        elif fragment.function == Function.RESPONSE:
            self._take_response(fragment, now_ns, events)
        elif fragment.function == Function.AUTHENTICATION_RESPONSE:
            self._take_refusal(fragment, events)
        else:
            self.counters.unexpected += 1
        return events

    def to_send(self, now_ns: int, *, may_ask: bool = True) -> list[bytes]:
        """Fragments that must go out now; a request only where `may_ask`."""
        out, self._out = self._out, []
        if self._repeat and self._asked is not None:
            self._repeat = False
            self._asked.sent_ns = now_ns
            self._asked.due_ns = now_ns + self._response_ns
            out.append(self._asked.octets)
        while may_ask and self._asked is None and self._may_ask(now_ns):
            waiting = self._next()
            if waiting is None:
                break
            octets = self._encode(waiting, now_ns)
            if octets is not None:
                out.append(octets)
        return out

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002 - as every session
        """The link is gone, with every request and every CONFIRM that waited."""
        events = self._take_events()
        if self._asked is not None:
            events.append(Failed(self._asked.token, sent=True, reason="the link was lost"))
        events += [Failed(one.token, sent=False, reason="the link was lost") for one in self._queue]
        self._queue.clear()
        self._out.clear()
        self._pending.clear()
        self._asked = self._selected = None
        self._repeat = self.is_connected = False
        self._unsolicited = b""
        return events

    def deadline_ns(self) -> int | None:
        """When a response, an acknowledgement or an OPERATE is late."""
        if self._events:
            return 0
        deadlines = [one.since_ns + self._acknowledge_ns for one in self._pending.values() if not one.told]
        if self._asked is not None and False not in self._pending:
            deadlines.append(min(self._asked.due_ns, self._asked.limit_ns))
        if self._selected is not None:
            deadlines.append(self._selected[1])
        return min(deadlines, default=None)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Tell what is late; call `to_send` after it."""
        events = self._take_events()
        for unsolicited, pending in list(self._pending.items()):
            waited_ns = now_ns - pending.since_ns
            if not pending.told and waited_ns >= self._acknowledge_ns:
                self._pending[unsolicited] = pending._replace(told=True)
                events.append(AcknowledgementDue(pending.number, waited_ns))
                if not unsolicited and self._asked is not None:  # there will be no next fragment
                    self._fail(self._asked, "the owner did not acknowledge what came in time", events)
        asked = self._asked
        if asked is not None and False not in self._pending and now_ns >= min(asked.due_ns, asked.limit_ns):
            self._time_out(asked, now_ns, events)
        if self._selected is not None and now_ns >= self._selected[1]:
            self._selected = None
        return events

    # --- requests -------------------------------------------------------------------------------------------

    def _take_events(self) -> list[Event]:
        events, self._events = self._events, []
        return events

    def _may_ask(self, now_ns: int) -> bool:
        """Not before the last response is confirmed, or its CONFIRM is given up: it would be void."""
        pending = self._pending.get(False)
        return pending is None or now_ns - pending.since_ns >= self._acknowledge_ns

    def _next(self) -> Waiting | None:
        """The next request of the queue; while something is selected only its OPERATE."""
        if self._selected is None:
            return self._queue.popleft() if self._queue else None
        for waiting in self._queue:
            if waiting.request.selection == self._selected[0]:
                self._queue.remove(waiting)
                return waiting
        return None

    def _encode(self, waiting: Waiting, now_ns: int) -> bytes | None:
        request = waiting.request
        if request.function == Function.OPERATE and self._selected is None:
            self._events.append(Failed(waiting.token, sent=False, reason="nothing is selected any more"))
            return None
        objects = request.objects if request.late is None else request.late(now_ns)
        octets = fragments.encode(Fragment(request.function, self._sequence, codec.encode(objects)))
        if len(octets) > FRAGMENT_SIZE_MAX:
            reason = f"found {len(octets)} octets, expected {FRAGMENT_SIZE_MAX} at most"
            self._events.append(Failed(waiting.token, sent=False, reason=reason))
            return None
        octets = self._seal(octets)
        self._pending.pop(False, None)  # a new request makes the CONFIRM of the last response void
        self._selected = None
        self.counters.requests += 1
        if request.function in NO_ANSWER:
            self._step(self._sequence)
            self._events.append(Sent(waiting.token))
            return octets
        self._asked = _Asked(waiting, octets, self._sequence, now_ns)
        self._asked.limit_ns = now_ns + RESPONSE_TIMEOUTS_MAX * self._response_ns
        self._asked.due_ns = now_ns + self._response_ns
        return octets

    def _seal(self, octets: bytes) -> bytes:
        """What goes out for this request: it may bring its own proof."""
        return octets

    def _step(self, sequence: int) -> None:
        self._sequence = (sequence + 1) % SEQUENCE_MODULUS

    def _time_out(self, asked: _Asked, now_ns: int, events: list[Event]) -> None:
        self.counters.timeouts += 1
        if asked.limit_ns < asked.due_ns:
            limit_s = RESPONSE_TIMEOUTS_MAX * self.settings.response_s
            self._fail(asked, f"the response is still incomplete after {limit_s:g} s", events)
            return
        if asked.repeats and not asked.is_begun:
            asked.repeats -= 1
            self._repeat = True
            asked.due_ns = now_ns + self._response_ns
            return
        what = "rest of a response" if asked.is_begun else "response"
        self._fail(asked, f"no {what} within {self.settings.response_s:g} s", events)

    def _fail(self, asked: _Asked, reason: str, events: list[Event], *, sent: bool = True) -> None:
        self._asked = None
        self._step(asked.expected)
        events.append(Failed(asked.token, sent=sent, reason=reason))

    # --- responses ------------------------------------------------------------------------------------------

    def _take_response(self, fragment: Fragment, now_ns: int, events: list[Event]) -> None:
        asked = self._asked
        if (
            asked is None
            or fragment.sequence != asked.expected
            or fragment.first == asked.is_begun
            or fragment.unsolicited
            or False in self._pending
        ):
            self.counters.unexpected += 1
            return
        self.counters.responses += 1
        self._indicate(fragment.indications, events)
        found, unreadable = self._decode(fragment)
        fault = unreadable[0].reason if unreadable else ""
        asked.is_begun = True
        asked.expected = (fragment.sequence + 1) % SEQUENCE_MODULUS
        asked.due_ns = now_ns + self._response_ns
        if asked.has_values and (found or fault):
            number = self._due(fragment, now_ns, fault, unsolicited=False)
            events.append(Received(found, number, asked.token, fault=fault, indications=fragment.indications))
            found = []
        elif fragment.confirm:
            self._confirm(fragment.sequence, unsolicited=False)
        events += unreadable
        if not fragment.final:
            asked.fragments += 1
            if asked.fragments >= FRAGMENTS_MAX:
                self._fail(asked, f"found a response of more than {FRAGMENTS_MAX} fragments", events)
            return
        self._asked = None
        self._step(fragment.sequence)
        has_answer = bool(found) or asked.request.function not in _ANSWERED_BY_OBJECTS
        if fault and not has_answer and not asked.has_values:
            events.append(Failed(asked.token, sent=True, reason=f"malformed response: {fault}"))
            return
        if asked.request.function == Function.SELECT and are_all_accepted(asked.request.objects, found):
            self._selected = (asked.token, now_ns + int(self.settings.select_s * NS_PER_S))
        events.append(Answered(asked.token, fragment.indications, found, asked.sent_ns, now_ns))

    def _take_refusal(self, fragment: Fragment, events: list[Event]) -> None:
        """The outstation wants to know who asks, or does not believe it."""
        asked = self._asked
        if asked is None or fragment.sequence != asked.expected or asked.is_begun:
            self.counters.unexpected += 1
            return
        was_repeated = asked.repeats < asked.request.repeats  # then the first one may have been done
        self._fail(asked, refusal_words(only_object(fragment)), events, sent=was_repeated)

    def _take_unsolicited(self, fragment: Fragment, octets: bytes, now_ns: int, events: list[Event]) -> None:
        if self._is_repeated(fragment, octets):
            self.counters.repeated += 1
            if fragment.confirm and True not in self._pending:
                self._confirm(fragment.sequence, unsolicited=True)  # the last one was lost
            return
        self._indicate(fragment.indications, events)
        pending = self._pending.get(True)
        if pending is not None:  # the outstation keeps its events until the owner has caught up
            self.counters.unexpected += 1
            self._pending[True] = pending._replace(void=True)
            return
        self.counters.unsolicited += 1
        self._unsolicited = octets
        found, unreadable = self._decode(fragment)
        fault = unreadable[0].reason if unreadable else ""
        if not found and not fault:
            if fragment.confirm:
                self._confirm(fragment.sequence, unsolicited=True)
            return
        number = self._due(fragment, now_ns, fault, unsolicited=True)
        indications = fragment.indications
        events.append(Received(found, number, unsolicited=True, fault=fault, indications=indications))
        events += unreadable

    def _is_repeated(self, fragment: Fragment, octets: bytes) -> bool:
        """Whether it is the last unsolicited response once more, as its CONFIRM was lost.

        An outstation that restarted begins to count anew, and may say the same as after its last restart.
        """
        has_restarted = fragment.indications & ~self.indications & Indications.DEVICE_RESTART
        return octets == self._unsolicited and not has_restarted

    def _decode(self, fragment: Fragment) -> tuple[list[Objects], list[Unreadable]]:
        """Its objects, and the first one that cannot be read: what is behind it cannot be either."""
        try:
            return codec.decode(fragment.objects, fragment.function), []
        except ObjectsError as error:
            self.counters.malformed += 1
            group, indexes = codec.named_points(error.rest)
            asked = None if fragment.function == Function.UNSOLICITED_RESPONSE else self._asked
            unreadable = Unreadable(
                str(error),
                error.rest,
                has_values=asked is None or asked.has_values,
                token=None if asked is None else asked.token,
                group=group,
                indexes=indexes,
            )
            return error.read, [unreadable]

    def _due(self, fragment: Fragment, now_ns: int, fault: str, *, unsolicited: bool) -> int:
        """The number for the owner to acknowledge, or 0 where there is nothing to wait for."""
        if not fragment.confirm:
            return 0
        if self._on_receipt and not fault:
            self._confirm(fragment.sequence, unsolicited=unsolicited)
            return 0
        self._numbers += 1
        self._pending[unsolicited] = _Pending(self._numbers, fragment.sequence, unsolicited, now_ns)
        return self._numbers

    def _confirm(self, sequence: int, *, unsolicited: bool) -> None:
        self._out.append(fragments.confirmation(sequence, unsolicited=unsolicited))

    def _indicate(self, found: Indications, events: list[Event]) -> None:
        state = found & ~_OF_A_REQUEST
        self.cleared |= ~state
        if state != self.indications:
            events.append(Indicated(state, self.indications))
            self.indications = state
