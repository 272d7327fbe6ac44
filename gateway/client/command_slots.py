"""How many commands a device has under way: one more waits for its turn, or is refused."""

from __future__ import annotations

import asyncio

from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause


class CommandSlots:
    """Those of one device. A command that `enter` lets in has to `leave`."""

    def __init__(self, device: str, limit: int, *, clock: Clock, setting: str = "") -> None:
        """`setting`: the key that a user changes for more of them."""
        self.limit = limit
        self.under_way = 0
        self.refused = 0
        self._device = device
        self._clock = clock
        self._hint = f" ({setting} at the device)" if setting else ""
        self._waiting: list[asyncio.Future[None]] = []  # at most one for each target

    async def enter(self, command: Command, *, waits: bool) -> CommandResult | None:
        """Take a place; what became of the command where there is none. `waits`: until its deadline."""
        if self.under_way < self.limit:
            self.under_way += 1
            return None
        reason = f"{self._device} has {self.under_way} commands under way, expected {self.limit} at most"
        if not waits:
            self.refused += 1
            cause = RefusalCause.BUSY if self.limit == 1 else RefusalCause.CROWDED
            return command.result(Outcome.REJECTED, reason, cause=cause)
        if await self._wait(command.deadline_monotonic_ns - self._clock.monotonic_ns()):
            return None
        reason = f"its time ran out while it waited: {reason}{self._hint}"
        return command.result(Outcome.EXPIRED, reason, cause=RefusalCause.BUSY)

    def leave(self) -> None:
        """Give the place back, or to the one that waits longest."""
        if self._waiting:
            self._waiting.pop(0).set_result(None)
        else:
            self.under_way -= 1

    async def _wait(self, within_ns: int) -> bool:
        """Whether a place was given over in time."""
        place: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(place)
        try:
            await asyncio.wait([place], timeout=max(within_ns, 0) / 1e9)
        except asyncio.CancelledError:
            if place.done():
                self.leave()
            raise
        finally:
            if not place.done():
                self._waiting.remove(place)
        return place.done()
