"""The client session for RTU or ASCII framing, on a serial port or over TCP, with one request at a time.

See MODBUS over Serial Line V1.02 §2.4.1 (master states). Serial frames have no transaction identifiers, so
other safeguards apply. A response must match the request's address, function, count and echo. A response from
another slave counts as late, and waiting continues. After a timeout, nothing is sent until the line is idle.
If a request's response would look like one that is still outstanding, the request waits until that one
arrives or twice its timeout has passed.

A response may arrive in chunks, with any pauses, until its timeout. If it is unfinished then, or starts late,
the next request waits for its end, so that they do not collide and its data is not searched for frames.

A read is repeated if its response could be an even later one to another read; see `UnansweredRequests`. After
a retry succeeds, the slave may still respond to each other attempt, so such requests wait until it is silent.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from drivers.modbus.wire.client import (
    Broadcast,
    Counters,
    Event,
    ExpectedResponse,
    Lost,
    Mismatched,
    TimedOut,
)
from drivers.modbus.wire.describe import describe_for_frame_log
from drivers.modbus.wire.line import BROADCAST, Echo, Framer, Mode, Timing, framer
from drivers.modbus.wire.pdu import EXCEPTION_FLAG, FunctionCode, response_head
from drivers.modbus.wire.rtu import Frame, FrameKinds
from drivers.modbus.wire.unanswered import UnansweredRequests
from gateway.core.errors import LocalProtocolError
from gateway.core.frames import FrameLog
from gateway.core.session import Address

_WRITES: Final = frozenset({5, 6, 8, 15, 16, 21, 22})
# assumed size of a variable-length response, for estimating its transmission time
_PROBABLE_PDU_SIZE: Final = 64
_SURPLUS_TIMEOUTS: Final = 8  # how long a request waits for the end of surplus responses


class _Pending(msgspec.Struct, gc=False):
    token: object
    expected: ExpectedResponse
    frame: bytes
    timeout_ns: int
    deadline_ns: int
    noise_bytes: int  # the session's counter when the request was queued, or sent
    sent_ns: int = -1

    @property
    def was_sent(self) -> bool:
        return self.sent_ns >= 0

    @property
    def is_broadcast(self) -> bool:
        return self.expected.unit == BROADCAST


class _OutstandingResponse(NamedTuple):
    """A response that timed out but may still arrive."""

    expected: ExpectedResponse
    until_ns: int
    gap_ns: int = 0  # if several may arrive, how long to wait for the next after each one

    def is_confusable_with(self, other: ExpectedResponse) -> bool:
        """Return whether this response could be mistaken for the response to a different request."""
        return self.expected.request != other.request and self.has_same_shape(other)

    def has_same_shape(self, other: ExpectedResponse) -> bool:
        """Return whether this response has the same head and size as `other`."""
        return (self.expected.head, self.expected.size) == (other.head, other.size)


def _fits(expected: ExpectedResponse, pdu: bytes) -> bool:
    """Return whether `pdu` has the form of the expected response or of an exception response to it."""
    if len(pdu) == 2 and pdu[0] == expected.head[0] | EXCEPTION_FLAG:
        return True
    return pdu.startswith(expected.head) and len(pdu) == (expected.size or len(pdu))


def _starts_response(expected: ExpectedResponse, pdu: bytes) -> bool:
    """Return whether an unfinished PDU starts like the expected response or an exception response to it."""
    head = expected.head
    return bool(pdu) and (head.startswith(pdu[: len(head)]) or pdu[0] == head[0] | EXCEPTION_FLAG)


def _may_repeat(expected: ExpectedResponse) -> bool:
    """Return whether a valid response could be identical to the request."""
    request = expected.request
    return request.startswith(expected.head) and (expected.size or len(request)) == len(request)


class LineClientSession:
    """A client session for one serial line with any number of slaves. Same interface as `ClientSession`."""

    may_mismatch: Final = False  # always false: the session itself waits for outstanding responses
    in_flight_max: Final = 1

    def __init__(self, *, mode: Mode, timing: Timing, has_echo: bool = False) -> None:
        """`has_echo` means that the adapter echoes sent data; see `line.Echo`."""
        self.counters: Final = Counters()
        self.frames: Final = FrameLog(describe_for_frame_log)
        self.unanswered: Final = UnansweredRequests()
        self._mode: Final = mode
        self._timing: Final = timing
        self._framer: Final[Framer] = framer(mode, FrameKinds.RESPONSES, self.counters)
        self._echo: Final = Echo(self.counters, is_expected=has_echo)
        self._pending: _Pending | None = None
        # outstanding late responses by unit address, so at most 256
        self._outstanding: dict[int, _OutstandingResponse] = {}
        self._clear_ns = 0  # earliest time to send
        self._last_received_ns = 0
        self._is_paused = False  # the framer has been notified of the pause since then
        self._late_gap_ns = 0  # how long to wait for each further chunk of a late response
        self._late_until_ns = 0  # end of that wait; 0 unless a late response is unfinished
        self._is_draining = False  # waiting for the line to go idle after a timeout
        self._is_send_signalled = False  # the caller has been notified that it can send

    @property
    def in_flight(self) -> int:
        """The number of requests awaiting a response: 0 or 1."""
        return int(self._pending is not None)

    def capacity(self) -> int:
        """Return how many more requests can be made now: 1 or 0."""
        return 0 if self._pending is not None else 1

    def request(self, unit: int, pdu: bytes, *, token: object, timeout_ns: int, now_ns: int) -> None:
        """Queue a request built by `wire.pdu` until the line is free.

        Exactly one event with `token` will follow.

        Unit 0 broadcasts a write, which gets no response and yields a `Broadcast` event. The timeout starts
        when the request is sent and is extended by the transmission time of both frames. Raises
        `LocalProtocolError` if there is no capacity, the unit is not 0..255, a read is broadcast, or the PDU
        is not a valid request.
        """
        if self._pending is not None:
            raise LocalProtocolError("request: a request is already in flight; check capacity() first")
        if not 0 <= unit <= 0xFF:
            raise LocalProtocolError(f"unit: found {unit}, expected 0..255")
        expected = ExpectedResponse(unit, *response_head(pdu), pdu)
        if unit == BROADCAST and pdu[0] not in _WRITES:
            raise LocalProtocolError(
                f"function {pdu[0]} as a broadcast: expected a write, because no slave responds"
            )
        outstanding = self._outstanding.get(unit)
        if outstanding is not None and outstanding.is_confusable_with(expected):
            self._clear_ns = max(self._clear_ns, outstanding.until_ns)
        self._pending = _Pending(
            token=token,
            expected=expected,
            frame=self._mode.encode(unit, pdu),
            timeout_ns=timeout_ns,
            deadline_ns=max(now_ns, self._free_ns()) + timeout_ns,
            noise_bytes=self.counters.noise_bytes + self._framer.buffered,
        )
        self._is_send_signalled = False
        self.counters.requests += 1
        self.counters.busy_since_ns = now_ns

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """Parse received data and match the response to the request. Invalid data is counted and skipped."""
        self._last_received_ns, self._is_paused = now_ns, False
        rest_ns = self._timing.quiet_ns if self._is_draining else self._timing.silence_ns
        is_waiting = self._pending is not None and not self._pending.was_sent
        # A response proves that the request was fully sent, even if the port is faster than its baud rate.
        self._clear_ns = max(now_ns + rest_ns, self._clear_ns if is_waiting else 0)
        self._is_send_signalled = False
        data = self._echo.strip(data)
        frames: list[Frame] = []
        if data:
            errors = self.counters.check_errors
            self._framer.feed(data, frames)
            if self.frames.until_ns and self.counters.check_errors > errors:
                self.frames.add(
                    now_ns, "fault", 0, b"", None, f"wrong checksum or incomplete frame: {data.hex(' ')}"
                )
        events = self._match(frames, now_ns)
        self._wait_for_late_response()
        return events

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the request frame once the line has been idle long enough."""
        pending = self._pending
        if pending is None or pending.was_sent or now_ns < self._free_ns():
            return []
        self._echo.flush()
        self._framer.discard()  # data received before the request cannot be its response
        pending.noise_bytes = self.counters.noise_bytes
        self._is_draining = False
        timing = self._timing
        pending.sent_ns = now_ns
        on_wire_ns = now_ns + len(pending.frame) * timing.character_ns
        self._clear_ns = on_wire_ns + timing.silence_ns
        expected = pending.expected
        if pending.is_broadcast:
            pending.deadline_ns = on_wire_ns + timing.turnaround_ns
            self._echo.sent(pending.frame, is_unlike_answer=True)
        else:
            size = expected.size or _PROBABLE_PDU_SIZE
            response_ns = self._mode.size(size) * timing.character_ns
            pending.deadline_ns = on_wire_ns + pending.timeout_ns + response_ns
            self._late_gap_ns = min(timing.chunk_gap_ns, pending.timeout_ns + response_ns)
            self._echo.sent(pending.frame, is_unlike_answer=not _may_repeat(expected))
            self._framer.expect((bytes((expected.unit, expected.request[0])),), expected.size)
        if self.frames.until_ns:
            self.frames.add(now_ns, "sent", expected.unit, expected.request, None, "")
        return [pending.frame]

    def lost(self, now_ns: int) -> list[Event]:
        """Fail the pending request and reset the session for a new connection.

        Outstanding responses are remembered, because a converter forwards late responses to the next
        connection.
        """
        pending, self._pending = self._pending, None
        if pending is not None and pending.was_sent and not pending.is_broadcast:
            self._outstanding[pending.expected.unit] = _OutstandingResponse(
                pending.expected, now_ns + pending.timeout_ns
            )
        self.counters.end_busy_period(now_ns)
        self._framer.clear()
        self._echo.clear()
        self._clear_ns = self._late_until_ns = 0
        self._is_draining = False
        return [] if pending is None else [Lost(pending.token, pending.was_sent)]

    def deadline_ns(self) -> int | None:
        """Return the next deadline: the line becomes free, the request times out, or a
        partial frame expires.
        """
        deadline_ns = self._buffer_deadline_ns()
        pending = self._pending
        if pending is None:
            return deadline_ns
        request_ns = pending.deadline_ns
        if not pending.was_sent and not self._is_send_signalled:
            request_ns = min(request_ns, self._free_ns())
        return request_ns if deadline_ns is None else min(request_ns, deadline_ns)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Discard an expired partial frame and time out an expired request. Call `to_send` afterwards."""
        events: list[Event] = []
        buffer_ns = self._buffer_deadline_ns()
        if buffer_ns is not None and now_ns >= buffer_ns:
            if self._is_paused:
                self._framer.discard()
            else:
                self._is_paused = True
                frames: list[Frame] = []
                self._framer.on_pause(frames, self._is_response_header)
                events = self._match(frames, now_ns)
        pending = self._pending
        if pending is None:
            return events
        if not pending.was_sent and now_ns >= self._free_ns():
            # the caller sends now if it can; only the timeout remains to be scheduled
            self._is_send_signalled = True
        if now_ns < pending.deadline_ns:
            return events
        if pending.was_sent:  # the response may be buffered behind a partial frame
            events += self._match(self._flush_framer(), now_ns)
        if self._pending is not None:
            events.append(self._expire(self._pending, now_ns))
        return events

    def _free_ns(self) -> int:
        """Return the earliest time at which a request can be sent."""
        return max(self._clear_ns, self._late_until_ns)

    def _buffer_deadline_ns(self) -> int | None:
        """Return when buffered data has paused or expired, or None if only the request's timeout applies."""
        if not self._framer.buffered:
            return None
        pause_ns = self._last_received_ns + self._timing.patience_ns
        if not self._is_paused:
            return pause_ns
        if self._pending is not None and self._pending.was_sent:
            return None
        return max(pause_ns, self._late_until_ns)

    def _is_response_header(self, data: bytes) -> bool:
        """Return whether `data` starts like the response to the pending request or to one that timed out."""
        unit, pdu, pending = data[0], data[1:], self._pending
        outstanding = self._outstanding.get(unit)
        if outstanding is not None and _starts_response(outstanding.expected, pdu):
            return True
        if pending is None or not pending.was_sent or unit != pending.expected.unit:
            return False
        return _starts_response(pending.expected, pdu)

    def _wait_for_late_response(self) -> None:
        """Delay the next request for as long as a late response is arriving."""
        self._late_until_ns = 0
        if not self._outstanding or (self._pending is not None and self._pending.was_sent):
            return
        if self._framer.is_inside_frame(self._is_response_header):
            self._late_until_ns = self._last_received_ns + self._late_gap_ns

    def _expire(self, pending: _Pending, now_ns: int) -> Event:
        self._pending = None
        self.counters.end_busy_period(now_ns)
        if pending.is_broadcast and pending.was_sent:
            self.counters.broadcasts += 1
            return Broadcast(pending.token, pending.sent_ns)
        self.counters.timeouts += 1
        if self.frames.until_ns:
            remark = "response timed out" if pending.was_sent else "not sent: the line was never idle"
            self.frames.add(now_ns, "fault", pending.expected.unit, pending.expected.request, None, remark)
        if pending.was_sent:
            self._outstanding[pending.expected.unit] = _OutstandingResponse(
                pending.expected, now_ns + pending.timeout_ns
            )
            self.unanswered.add(pending.expected, now_ns)
            self._drain(now_ns)
            self._wait_for_late_response()
        damaged_bytes = self.counters.noise_bytes - pending.noise_bytes
        if pending.was_sent:
            damaged_bytes += self._framer.buffered
        return TimedOut(pending.token, pending.was_sent, max(0, damaged_bytes))

    def _drain(self, now_ns: int) -> None:
        self._is_draining = True
        self._clear_ns = max(self._clear_ns, now_ns + self._timing.quiet_ns)

    def _flush_framer(self) -> list[Frame]:
        """Return the frames that are buffered behind noise. Only an unfinished response stays buffered."""
        frames: list[Frame] = []
        buffered = self._echo.flush()
        if buffered:
            self._framer.feed(buffered, frames)
        self._framer.on_pause(frames, self._is_response_header)
        if not self._framer.is_inside_frame(self._is_response_header):
            self._framer.on_idle_timeout(frames)
        return frames

    def _match(self, frames: list[Frame], now_ns: int) -> list[Event]:
        events: list[Event] = []
        for unit, pdu in frames:
            event = self._match_frame(unit, pdu, now_ns)
            if event is not None:
                events.append(event)
        return events

    def _match_frame(self, unit: int, pdu: bytes, now_ns: int) -> Event | None:
        """Return the event for a received frame, or None if it is not a response to the pending request."""
        pending, outstanding = self._pending, self._outstanding.get(unit)
        if pending is None or not pending.was_sent or pending.is_broadcast or unit != pending.expected.unit:
            self._record_late(unit, pdu, now_ns)
            return None
        if outstanding is not None and now_ns < outstanding.until_ns and not _fits(pending.expected, pdu):
            self._record_late(unit, pdu, now_ns)
            return None
        surplus, is_certain = 0, True
        if unit in self.unanswered.by_unit and _fits(pending.expected, pdu):
            surplus = self.unanswered.count_like(pending.expected)
            is_certain = self.unanswered.accept(pending.expected)
            if not is_certain and pending.expected.request[0] != FunctionCode.READ_WRITE_MULTIPLE_REGISTERS:
                self._repeat(pending, pdu, now_ns)
                return None
        event = pending.expected.validate(pending.token, unit, pdu, now_ns, self.counters)
        if not is_certain:  # only the caller knows whether the write of function 23 may be repeated
            event = Mismatched(
                pending.token, "what may be a late response", "the response to this request", now_ns
            )
            until_ns = pending.sent_ns + 2 * pending.timeout_ns
            self._outstanding[unit] = _OutstandingResponse(pending.expected, until_ns)
        self._pending = None
        self.counters.end_busy_period(now_ns)
        if self.frames.until_ns:
            remark = "" if event.__class__ is not Mismatched else "does not match the request"
            self.frames.add(now_ns, "received", unit, pdu, pending.expected.request, remark)
        if event.__class__ is Mismatched:
            self._drain(now_ns)
        elif surplus:
            self._outstanding[unit] = _OutstandingResponse(
                pending.expected,
                until_ns=pending.sent_ns + 2 * pending.timeout_ns,
                gap_ns=pending.deadline_ns - pending.sent_ns if surplus > 1 else 0,
            )
        elif outstanding is not None:
            if now_ns >= outstanding.until_ns:
                del self._outstanding[unit]
            # this may have been the late response, so expect another
            elif outstanding.has_same_shape(pending.expected):
                until_ns = max(outstanding.until_ns, pending.sent_ns + 2 * pending.timeout_ns)
                self._outstanding[unit] = _OutstandingResponse(pending.expected, until_ns, outstanding.gap_ns)
        return event

    def _repeat(self, pending: _Pending, pdu: bytes, now_ns: int) -> None:
        """Discard a response that may belong to an earlier read, and send the pending read again."""
        unit = pending.expected.unit
        self._drain(now_ns)
        pending.sent_ns, pending.deadline_ns = -1, self._free_ns() + pending.timeout_ns
        self._is_send_signalled = False
        self._outstanding[unit] = _OutstandingResponse(
            pending.expected, pending.deadline_ns + pending.timeout_ns
        )
        if self.frames.until_ns:
            self.frames.add(now_ns, "received", unit, pdu, b"", "may be a late response: reading again")

    def _await_another(self, outstanding: _OutstandingResponse, now_ns: int) -> None:
        """Keep delaying confusable requests after one of several surplus responses."""
        unit, until_ns, pending = outstanding.expected.unit, now_ns + outstanding.gap_ns, self._pending
        self._outstanding[unit] = outstanding._replace(until_ns=until_ns)
        if pending is None or pending.was_sent or pending.expected.unit != unit:
            return
        if outstanding.is_confusable_with(pending.expected):
            self._clear_ns = max(self._clear_ns, until_ns)
            # bounded, so that the request times out if the slave never stops sending
            latest_ns = self.counters.busy_since_ns + _SURPLUS_TIMEOUTS * pending.timeout_ns
            pending.deadline_ns = max(pending.deadline_ns, min(until_ns + pending.timeout_ns, latest_ns))

    def _record_late(self, unit: int, pdu: bytes, now_ns: int) -> None:
        outstanding = self._outstanding.pop(unit, None)
        was_awaited = outstanding is not None and now_ns < outstanding.until_ns
        self.unanswered.record_late(unit, now_ns, was_awaited=was_awaited)
        if outstanding is not None and outstanding.gap_ns and was_awaited:
            self._await_another(outstanding, now_ns)
        self.counters.late += 1
        if self.frames.until_ns:
            self.frames.add(now_ns, "received", unit, pdu, b"", "late or unsolicited response")
