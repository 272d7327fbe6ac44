"""Coalesces send requests into one call per event loop iteration. Errors end the uplink's `run`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.aio.endpoint import Endpoint
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.core.clock import Clock


class SendScheduler:
    """Schedules the sending of one uplink. It does nothing until `start` is called."""

    __slots__ = ("_endpoint", "_is_due", "_loop", "_send")

    def __init__(self, endpoint: Endpoint, send: Callable[[], None]) -> None:
        """`send()` passes as many messages to the session as it accepts."""
        self._endpoint: Final = endpoint
        self._send: Final = send
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_due = False

    def start(self) -> None:
        """Bind the scheduler to the running event loop."""
        self._loop = asyncio.get_running_loop()

    def schedule(self) -> None:
        """Schedule a send, unless one is already scheduled."""
        if not self._is_due and self._loop is not None:
            self._is_due = True
            self._loop.call_soon(self.send_now)

    def send_now(self) -> None:
        """Send immediately and flush the connection."""
        self._is_due = False
        self.guard(self._send)
        self.guard(self._endpoint.flush)

    def create_timer(self, clock: Clock, fire: Callable[[int], None]) -> DeadlineTimer:
        """Create a timer whose errors end the uplink. Call it after `start`."""
        assert self._loop is not None
        return DeadlineTimer(
            loop=self._loop, clock=clock, fire=lambda now_ns: self.guard(lambda: fire(now_ns))
        )

    def guard(self, work: Callable[[], None]) -> None:
        """Call `work`, and forward any exception to the uplink's `run`, where the supervisor sees it."""
        try:
            work()
        except Exception as error:  # noqa: BLE001 - re-raised from `run`
            self._endpoint.fail(error)
