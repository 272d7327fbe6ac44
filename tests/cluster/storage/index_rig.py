"""Run an indexer that follows a store."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.generated import storage_service_pb2 as schema
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.storage.search.queries import Query
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.timeouts import scaled_timeout


@asynccontextmanager
async def following(path: Path) -> AsyncIterator[tuple[StoreEngine, Indexer]]:
    engine = StoreEngine()
    copy = StoreCopy(engine)
    indexer = Indexer(path, copy)
    tasks = [asyncio.create_task(copy.run()), asyncio.create_task(indexer.run())]
    try:
        async with asyncio.timeout(scaled_timeout(20)):
            yield engine, indexer
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await indexer.close()


async def count(indexer: Indexer) -> int:
    page = await indexer.query(Query(schema.QueryRequest(page_size=1000)), may_read=lambda _: True)
    return len(page.entries)
