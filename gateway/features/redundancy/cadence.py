"""Aligns periodic work, so that it shares a wake-up, a round of the consensus and a disk write."""

from __future__ import annotations

import asyncio
from typing import Final

_EARLY_S: Final = 0.005  # a timer may fire slightly before its time


def until_tick(period_s: float) -> float:
    """Return the seconds until the event loop's time is the next multiple of a period."""
    return period_s - (asyncio.get_running_loop().time() + _EARLY_S) % period_s + _EARLY_S
