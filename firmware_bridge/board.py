"""A persistent link to one board, which sends requests and turns error responses into exceptions."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from firmware_bridge.wire.cbor import Value
from firmware_bridge.wire.errors import BUSY, NO_MEMORY, NOT_SUPPORTED, TIMED_OUT, TOO_LONG, UNKNOWN_ERROR
from firmware_bridge.wire.session import ATTEMPTS, Request, SmpSession
from gateway.aio.endpoint import Endpoint, Opener, RestoredWhen
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport.device_socket import Attempt
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, LinkError
from gateway.core.health.wire_counts import WireCounts

BUFFER_BYTES: Final = 256  # default for a board that does not report its buffer size
_TOO_LATE: Final = "the request timed out before it could be sent to the board"


class BoardRejectedError(GatewayError):
    """The board responded with an error."""

    def __init__(self, request: Request) -> None:
        super().__init__(request.error_text())
        assert request.error is not None
        self.code, self.group = request.error
        self.is_repeated: Final = request.times_sent > 1  # an earlier copy may have been executed

    @property
    def is_not_supported(self) -> bool:
        """Whether the firmware does not support this command."""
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


class NoResponseError(LinkError):
    """The link is open, but the board does not respond."""


class NotSentInTimeError(LinkError):
    """The request expired before it could be sent, because the board was busy with other requests."""


class OutcomeUnknownError(LinkError):
    """A write request was sent, and it is unknown whether the board executed it."""


class Board:
    """The connection to one board, which stays open while `keep` runs.

    Requests are sent one at a time. They fail immediately while the link is down.
    """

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
        """Create the board. See `SmpSession` for `line_byte_ns`."""
        first = random.randrange(256)  # noqa: S311 - a sequence number, not for security
        self.session: Final = SmpSession(line_byte_ns=line_byte_ns, first_number=first)
        back = RestoredWhen.HEARD if line_byte_ns is None else RestoredWhen.OPEN
        self.endpoint: Final = Endpoint(name, opener, clock=clock, backoff=backoff, back=back)
        self.timeout_ns: Final = timeout_ns
        self._pending: Final[dict[Request, asyncio.Future[Request]]] = {}
        self._on_up: Callable[[], None] = lambda: None
        self._buffer_bytes = 0
        self._is_open: bool = False

    async def keep(self, *, up: Callable[[], None] = lambda: None) -> None:
        """Keep the link open, reconnecting as needed, until cancelled. `up` is called each time it opens."""
        self._on_up = up
        await self.endpoint.keep_connected(self)

    async def request(
        self,
        group: int,
        command: int,
        body: Mapping[str, Value] | None = None,
        *,
        is_write: bool = False,
        may_repeat: bool = True,
        attempts: int = ATTEMPTS,
        timeout_ns: int | None = None,
        sign: Callable[[bytes], bytes] | None = None,
        rest_ns: int = 0,
        is_change: bool = False,
        sent_within_s: float | None = None,
        is_withdrawn: Callable[[], bool] | None = None,
    ) -> Mapping[str, Value]:
        """Send a request and return the response body.

        Raises `BoardRejectedError`, `LinkError` if there is no response, and `OutcomeUnknownError`.

        `may_repeat` means that the board can safely receive the request twice; it is then sent up to
        `attempts` times. See `Request` for `sign`, `rest_ns` and `is_withdrawn`.

        `is_change` marks a write whose retransmissions the board detects; without a response its outcome is
        unknown, unless it was never sent. After `sent_within_s` the request is not retried, and
        `NotSentInTimeError` is raised if it was never sent.
        """
        if not self._is_open:
            raise LinkError(self.endpoint.reason_down)
        if sent_within_s is not None and sent_within_s <= 0:
            raise NotSentInTimeError(_TOO_LATE)
        timeout_ns = timeout_ns or self.timeout_ns
        attempt = Attempt(timeout_ns * (attempts if may_repeat else 1) / 1e9)
        request = Request(
            group=group, command=command, body=body or {}, is_write=is_write, may_repeat=may_repeat,
            attempts=attempts, timeout_ns=timeout_ns, sign=sign, rest_ns=rest_ns,
            waits_for_busy=not is_change, is_withdrawn=is_withdrawn,
        )  # fmt: skip
        if is_write or is_change:
            request.on_first_send = partial(self.endpoint.start_attempt, attempt, is_one_piece=False)
        completed = asyncio.get_running_loop().create_future()
        self._pending[request] = completed
        self.session.enqueue(request)
        self.endpoint.flush()  # only one request is in flight, so there is nothing to batch
        try:
            if sent_within_s is not None:
                await asyncio.wait([completed], timeout=sent_within_s)
                if not request.times_sent and not completed.done():
                    raise NotSentInTimeError(_TOO_LATE)
                request.attempts = 0  # the board must not get an expired command
            await completed
        finally:
            self._pending.pop(request, None)
            self.session.abandon(request)
            if request.times_sent == 1 and (request.answer is not None or request.error is not None):
                attempt.mark_answered()  # otherwise another copy may be on its way
            attempt.end()
        if request.answer is not None:
            return request.answer
        if request.error is not None:
            raise BoardRejectedError(request)
        reason = self.endpoint.reason_down if request.is_lost else request.reason
        if request.times_sent and (is_change or not may_repeat):
            raise OutcomeUnknownError(f"{reason}: it is unknown whether the board executed the request")
        raise (LinkError if request.is_lost else NoResponseError)(reason)

    async def buffer_bytes(self) -> int:
        """Return the longest message that the board accepts, including the header (OS group, "MCUmgr
        parameters").
        """
        if not self._buffer_bytes:
            try:
                reported = (await self.request(0, 6)).get("buf_size")
            except BoardRejectedError:
                reported = None
            self._buffer_bytes = reported if isinstance(reported, int) and reported > 0 else BUFFER_BYTES
        return self._buffer_bytes

    def counts(self) -> WireCounts:
        """Return the request and error counters for the status."""
        session = self.session
        return WireCounts(
            requests=session.requests, timeouts=session.timeouts, late=session.late,
            errors=session.malformed, check_errors=session.corrupt,
        )  # fmt: skip

    # Owner protocol

    def link_up(self) -> None:
        """Handle the link opening. See `Owner.link_up`."""
        self._is_open = True
        self._buffer_bytes = 0  # the firmware may have changed
        self._on_up()

    def link_events(self, events: list[Request]) -> None:
        """Wake the callers whose requests have completed. See `Owner.link_events`."""
        for request in events:
            completed = self._pending.pop(request, None)
            if completed is not None and not completed.done():
                completed.set_result(request)

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - required by Owner
        """Mark the link as down. The session fails each pending request."""
        self._is_open = False
