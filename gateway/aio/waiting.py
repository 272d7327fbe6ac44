"""Waiting for an event with a timeout."""

from __future__ import annotations

import asyncio
import contextlib


async def wait_at_most(seconds: float | None, event: asyncio.Event) -> None:
    """Wait until `event` is set or `seconds` have passed. With None, wait indefinitely."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
