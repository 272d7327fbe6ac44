"""Waiting that ends by itself."""

from __future__ import annotations

import asyncio
import contextlib


async def wait_at_most(seconds: float | None, event: asyncio.Event) -> None:
    """Return when `event` is set, or after so long. `None` is no limit."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
