"""Sending in one turn of the loop, however many ask for it; what fails there ends the uplink's `run`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.aio.deadline_timer import DeadlineTimer
from gateway.aio.endpoint import Endpoint
from gateway.core.clock import Clock


class SendScheduler:
    """Of one uplink. Nothing happens before `begin`."""

    __slots__ = ("_endpoint", "_is_due", "_loop", "_send")

    def __init__(self, endpoint: Endpoint, send: Callable[[], None]) -> None:
        """`send()`: give the session what it takes."""
        self._endpoint: Final = endpoint
        self._send: Final = send
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_due = False

    def begin(self) -> None:
        """The loop runs."""
        self._loop = asyncio.get_running_loop()

    def ask(self) -> None:
        """There is something to send: once for all callers of this turn."""
        if not self._is_due and self._loop is not None:
            self._is_due = True
            self._loop.call_soon(self.send_now)

    def send_now(self) -> None:
        """Send, and write it to the link in this turn of the loop."""
        self._is_due = False
        self.guard(self._send)
        self.guard(self._endpoint.flush)

    def alarm(self, clock: Clock, fire: Callable[[int], None]) -> DeadlineTimer:
        """A timer for the uplink, after `begin`."""
        assert self._loop is not None
        return DeadlineTimer(
            loop=self._loop, clock=clock, fire=lambda now_ns: self.guard(lambda: fire(now_ns))
        )

    def guard(self, work: Callable[[], None]) -> None:
        """Do it here, where nobody hears an exception: it comes out of `run`, where the supervisor does."""
        try:
            work()
        except Exception as error:  # noqa: BLE001 - see above
            self._endpoint.fail(error)
