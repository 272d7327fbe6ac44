"""A change whose response was lost is never resent as a new request: the board may have executed it."""

import asyncio

import pytest

from firmware_bridge.agent_client import ABOUT, OPEN, AgentClient, BoardRestartedError
from firmware_bridge.board import BoardRejectedError, OutcomeUnknownError
from firmware_bridge.wire.errors import ACCESS_DENIED, BUSY, SESSION_OVER
from firmware_bridge.wire.session import Request
from tests.firmware_bridge.board_rig import ABOUT_RESPONSE, ForgetfulBoard
from tests.support.virtual_time import run


@pytest.mark.parametrize(
    ("code", "times_sent", "starts_anew", "error"),
    [
        (SESSION_OVER, 2, False, OutcomeUnknownError),
        (SESSION_OVER, 2, True, OutcomeUnknownError),
        (ACCESS_DENIED, 2, True, OutcomeUnknownError),
        (SESSION_OVER, 1, True, BoardRestartedError),
        (ACCESS_DENIED, 1, False, BoardRejectedError),
    ],
)
def test_failed_change_is_reported_and_not_repeated(code, times_sent, starts_anew, error):
    board = ForgetfulBoard(code, times_sent=times_sent, starts_anew=starts_anew)
    with pytest.raises(error):
        asyncio.run(AgentClient(board).set_point(0, 5))
    assert board.changes == 1


@pytest.mark.parametrize("others", [0, 3])
def test_change_that_was_certainly_not_executed_is_resent_in_a_new_session(others):
    """This also works if other clients have just opened sessions."""
    board = ForgetfulBoard(SESSION_OVER, times_sent=1, starts_anew=False, others=others)
    asyncio.run(AgentClient(board).set_point(0, 5))
    assert board.changes == 2


class LockedBoard:
    """A board with a task that holds a lock for some time, and cannot be suspended meanwhile."""

    def __init__(self, for_s):
        self.until_s = asyncio.get_running_loop().time() + for_s
        self.numbers = []

    async def request(self, _group, command, body=None, **_options):
        if command == ABOUT:
            return {**ABOUT_RESPONSE, "nonce": "1", "sessions": 0}
        if command == OPEN:
            return {"session": 7}
        self.numbers.append(body["number"])
        if asyncio.get_running_loop().time() < self.until_s:
            raise BoardRejectedError(Request(group=100, command=command, error=(BUSY, None), times_sent=1))
        return {}


def test_suspend_is_retried_until_the_task_releases_its_lock():
    """Each retry uses a new number, because a repeated number gets the cached response."""

    async def main():
        board = LockedBoard(0.3)
        await AgentClient(board).control("suspend", 2, for_ms=1000)
        assert board.numbers == [*range(1, len(board.numbers) + 1)]
        assert len(board.numbers) > 1
        for within_s in (None, 1.0):
            with pytest.raises(BoardRejectedError, match="busy"):
                await AgentClient(LockedBoard(60)).control("suspend", 2, for_ms=1000, within_s=within_s)

    run(main())
