"""Waiting for an event with a timeout."""

from __future__ import annotations

import asyncio
import contextlib


async def wait_at_most(seconds: float | None, event: asyncio.Event) -> None:
    """Wait until `event` is set or `seconds` have passed. With None, wait indefinitely."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


async def wait_or_set(seconds: float | None, event: asyncio.Event) -> None:
    """Like `wait_at_most`, but the timeout sets `event`, which costs less than cancelling the wait."""
    timer = None if seconds is None else asyncio.get_running_loop().call_later(seconds, event.set)
    try:
        await event.wait()
    finally:
        if timer is not None:
            timer.cancel()
