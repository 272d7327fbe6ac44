"""Round-robin connection attempts over several addresses of one peer."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from gateway.aio.endpoint import Opener
from gateway.aio.transport.pump import Pump


class RoundRobinOpener:
    """An `Opener` that uses the next address for each attempt, whether or not the previous one succeeded."""

    def __init__(self, openers: Sequence[Opener]) -> None:
        """Wrap one or more openers."""
        self._openers: Final = tuple(openers)
        self._index = -1

    @property
    def address(self) -> str:
        """All addresses joined with "or", for display."""
        return " or ".join(opener.address for opener in self._openers)

    @property
    def current(self) -> str:
        """The address of the last attempt."""
        return self._openers[self._index].address

    @property
    def waiting_for(self) -> str:
        """What the current opener's `open` waits for, for timeout messages."""
        return self._openers[self._index].waiting_for

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Open a connection with the next opener in the rotation."""
        self._index = (self._index + 1) % len(self._openers)
        return await self._openers[self._index].open(new_pump)

    def release(self) -> None:
        """Release all wrapped openers."""
        for opener in self._openers:
            opener.release()
