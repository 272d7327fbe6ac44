"""The console's test of a link to a board: one SMP read request, which needs no key."""

from __future__ import annotations

import asyncio
from typing import Final

from drivers.rtos.config import RtosLink
from drivers.rtos.opening import make_board, make_opener
from firmware_bridge.board import BoardRejectedError
from gateway.aio.connection_steps import describe_opened
from gateway.core.contracts.connection_test import WAIT_S, ConnectionTest, Tester
from gateway.core.errors import LinkError
from gateway.kit.one_shot import close_once, open_once

_OS_GROUP: Final = 0
_PARAMETERS: Final = 6  # "MCUmgr parameters"


async def _test(test: ConnectionTest) -> None:
    link: RtosLink = test.model
    steps, opener = test.steps, make_opener(link, test.clock)
    board = make_board(test.name, link, test.clock)
    steps.begin("Open" if link.transport == "serial" else "Connect")
    pump = None
    try:
        pump = await open_once(opener, board, clock=test.clock, within_s=WAIT_S)
        steps.passed(describe_opened(opener.address, link.transport))
        steps.begin("SMP response")
        request = asyncio.ensure_future(board.request(_OS_GROUP, _PARAMETERS, attempts=2))
        await asyncio.sleep(0)
        pump.flush()  # the board's own endpoint is not running
        try:
            await request
        except BoardRejectedError:
            pass  # firmware need not support this command, and a rejection is a response too
        except LinkError as error:
            raise LinkError(
                f"{opener.address}: {pump.lost.result() if pump.lost.done() else error}"
            ) from error
        steps.passed("the board responds")
    finally:
        await close_once(opener, pump)


TESTER: Final = Tester(run=_test, sends_secrets=False)
