"""A running copy of an engine's store."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from gateway.cluster.storage.copy import FIRST, StoreCopy
from gateway.cluster.storage.engine import Engine


@asynccontextmanager
async def running_copy(engine: Engine) -> AsyncIterator[StoreCopy]:
    copy = StoreCopy(engine)
    task = asyncio.create_task(copy.run())
    try:
        yield copy
    finally:
        task.cancel()
        await asyncio.wait([task])


def contents(copy: StoreCopy) -> dict[bytes, bytes]:
    return {key: item.value for key, item in copy.range(FIRST)}
