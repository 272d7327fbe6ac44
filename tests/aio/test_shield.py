"""`asyncio.shield` and its replacement behave alike. `run` fails if the loop logs an exception."""

import asyncio

import pytest

from gateway.aio.host import backports
from tests.support.virtual_time import run

pytestmark = pytest.mark.parametrize("module", [asyncio, backports])


async def refuse():
    await asyncio.sleep(2)
    raise ConnectionRefusedError


def test_an_error_that_another_waiter_handles_is_not_logged(module):
    async def main():
        request = asyncio.create_task(refuse())
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1):
                await module.shield(request)
        with pytest.raises(ConnectionRefusedError):
            await module.shield(request)

    run(main())


def test_results_and_cancellations_reach_the_waiter(module):
    async def main():
        assert await module.shield(asyncio.sleep(1, "response")) == "response"
        request = asyncio.create_task(refuse())
        asyncio.get_running_loop().call_later(1, request.cancel)
        with pytest.raises(asyncio.CancelledError):
            await module.shield(request)

    run(main())
