"""Test timeouts, given in seconds on an idle machine and scaled by how slow this machine is.

A timeout only ends a wait that would never finish, so it is generous. One factor, measured when it is needed,
covers both a slow CPU and a shared one.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable
from typing import Final, TypeVar

T = TypeVar("T")

_CALIBRATION_STEPS: Final = 1_000_000  # additions that take _CALIBRATION_S on the idle reference machine
_CALIBRATION_S: Final = 0.035
_REMEASURE_S: Final = 5.0  # scaled by the factor, so that measuring takes under 1 % of the time
_MARGIN: Final = 3  # the load may increase while a test waits
# One measurement may fall into a quiet moment, but the other workers will continue.
_WORKERS_PER_CORE: Final = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")) // len(
    os.sched_getaffinity(0)
)
_measured: list[float] = [1.0, float("-inf")]  # the factor and the time of its measurement


def slowness() -> float:
    """Return how many times slower this machine currently is than an idle one (at least 1)."""
    factor, measured_at = _measured
    started = time.monotonic()
    if started - measured_at > _REMEASURE_S * factor:
        total = 0
        for number in range(_CALIBRATION_STEPS):
            total += number
        ended = time.monotonic()
        factor = max(1.0, _WORKERS_PER_CORE, (ended - started) / _CALIBRATION_S)
        _measured[:] = factor, ended
    return factor


def scaled_timeout(seconds: float) -> float:
    """Scale a timeout for an idle machine to this machine."""
    return seconds * _MARGIN * slowness()


async def within(seconds: float, awaited: Awaitable[T]) -> T:
    """Await `awaited` with a scaled timeout of `seconds` and return its result. Raises TimeoutError."""
    async with asyncio.timeout(scaled_timeout(seconds)):
        return await awaited


class Deadline:
    """A scaled deadline that starts now. The machine's speed is measured only when the deadline is near."""

    def __init__(self, seconds: float) -> None:
        """Start a deadline of `seconds` on an idle machine."""
        self.seconds: Final = seconds
        self._began = time.monotonic()

    def has_expired(self) -> bool:
        """Return whether the deadline has passed, allowing for the machine's current speed."""
        waited = time.monotonic() - self._began
        return waited > self.seconds * _MARGIN and waited > scaled_timeout(self.seconds)
