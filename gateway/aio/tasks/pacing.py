"""Time slicing that keeps a loop over input from blocking the event loop."""

from __future__ import annotations

import asyncio
from typing import Final

from gateway.aio.environment import current_environment

SLICE_NS: Final = 5_000_000
"""How long a loop over input runs before it yields to other callbacks."""


class Pacer:
    """Call `await pacer.pause()` in each iteration of a loop whose length a peer controls."""

    __slots__ = ("_due_ns", "_monotonic_ns")

    def __init__(self) -> None:
        self._monotonic_ns: Final = current_environment().clock.monotonic_ns
        self._due_ns = self._monotonic_ns() + SLICE_NS

    async def pause(self) -> None:
        """Yield to the event loop if the time slice is used up."""
        if self._monotonic_ns() >= self._due_ns:
            await asyncio.sleep(0)
            self._due_ns = self._monotonic_ns() + SLICE_NS
