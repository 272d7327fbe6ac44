"""Closing a library's connection cannot outlast the time that a reload allows a link to stop."""

import asyncio
from contextlib import asynccontextmanager

from gateway.aio.tasks.supervisor import Supervisor
from gateway.kit.connection import ClientConnection
from tests.aio.memory import LoopClock
from tests.support.virtual_time import run


def test_a_link_whose_close_hangs_can_be_restarted():
    opened = []

    @asynccontextmanager
    async def connect():
        opened.append(object())
        try:
            yield opened[-1]
        finally:
            await asyncio.sleep(3600)

    async def main():
        async with Supervisor() as supervisor:
            for _ in range(2):
                connection = ClientConnection("plc", "127.0.0.1:1", connect, clock=LoopClock())
                supervisor.spawn("link plc", connection.keep_open)
                await connection.first_attempt()
                await supervisor.stop("link plc")

    run(main())
    assert len(opened) == 2
