"""Fuzz the board client with corrupted responses, as from a noisy link or faulty firmware."""

import asyncio
import random

from firmware_bridge import files, images, standard
from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import BoardRejectedError, NoResponseError
from firmware_bridge.simulation.board import SimulatedBoard
from firmware_bridge.wire.session import Request, SmpSession
from gateway.core.errors import GatewayError


class DamagedBoard:
    """A simulated board whose responses have some bytes changed, dropped or added."""

    def __init__(self, chance):
        self.responses = 0
        self._chance = chance
        self._simulation = SimulatedBoard(random_bytes=chance.randbytes)
        self._now_us = 0

    async def request(self, group, command, body=None, *, is_write=False, **_options):
        session = SmpSession(first_number=self._chance.randrange(256))
        request = Request(group=group, command=command, body=body or {}, is_write=is_write)
        session.enqueue(request)
        (sent,) = session.to_send(0)
        self._now_us += 1000
        response = self._simulation.handle(sent, self._now_us)
        if response is None or not session.receive(self._corrupt(response), 1):
            raise NoResponseError("nothing that can be used")
        self.responses += 1
        if request.error is not None:
            raise BoardRejectedError(request)
        return request.answer

    async def buffer_bytes(self):
        return 512

    def _corrupt(self, response):
        chance, damaged = self._chance, bytearray(response)
        for _ in range(chance.randrange(4)):
            first = 8 if chance.random() < 0.9 else 0
            damaged[chance.randrange(first, len(damaged))] = chance.randrange(256)
        if chance.random() < 0.1:
            damaged = damaged[: chance.randrange(len(damaged))] + chance.randbytes(chance.randrange(20))
            damaged[2:4] = max(0, len(damaged) - 8).to_bytes(2)
        return bytes(damaged)


def damaged_responses(count, *, seed):
    """Send `count` requests and return how many responses could be parsed.

    Any exception other than `GatewayError` propagates.
    """
    board = DamagedBoard(random.Random(seed))
    agent = AgentClient(board)
    requests = [
        agent.about, agent.tasks, agent.heaps, agent.pools, agent.interrupts, agent.jobs, agent.locks,
        agent.timers, agent.points, lambda: agent.values(0), lambda: agent.events(0), lambda: agent.log(0),
        lambda: agent.set_point(1, 50),
        lambda: standard.read_tasks(board), lambda: standard.read_pools(board),
        lambda: standard.read_statistics(board, "smp"), lambda: standard.read_system(board),
        lambda: images.read_slots(board), lambda: files.read_file(board, "a"),
        lambda: files.read_setting(board, "a"),
    ]  # fmt: skip

    async def send_requests():
        for number in range(count):
            try:
                await requests[number % len(requests)]()
            except GatewayError:
                pass

    asyncio.run(send_requests())
    return board.responses
