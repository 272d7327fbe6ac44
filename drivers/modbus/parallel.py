"""How many requests a device takes before its first answer, tried with reads of different lengths.

A device that takes fewer falls silent, closes the connection, refuses, or answers one request under the
number of another. The last shows only where the answers differ in length.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, TypeAlias

from drivers.modbus.requests import Reply
from drivers.modbus.wire import pdu as p
from drivers.modbus.wire.client import Answer, ClientSession, Event, Lost, Mismatched, TimedOut
from drivers.modbus.wire.pdu import Table
from gateway.core.backoff import PlainBackoff
from gateway.core.clock import Clock

_log = logging.getLogger("drivers.modbus")

TRIED: Final = (2, 4, 8)
READS: Final = 8  # for each number: all of the largest at once
GAIN_MIN: Final = 0.85  # more at once must save so much of the time, or a command waits behind them in vain
LONGEST_NS: Final = 1_000_000_000  # no further number is tried after that: scans wait meanwhile
SETTLE_S: Final = 2.0  # from the connection to the first trial
AGAIN_S: Final = 3600.0  # after a fault; twice as long each time
AGAIN_S_MAX: Final = 24 * 3600.0

FAULTS: Final[Mapping[type[Event], str]] = {
    TimedOut: "no answer in time",
    Lost: "the connection was closed",
    Mismatched: "an answer that does not fit its request",
}
"""What says that a device may not take so many."""

AskTogether: TypeAlias = Callable[[Sequence[bytes]], Awaitable[Sequence[Reply]]]
"""Sends some requests at once and waits for all answers."""


def reads_of(table: Table, start: int, count: int) -> list[bytes]:
    """Reads of different lengths, all within registers that can be read."""
    return [p.read(table, start=start, count=size) for size in range(count, max(count - READS, 0), -1)]


async def requests_at_once(reads: Sequence[bytes], ask: AskTogether, clock: Clock) -> int:
    """The fewest at once with which the device answers nearly as quickly as it can."""
    began_ns = clock.monotonic_ns()
    ends_ns = began_ns + LONGEST_NS
    usable = [read for read in reads if isinstance((await ask([read]))[0], Answer)]
    took_ns = {1: (clock.monotonic_ns() - began_ns) * READS // max(len(reads), 1)}
    for number in TRIED:
        if number > len(usable) or clock.monotonic_ns() >= ends_ns:
            break
        began_ns = clock.monotonic_ns()
        for first in range(0, READS, number):
            together = [usable[(first + place) % len(usable)] for place in range(number)]
            if not all(isinstance(answer, Answer) for answer in await ask(together)):
                return _fewest(took_ns)
        took_ns[number] = clock.monotonic_ns() - began_ns
    return _fewest(took_ns)


def _fewest(took_ns: dict[int, int]) -> int:
    best = 1
    for number, spent_ns in took_ns.items():
        if spent_ns < GAIN_MIN * took_ns[best]:
            best = number
    return best


class AutomaticParallelism:
    """`max_in_flight: auto` of a link with one device: tries, uses what it found, and gives up at a fault."""

    def __init__(
        self,
        link: str,
        reads: Sequence[bytes],
        *,
        ask: AskTogether,
        hold: Callable[[bool], None],
        session: ClientSession,
        clock: Clock,
    ) -> None:
        """`hold(whether)`: scans wait, as their reads would spoil the comparison."""
        self._link: Final = link
        self._reads: Final = reads
        self._ask: Final = ask
        self._hold: Final = hold
        self._session: Final = session
        self._clock: Final = clock
        self._changed = asyncio.Event()
        self._wait_s: float | None = None  # until the next trial
        self._backoff: Final = PlainBackoff(first_s=AGAIN_S, limit_s=AGAIN_S_MAX)
        self._is_trying = False
        self._task: asyncio.Task[None] | None = None

    def begin(self, *, failed: Callable[[Exception], None]) -> None:
        """Work beside the link. `failed(error)`: through a fault of ours."""

        def ended(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and isinstance(error := task.exception(), Exception):
                failed(error)

        self._task = asyncio.get_running_loop().create_task(self._run())
        self._task.add_done_callback(ended)

    def end(self) -> None:
        """With the link."""
        if self._task is not None:
            self._task.cancel()

    def renew(self) -> None:
        """A new connection, perhaps to another device: one request at a time until it was tried."""
        self._session.in_flight_max = 1
        self._backoff.reset()
        self._wake(SETTLE_S)

    def fault(self, event: Event) -> None:
        """Something else than an answer came: where several requests were under way, that may be why."""
        was_sent = getattr(event, "was_sent", True)
        if not was_sent or self._session.in_flight_max == 1 or self._is_trying:
            return
        _log.warning(
            "one request at a time from now on",
            extra={
                "link": self._link,
                "max_in_flight": self._session.in_flight_max,
                "reason": FAULTS[event.__class__],
                "tried_again_in_s": self._backoff.next_s,
            },
        )
        self._session.in_flight_max = 1
        self._wake(self._backoff.wait_s())

    def _wake(self, wait_s: float) -> None:
        self._wait_s = wait_s
        self._changed.set()

    async def _run(self) -> None:
        while True:
            try:
                async with asyncio.timeout(self._wait_s):
                    await self._changed.wait()
                self._changed.clear()
            except TimeoutError:
                await self._try()

    async def _try(self) -> None:
        self._is_trying, self._wait_s, found = True, None, 1
        self._hold(True)
        try:
            found = await requests_at_once(self._reads, self._together, self._clock)
        finally:
            self._session.in_flight_max = found
            self._is_trying = False
            self._hold(False)
        if found == 1:
            self._wait_s = self._backoff.wait_s()
        _log.info("requests the device takes at once", extra={"link": self._link, "max_in_flight": found})

    async def _together(self, reads: Sequence[bytes]) -> Sequence[Reply]:
        self._session.in_flight_max = len(reads)
        return await self._ask(reads)
