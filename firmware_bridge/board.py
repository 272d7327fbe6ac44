"""One board behind a link that stays open: asks it, and says what its answers mean."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping
from typing import Final

from firmware_bridge.wire.cbor import Value
from firmware_bridge.wire.errors import BUSY, NO_MEMORY, NOT_SUPPORTED, TIMED_OUT, TOO_LONG, UNKNOWN_ERROR
from firmware_bridge.wire.session import Request, SmpSession
from gateway.aio.backoff import Backoff
from gateway.aio.endpoint import Endpoint, Opener, RestoredWhen
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, LinkError
from gateway.core.wire_counts import WireCounts

BUFFER_BYTES: Final = 256  # of a board that does not say how much it takes
_TOO_LATE: Final = "its time ran out before the board could be asked"


class BoardRefusal(GatewayError):
    """The board answered that it does not do it."""

    def __init__(self, request: Request) -> None:
        super().__init__(request.refusal())
        assert request.error is not None
        self.code, self.group = request.error
        self.is_repeated: Final = request.times_sent > 1  # an earlier one may have been carried out

    @property
    def is_not_supported(self) -> bool:
        """The firmware does not have this command at all."""
        return (self.code, self.group) == (NOT_SUPPORTED, None)

    @property
    def is_too_long(self) -> bool:
        """Whether the response does not fit the board's buffer."""
        return (self.code, self.group) == (TOO_LONG, None)

    @property
    def is_temporary(self) -> bool:
        """Whether the same request may succeed later."""
        return self.group is None and self.code in {UNKNOWN_ERROR, NO_MEMORY, TIMED_OUT, BUSY}

    @property
    def may_have_had_effect(self) -> bool:
        """Whether the board may have executed the request, or an earlier copy of it, despite this error."""
        if self.group is not None:
            return False
        if self.is_repeated and self.code in {NO_MEMORY, NOT_SUPPORTED}:  # may come from the SMP server
            return True
        return self.code in {UNKNOWN_ERROR, TIMED_OUT, TOO_LONG}


class NoAnswer(LinkError):
    """The link is open, and the board is mute."""


class NotSentInTime(LinkError):
    """The board was busy with other questions until it was too late to ask."""


class OutcomeUnknown(LinkError):
    """A change was sent, and nobody knows whether the board carried it out."""


class Board:
    """Keeps the link open while `keep` runs. Requests wait for each other, never for a link that is down."""

    def __init__(
        self,
        name: str,
        opener: Opener,
        *,
        clock: Clock,
        line_byte_ns: int | None = None,
        timeout_ns: int = 2_000_000_000,
        backoff: Backoff | None = None,
    ) -> None:
        """`line_byte_ns`: as `SmpSession` has it."""
        first = random.randrange(256)  # noqa: S311 - tells answers apart, guards nothing
        self.session: Final = SmpSession(line_byte_ns=line_byte_ns, first_number=first)
        back = RestoredWhen.HEARD if line_byte_ns is None else RestoredWhen.OPEN
        self.endpoint: Final = Endpoint(name, opener, clock=clock, backoff=backoff, back=back)
        self.timeout_ns: Final = timeout_ns
        self._asked: Final[dict[Request, asyncio.Future[Request]]] = {}
        self._up: Callable[[], None] = lambda: None
        self._buffer_bytes = 0
        self._is_open: bool = False

    async def keep(self, *, up: Callable[[], None] = lambda: None) -> None:
        """Open the link, again and again, until cancelled. `up` is called each time it is open."""
        self._up = up
        await self.endpoint.keep(self)

    async def ask(
        self,
        group: int,
        command: int,
        body: Mapping[str, Value] | None = None,
        *,
        is_write: bool = False,
        may_repeat: bool = True,
        attempts: int = 4,
        timeout_ns: int | None = None,
        sign: Callable[[bytes], bytes] | None = None,
        rest_ns: int = 0,
        is_change: bool = False,
        sent_within_s: float | None = None,
    ) -> Mapping[str, Value]:
        """The answer. Raises `BoardRefusal`, `LinkError` without an answer, and `OutcomeUnknown`.

        `may_repeat`: whether the board may get it twice without harm; then it is asked `attempts` times.
        `sign`, `rest_ns`: as `Request` has them.
        `is_change`: the board answers a repetition as before. Without an answer its outcome is unknown,
        unless it was not sent. `sent_within_s`: later it is not repeated; if it was not even sent,
        `NotSentInTime` is raised.
        """
        if not self._is_open:
            raise LinkError(self.endpoint.reason_down)
        if sent_within_s is not None and sent_within_s <= 0:
            raise NotSentInTime(_TOO_LATE)
        request = Request(
            group=group, command=command, body=body or {}, is_write=is_write, may_repeat=may_repeat,
            attempts=attempts, timeout_ns=timeout_ns or self.timeout_ns, sign=sign, rest_ns=rest_ns,
            waits_for_busy=not is_change,
        )  # fmt: skip
        answered = asyncio.get_running_loop().create_future()
        self._asked[request] = answered
        self.session.ask(request)
        self.endpoint.flush()  # boards are asked one thing at a time: there is nothing to send with it
        try:
            if sent_within_s is not None:
                await asyncio.wait([answered], timeout=sent_within_s)
                if not request.times_sent and not answered.done():
                    raise NotSentInTime(_TOO_LATE)
                request.attempts = 0  # the board must not get an expired command
            await answered
        finally:
            self._asked.pop(request, None)
            self.session.give_up(request)
        if request.answer is not None:
            return request.answer
        if request.error is not None:
            raise BoardRefusal(request)
        reason = self.endpoint.reason_down if request.is_lost else request.reason
        if request.times_sent and (is_change or not may_repeat):
            raise OutcomeUnknown(f"{reason}: whether the board carried it out is unknown")
        raise (LinkError if request.is_lost else NoAnswer)(reason)

    async def buffer_bytes(self) -> int:
        """The longest message that the board takes, header and all (OS group, "MCUmgr parameters")."""
        if not self._buffer_bytes:
            try:
                found = (await self.ask(0, 6)).get("buf_size")
            except BoardRefusal:
                found = None
            self._buffer_bytes = found if isinstance(found, int) and found > 0 else BUFFER_BYTES
        return self._buffer_bytes

    def counts(self) -> WireCounts:
        """For the status."""
        session = self.session
        return WireCounts(
            requests=session.requests, timeouts=session.timeouts, late=session.late,
            errors=session.not_understood, check_errors=session.spoiled,
        )  # fmt: skip

    # Owner

    def link_up(self) -> None:
        """As `Owner.link_up`."""
        self._is_open = True
        self._buffer_bytes = 0  # it may be another firmware now
        self._up()

    def link_events(self, events: list[Request]) -> None:
        """As `Owner.link_events`."""
        for request in events:
            answered = self._asked.pop(request, None)
            if answered is not None and not answered.done():
                answered.set_result(request)

    def link_closing(self) -> None:
        """As `Owner.link_closing`."""

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - as the interface has it
        """As `Owner.link_down`: the session tells each request."""
        self._is_open = False
