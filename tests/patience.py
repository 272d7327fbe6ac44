"""How long a test waits for what should come: seconds of an idle machine, stretched by how slow this one is.

A limit only ends what would wait for ever, so it is generous. One factor, measured where and when a limit
matters, stands for a slow processor as for one that others use too.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable
from typing import Final, TypeVar

T = TypeVar("T")

_PIECE: Final = 1_000_000  # additions that take _PIECE_S on the idle machine for which limits are written
_PIECE_S: Final = 0.035
_FRESH_S: Final = 5.0  # a factor is measured again after so long
_MARGIN: Final = 3  # others may start something while a test waits
_measured: list[float] = [1.0, float("-inf")]  # the factor, and when


def slowness() -> float:
    """How many times longer than on an idle machine work takes here and now; at least 1."""
    factor, when = _measured
    began = time.monotonic()
    if began - when > _FRESH_S:
        total = 0
        for number in range(_PIECE):
            total += number
        ended = time.monotonic()
        factor = max(1.0, (ended - began) / _PIECE_S)
        _measured[:] = factor, ended
    return factor


def patience(seconds: float) -> float:
    """A time limit for this machine, from one for an idle machine."""
    return seconds * _MARGIN * slowness()


async def within(seconds: float, awaited: Awaitable[T]) -> T:
    """What comes of `awaited`, in `seconds` of an idle machine. Raises TimeoutError."""
    async with asyncio.timeout(patience(seconds)):
        return await awaited


class Limit:
    """A time limit that starts now. It costs nothing until it is near."""

    def __init__(self, seconds: float) -> None:
        """`seconds` of an idle machine."""
        self.seconds: Final = seconds
        self._began = time.monotonic()

    def passed(self) -> bool:
        """Whether what was waited for should have come, on a machine as slow as this one is now."""
        waited = time.monotonic() - self._began
        return waited > self.seconds * _MARGIN and waited > patience(self.seconds)
