"""Serial line server behaviour: broadcasts, listen only mode and diagnostic counters.

See MODBUS Application Protocol Specification V1.1b3, clauses 6.8 to 6.10. The session does the framing and
reports each frame (`respond`, `overheard`) and each damaged one (`count_bad_frame`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from drivers.modbus.wire.pdu import (
    ADDRESS_AND_WORD,
    EXCEPTION_FLAG,
    ExceptionCode,
    FunctionCode,
    exception_response,
)
from drivers.modbus.wire.pdu_line import (
    CLEAR_EVENT_LOG,
    ENTERED_LISTEN_ONLY,
    EVENTS_MAX,
    RECEIVED,
    RESTARTED,
    SENT,
    Diagnostic,
)
from drivers.modbus.wire.respond import DeferredResponse, Reply, RequestHandler

BROADCAST: Final = 0  # the broadcast address, Serial Line V1.02 §2.2
_WORD: Final = 0xFFFF  # counters wrap around to 0 after this
_COMMUNICATION_ERROR: Final = 1 << 1  # bits of a receive event, clause 6.10
_LISTENING_ONLY: Final = 1 << 5  # used in both receive and send events
_BROADCAST_RECEIVED: Final = 1 << 6
# Bits of a send event by exception code.
_EXCEPTION_SENT: Final = {1: 1, 2: 1, 3: 1, 4: 2, 5: 4, 6: 4, 7: 8}


class UnitState:
    """The event log of one unit, and its diagnostic counters since the last start, restart or clear."""

    def __init__(self) -> None:
        self.log = b""  # the newest first, at most EVENTS_MAX
        self.is_listening_only = False
        self.clear(messages=0, damaged=0)

    def clear(self, *, messages: int, damaged: int) -> None:
        """Reset the counters. The line's current counts become this unit's baseline."""
        self.since_messages = messages
        self.since_damaged = damaged
        self.exceptions = 0
        self.processed = 0
        self.unanswered = 0
        self.naks = 0
        self.busy = 0
        self.events = 0
        self.diagnostic_register = 0

    def log_event(self, event: int) -> None:
        """Add an event to the front of the log, dropping the oldest if it is full."""
        self.log = bytes((event,)) + self.log[: EVENTS_MAX - 1]


class LineServer:
    """Responds to serial line requests and keeps per-unit counters for functions 8, 11 and 12."""

    def __init__(
        self, responder: RequestHandler, *, set_delimiter: Callable[[int], None] | None = None
    ) -> None:
        """`set_delimiter(character)` changes the ASCII frame delimiter. It is None on an RTU line."""
        self.model: Final = responder.model
        self.messages = 0  # frames with a valid checksum, for any unit
        self.damaged_frames = 0
        self._responder: Final = responder
        self.set_delimiter = set_delimiter  # assigned later, because the session is created after this object
        self._units: Final[dict[int, UnitState]] = {}

    def unit(self, unit: int) -> UnitState:
        """Return the diagnostic state of a unit, creating it on first use."""
        state = self._units.get(unit)
        if state is None:
            state = self._units[unit] = UnitState()
        return state

    # Callbacks from the session

    def overheard(self) -> None:
        """Count a valid request or response that belongs to another slave."""
        self.messages += 1

    def count_bad_frame(self) -> None:
        """Count a frame with a wrong CRC or LRC. Its address is unknown, so all units log it."""
        self.damaged_frames += 1
        for state in self._units.values():
            state.log_event(RECEIVED | _COMMUNICATION_ERROR | _listening(state))

    def respond(self, unit: int, pdu: bytes) -> Reply | None:
        """Return the response to a frame, or None for another slave's unit, a broadcast
        or listen only mode.
        """
        self.messages += 1
        if unit == BROADCAST:
            self._broadcast(pdu)
            return None
        if not self.model.has_unit(unit):
            return None
        state = self.unit(unit)
        state.log_event(RECEIVED | _listening(state))
        reply = self._serve(unit, state, pdu)
        self._count(state, pdu[0], reply)
        if pdu[0] == FunctionCode.DIAGNOSTICS:
            self._execute(state, pdu, reply)
        return reply

    # Internals

    def _broadcast(self, pdu: bytes) -> None:
        served = [number for number in range(1, 248) if self.model.has_unit(number)]
        for number in served:
            state = self.unit(number)
            state.log_event(RECEIVED | _BROADCAST_RECEIVED | _listening(state))
            reply: Reply | None = None
            if pdu[0] == FunctionCode.DIAGNOSTICS:
                reply = self._diagnose(state, pdu)
            elif not state.is_listening_only and self._responder.may_broadcast(pdu):
                reply = self._responder.respond(number, pdu)
            if reply is not None:
                state.processed = state.processed + 1 & _WORD
                if isinstance(reply, DeferredResponse) or not reply[0] & EXCEPTION_FLAG:
                    state.events = state.events + 1 & _WORD
            state.log_event(SENT | _listening(state))
            if pdu[0] == FunctionCode.DIAGNOSTICS:
                self._execute(state, pdu, reply)

    def _serve(self, unit: int, state: UnitState, pdu: bytes) -> Reply | None:
        function = pdu[0]
        if function == FunctionCode.DIAGNOSTICS:
            return self._diagnose(state, pdu)
        if state.is_listening_only:
            return None
        if function in _FETCHES:
            return self._events(state, pdu)
        return self._responder.respond(unit, pdu)

    def _count(self, state: UnitState, function: int, reply: Reply | None) -> None:
        state.processed = state.processed + 1 & _WORD
        event = SENT | _listening(state)
        if reply is None:
            state.unanswered = state.unanswered + 1 & _WORD
        elif not isinstance(reply, DeferredResponse) and reply[0] & EXCEPTION_FLAG:
            state.exceptions = state.exceptions + 1 & _WORD
            state.naks = state.naks + (reply[1] == 7) & _WORD
            state.busy = state.busy + (reply[1] == ExceptionCode.SERVER_DEVICE_BUSY) & _WORD
            event |= _EXCEPTION_SENT.get(reply[1], 0)
        elif function not in _FETCHES:
            state.events = state.events + 1 & _WORD
        state.log_event(event)

    def _events(self, state: UnitState, pdu: bytes) -> bytes:
        if len(pdu) != 1:
            return _illegal_data_value(pdu)
        status_and_events = bytes((0, 0)) + state.events.to_bytes(2, "big")
        if pdu[0] == FunctionCode.GET_COMM_EVENT_COUNTER:
            return pdu + status_and_events
        messages = (self.messages - state.since_messages & _WORD).to_bytes(2, "big")
        # The receive event of this very request is in the log already.
        body = status_and_events + messages + state.log
        return bytes((pdu[0], len(body))) + body

    def _diagnose(self, state: UnitState, pdu: bytes) -> bytes | None:
        """Build the response to a diagnostics request (clause 6.8.1), with checks in
        the order of figure 18.
        """
        sub_function = pdu[1] << 8 | pdu[2] if len(pdu) > 2 else -1
        is_restart = sub_function == Diagnostic.RESTART_COMMUNICATIONS_OPTION
        if state.is_listening_only and not is_restart:
            return None
        if sub_function >= 0 and sub_function not in _SUPPORTED - (
            {3} if self.set_delimiter is None else set()
        ):
            return exception_response(pdu[0], ExceptionCode.ILLEGAL_FUNCTION)
        if sub_function == Diagnostic.RETURN_QUERY_DATA and len(pdu) % 2:
            return pdu
        if len(pdu) != ADDRESS_AND_WORD.size or not _is_data_legal(sub_function, pdu[3], pdu[4]):
            return None if is_restart and state.is_listening_only else _illegal_data_value(pdu)
        value = self._diagnostic_counter(state, sub_function)
        if value is not None:
            return pdu[:3] + (value & _WORD).to_bytes(2, "big")
        return None if state.is_listening_only or sub_function == Diagnostic.FORCE_LISTEN_ONLY_MODE else pdu

    def _execute(self, state: UnitState, pdu: bytes, reply: Reply | None) -> None:
        """Apply the side effects of a diagnostics request after it has been answered and counted."""
        is_refused = isinstance(reply, bytes) and reply[0] & EXCEPTION_FLAG
        if is_refused or len(pdu) != ADDRESS_AND_WORD.size:
            return
        sub_function = pdu[1] << 8 | pdu[2]
        if not _is_data_legal(sub_function, pdu[3], pdu[4]):
            return
        if sub_function == Diagnostic.RESTART_COMMUNICATIONS_OPTION:
            state.clear(messages=self.messages, damaged=self.damaged_frames)
            state.is_listening_only = False
            if pdu[3] << 8 | pdu[4] == CLEAR_EVENT_LOG:
                state.log = b""
            state.log_event(RESTARTED)
        elif state.is_listening_only:
            return
        elif sub_function == Diagnostic.FORCE_LISTEN_ONLY_MODE:
            state.is_listening_only = True
            state.log_event(ENTERED_LISTEN_ONLY)
        elif sub_function == Diagnostic.CLEAR_COUNTERS_AND_DIAGNOSTIC_REGISTER:
            state.clear(messages=self.messages, damaged=self.damaged_frames)
        elif sub_function == Diagnostic.CHANGE_ASCII_INPUT_DELIMITER and self.set_delimiter is not None:
            self.set_delimiter(pdu[3])

    def _diagnostic_counter(self, state: UnitState, sub_function: int) -> int | None:
        match sub_function:
            case Diagnostic.RETURN_DIAGNOSTIC_REGISTER:
                return state.diagnostic_register
            case Diagnostic.RETURN_BUS_MESSAGE_COUNT:
                return self.messages - state.since_messages
            case Diagnostic.RETURN_BUS_COMMUNICATION_ERROR_COUNT:
                return self.damaged_frames - state.since_damaged
            case Diagnostic.RETURN_BUS_EXCEPTION_ERROR_COUNT:
                return state.exceptions
            case Diagnostic.RETURN_SERVER_MESSAGE_COUNT:
                return state.processed
            case Diagnostic.RETURN_SERVER_NO_RESPONSE_COUNT:
                return state.unanswered
            case Diagnostic.RETURN_SERVER_NAK_COUNT:
                return state.naks
            case Diagnostic.RETURN_SERVER_BUSY_COUNT:
                return state.busy
            case Diagnostic.RETURN_BUS_CHARACTER_OVERRUN_COUNT:
                return 0  # the gateway does not read the port's count of overruns
        return None


_SUPPORTED: Final = frozenset(Diagnostic)
# "Poll commands, or fetch event counter commands" do not count as events, clause 6.9.
_FETCHES: Final = frozenset({FunctionCode.GET_COMM_EVENT_COUNTER, FunctionCode.GET_COMM_EVENT_LOG})


def _listening(state: UnitState) -> int:
    return _LISTENING_ONLY if state.is_listening_only else 0


def _illegal_data_value(pdu: bytes) -> bytes:
    return exception_response(pdu[0], ExceptionCode.ILLEGAL_DATA_VALUE)


def _is_data_legal(sub_function: int, high: int, low: int) -> bool:
    """Return whether the data field is allowed by the tables in clause 6.8.1."""
    if sub_function == Diagnostic.CHANGE_ASCII_INPUT_DELIMITER:
        return low == 0
    return low == 0 and (
        high == 0 or (sub_function == Diagnostic.RESTART_COMMUNICATIONS_OPTION and high == 0xFF)
    )
