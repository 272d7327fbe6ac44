"""Commands do not delay the detection of an unresponsive board."""

import asyncio

import pytest

from drivers.rtos.points import BoardPoints
from firmware_bridge.board import NoResponseError
from gateway.core.errors import LinkError
from tests.aio.memory import LoopClock
from tests.firmware_bridge.board_rig import run_with_board, simulated_board


@pytest.mark.parametrize("scan", ["tasks", "points"])
@pytest.mark.parametrize("ahead", ["lookup", "change"])
@pytest.mark.parametrize("commands", [1, 4])
def test_a_scan_behind_commands_fails_after_four_timeouts(scan, ahead, commands):
    simulation = simulated_board()

    async def work(_board, agent):
        points, loop = BoardPoints(agent, LoopClock()), asyncio.get_running_loop()
        await points.refresh()
        await agent.set_point(1, 40)
        respond, simulation.handle = simulation.handle, lambda *_: None
        start_s = loop.time()
        pending = [
            asyncio.create_task(points.refresh() if ahead == "lookup" else agent.set_point(1, 50, within_s=3))
            for _ in range(commands)
        ]
        await asyncio.sleep(1)
        with pytest.raises(NoResponseError):
            await (agent.tasks() if scan == "tasks" else points.refresh())
        assert loop.time() - start_s == pytest.approx(8, abs=0.1)
        for result in await asyncio.gather(*pending, return_exceptions=True):
            assert isinstance(result, LinkError)
        simulation.handle = respond
        await points.refresh()

    run_with_board(work, simulation)
