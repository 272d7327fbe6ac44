"""Runs work for as long as a gateway's duty allows it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager

from gateway.core.pair.duty import OutputGate


@asynccontextmanager
async def running(work: Coroutine[object, object, None]) -> AsyncIterator[None]:
    """Run `work` until the block ends. Its exception ends the block, and is not wrapped in a group."""
    try:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(work)
            yield
            task.cancel()
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from errors.exceptions[0].__cause__


async def until(gate: OutputGate, condition: Callable[[], bool]) -> None:
    """Wait until a condition on the duty is true."""
    changed = asyncio.Event()
    unsubscribe = gate.on_change(changed.set)
    try:
        while not condition():
            await changed.wait()
            changed.clear()
    finally:
        unsubscribe()
