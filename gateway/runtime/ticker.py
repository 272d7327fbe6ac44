"""Runs periodic work together with the scans, because waking the process costs more than the work."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.core.clock import Clock
from gateway.pipeline.flow.scans.schedule import on_grid

EARLY_S: Final = 0.01  # timers are rounded to milliseconds, so a tick this close counts as reached
TICKS_MIN: Final = 4  # a shorter delay is not rounded, because it would lose too much of its length


class Ticker:
    """A series of ticks without drift. Run it as the links start, so that it ticks with their first scans."""

    def __init__(self, clock: Clock, period_ns: int) -> None:
        self._clock: Final = clock
        self._loop: Final = asyncio.get_running_loop()
        self._period_s: Final = period_ns / 1e9
        self._phase_s = 0.0  # the loop's time is the monotonic clock too

    def round_down(self, delay_s: float) -> float:
        """Shorten a delay of several periods so that it ends on a tick."""
        return delay_s if delay_s < TICKS_MIN * self._period_s else self._last_tick_within(delay_s)

    def _last_tick_within(self, delay_s: float) -> float:
        latest_s = delay_s + EARLY_S
        return latest_s - (self._loop.time() + latest_s - self._phase_s) % self._period_s

    async def run(self, work: Callable[[], None]) -> None:
        """Call `work` on every tick until it raises or this is cancelled. Missed ticks are skipped."""
        # A timer callback, unlike a sleeping task, needs no second loop iteration.
        loop = self._loop
        self._phase_s = on_grid(self._clock.monotonic_ns()) / 1e9 % self._period_s
        failed: asyncio.Future[None] = loop.create_future()
        timer: asyncio.TimerHandle

        def tick() -> None:
            nonlocal timer
            if failed.done():  # cancelled in this loop iteration
                return
            try:
                work()
            except Exception as error:  # noqa: BLE001 - raised by the `await` below
                failed.set_exception(error)
            else:
                timer = loop.call_later(self._last_tick_within(self._period_s), tick)

        timer = loop.call_later(self._last_tick_within(1.5 * self._period_s), tick)
        try:
            await failed
        finally:
            timer.cancel()
