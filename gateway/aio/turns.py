"""Several ways to one place, taken in turn."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from gateway.aio.endpoint import Opener
from gateway.aio.pump import Pump


class TurnOpener:
    """An `Opener` that goes to the next address with every attempt, whatever became of the last one."""

    def __init__(self, openers: Sequence[Opener]) -> None:
        """At least one."""
        self._openers: Final = tuple(openers)
        self._turn = -1

    @property
    def address(self) -> str:
        """All of them, for people."""
        return " or ".join(opener.address for opener in self._openers)

    @property
    def current(self) -> str:
        """The address of the last attempt."""
        return self._openers[self._turn].address

    @property
    def awaited(self) -> str:
        """What is missing while `open` waits."""
        return self._openers[self._turn].awaited

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """As `Opener.open`."""
        self._turn = (self._turn + 1) % len(self._openers)
        return await self._openers[self._turn].open(new_pump)

    def release(self) -> None:
        """As `Opener.release`."""
        for opener in self._openers:
            opener.release()
