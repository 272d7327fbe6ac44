"""Distinguishes a frozen gateway from a slow network during a long wait.

grpcio waits a minute for the response to a keep-alive. A shorter limit would abort slow transfers, because
that response is queued behind them. A second connection therefore checks that the gateway responds.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final

from edge_gateway.errors import Unknown
from edge_gateway.gateways import Gateway

PROBE_EVERY_S: Final = 5.0
PROBE_S: Final = 10.0


def waiting_for(gateway: Gateway, wait_s: float | None) -> AbstractAsyncContextManager[object]:
    """Return a context manager like `asyncio.timeout` that raises `Unknown` early if the
    gateway is frozen.
    """
    if wait_s is None or wait_s <= PROBE_EVERY_S + PROBE_S:
        return asyncio.timeout(wait_s)
    return _probing(gateway, wait_s)


@asynccontextmanager
async def _probing(gateway: Gateway, wait_s: float) -> AsyncIterator[None]:
    is_frozen = False

    async def probe(limit: asyncio.Timeout) -> None:
        nonlocal is_frozen
        while not is_frozen:
            await asyncio.sleep(PROBE_EVERY_S)
            is_frozen = await gateway.is_frozen(PROBE_S)
        if not limit.expired():
            limit.reschedule(0)

    try:
        async with asyncio.timeout(wait_s) as limit:
            probing = asyncio.create_task(probe(limit))
            try:
                yield
            finally:
                probing.cancel()
    except TimeoutError:
        if is_frozen:
            raise Unknown(
                f"{gateway.address} did not respond to a new connection within {PROBE_S:g} s"
            ) from None
        raise
