"""Runs a script against a serial link, on each kind of event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from gateway.aio.endpoint import Endpoint
from gateway.aio.host.loop import loop_factory
from tests.aio.scripted_session import RecordingOwner
from tests.support.timeouts import scaled_timeout

LOOPS = pytest.mark.parametrize("factory", [asyncio.new_event_loop, loop_factory()])


def run_endpoint(
    script: Callable[[], Awaitable[None]],
    link: Endpoint,
    owner: RecordingOwner,
    factory: Callable[[], asyncio.AbstractEventLoop] = asyncio.new_event_loop,
) -> None:
    async def main() -> None:
        task = asyncio.get_running_loop().create_task(link.keep_connected(owner))
        try:
            async with asyncio.timeout(scaled_timeout(10)):
                await script()
        finally:
            task.cancel()
            await asyncio.wait([task])
        if not task.cancelled():
            task.result()

    with asyncio.Runner(loop_factory=factory) as runner:
        runner.run(main())
