"""Commands do not delay the detection of an unresponsive board."""

import asyncio

import pytest

from drivers.rtos.points import BoardPoints
from firmware_bridge.board import NoAnswer
from gateway.core.errors import LinkError
from tests.aio.memory import LoopClock
from tests.firmware_bridge.board_rig import asked, simulated


@pytest.mark.parametrize("scan", ["tasks", "points"])
@pytest.mark.parametrize("ahead", ["lookup", "change"])
@pytest.mark.parametrize("commands", [1, 4])
def test_a_scan_behind_commands_fails_after_four_timeouts(scan, ahead, commands):
    simulation = simulated()

    async def work(_board, agent):
        points, loop = BoardPoints(agent, LoopClock()), asyncio.get_running_loop()
        await points.refresh()
        await agent.set_point(1, 40)
        respond, simulation.answer = simulation.answer, lambda *_: None
        start_s = loop.time()
        pending = [
            asyncio.create_task(points.refresh() if ahead == "lookup" else agent.set_point(1, 50, within_s=3))
            for _ in range(commands)
        ]
        await asyncio.sleep(1)
        with pytest.raises(NoAnswer):
            await (agent.tasks() if scan == "tasks" else points.refresh())
        assert loop.time() - start_s == pytest.approx(8, abs=0.1)
        for result in await asyncio.gather(*pending, return_exceptions=True):
            assert isinstance(result, LinkError)
        simulation.answer = respond
        await points.refresh()

    asked(work, simulation)
