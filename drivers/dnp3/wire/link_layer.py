"""What the link layers of two stations do between them: confirmed data, reset, status, keep-alive."""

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

SEGMENTS_MAX: Final = 256  # that wait for the link; more than any exchange of the application layer has


class LinkSettings(msgspec.Struct, frozen=True, kw_only=True):
    """How to use the link layer. Raises LocalProtocolError for what makes no sense.

    `confirmed`: each frame of ours waits for its ACK. Of no use over TCP; for lines without unsolicited
    responses the application layer does it better.
    """

    confirmed: bool = False
    timeout_s: float = 1.0  # for an ACK or a status
    retries: int = 2  # of a frame that was not acknowledged
    keep_alive_s: float = 60.0  # of silence before the status is asked for; 0: never

    def __post_init__(self) -> None:
        for name, value, low, high in (
            ("timeout_s", self.timeout_s, 0.01, 600), ("retries", self.retries, 0, 255),
            ("keep_alive_s", self.keep_alive_s, 0, 86_400),
        ):  # fmt: skip
            if not low <= value <= high:
                raise LocalProtocolError(f"link {name}: found {value}, expected {low} to {high}")


class LinkLayer:
    """One end of the link between one master and one outstation. Time is an argument of every verb.

    `send` takes fragments, `receive` gives segments. Where the other end does not answer, `receive` and
    `on_deadline` never raise: `failure` says what happened once, and what waited is dropped.
    """

    def __init__(self, settings: LinkSettings, *, from_master: bool, local: int, remote: int) -> None:
        self.settings: Final = settings
        self.local: Final = local
        self.remote: Final = remote
        self.failure = ""  # why the other end counts as unreachable; the owner clears it
        self.dropped = 0  # segments that were never acknowledged or found no place, ever
        self.unexpected = 0  # frames that fit no exchange, ever
        self._direction: Final = DIR if from_master else 0
        self._answers: deque[bytes] = deque(maxlen=SEGMENTS_MAX)
        self._waiting: deque[bytes] = deque()  # segments, at most SEGMENTS_MAX
        self._unconfirmed: deque[tuple[int, bytes]] = deque()  # destination, segment; at most SEGMENTS_MAX
        self._sequence = 0  # of the transport function
        self._awaited: Primary | None = None  # of ours, without its answer
        self._due_ns = 0  # when that is late
        self._tries = 0
        self._refusals = 0  # NACKs for one segment
        self._repeat = False
        self._is_reset = False  # the other end knows our frame count
        self._count = FCB
        self._expected: int | None = None  # frame count of the other end; None until it sent a reset
        self._ask_status = False
        self._heard_ns = 0

    def connected(self, now_ns: int) -> None:
        """The wire is there. Nothing is known of the other end."""
        self.failure = ""
        self._answers.clear()
        self._waiting.clear()
        self._unconfirmed.clear()
        self._awaited = self._expected = None
        self._is_reset = self._ask_status = self._repeat = False
        self._heard_ns = now_ns

    def send(self, fragment: bytes, destination: int | None = None) -> None:
        """Queue a fragment; `destination` only for a broadcast, which is never confirmed."""
        cut = segments(fragment, self._sequence)
        self._sequence += len(cut)
        if len(self._waiting) + len(self._unconfirmed) + len(cut) > SEGMENTS_MAX:
            self.dropped += len(cut)
        elif self.settings.confirmed and destination is None:
            self._waiting += cut
        else:
            self._unconfirmed += [(self.remote if destination is None else destination, one) for one in cut]

    def receive(self, frame: Frame, now_ns: int) -> bytes | None:
        """A frame of the other end to us: its segment, if it has one that is new."""
        self._heard_ns = now_ns
        function = frame.function
        if not frame.control & PRM:
            self._take_answer(function)
            return None
        if function == Primary.UNCONFIRMED_DATA:
            return frame.data
        if function == Primary.RESET_LINK:
            self._expected = FCB
            self._answer(Secondary.ACK)
        elif function == Primary.REQUEST_STATUS:
            self._answer(Secondary.STATUS)
        elif function in (Primary.CONFIRMED_DATA, Primary.TEST_LINK):
            if self._expected is None or not frame.control & FCV:
                self.unexpected += 1  # it will reset the link when its tries are used up
                return None
            self._answer(Secondary.ACK)
            if frame.control & FCB == self._expected:
                self._expected ^= FCB
                return frame.data or None
        else:
            self.unexpected += 1
            self._answer(Secondary.NOT_SUPPORTED)
        return None

    def to_send(self, now_ns: int) -> list[bytes]:
        """Frames that must go out now, answers first."""
        out = list(self._answers)
        self._answers.clear()
        control = PRM | Primary.UNCONFIRMED_DATA | self._direction
        for destination, waiting in groupby(self._unconfirmed, key=itemgetter(0)):
            out += link.encode_all(control, destination, self.local, [segment for _, segment in waiting])
        self._unconfirmed.clear()
        if self._repeat or (self._awaited is None and (self._waiting or self._ask_status)):
            out.append(self._next(now_ns))
        return out

    def deadline_ns(self) -> int | None:
        """When an answer is late, or the silence was long enough."""
        if self._awaited is not None:
            return self._due_ns
        if self.settings.keep_alive_s and not self._ask_status:
            return self._heard_ns + int(self.settings.keep_alive_s * NS_PER_S)
        return None

    def on_deadline(self, now_ns: int) -> None:
        """Ask again or give up; ask for the status after a silence."""
        deadline_ns = self.deadline_ns()
        if deadline_ns is None or now_ns < deadline_ns:
            return
        if self._awaited is None:
            self._ask_status = True
        elif self._tries <= self.settings.retries:
            self._repeat = True
            self._due_ns = now_ns + int(self.settings.timeout_s * NS_PER_S)
        else:
            self._fail(
                f"no answer to {self._awaited.name.lower().replace('_', ' ')}, sent {self._tries} times"
            )

    # --- parts ----------------------------------------------------------------------------------------------

    def _frame(self, control: int, data: bytes = b"") -> bytes:
        return link.encode(Frame(control | self._direction, self.remote, self.local, data))

    def _answer(self, function: Secondary) -> None:
        self._answers.append(self._frame(function))

    def _next(self, now_ns: int) -> bytes:
        """What is due of ours, for the first time or again."""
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
        return self._frame(PRM | (self._awaited or 0))  # of which RESET_LINK is 0

    def _take_answer(self, function: int) -> None:
        awaited = self._awaited
        if awaited is Primary.REQUEST_STATUS:
            self._ask_status = False  # any answer shows that it is there
        elif awaited is Primary.RESET_LINK and function == Secondary.ACK:
            self._is_reset, self._count = True, FCB
        elif awaited is Primary.CONFIRMED_DATA and function == Secondary.ACK:
            self._waiting.popleft()
            self._count ^= FCB
            self._refusals = 0
        elif awaited is Primary.CONFIRMED_DATA and function == Secondary.NACK:
            self._is_reset = False  # it restarted: reset, then this frame again
            self._refusals += 1
            if self._refusals > self.settings.retries:
                self._fail(f"data refused {self._refusals} times")
                return
        elif awaited is not None and function == Secondary.NOT_SUPPORTED:
            self._fail("link service not supported")
            return
        else:
            self.unexpected += 1
            return
        self._awaited = None
        self._repeat = False

    def _fail(self, why: str) -> None:
        self.failure = why
        self.dropped += len(self._waiting)
        self._waiting.clear()
        self._awaited = None
        self._refusals = 0
        self._is_reset = self._ask_status = self._repeat = False
        self._heard_ns = max(self._heard_ns, self._due_ns)  # the next keep-alive a whole silence later
