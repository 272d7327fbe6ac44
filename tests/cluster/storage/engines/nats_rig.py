"""Open a storage engine on a real NATS server."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from gateway.cluster.storage.engines.nats_engine import NatsEngine
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.support.timeouts import scaled_timeout

_names = (f"plant-{number}" for number in itertools.count())


@asynccontextmanager
async def open_engine(
    nats: NatsServers, name: str = "", *, log_bytes: int = 16 << 20, **settings: Any
) -> AsyncIterator[NatsEngine]:
    engine = NatsEngine(nats.settings(**settings), cluster=name or next(_names), log_bytes=log_bytes)
    try:
        async with asyncio.timeout(scaled_timeout(60)):
            yield engine
    finally:
        await engine.close()
