"""A link reconnects within seconds, but does not repeat a rejected login that often."""

import asyncio
from contextlib import asynccontextmanager
from itertools import pairwise

import pytest

from gateway.kit.driver import AccessRejectedError, ClientConnection, LinkError, Reconnect, backoff_of
from tests.aio.memory import LoopClock
from tests.support.virtual_time import now_ns, run


@pytest.mark.parametrize(
    ("keys", "error", "longest_s"),
    [
        ({}, LinkError, 5),
        ({}, AccessRejectedError, 60),
        ({"max": "2s"}, AccessRejectedError, 2),
        ({"min": "20s"}, LinkError, 20),
    ],
)
def test_longest_delay(keys, error, longest_s):
    reconnect, times_ns = Reconnect.model_validate(keys), []
    assert not list(reconnect.problems())

    @asynccontextmanager
    async def connect():
        times_ns.append(now_ns())
        raise error("no")
        yield

    async def main():
        connection = ClientConnection(
            "plc", "here", connect, clock=LoopClock(), backoff=backoff_of(reconnect)
        )
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(300):
                await connection.keep_open()

    run(main())
    assert longest_s / 2 <= max(later - sooner for sooner, later in pairwise(times_ns)) / 1e9 <= longest_s
