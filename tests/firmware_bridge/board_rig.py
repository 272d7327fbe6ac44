"""Simulated boards in virtual time, including one that loses responses."""

import asyncio
import random
from contextlib import asynccontextmanager

from firmware_bridge.agent_client import ABOUT, OPEN, SET, AgentClient
from firmware_bridge.board import Board, BoardRejectedError
from firmware_bridge.simulation.board import SimulatedBoard
from firmware_bridge.simulation.link import SimulatedOpener
from firmware_bridge.wire.errors import SESSION_OVER
from firmware_bridge.wire.session import Request
from tests.aio.memory import LoopClock
from tests.support.virtual_time import run

KEY = bytes(range(32))


def simulated_board(key=KEY):
    return SimulatedBoard(random_bytes=random.Random(1).randbytes, key=key)


@asynccontextmanager
async def client(simulation, key=KEY):
    clock = LoopClock()
    board = Board("boiler", SimulatedOpener(simulation, clock), clock=clock)
    is_open = asyncio.Event()
    connection_task = asyncio.create_task(board.keep(up=is_open.set))
    await is_open.wait()
    try:
        yield board, AgentClient(board, key=key)
    finally:
        connection_task.cancel()
        await asyncio.wait([connection_task])


def run_with_board(work, simulation=None, key=KEY):
    async def main():
        async with client(simulation or simulated_board(key), key) as (board, agent):
            await work(board, agent)

    run(main())


ABOUT_RESPONSE = {
    "agent": "edge-gateway", "name": "", "system": "", "reset": "", "boot": 1, "uptime": 1, "points": 1,
    "low_urgent": False, "signed": False,
}  # fmt: skip


class ForgetfulBoard:
    """A board that rejects the first change, as if it had restarted or evicted the session."""

    def __init__(self, code, *, times_sent, starts_anew, others=0):
        self.changes, self.start = 0, 1
        self.rejection = Request(group=100, command=SET, error=(code, None), times_sent=times_sent)
        self.restarts = starts_anew
        self.sessions, self.others = 0, others

    async def request(self, _group, command, body=None, **_options):
        if command == ABOUT:
            return {**ABOUT_RESPONSE, "nonce": str(self.start), "sessions": self.sessions}
        if command == OPEN:
            if self.others:  # other clients opened sessions since this one asked
                self.sessions, self.others = self.others, 0
                raise BoardRejectedError(
                    Request(group=100, command=OPEN, error=(SESSION_OVER, None), times_sent=1)
                )
            assert body == {"after": self.sessions}
            return {"session": 7}
        self.changes += 1
        if self.changes == 1:
            self.start += self.restarts
            raise BoardRejectedError(self.rejection)
        return {}
