"""Paces the requests to a network behind a router, so that they do not time out in the router's queue."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final
from weakref import WeakValueDictionary

from drivers.bacnet.wire.frames import Address
from gateway.core.clock import NS_PER_S, Clock
from gateway.kit.line_queue import URGENCY, LineQueue, Urgency

_FAST_AT_ONCE: Final = 16
_HOLD_MIN_NS: Final = NS_PER_S // 2  # an MS/TP router waits up to 300 ms for a response (Treply_timeout)
_SLOWEST_MAX_NS: Final = 3 * NS_PER_S // 2  # longer times are due to retries or to the device, not the line
_DECAY: Final = 0.9  # of the slowest response time, at each response
_SILENT_SHARE: Final = 4  # lost devices together hold the line for about a quarter of the time


def requests_at_once(mac: bytes) -> int:
    """Return the requests that a network takes at once. Token-passing lines have one-byte addresses."""
    return 1 if len(mac) == 1 else _FAST_AT_ONCE


class RoutedLine:
    """One network behind a router.

    The router does not wait for a silent device as long as the client does. A request therefore frees the
    line after twice the slowest recent response time, while its own timeout continues.
    """

    def __init__(self, address: Address, clock: Clock) -> None:
        name, at_once = f"network {address.network}", requests_at_once(address.mac)
        self.queue: Final = LineQueue(name, clock, at_once=at_once)
        self._lost: Final = LineQueue(name, clock, at_once=at_once)
        self._slowest_ns = 0

    def on_response(self, took_ns: int) -> None:
        """Record the time from a request to its response."""
        self._slowest_ns = max(min(took_ns, _SLOWEST_MAX_NS), int(self._slowest_ns * _DECAY))

    @asynccontextmanager
    async def turn(self, *, is_lost: bool) -> AsyncIterator[None]:
        """Wait until one request may be sent. `is_lost` means that it probably gets no response."""
        shares = {self._lost: _SILENT_SHARE, self.queue: 1} if is_lost else {self.queue: 1}
        held: list[LineQueue] = []
        timers: list[asyncio.TimerHandle] = []

        def release(queue: LineQueue) -> None:
            held.remove(queue)
            queue.release()

        try:
            for queue in shares:
                await queue.acquire()
                held.append(queue)
            loop, hold_s = asyncio.get_running_loop(), max(_HOLD_MIN_NS, 2 * self._slowest_ns) / NS_PER_S
            timers = [loop.call_later(share * hold_s, release, queue) for queue, share in shares.items()]
            yield
        finally:
            for timer in timers:
                timer.cancel()
            for queue in held:
                queue.release()


class RoutedLines:
    """The routed networks of one link. They become known as the devices are found."""

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._lines: Final[WeakValueDictionary[tuple[str, int, int], RoutedLine]] = WeakValueDictionary()

    def of(self, address: Address) -> RoutedLine:
        """Return the line of an address behind a router. It exists while a device refers to it."""
        key = address.host, address.port, address.network
        return self._lines.get(key) or self._lines.setdefault(key, RoutedLine(address, self._clock))


@contextmanager
def ahead_of_scans() -> Iterator[None]:
    """Let requests overtake waiting scans, for example because they complete an earlier response."""
    token = URGENCY.set(min(URGENCY.get(), Urgency.NAMED_READ))
    try:
        yield
    finally:
        URGENCY.reset(token)
