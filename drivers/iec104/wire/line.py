"""An IEC 60870-5-101 line as the controlling station (IEC 60870-5-2), without I/O.

`Line` has what both procedures share: one request at a time, repeats with the same FCB, and the start of each
link. `procedures` has what differs.
"""

from __future__ import annotations

import abc
from collections import deque
from collections.abc import Mapping
from typing import Final

import msgspec

from drivers.iec104.wire import ft12
from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.events import (
    AcknowledgementDue,
    Event,
    Lost,
    Received,
    StationDown,
    StationUp,
    Stopped,
)
from drivers.iec104.wire.ft12 import Frame, Request, Response
from drivers.iec104.wire.remote import Message, Phase, Remote, Withdrawable
from drivers.iec104.wire.session import Counters, State
from drivers.iec104.wire.settings import Acknowledgement, Settings
from drivers.iec104.wire.terms import Cause, TypeId
from drivers.iec104.wire.window import UNACKNOWLEDGED_MAX
from gateway.core.errors import RemoteProtocolError
from gateway.core.frames import FrameDirection, FrameLog
from gateway.core.session import Address

IDLE_NS: Final = 5_000_000_000  # a station that is not polled is asked for its status after this time
LAGGING_NS: Final = 10_000_000_000  # a commit that takes longer is reported
_READ_NS: Final = 5_000_000_000  # how long the response to a read command counts as part of a command
_FRAME_NS_MAX: Final = 10_000_000_000  # the longest frame at 300 bit/s
_DOWN_SHARE: Final = 10  # stations that are down get a tenth of the time of a line on which others are up
_EVENTS: Final = frozenset({Cause.SPONTANEOUS, Cause.RETURN_REMOTE, Cause.RETURN_LOCAL})
_COUNTED: Final = frozenset({Request.TEST, Request.USER_DATA, Request.CLASS_1, Request.CLASS_2})  # with FCV
_FAULTS: Final = frozenset({Response.NOT_FUNCTIONING, Response.NOT_IMPLEMENTED})


class LineSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The fixed settings of a `Line`."""

    address_size: int = 1
    timeout_ns: int = 1_000_000_000  # until a response begins, and between its octets
    retries: int = 2
    poll_ns: int = 100_000_000  # pause after a station has had nothing to send
    octet_ns: int = 0  # time to transmit one octet, if it is known


class Line(abc.ABC):
    """The protocol state of a line, over successive connections. It has the interface of `Session`.

    Unlike those of a session, the numbers of received ASDUs continue across connections.
    """

    settings: Final = Settings(k=1, w=1, queue_max=4096, acknowledgement=Acknowledgement.BY_OWNER)
    _direction = 0  # the DIR bit of every frame sent
    _filler: Message  # takes the FCB of user data that must not be repeated

    def __init__(
        self, settings: LineSettings, codec: Codec, link_addresses: Mapping[int, int], frames: FrameLog
    ) -> None:
        """`link_addresses` is keyed by common address."""
        self.codec: Final = codec
        self.frames: Final = frames
        self.counters: Final = Counters()
        self.state = State.DISCONNECTED
        self._line: Final = settings
        self._remotes: Final = {
            address: Remote(address, tuple(key for key, value in link_addresses.items() if value == address))
            for address in dict.fromkeys(link_addresses.values())
        }
        self._remote_of: Final = {key: self._remotes[address] for key, address in link_addresses.items()}
        self._turns: Final = deque(self._remotes.values())  # least recently served first
        self._framer: Final = ft12.Framer(settings.address_size)
        self._awaited: tuple[Remote, Message] | None = None
        self._busy_ns = 0  # end of the wait for a response, or of the pause after a repeated request
        self._sent_ns = self._input_ns = self._now_ns = 0
        self._hint = ""  # what arrived instead of the awaited response
        self._received = self._acknowledged = 0
        self._is_lag_reported = False

    # --- operations ----------------------------------------------------------------------------------------

    def on_connect(self, now_ns: int) -> None:
        """Start a connection. Nothing is sent until `start`."""
        self.state, self._now_ns = State.STOPPED, now_ns

    def start(self) -> None:
        """Start to establish the links. `StationUp` or `StationDown` follows for each."""
        self.state = State.STARTED

    def stop(self) -> None:
        """Acknowledge what has arrived and ask for nothing else. `Stopped` follows."""
        self.state = State.PENDING_STOPPED

    def test(self) -> None:  # noqa: B027 - deliberately empty
        """Do nothing, because every station is supervised all the time."""

    def capacity(self) -> int:
        """Return how many more ASDUs `send` can accept now."""
        return self.settings.queue_max - sum(len(remote.waiting) for remote in self._turns)

    @property
    def in_flight(self) -> int:
        """The number of requests whose response is awaited."""
        return int(self._awaited is not None)

    def is_window_open(self) -> bool:
        """Return True: a command goes first, and `withdraw` removes one that could not be sent in time."""
        return True

    def is_up(self, common_address: int) -> bool:
        """Return whether the link to a station is established."""
        remote = self._remote_of.get(common_address)
        return remote is not None and remote.phase is Phase.UP

    def is_busy(self, common_address: int) -> bool:
        """Return whether an ASDU for this station would wait for more than its turn."""
        remote = self._remote_of[common_address]
        return bool(remote.waiting or remote.failures) or remote.is_full or self._is_lag_reported

    def send(self, asdu: Asdu, *, token: object) -> None:
        """Queue an ASDU for a station that is up. A token marks a command, which lasts until `withdraw`."""
        remote, is_read = self._remote_of[asdu.common_address], asdu.type_id == TypeId.C_RD_NA_1
        if token is not None:
            remote.commands.add(token)
        elif is_read:
            remote.read_until_ns = self._now_ns + _READ_NS
        is_urgent = is_read or token is not None
        remote.enqueue(Message(Request.USER_DATA, self.codec.encode(asdu), token, is_urgent))

    def withdraw(self, token: object) -> bool:
        """End a command, so that it is neither sent nor repeated. Return whether it was still unsent."""
        for remote in self._turns:
            remote.commands.discard(token)
        return self._remove(token)

    def is_waiting(self, token: object) -> bool:
        """Return whether a command is still waiting for its turn."""
        return any(message.token is token for remote in self._turns for message in remote.waiting)

    def is_in_transit(self, token: object) -> bool:
        """Return whether a command was sent, but the station has not acknowledged its frame."""
        return any(remote.unanswered and remote.unanswered.token is token for remote in self._turns)

    def acknowledge(self, number: int, now_ns: int) -> list[Event]:  # noqa: ARG002
        """Allow all ASDUs up to this `Received.number` to be acknowledged."""
        self._acknowledged, self._is_lag_reported = number, False
        return []

    def has_unsent_acknowledgement(self) -> bool:
        """Return False, because acknowledgements are never collected."""
        return False

    def flush_acknowledgement(self) -> None:  # noqa: B027 - deliberately empty
        """Do nothing, because acknowledgements are never collected."""

    # --- interface common to all sessions ------------------------------------------------------------------

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """Process received octets and return the events. Noise is normal on a line, so this never raises."""
        events: list[Event] = []
        if now_ns - self._input_ns > self._line.timeout_ns:
            self._skip(self._framer.restart(), now_ns)
        self._input_ns = self._now_ns = now_ns
        frames, skipped = self._framer.feed(data)
        self._skip(skipped, now_ns)
        for frame in frames:
            if self.frames.until_ns:
                self._log(now_ns, "received", ft12.encode(frame, self._line.address_size))
            if frame.control & ft12.PRM:
                self._handle_request(frame, now_ns, events)
            else:
                self._handle_response(frame, now_ns, events)
        if self._awaited is not None and self._framer.is_within_frame:
            until_ns = min(now_ns, self._sent_ns + _FRAME_NS_MAX) + self._line.timeout_ns
            self._busy_ns = max(self._busy_ns, until_ns)
        return events

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the next request, if the line is free and one is due."""
        self._now_ns = now_ns
        if self._awaited is not None or now_ns < self._busy_ns or not self._is_running():
            return []
        self._drop_withdrawn()
        due = [remote for remote in self._turns if self._due_ns(remote) <= now_ns]
        if not due:
            return []
        remote = next((remote for remote in due if self._has_command_to_send(remote)), due[0])
        self._turns.remove(remote)
        self._turns.append(remote)
        message = self._next_message(remote)
        if message.token is not None and isinstance(message.token, Withdrawable):
            message.token.mark_sending()
        control = ft12.PRM | message.function
        if message.function in _COUNTED:
            control |= ft12.FCV | (ft12.FCB if remote.fcb else 0)
            remote.unanswered = message
        octets = self._encode(Frame(control, remote.address, message.asdu), now_ns)
        self.counters.i_sent += 1
        self._awaited, self._sent_ns, self._hint = (remote, message), now_ns, ""
        self._busy_ns = now_ns + len(octets) * self._line.octet_ns + self._line.timeout_ns
        self._on_request_sent(remote, message)
        return [octets]

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """End the connection. The FCBs are kept, because the stations have not noticed."""
        if self.state is State.DISCONNECTED:
            return []
        self.state, self._awaited, self._busy_ns = State.DISCONNECTED, None, 0
        self._framer.restart()
        unsent = [token for remote in self._turns for token in self._end_link(remote)]
        for remote in self._turns:
            remote.due_ns, remote.is_reported_down = 0, False
        return [Lost([], unsent)]

    def deadline_ns(self) -> int | None:
        """Return when a response is overdue or the next request is due."""
        if not self._is_running():
            return None
        if self._awaited is not None:
            return self._busy_ns
        if self._has_stopped():
            return self._now_ns
        due_ns = min(map(self._due_ns, self._turns), default=None)
        return None if due_ns is None else max(due_ns, self._busy_ns, self._now_ns)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Handle an overdue response. Call `to_send` afterwards."""
        events: list[Event] = []
        self._now_ns = now_ns
        if self._awaited is not None and now_ns >= self._busy_ns:
            self._time_out(self._awaited[0], now_ns, events)
        if self._has_stopped():
            self.state = State.STOPPED
            events.append(Stopped())
        waits_ns = [now_ns - remote.number_ns for remote in self._turns if remote.number > self._acknowledged]
        if not self._is_lag_reported and max(waits_ns, default=0) >= LAGGING_NS:
            self._is_lag_reported = True
            events.append(AcknowledgementDue(self._acknowledged + 1, max(waits_ns)))
        return events

    # --- what the procedures define ------------------------------------------------------------------------

    @abc.abstractmethod
    def _poll_ns(self, remote: Remote) -> int:
        """Return when a station that is up, and has no user data to receive, gets its next request."""

    @abc.abstractmethod
    def _poll(self, remote: Remote) -> Message:
        """Return that request."""

    @abc.abstractmethod
    def _may_count(self, remote: Remote) -> bool:
        """Return whether a request with a new FCB may be sent."""

    @abc.abstractmethod
    def _may_resume(self, remote: Remote) -> bool:
        """Return whether a link that was down continues without a reset."""

    @abc.abstractmethod
    def _on_request_sent(self, remote: Remote, message: Message) -> None:
        """Note that a request is being sent."""

    @abc.abstractmethod
    def _handle_request(self, frame: Frame, now_ns: int, events: list[Event]) -> None:
        """Handle a frame with PRM."""

    # --- requests ------------------------------------------------------------------------------------------

    def _is_running(self) -> bool:
        return self.state is State.STARTED or self.state is State.PENDING_STOPPED

    def _drop_withdrawn(self) -> None:
        for token in [token for remote in self._turns for token in remote.commands]:
            if isinstance(token, Withdrawable) and token.is_withdrawn() and self._remove(token):
                token.mark_unsent()

    def _remove(self, token: object) -> bool:
        for remote in self._turns:
            if remote.unanswered is not None and remote.unanswered.token is token:
                remote.unanswered = self._filler
            for message in remote.waiting:
                if message.token is token:
                    remote.waiting.remove(message)
                    return True
        return False

    def _has_stopped(self) -> bool:
        if self.state is not State.PENDING_STOPPED or self._awaited is not None:
            return False
        return not any(
            remote.phase is Phase.UP and (remote.is_owed or remote.failures) for remote in self._turns
        )

    def _may_acknowledge(self, remote: Remote) -> bool:
        """Return whether its last ASDU is on disk, or a command cannot wait for that."""
        if remote.number <= self._acknowledged:
            return True
        return self._has_room() and remote.is_in_command(self._now_ns)

    def _has_room(self) -> bool:
        """Return whether the owner can hold one more ASDU from each station in memory."""
        return self._received - self._acknowledged < UNACKNOWLEDGED_MAX - len(self._turns)

    def _has_data_to_send(self, remote: Remote) -> bool:
        is_open = self.state is State.STARTED and remote.phase is Phase.UP and not remote.is_full
        return is_open and bool(remote.waiting) and self._may_count(remote)

    def _has_command_to_send(self, remote: Remote) -> bool:
        return self._has_data_to_send(remote) and remote.waiting[0].is_urgent and not remote.failures

    def _due_ns(self, remote: Remote) -> int:
        if remote.phase is Phase.STATUS:
            return remote.due_ns
        if remote.phase is not Phase.UP or remote.failures or self._has_data_to_send(remote):
            return 0
        return self._poll_ns(remote)

    def _next_message(self, remote: Remote) -> Message:
        if remote.phase is Phase.STATUS:
            return Message(Request.STATUS)
        if remote.phase is Phase.RESET:
            return Message(Request.RESET_LINK)
        if remote.unanswered is not None:
            return remote.unanswered
        return remote.waiting.popleft() if self._has_data_to_send(remote) else self._poll(remote)

    def _time_out(self, remote: Remote, now_ns: int, events: list[Event]) -> None:
        self._awaited = None
        self._skip(self._framer.restart(), now_ns)
        self.counters.no_response += 1
        remote.failures += 1
        reason = f"no response from link address {remote.address} within {self._line.timeout_ns / 1e9:g} s"
        self._log(now_ns, "fault", b"", reason)
        if remote.phase is not Phase.STATUS and remote.failures <= self._line.retries:
            return
        if remote.phase is Phase.RESUME:  # it reports its status but ignores polls, so it has restarted
            remote.phase, remote.failures = Phase.RESET, 0
        else:
            self._fail(remote, reason + self._hint, now_ns, events)

    def _fail(self, remote: Remote, reason: str, now_ns: int, events: list[Event]) -> None:
        is_first_attempt = remote.phase is not Phase.STATUS or not remote.is_reported_down
        unsent = self._end_link(remote)
        down = sum(other.phase is Phase.STATUS for other in self._turns)
        pause_ns = self._line.timeout_ns * _DOWN_SHARE * down
        if is_first_attempt or down == len(self._turns):
            pause_ns = self._line.timeout_ns
        remote.due_ns = now_ns + pause_ns
        if not remote.is_reported_down:
            remote.is_reported_down = True
            events.append(StationDown(remote.common_addresses, reason, unsent))

    def _end_link(self, remote: Remote) -> list[object]:
        """Drop the user data of a station that is down, and return the tokens of what was never sent."""
        unsent = [message.token for message in remote.waiting]
        remote.waiting.clear()
        remote.phase, remote.failures = Phase.STATUS, 0
        if remote.unanswered is not None and remote.unanswered.asdu:
            remote.unanswered = self._filler
        return unsent

    # --- responses -----------------------------------------------------------------------------------------

    def _handle_response(self, frame: Frame, now_ns: int, events: list[Event]) -> None:
        if self._awaited is None or not _answers(frame, *self._awaited):
            self._handle_unexpected(frame, now_ns, events)
            return
        (remote, message), self._awaited = self._awaited, None
        # after a repeat, a second response may follow, which must not be taken for the next one
        self._busy_ns = now_ns + self._line.timeout_ns if remote.failures else 0
        remote.failures, remote.heard_ns = 0, now_ns
        remote.has_class_1 = bool(frame.control & ft12.ACD)
        remote.is_full = bool(frame.control & ft12.DFC) or frame.function == Response.BUSY
        is_optional = message.function in _COUNTED and not message.asdu
        if frame.function in _FAULTS and not (is_optional and frame.function == Response.NOT_IMPLEMENTED):
            remote.fcb = None
            fault = Response(frame.function).name.lower().replace("_", " ")
            self._fail(
                remote, f"link address {remote.address} responds: link service {fault}", now_ns, events
            )
        elif message.function in _COUNTED:
            self._complete(remote, message, frame, now_ns, events)
        elif message.function is Request.RESET_LINK and frame.function == Response.BUSY:
            self._fail(remote, f"link address {remote.address} rejects the reset: busy", now_ns, events)
        elif message.function is Request.RESET_LINK:
            remote.fcb, remote.unanswered = True, None
            remote.may_repeat |= self._direction == 0
            self._establish(remote, events)
        elif remote.phase is not Phase.STATUS:
            remote.due_ns = now_ns + self._line.poll_ns
        elif not self._may_resume(remote):
            remote.phase = Phase.RESET
        elif remote.unanswered is not None or self._may_count(remote):
            remote.phase = Phase.RESUME
        else:
            self._establish(remote, events)  # commands must not wait for the disk

    def _complete(
        self, remote: Remote, message: Message, frame: Frame, now_ns: int, events: list[Event]
    ) -> None:
        """Handle the response to a request with an FCB."""
        is_withdrawn = remote.unanswered is not message
        remote.fcb, remote.unanswered = not remote.fcb, None
        if remote.phase is Phase.RESUME:
            self._establish(remote, events)
        if frame.function == Response.BUSY and message.asdu and not is_withdrawn:
            remote.waiting.appendleft(message)
        is_active = frame.asdu or ((message.asdu or remote.has_class_1) and frame.function != Response.BUSY)
        is_futile = message.function is Request.CLASS_1 and not frame.asdu
        remote.due_ns = now_ns if is_active and not is_futile else now_ns + self._line.poll_ns
        if frame.asdu:
            self._accept(remote, frame.asdu, now_ns, events)
        elif not self._direction:
            remote.is_owed = False

    def _handle_unexpected(self, frame: Frame, now_ns: int, events: list[Event]) -> None:
        """Handle a late response. Its ASDU is kept, because the station may not send it again."""
        self.counters.unasked += 1
        remote = None if frame.address is None else self._remotes.get(frame.address)
        if remote is None and frame.address is not None:
            self._hint = f"; link address {frame.address} responded"
        elif remote is not None and frame.asdu not in (b"", remote.last_asdu) and self._has_room():
            self._accept(remote, frame.asdu, now_ns, events)
            remote.may_repeat = True

    def _establish(self, remote: Remote, events: list[Event]) -> None:
        remote.phase, remote.is_reported_down, remote.due_ns = Phase.UP, False, 0
        events.append(StationUp(remote.common_addresses))

    def _accept(self, remote: Remote, octets: bytes, now_ns: int, events: list[Event]) -> None:
        """Number an ASDU and pass it on, unless it repeats an event or the response to a command."""
        try:
            received = Received(self.codec.decode(octets), self._received + 1)
        except RemoteProtocolError as error:
            self.counters.not_understood += 1
            fault = f"{error}; check `sizes`"
            received = Received(self.codec.outline(octets), self._received + 1, fault, octets)
        asdu = received.asdu
        is_repeat = remote.may_repeat and octets == remote.last_asdu
        remote.last_asdu, remote.may_repeat, remote.is_owed = octets, False, True
        if is_repeat and (asdu.cause in _EVENTS or TypeId.C_SC_NA_1 <= asdu.type_id <= TypeId.C_BO_TA_1):
            return
        if asdu.cause == Cause.REQUEST or asdu.type_id == TypeId.C_RD_NA_1:
            remote.read_until_ns = 0
        self.counters.i_received += 1
        self._received = remote.number = received.number
        remote.number_ns = now_ns
        events.append(received)

    # --- helpers -------------------------------------------------------------------------------------------

    def _encode(self, frame: Frame, now_ns: int) -> bytes:
        frame = Frame(frame.control | self._direction, frame.address, frame.asdu)
        octets = ft12.encode(frame, self._line.address_size)
        self._log(now_ns, "sent", octets)
        return octets

    def _skip(self, octets: bytes, now_ns: int) -> None:
        if octets:
            self.counters.not_understood += 1
            self._hint = "; received data that is no frame: check `serial` and `link_address_size`"
            self._log(now_ns, "fault", octets[:300], "not a complete frame with a correct checksum")

    def _log(self, now_ns: int, direction: FrameDirection, octets: bytes, fault: str = "") -> None:
        if self.frames.until_ns:
            self.frames.add(now_ns, direction, octets, self.codec, self._line.address_size, fault)


def _answers(frame: Frame, remote: Remote, message: Message) -> bool:
    """Return whether a frame can be the response to this request."""
    if frame.address not in (None, remote.address):
        return False
    if frame.function in _FAULTS:
        return True
    if message.function is Request.STATUS:
        return frame.function == Response.STATUS
    if message.function in {Request.CLASS_1, Request.CLASS_2}:
        return frame.function != Response.STATUS  # also the repeated response to withdrawn user data
    return frame.function in {Response.ACK, Response.BUSY}
